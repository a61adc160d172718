"""Reads what the lag of a group needs from the logs: their bounds, and their unread batches.

Operators check the lag when something is broken. A partition that fails is therefore left out, and
all others are reported.

A *backlog* is the range of offsets that a group has not read. Its batches are fetched to find the
oldest unread record, and the offsets that do not count as lag, such as transaction markers.
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition, indexes_by_topic
from ottla.client.consuming.fetcher import fetch_request, fetched_partitions
from ottla.client.errors import ConnectionLostError
from ottla.client.model import OffsetSpec
from ottla.core.errors import DecodeError, OttlaError
from ottla.core.health.gaps import Gaps, count_offsets
from ottla.core.health.lag import EXACT_OFFSETS, SkippedOffsets
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_response import FetchResponse, PartitionData
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.list_offsets_response import ListOffsetsResponse
from ottla.protocol.parts import RecordsSource
from ottla.record.batch import BatchHeader, iter_records, whole_batches
from ottla.record.control import ControlRecordType, control_record_type

LEADER_MS_MAX: Final = 5_000
"""The time-out for one response of a partition leader."""
READING_MS_MAX: Final = 3_000
READING_BYTES_MAX: Final = 32 * 1024 * 1024
"""The limit on the bytes that `read_backlogs` fetches. READING_MS_MAX limits its time.

