"""Reads one replica as its clients do, and compares what it returns with the history."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from broker.coordinators.groups import records as group_records
from broker.coordinators.groups.requests import FetchRequest as OffsetFetch
from broker.coordinators.groups.stored import OffsetRecord
from broker.coordinators.runtime.topic_settings import OFFSETS_TOPIC
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.record.batch import Record
from storage.lookups import run_lookup
from tests.simulation.ageing.history import difference, read_committed, table_of
from tests.simulation.ageing.ledger import is_compacted
from tests.simulation.records import Key

if TYPE_CHECKING:
    from tests.simulation.ageing.node import AgeingNode


class Audit:
    """One read of a whole replica, in its broker's process. Raises ProtocolError if the replica
    refuses a read, which it may do for a while."""

    def __init__(self, node: AgeingNode, key: Key) -> None:
        self._node, self._world, self._key = node, node.world, key
        self._ledger = node.world.ledger.of(*key)
        if self._ledger is None or not node.serving:
            raise ProtocolError(ErrorCode.REPLICA_NOT_AVAILABLE)
        self._history = node.world.ledger.histories[key]
        self._partition = node.replicas.partition_by_id(*key)
        self.records: list[Record] = []
        self.end_offset = self._partition.consumer_view.start_offset

    async def run(self) -> None:
        partition = self._partition
        if partition.topic == OFFSETS_TOPIC and partition.is_leader:
            await self._check_offsets()
        if is_compacted(self._ledger):
            await self._check_table()
        else:
            await self._check_search()
            await self._read()
        self._world.counts[f"audits of {'leaders' if partition.is_leader else 'followers'}"] += 1

    def _fail(self, text: str) -> None:
        if self._world.ledger.of(*self._key) is not None:
            self._world.ledger.fail(f"{self._ledger.name} on {self._node.host.name}: {text}")

    async def _read(self) -> None:
        stable_offset = self._partition.consumer_view.last_stable_offset
        while (start := self.end_offset) < stable_offset:
            data = await self._fetch(start)
            end = self._world.ledger.consumed(*self._key, start, data.records)
            if end <= start:
                raise ProtocolError(ErrorCode(data.error_code), f"no records at offset {start}")
            aborted = [
                (one.first_offset, one.producer_id) for one in data.aborted_transactions or ()
            ]
            found = [one for one in read_committed(data.records, aborted) if one.offset >= start]
            offsets = {one.offset for one in found}
            expected = {one.offset for one in self._history.visible(start, end)}
            if extra := offsets - expected:
                self._fail(f"a consumer returns the aborted or undecided offsets {sorted(extra)}")
            if offsets != expected and not is_compacted(self._ledger):
                self._fail(f"a consumer skips the offsets {sorted(expected - offsets)}")
            self.records += found
            self.end_offset = end

    async def _fetch(self, offset: int) -> Any:
        size = self._world.chance.choice((600, 1 << 16))
        wanted = FetchPartition(self._key[1], fetch_offset=offset, partition_max_bytes=size)
        topic = FetchTopic(topic_id=self._key[0], partitions=[wanted])
        request = FetchRequest(max_wait_ms=500, min_bytes=1, isolation_level=1, topics=[topic])
        response = await self._node.serve("fetch", request)
        if response is None:
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION)
        return response.responses[0].partitions[0]

    async def _check_table(self) -> None:
        log = self._partition.usable_log
        segments = log.segments
        await self._read()
        if log is not self._partition.log or any(segment.removed for segment in segments):
            # A reader that is slower than `delete.retention.ms` may miss a tombstone.
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "it was compacted during the read")
        found, expected = table_of(self.records), table_of(self._history.visible())
        for later in self._history.visible(self.end_offset):
            found.pop(later.key, None)
            expected.pop(later.key, None)
        if text := difference(found, expected):
            self._fail(text)

    async def _check_search(self) -> None:
        log, end = self._partition.usable_log, self._partition.high_watermark
        records = self._history.records
        if log.log_start_offset >= end:
            return
        timestamp = self._world.chance.choice(records[log.log_start_offset : end]).timestamp
        found = await run_lookup(lambda: log.offset_for_timestamp(timestamp, end))
        later = (one for one in records[log.log_start_offset : end] if one.timestamp >= timestamp)
        expected = next(((one.timestamp, one.offset) for one in later), None)
        if (found and found[:2]) != expected:
            self._fail(f"the search for time {timestamp} returns {found} in place of {expected}")

    async def _check_offsets(self) -> None:
        """The coordinator returns what its log had at some moment of the request."""
        history = self._history
        for key in dict.fromkeys(record.key for record in history.visible()):
            if not isinstance(stored := group_records.decode(key, None), OffsetRecord):
                continue
            first_end = self._partition.high_watermark
            fetched = await self._node.groups.fetch(OffsetFetch(stored.group_id, None))
            found = fetched[0].committed if fetched else None
            latest = (
                history.table_at(end).get(key) for end in range(first_end, len(history.records) + 1)
            )
            if found not in (
                one and group_records.decode(key, one.value).committed for one in latest
            ):
                self._fail(f"the group '{stored.group_id}' has the wrong offset {found}")
            self._world.counts["offsets of groups compared"] += 1
