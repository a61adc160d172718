from __future__ import annotations

import time
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from broker.coordinators.groups import records
from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from broker.coordinators.runtime.latest_records import LatestRecordsByKey
from broker.coordinators.runtime.loading import replay_log
from broker.replication.interfaces import TransactionMarker
from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, patch_offset_and_epoch
from ottla.record.build import build_batch
from ottla.record.compression import Compression
from tests.support.coordinators.group_driver import SETTINGS
from tests.support.coordinators.memory_partition import MemoryPartition, MemorySlice
from tests.support.in_loop import in_loop


def commit(partition: int, offset: int | None, metadata: str = "") -> tuple[bytes, bytes | None]:
    committed = None if offset is None else CommittedOffset(offset, -1, metadata, 0)
    return records.encode(OffsetRecord("group", "topic", partition, committed))


def end(log: MemoryPartition, producer_id: int, *, is_commit: bool) -> None:
    log.append_marker(TransactionMarker(producer_id, 0, 0, is_commit=is_commit))


async def loaded(log: Any, *, is_compacted: bool) -> GroupStateMachine:
    machine = GroupStateMachine(SETTINGS)
    await replay_log(machine, log, 1, is_compacted=is_compacted)
    return machine


STEPS = st.tuples(
    st.sampled_from(["plain", "delete", "in transaction", "commit", "abort"]),
    st.integers(0, 1),
    st.integers(0, 1),
)


@settings(max_examples=100, deadline=None)
@given(st.lists(STEPS, max_size=12))
# KAFKA-5247: the later record wins, not the later marker.
@example([("in transaction", 0, 0), ("plain", 0, 0), ("commit", 0, 0)])
@example([("in transaction", 0, 0), ("in transaction", 1, 0), ("commit", 1, 0)])
@example([("in transaction", 0, 0), ("delete", 0, 0), ("commit", 0, 0)])
def test_skipping_gives_the_offsets_of_a_whole_replay(steps: list[tuple[str, int, int]]) -> None:
    log = MemoryPartition()
    for number, (step, producer_id, partition) in enumerate(steps):
        if step in ("commit", "abort"):
            end(log, producer_id, is_commit=step == "commit")
            continue
        record = commit(partition, None if step == "delete" else number, "m" * 20 * number)
        is_open = step == "in transaction"
        batch = build_batch(
            [(*record, (), 0)], producer_id=producer_id if is_open else -1, transactional=is_open
        )
        log.append(memoryview(batch), acks=-1, internal=True, expected_leader_epoch=1)

    @in_loop
    async def compare() -> None:
        whole, short = await loaded(log, is_compacted=False), await loaded(log, is_compacted=True)
        assert whole.pending.of_group("group").keys() <= short.pending.of_group("group").keys()
        for producer_id in (0, 1, 2):
            assert short.offsets.of_group("group") == whole.offsets.of_group("group")
            whole.replay_end(producer_id, is_commit=True)
            short.replay_end(producer_id, is_commit=True)

    compare()


@pytest.mark.parametrize("codec", [Compression.NONE, Compression.GZIP])
@pytest.mark.parametrize("unusual", [None, (None, b"v", (), 0), (b"h", b"", (("h", b""),), 9)])
def test_each_key_is_kept_once_in_the_order_of_its_latest_record(codec: Any, unusual: Any) -> None:
    pairs = [(b"a", b"1"), (b"b" * 200, b"2" * 20_000), (b"c", b""), (b"a", None)]
    extra = [unusual] if unusual else []
    batch = build_batch([*[(*pair, (), 0) for pair in pairs], *extra], compression=codec)
    latest = LatestRecordsByKey()
    assert latest.add(bytes(batch), 0) == latest.record_count == 4 + len(extra)
    assert [entry[1:3] for entry in latest.entries()] == pairs[1:] + [one[:2] for one in extra]


def test_a_damaged_record_is_reported_although_a_later_one_replaces_it() -> None:
    batch = bytearray(build_batch([(b"key", b"1", (), 0), (b"key", b"2", (), 0)]))
    with pytest.raises(DecodeError):
        LatestRecordsByKey().add(bytes(batch[:-1]), 0)
    batch[HEADER_SIZE + 4] += 40  # the length of the key
    with pytest.raises(DecodeError):
        LatestRecordsByKey().add(bytes(batch), 0)


def test_bytes_after_the_last_counted_record_are_reported() -> None:
    batch = bytearray(build_batch([(b"key", b"1", (), 0), (b"key", b"2", (), 0)]))
    batch[HEADER_SIZE - 1] = 1  # the record count
    with pytest.raises(DecodeError, match="left over"):
        LatestRecordsByKey().add(bytes(batch), 0)


class LongLog:
    """A log in which each batch commits one of 100 partitions."""

    is_leader, leader_epoch, log_start_offset = True, 1, 0

    def __init__(self, count: int) -> None:
        self.log_end_offset = count
        batches = [bytearray(build_batch([(*commit(n, n), (), 0)])) for n in range(100)]
        self._batches = []
        for offset in range(count):
            patch_offset_and_epoch(batches[offset % 100], 0, base_offset=offset, leader_epoch=1)
            self._batches.append(bytes(batches[offset % 100]))

    def read(self, offset: int, max_bytes: int, **_: bool) -> MemorySlice:
        return MemorySlice(b"".join(self._batches[offset : offset + 2_000]))


@pytest.mark.slow
@in_loop
async def test_150_000_commits_load_within_a_second() -> None:
    """The bound is in CPU time, with threefold room for a slow machine."""
    log = LongLog(150_000)
    began = time.thread_time()
    machine = await loaded(log, is_compacted=True)
    assert time.thread_time() - began < 3
    assert machine.offsets.count == 100