After either limit, no further fetch begins. Transaction markers that were not fetched count as lag.
"""
_RETRY_DELAYS_MS: Final = (0, 100, 400)
"""The pause before each attempt. The pauses cover a change of the leader, not an outage."""
_FETCH_BYTES: Final = 4 * 1024 * 1024
_PARTITION_BYTES_BY_ATTEMPT: Final = (32 * 1024, 256 * 1024, 1024 * 1024)
"""The size limit for each partition in the first, the second and all later fetches."""


def bounds_of(
    cluster: Cluster, partitions: Collection[TopicPartition]
) -> tuple[dict[TopicPartition, range], set[TopicPartition]]:
    """Return the range of offsets of each log, and the partitions whose range is unknown.

    The range is unknown if the partition exists and its leader does not report the offsets.
    """
    bounds: dict[TopicPartition, range] = {}
    missing = set(partitions)
    unreachable_leaders: set[int] = set()

    def ask(by_leader: Mapping[int, list[TopicPartition]], leader_id: int) -> None:
        try:
            starts = _list_offsets(cluster, leader_id, by_leader[leader_id], OffsetSpec.EARLIEST)
            ends = _list_offsets(cluster, leader_id, by_leader[leader_id], OffsetSpec.LATEST)
        except ConnectionLostError:
            unreachable_leaders.add(leader_id)
        else:
            bounds.update({key: range(starts[key], ends[key]) for key in starts.keys() & ends})

    for pause_ms in _RETRY_DELAYS_MS:
        if not missing:
            break
        if pause_ms:
            cluster.pause(pause_ms)
        cluster.retry("looking up leaders", partial(cluster.refresh, {t for t, _ in missing}))
        # Drop the partitions that do not exist.
        missing -= {key for key in missing if cluster.leader(*key) is None}
        by_leader = {
            k: v
            for k, v in _group_by_leader(cluster, missing).items()
            if k not in unreachable_leaders
        }
        if not by_leader:
            break
        cluster.for_brokers(by_leader, partial(ask, by_leader))
        missing -= bounds.keys()
    return bounds, missing


def _group_by_leader(
    cluster: Cluster, partitions: Iterable[TopicPartition]
) -> dict[int, list[TopicPartition]]:
    by_leader = defaultdict(list)
    for key in partitions:
        description = cluster.leader(*key)
        if description is not None and description.leader_id is not None:
            by_leader[description.leader_id].append(key)
    return by_leader


def _list_offsets(
    cluster: Cluster, leader_id: int, partitions: list[TopicPartition], spec: OffsetSpec
) -> dict[TopicPartition, int]:
    """Ask one leader for offsets, without retries. Partitions with an error are left out."""
    topics = [
        ListOffsetsTopic(name, [ListOffsetsPartition(index, -1, spec) for index in indexes])
        for name, indexes in indexes_by_topic(partitions).items()
    ]
    request = ListOffsetsRequest(replica_id=-1, topics=topics)
    response = cluster.connection(leader_id).request(
        ApiKey.LIST_OFFSETS, request, ListOffsetsResponse, LEADER_MS_MAX
    )
    return {
        (topic.name, partition.partition_index): partition.offset
        for topic in response.topics
        for partition in topic.partitions
        if not partition.error_code and partition.offset >= 0
    }


@dataclass(slots=True)
class Backlog:
    """The batches that were fetched from a group's unread `offsets` of a partition.

    A backlog of at most EXACT_OFFSETS offsets is fetched to its end, so that its lag is exact. A
    larger backlog is fetched only as far as its first records.
    """

    offsets: range
    next_offset: int
    """The offset at which the next fetch begins."""
    gaps: Gaps = ()
    skipped: SkippedOffsets = field(default_factory=SkippedOffsets)
    """The offsets that do not count as lag, such as those of transaction markers."""
    last_stable_offset: int | None = None
    batches: list[tuple[BatchHeader, memoryview]] = field(default_factory=list)
    has_failed: bool = False

    @property
    def is_read(self) -> bool:
        """Whether no further fetch is needed, because enough was fetched or a fetch failed."""
        if self.has_failed or not count_offsets(self.next_offset, self.offsets.stop, self.gaps):
            return True
        count = count_offsets(self.offsets.start, self.offsets.stop, self.gaps)
        return count > EXACT_OFFSETS and any(
            header.last_offset not in self.skipped for header, _ in self.batches
        )

    def oldest(self) -> tuple[int, int | None] | None:
        """Return the offset and the time of the first unread record. The time may be None."""
        first = self.offsets.start
        for header, batch in self.batches:
            if header.last_offset in self.skipped:
                continue
            try:
                records = iter_records(batch, 0, header)
                offset_and_time = next(
                    ((r.offset, r.timestamp) for r in records if r.offset >= first), None
                )
            except OttlaError:  # the batch is damaged, or its codec is not installed
                offset_and_time = max(header.base_offset, first), header.max_timestamp
            if offset_and_time is not None and offset_and_time[0] < self.offsets.stop:
                return offset_and_time[0], offset_and_time[1] if offset_and_time[1] >= 0 else None
        return None

    def add(self, data: PartitionData) -> int:
        """Add the batches of a fetch response, and return their size in bytes."""
        if data.error_code or isinstance(data.records, RecordsSource):
            self.has_failed = True
            return 0
        if data.last_stable_offset >= 0:
            self.last_stable_offset = data.last_stable_offset
        records = memoryview(data.records or b"")
        try:
            for at, header in whole_batches(records):
                batch = records[at : at + header.size]
                self.skipped.note(header, is_abort=_is_abort_marker(header, batch))
                if header.record_count and not header.is_control:
                    self.batches.append((header, batch))
                self.next_offset = header.next_offset
        except DecodeError:
            self.has_failed = True
        return len(records)


def _is_abort_marker(header: BatchHeader, batch: memoryview) -> bool:
    """Return whether the batch is the marker that aborts a transaction."""
    return header.is_control and any(
        control_record_type(record.key) is ControlRecordType.ABORT
        for record in iter_records(batch, 0, header)
    )


def read_backlogs(
    cluster: Cluster, unread: Mapping[TopicPartition, range], gaps: Mapping[TopicPartition, Gaps]
) -> dict[TopicPartition, Backlog]:
    """Fetch the unread batches, the shortest backlogs first. The leaders must be known."""
    backlogs = {
        key: Backlog(offsets, offsets.start, gaps[key])
        for key, offsets in sorted(unread.items(), key=lambda item: len(item[1]))
    }
    deadline_ms = cluster.now_ms() + READING_MS_MAX
    fetched_bytes = rounds = 0
    while unread_by_leader := _group_by_leader(
        cluster, (key for key, backlog in backlogs.items() if not backlog.is_read)
    ):
        bytes_before_round = fetched_bytes
        for leader_id, keys in unread_by_leader.items():
            if fetched_bytes >= READING_BYTES_MAX or cluster.now_ms() >= deadline_ms:
                return backlogs
            limit = _PARTITION_BYTES_BY_ATTEMPT[min(rounds, len(_PARTITION_BYTES_BY_ATTEMPT) - 1)]
            fetched_bytes += _fetch(cluster, leader_id, {key: backlogs[key] for key in keys}, limit)
        rounds += 1
        if fetched_bytes == bytes_before_round:
            break
    return backlogs


def _fetch(
    cluster: Cluster, leader_id: int, backlogs: Mapping[TopicPartition, Backlog], limit: int
) -> int:
    """Fetch from one leader into the backlogs, and return the number of bytes received.

    `limit` is the most bytes per partition.
    """
    offsets = {key: backlog.next_offset for key, backlog in backlogs.items()}
    request = fetch_request(offsets, partition_bytes=limit, max_bytes=_FETCH_BYTES, max_wait_ms=500)
    with contextlib.suppress(ConnectionLostError):
        response = cluster.connection(leader_id).request(
            ApiKey.FETCH, request, FetchResponse, LEADER_MS_MAX
        )
        return sum(
            backlogs[key].add(data) for key, data in fetched_partitions(response) if key in backlogs
        )
    for backlog in backlogs.values():
        backlog.has_failed = True
    return 0
