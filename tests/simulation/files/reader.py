"""Reads one replica through the handlers of Fetch and ListOffsets, and checks what it returns."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.record.batch import Record, crc_matches
from tests.simulation.ageing.history import (
    History,
    decode,
    difference,
    read_committed,
    split,
    table_of,
)
from tests.simulation.files.failures import Failure, FailureKind, Wrong
from tests.simulation.files.node import FileNode
from tests.simulation.files.scripts import Script
from tests.simulation.files.settings import TOPIC

_LATEST, _EARLIEST = -1, -2
_NO_OFFSET = -1


@dataclass(frozen=True, slots=True)
class Expected:
    """What the readers of one partition may receive of the offsets below `end`."""

    end: int
    stable_end: int
    """The first offset of an open transaction, or `end`."""
    written: dict[int, Record]
    """Without markers."""
    committed: dict[int, Record]
    required: frozenset[int]
    """The committed records that neither a deletion nor compaction may remove."""
    erased_keys: frozenset[bytes]
    deleted_below: int
    is_compacted: bool

    @classmethod
    def of(cls, history: History, script: Script) -> Expected:
        end, visible = len(history.records), history.visible()
        is_compacted = "cleanup.policy" in script.configs
        kept = table_of(visible).values() if is_compacted else visible[script.deleted_below :]
        return cls(
            end=end,
            stable_end=min((offsets[0] for offsets in history.open.values()), default=end),
            written={one.offset: one for one in history.records if one.timestamp},
            committed={one.offset: one for one in visible},
            required=frozenset(one.offset for one in kept),
            erased_keys=script.erased_keys,
            deleted_below=script.deleted_below,
            is_compacted=is_compacted,
        )


class Reader:
    """Runs in the broker's process. Raises Wrong, or ProtocolError if the replica refuses a read or
    does not have all records yet."""

    def __init__(self, node: FileNode, topic_id: Uuid, index: int, expected: Expected) -> None:
        self._node = node
        self._topic_id = topic_id
        self._index = index
        self._expected = expected

    async def check_all(self, end: int, *, is_leader: bool, is_thorough: bool) -> None:
        """`end` is the offset that a reader of committed records must reach. A thorough check also
        tests the indexes: it fetches one batch at a time, and searches by time.

        Each check runs even if another has failed, since a limit may excuse that failure.
        """
        checks = [self._check_start, self._check_end] * is_leader
        checks += [self._check_deleted]
        checks += [lambda: self.check_committed(end, 1 if is_thorough else 1 << 16)]
        checks += [self._check_written, self._check_times] * is_thorough
        broken, refusals = [], []
        for check in checks:
            try:
                await check()
            except Wrong as wrong:
                broken += wrong.failures
            except ProtocolError as error:
                refusals.append(error)
        if broken:
            raise Wrong(*broken)
        if refusals:
            raise refusals[0]

    async def _check_start(self) -> None:
        deleted_below = self._expected.deleted_below
        if (start := await self._offset_at(_EARLIEST)) > deleted_below:
            text = f"the leader's earliest offset is {start}"
            raise Wrong(Failure(FailureKind.SKIPPED, text, deleted_below))

    async def _check_end(self) -> None:
        if (latest := await self._offset_at(_LATEST)) < self._expected.end:
            text = f"the leader's latest offset is {latest}"
            raise Wrong(Failure(FailureKind.SHORTENED, text, latest))

    async def _check_deleted(self) -> None:
        if below := self._expected.deleted_below:
            data = await self._fetch(below - 1, 1, is_committed=False)
            if data.records:
                text = f"offset {below - 1} is served"
                raise Wrong(Failure(FailureKind.DELETED, text, below - 1))

    async def check_committed(self, end: int, bytes_max: int) -> None:
        records = await self._read(end, bytes_max, is_committed=True)
        if self._expected.is_compacted:
            expected = table_of(self._expected.committed.values())
            if text := difference(table_of(records), expected):
                raise Wrong(Failure(FailureKind.TABLE, text))

    async def _check_written(self) -> None:
        await self._read(self._expected.end, 1 << 16, is_committed=False)

    async def _read(self, end: int, bytes_max: int, *, is_committed: bool) -> list[Record]:
        """After a refusal the reader tries the next offset, as another consumer might."""
        offset, records, refusal = self._expected.deleted_below, [], None
        while offset < end:
            data = await self._fetch(offset, bytes_max, is_committed=is_committed)
            if data.records:
                found, offset = self._check_response(offset, data, is_committed)
                records += found
                continue
            refusal = refusal or ProtocolError(ErrorCode(data.error_code), f"at offset {offset}")
            if data.error_code != ErrorCode.REPLICA_NOT_AVAILABLE and offset >= data.high_watermark:
                break
            offset += 1
        for key, record in table_of(records).items():
            if key in self._expected.erased_keys:
                text = f"offset {record.offset} is served without its tombstone"
                raise Wrong(Failure(FailureKind.DELETED, text, record.offset))
        if refusal is not None:
            raise refusal
        return records

    def _check_response(
        self, start: int, data: Any, is_committed: bool
    ) -> tuple[list[Record], int]:
        expected, batches = self._expected, split(data.records)
        if not batches or not all(crc_matches(one, 0, decode(one).header) for one in batches):
            raise Wrong(Failure(FailureKind.WRONG, f"a fetch at {start} returns damaged bytes"))
        end = decode(batches[-1]).header.next_offset
        if end <= start:
            text = f"a fetch at {start} returns a batch that ends at {end}"
            raise Wrong(Failure(FailureKind.WRONG, text))
        aborted = [(one.first_offset, one.producer_id) for one in data.aborted_transactions or ()]
        found = [
            one
            for one in read_committed(data.records, aborted)
            if start <= one.offset < expected.end
        ]
        for record in found:
            if record != expected.written.get(record.offset):
                text = f"offset {record.offset} has the value {record.value!r:.10}"
                raise Wrong(Failure(FailureKind.WRONG, text, record.offset))
            if is_committed and record.offset not in expected.committed:
                text = f"offset {record.offset} is served as committed"
                raise Wrong(Failure(FailureKind.ABORTED, text, record.offset))
        due = expected.required if is_committed or expected.is_compacted else expected.written
        # A response may span a gap of millions of offsets.
        due_here = {offset for offset in due if start <= offset < end}
        if skipped := due_here - {one.offset for one in found}:
            text = f"a fetch at {start} lacks the offsets {sorted(skipped)}"
            raise Wrong(Failure(FailureKind.SKIPPED, text, min(skipped)))
        return found, end

    async def _check_times(self) -> None:
        """A search by time must not pass over a record. Markers have later times than all records,
        so a search may end at one."""
        expected, latest = self._expected, await self._offset_at(_LATEST)
        for offset in sorted(one for one in expected.required if one < latest)[1::2]:
            found = await self._offset_at(expected.written[offset].timestamp)
            if not expected.deleted_below <= found <= offset:
                kind = FailureKind.UNFOUND if found == _NO_OFFSET else FailureKind.SEARCHED
                text = f"the search for the time of offset {offset} returns {found}"
                raise Wrong(Failure(kind, text, offset))

    async def _offset_at(self, timestamp: int) -> int:
        topic = ListOffsetsTopic(TOPIC, [ListOffsetsPartition(self._index, timestamp=timestamp)])
        response = await self._node.serve("list offsets", ListOffsetsRequest(-1, topics=[topic]))
        result = response.topics[0].partitions[0]
        if result.error_code:
            raise ProtocolError(ErrorCode(result.error_code), f"at time {timestamp}")
        return result.offset

    async def _fetch(self, offset: int, bytes_max: int, *, is_committed: bool) -> Any:
        wanted = FetchPartition(self._index, fetch_offset=offset, partition_max_bytes=bytes_max)
        request = FetchRequest(
            max_wait_ms=20,
            min_bytes=1,
            isolation_level=int(is_committed),
            topics=[FetchTopic(topic_id=self._topic_id, partitions=[wanted])],
        )
        if (response := await self._node.serve("fetch", request)) is None:
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION)
        return response.responses[0].partitions[0]
