"""Loads a coordinator's state from its log.

The log is replayed up to its end, not only up to the high watermark. This broker is the leader, so
everything in the log will be committed, and decisions must take it into account. The coordinator
serves requests only after everything that was replayed is committed (SAFETY rule 15).

The *machine* is the state machine that replays the records. `Work` runs a function in time slices,
so that the event loop can serve other tasks in between.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from broker.coordinators.runtime.latest_records import LatestRecordsByKey, ReplayEntry
from broker.coordinators.runtime.machine import CoordinatorStateMachine, DatedRecord
from broker.coordinators.runtime.replicated_partition import ReplicatedPartition
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.record.batch import BatchHeader, iter_headers, iter_records
from ottla.record.control import ControlRecordType, control_record_type
from storage.errors import DamagedBatch
from storage.lookups import run_lookup
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, Work, paced, pause

READ_BYTES_MAX: Final = 256 * 1024
"""The most bytes of one read. A larger batch is still read whole.

The log has a checksum for each *block* of about 32 KiB. Batches outside the whole blocks of a read
are checked one by one, which is slower, so smaller reads would cost more. For a read without any
whole block, that check takes 2 ms.
"""
REPAIR_WAIT_MS: Final = 500
"""How long a load waits for a damaged batch to be repaired.

The load then fails and is retried later, so that other partitions can load meanwhile.
"""


@dataclass(frozen=True, slots=True)
class LoadResult:
    end_offset: int
    """Everything below this offset is replayed (exclusive)."""
    record_count: int
    skipped_count: int
    """The number of records of kinds that this version does not know."""


async def replay_log(
    machine: CoordinatorStateMachine[Any],
    partition: ReplicatedPartition,
    leader_epoch: int,
    *,
    is_compacted: bool = False,
    with_history: tuple[bytes, ...] = (),
) -> LoadResult:
    """Replay `partition` into `machine` up to the log end, in slices of time.

    If the topic `is_compacted`, only the latest record of each key is replayed.
    `LatestRecordsByKey` explains `with_history`.

    Raises ProtocolError if the leadership changes, the log cannot be read, or a batch waits for its
    repair. Raises DecodeError if a record is invalid, or if a newer release wrote it.
    """
    offset = partition.log_start_offset
    replay = _RecordReplayer(machine)
    latest = LatestRecordsByKey(with_history)

    def read() -> bytes:
        _check_still_leader(partition, leader_epoch)
        batches = partition.read(
            offset, READ_BYTES_MAX, committed_only=False, at_least_one=True, to_log_end=True
        )
        if batches is None:
            raise DecodeError(f"nothing to read at offset {offset} below the log end")
        try:
            return batches.read()
        except DamagedBatch as error:
            partition.fail_reading(batches, error)

    while offset < partition.log_end_offset:
        before = offset
        # If a batch is being repaired, the read waits for at most `REPAIR_WAIT_MS`.
        data = await run_lookup(read, REPAIR_WAIT_MS)
        offset = await Work(partial(latest.add if is_compacted else replay.batches, data, offset))
        if offset == before:
            raise DecodeError(f"the log does not continue after offset {offset}")
    await Work(partial(replay.entries, latest.entries()))
    _check_still_leader(partition, leader_epoch)
    count = latest.record_count if is_compacted else replay.record_count
    return LoadResult(offset, count, replay.skipped_count)


class _RecordReplayer:
    """Decodes records, passes them to a machine and counts them."""

    def __init__(self, machine: CoordinatorStateMachine[Any]) -> None:
        self._machine = machine
        self.record_count = 0
        self.skipped_count = 0

    def batches(self, data: bytes, offset: int) -> int:
        """Replay whole batches from `offset` on. Return the offset after them."""
        for position, header in iter_headers(data):
            if header.is_control:
                _replay_marker(self._machine, data, position, header)
            else:
                producer_id = header.producer_id if header.is_transactional else None
                records = iter_records(data, position, header)
                self.entries(
                    (header.base_offset, record.key, record.value, producer_id, record.timestamp)
                    for record in records
                    if record.offset >= offset
                )
            offset = max(offset, header.next_offset)
        return offset

    def entries(self, entries: Iterable[ReplayEntry]) -> None:
        for offset, key, value, producer_id, timestamp_ms in paced(entries):
            try:
                record = None if key is None else self._machine.decode(key, value)
            except DecodeError as error:
                raise DecodeError(
                    f"{error}, in the batch at offset {offset}: if a newer release of Ottla wrote "
                    "it, start this node with that release"
                ) from error
            self.record_count += 1
            if record is None:
                self.skipped_count += 1
            elif isinstance(record, DatedRecord):
                self._machine.replay(record.written_at(timestamp_ms), producer_id)
            else:
                self._machine.replay(record, producer_id)


def _replay_marker(
    machine: CoordinatorStateMachine[Any], data: bytes, position: int, header: BatchHeader
) -> None:
    for record in iter_records(data, position, header):
        kind = control_record_type(record.key)
        if kind in (ControlRecordType.COMMIT, ControlRecordType.ABORT):
            is_commit = kind is ControlRecordType.COMMIT
            while machine.replay_end(header.producer_id, is_commit=is_commit):
                pause(STEPS_BEFORE_FIRST_PAUSE)


async def wait_replayed_committed(
    partition: ReplicatedPartition, leader_epoch: int, result: LoadResult
) -> None:
    """Wait until all replayed records are committed.

    Raises ProtocolError if the leadership changes.
    """
    await partition.wait_committed(result.end_offset, leader_epoch)
    _check_still_leader(partition, leader_epoch)


def _check_still_leader(partition: ReplicatedPartition, leader_epoch: int) -> None:
    if not partition.is_leader or partition.leader_epoch != leader_epoch:
        raise ProtocolError(
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            f"the leader epoch {leader_epoch} ended while the state was loaded",
        )
