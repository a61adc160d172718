"""Replicas erase deleted records at different times, and still copy and repair each other."""

from __future__ import annotations

import asyncio

import pytest

from storage.config import LogConfig
from storage.log.log import Log
from storage.repair.ranges import repair
from storage.vfs import OpenMode
from tests.support.storage.compaction import compactor, keyed, records_of
from tests.support.storage.disk import Disk, append
from tests.support.storage.inspection import change, check, messages

KEEP_ALL = LogConfig(retention_ms=None, file_delete_delay_ms=0)
START_OFFSET = 5
KEPT = [(offset, None, b"value-%d" % offset) for offset in range(START_OFFSET, 10)]


def replica(*, is_erased: bool) -> tuple[Disk, Log]:
    """Return a log with five batches of two records. Its start lies inside the third batch."""
    disk = Disk(KEEP_ALL)
    log = disk.open(is_replicated=True)
    for offset in range(0, 10, 2):
        records = [(None, b"value-%d" % each) for each in (offset, offset + 1)]
        append(log, keyed(*records, producer_id=1, sequence=offset))
    log.advance_log_start(START_OFFSET)
    if is_erased:
        asyncio.run(compactor(disk).erase_deleted_records())
    return disk, log


def batches_of(log: Log) -> memoryview:
    found = log.read(START_OFFSET, 1 << 20, end_offset=log.log_end_offset)
    assert found is not None
    return memoryview(found.read())


def first_file(disk: Disk) -> bytes:
    file = disk.vfs.open(disk.path(0), OpenMode.READ)
    return file.pread(file.size(), 0)


def test_a_new_follower_copies_an_erased_log_and_knows_its_producer() -> None:
    _, leader = replica(is_erased=True)
    disk = Disk(KEEP_ALL)
    follower = disk.open(is_replicated=True)
    follower.reset_to(START_OFFSET)
    follower.append_as_follower(batches_of(leader))
    follower = disk.restart()
    assert records_of(follower) == KEPT
    assert append(follower, keyed((None, b""), (None, b""), producer_id=1, sequence=4)).duplicate


@pytest.mark.parametrize(("is_erased", "is_copy_erased"), [(True, False), (False, True)])
def test_a_repair_accepts_a_copy_in_the_other_form_and_an_erasure_follows(
    is_erased: bool, is_copy_erased: bool
) -> None:
    disk, log = replica(is_erased=False)
    _, other = replica(is_erased=is_copy_erased)
    one = compactor(disk)

    async def damage_and_repair() -> None:
        if is_erased:
            await one.erase_deleted_records()
        change(disk, disk.path(0), first_file(disk).index(b"value-5"), b"rot")
        log.damage.suspect(START_OFFSET, START_OFFSET + 1)
        await log.damage.settled()
        (damage,) = log.damage.ranges
        assert await repair(log, damage.base_offset, damage.end_offset, batches_of(other))
        disk.clock.advance(86_400_000)
        await one.erase_deleted_records()

    asyncio.run(damage_and_repair())
    assert records_of(log) == KEPT
    assert not [
        offset for offset in range(START_OFFSET) if b"value-%d" % offset in first_file(disk)
    ]
    disk.manager.close()
    assert not messages(check(disk, gaps_allowed=False))
