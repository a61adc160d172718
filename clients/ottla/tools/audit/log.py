"""Reads the audit topics of a cluster in the order of time, with bounded memory.

A record's timestamp is the time at which a broker wrote it. That is later than the entry's own
time: usually by a moment, but by much more if the topic could not be written for a while.
The partitions are therefore merged by the entries' times, and then pass a sorting buffer.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from ottla.client.connections.cluster import Cluster
from ottla.client.model import IsolationLevel
from ottla.tools.audit.entries import Search, timestamp_ms_of
from ottla.tools.search.topic_log import TopicLog

SORTING_BYTES_MAX: Final = 8 * 1024 * 1024
"""The size of the sorting buffer. An entry that was written after this many bytes of later entries
is returned out of order. Each partition also holds the response to one fetch.
"""
_LINE_OVERHEAD_BYTES: Final = 200


class Line(NamedTuple):
    timestamp_ms: int
    data: bytes


@dataclass(frozen=True, slots=True)
class _Partition:
    log: TopicLog
    index: int
    offsets: range

    def lines(self, offsets: range) -> Iterator[Line]:
        for record in self.log.read(self.index, offsets):
            data = record.value or b""
            timestamp_ms = timestamp_ms_of(data)
            yield Line(record.timestamp if timestamp_ms is None else timestamp_ms, data)


class AuditLog:
    """The entries that some topics have when this object is created.

    Raises ProtocolError if a topic does not exist, or if the user may not read it.
    """

    def __init__(self, cluster: Cluster, topics: Sequence[str]) -> None:
        self.offline_partitions: list[str] = []
        """The partitions without a leader, as ``TOPIC-INDEX``. Their entries are left out."""
        self.begin_timestamp_ms: int | None = None
        """The time of the oldest entry, or None if there is none."""
        self.deleted_before_timestamp_ms: int | None = None
        """The time before which entries may have been deleted, if any partition has lost some."""
        self._partitions: list[_Partition] = []
        for topic in topics:
            log = TopicLog(cluster, topic, IsolationLevel.READ_UNCOMMITTED)
            online = [info.index for info in log.partitions if info.leader_id is not None]
            self.offline_partitions += [
                f"{topic}-{info.index}" for info in log.partitions if info.leader_id is None
            ]
            for index, offsets in log.ranges(online).items():
                self._partitions.append(_Partition(log, index, offsets))
        self._find_beginning()

    def lines(self, search: Search, from_ms: int | None, until_ms: int | None) -> Iterator[Line]:
        """Yield the matches, oldest first. `from_ms` is inclusive, and `until_ms` exclusive."""
        streams = [
            _matches(partition, search, from_ms, until_ms)
            for partition in self._partitions
            if partition.offsets
        ]
        return _sorted_within_buffer(heapq.merge(*streams, key=lambda line: line.timestamp_ms))

    def _find_beginning(self) -> None:
        beginnings, cuts = [], []
        for partition in self._partitions:
            if (first := next(partition.lines(partition.offsets), None)) is not None:
                beginnings.append(first.timestamp_ms)
                if partition.offsets.start > 0:
                    cuts.append(first.timestamp_ms)
        self.begin_timestamp_ms = min(beginnings, default=None)
        self.deleted_before_timestamp_ms = max(cuts, default=None)


def _matches(
    partition: _Partition, search: Search, from_ms: int | None, until_ms: int | None
) -> Iterator[Line]:
    """Yield the matches of one partition. Any later record may have an entry from before
    `until_ms`, so the partition is read to its end.
    """
    offsets = partition.offsets
    if from_ms is not None:
        start = partition.log.offsets_at_time([partition.index], from_ms)[partition.index]
        offsets = range(offsets.stop if start is None else start, offsets.stop)
    for line in partition.lines(offsets):
        is_early = from_ms is not None and line.timestamp_ms < from_ms
        is_late = until_ms is not None and line.timestamp_ms >= until_ms
        if not is_early and not is_late and search.matches(line.data):
            yield line


def _sorted_within_buffer(lines: Iterable[Line]) -> Iterator[Line]:
    """Sort lines that are almost sorted. Lines of the same time keep their order."""
    heap: list[tuple[int, int, Line]] = []
    size_bytes = 0
    for number, line in enumerate(lines):
        heapq.heappush(heap, (line.timestamp_ms, number, line))
        size_bytes += len(line.data) + _LINE_OVERHEAD_BYTES
        while size_bytes > SORTING_BYTES_MAX:
            oldest = heapq.heappop(heap)[-1]
            size_bytes -= len(oldest.data) + _LINE_OVERHEAD_BYTES
            yield oldest
    yield from (line for *_, line in sorted(heap))
