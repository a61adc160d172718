"""The writers' threads, with two directories of which one hangs."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import threading

import pytest

from ottla.core.clock import ManualClock, SystemClock
from ottla.core.errors import ProtocolError
from ottla.core.system.operating_system import memory_bytes
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.config import LogConfig
from storage.directories import writer
from storage.errors import DiskFull
from storage.manager.manager import LogManager
from storage.segments import write_queue
from storage.vfs import OpenMode, OsVfs
from tests.support.storage.disk import SMALL, TOPIC_ID, append, batch, fill
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX, async_wait_until

CHANGES = {"write", "truncate", "rename", "unlink", "rmtree", "fsync", "fsync_dir", "mkdirs"}


class Hanging(MemoryVfs):
    """Changes in /a wait while `thawed` is clear. The event loop must make none."""

    def __init__(self) -> None:
        super().__init__()
        self.hanging = "/a"
        self.thawed = threading.Event()
        self.thawed.set()
        self.loop_thread: int | None = None

    def guard(self, operation, path):
        if operation in CHANGES:
            assert threading.get_ident() != self.loop_thread, (operation, path)
            if path.startswith(self.hanging):
                assert self.thawed.wait(SECONDS_MAX)
        return super().guard(operation, path)


@contextlib.asynccontextmanager
async def two_directories(config: LogConfig = SMALL, clock=None):
    vfs = Hanging()
    manager = LogManager.open(
        ["/a", "/b"],
        cluster_id="c",
        node_id=1,
        clock=clock or SystemClock(),
        vfs=vfs,
        checkpoints=Checkpoints(MemoryStore()),
    )
    manager.mark_running(1)
    logs = [manager.open_log("t", index, TOPIC_ID, config) for index in (0, 1)]
    assert [log.directory.path for log in logs] == ["/a", "/b"]
    vfs.loop_thread = threading.get_ident()
    async with asyncio.timeout(SECONDS_MAX), asyncio.TaskGroup() as group:
        tasks = [group.create_task(manager.run_writers())]
        tasks.append(group.create_task(manager.housekeeping.run()))
        await async_wait_until(lambda: logs[1].directory.writer.is_running)
        try:
            yield vfs, manager, *logs
        finally:
            vfs.thawed.set()
            for task in tasks:
                task.cancel()


def test_a_disk_that_hangs_holds_up_nothing_on_the_other(monkeypatch) -> None:
    async def story() -> None:
        async with two_directories() as (vfs, manager, frozen, healthy):
            vfs.thawed.clear()
            fill(frozen, 12)
            fill(healthy, 12)
            await async_wait_until(lambda: healthy.recovery_point == 10)
            assert (frozen.written_end_offset, healthy.written_end_offset) == (0, 12)
            healthy.truncate_to(3)
            await async_wait_until(lambda: not len(healthy.writes))
            manager.delete_log(TOPIC_ID, 1)
            await async_wait_until(
                lambda: not [name for name in vfs.listdir("/b") if name[0] == "t"]
            )
            await manager.find_hanging()
            new = await asyncio.to_thread(manager.open_log, "u", 0, bytes(16 * [1]), SMALL)
            newer = await asyncio.to_thread(manager.open_log, "u", 1, bytes(16 * [1]), SMALL)
            assert new.directory is newer.directory is healthy.directory
            vfs.thawed.set()
            await async_wait_until(lambda: frozen.recovery_point == 10)
            await async_wait_until(lambda: frozen.directory.writer.unwritten_bytes == 0)

    monkeypatch.setattr("storage.manager.housekeeping.INTERVAL_MS", 5)
    monkeypatch.setattr("storage.manager.manager.PROBE_TIMEOUTS_MS", (200, 20_000))
    asyncio.run(story())


def test_unwritten_bytes_make_producers_wait_and_have_a_limit(monkeypatch) -> None:
    async def story() -> None:
        async with two_directories(LogConfig()) as (vfs, _, frozen, healthy):
            vfs.thawed.clear()
            for sequence in range(5):
                append(frozen, batch(size=1000, producer_id=1, sequence=sequence))
            for sequence in (5, 6):  # the second must not get OUT_OF_ORDER_SEQUENCE_NUMBER
                with pytest.raises(ProtocolError, match=r"KAFKA_STORAGE_ERROR.*too slow"):
                    append(frozen, batch(size=1000, producer_id=1, sequence=sequence))
            waiting = asyncio.create_task(frozen.directory.writer.catch_up())
            await healthy.directory.writer.catch_up()
            await asyncio.sleep(0.02)
            assert not waiting.done()
            vfs.thawed.set()
            await waiting
            assert append(frozen, batch(producer_id=1, sequence=5)).base_offset == 5

    monkeypatch.setattr(writer, "BEHIND_BYTES", 2_000)
    monkeypatch.setattr(writer, "UNWRITTEN_BYTES_MAX", 5_000)
    monkeypatch.setattr(writer, "BEHIND_WAIT_MS_MAX", 60_000)
    asyncio.run(story())


def test_no_log_is_opened_on_a_disk_that_has_just_begun_to_hang(monkeypatch) -> None:
    async def story() -> None:
        async with two_directories() as (vfs, manager, frozen, healthy):
            healthy.directory.fail(OSError("broken"))
            vfs.thawed.clear()
            await manager.find_hanging()
            with pytest.raises(DiskFull, match="does not finish its writes"):
                await asyncio.to_thread(manager.open_log, "t", 2, TOPIC_ID, SMALL)
            vfs.thawed.set()
            await async_wait_until(lambda: not frozen.directory.writer.stalled_ms)
            monkeypatch.setattr("storage.manager.manager.PROBE_TIMEOUTS_MS", (60_000,))
            await manager.find_hanging()
            assert await asyncio.to_thread(manager.open_log, "t", 2, TOPIC_ID, SMALL)

    monkeypatch.setattr("storage.manager.manager.PROBE_TIMEOUTS_MS", (10, 20))
    asyncio.run(story())


def test_an_idle_disk_that_hangs_is_noticed(monkeypatch) -> None:
    async def story() -> None:
        async with two_directories() as (vfs, _, frozen, _healthy):
            vfs.thawed.clear()
            await async_wait_until(lambda: frozen.directory.writer.stalled_ms > 100)

    monkeypatch.setattr(writer, "TICK_MS", 5)
    asyncio.run(story())


def test_write_back_begins_long_before_a_segment_is_sealed(monkeypatch) -> None:
    ranges: list[tuple[int, int]] = []

    async def story() -> None:
        async with two_directories(LogConfig()) as (_, _, log, _healthy):
            for size, count in ((1000, 1), (2000, 3)):
                append(log, batch(size=size))
                await async_wait_until(lambda count=count: len(ranges) == count)
            assert ranges == [(0, 1000), (1000, 1000), (2000, 1000)]

    monkeypatch.setattr(write_queue, "WRITE_BACK_BYTES", 1_000)
    monkeypatch.setattr(write_queue.QueuedFile, "fileno", lambda _: -1)
    monkeypatch.setattr(write_queue, "write_back", lambda _, *part: ranges.append(part))
    asyncio.run(story())


@pytest.fixture
def written_back(monkeypatch) -> list[tuple[str, int]]:
    """(path, position) of each write-back, which has 100,000 bytes."""
    calls = []
    monkeypatch.setattr(write_queue, "WRITE_BACK_BYTES", 100_000)
    monkeypatch.setattr(write_queue, "JOURNALED_WRITE_BACK_BYTES", 100_000)
    monkeypatch.setattr(write_queue.QueuedFile, "fileno", lambda file: file.path)
    monkeypatch.setattr(write_queue, "write_back", lambda *call: calls.append(call[:2]))
    return calls


def test_write_back_leaves_a_limited_part_of_a_burst_until_it_ends(monkeypatch, written_back):
    clock = ManualClock()

    async def settled(count: int) -> None:
        await async_wait_until(lambda: len(written_back) >= count)
        await asyncio.sleep(0.05)
        assert [position for _, position in written_back] == [*range(0, count * 100_000, 100_000)]

    async def story() -> None:
        async with two_directories(LogConfig(), clock) as (vfs, _, log, _healthy):
            append(log, batch(size=300_000))  # a large batch alone is no burst
            await settled(3)
            vfs.thawed.clear()
            append(log, batch(size=300_000))
            await asyncio.sleep(0.01)
            append(log, batch(size=300_000))
            vfs.thawed.set()
            await async_wait_until(lambda: log.written_end_offset == 3)
            await settled(3)
            append(log, batch(size=400_000))
            await settled(13 - 8)
            clock.advance(writer.BURST_PAUSE_MS)
            await settled(13)

    monkeypatch.setattr(writer, "BURST_WRITE_BACKS_MAX", 8)
    monkeypatch.setattr(writer, "BURST_PAUSE_MS", 5)
    asyncio.run(story())


def test_a_burst_may_leave_a_part_of_the_memory_unless_its_size_is_unknown(monkeypatch) -> None:
    assert 0 < writer.BURST_WRITE_BACKS_MAX * write_queue.WRITE_BACK_BYTES <= memory_bytes() / 32
    monkeypatch.setattr("os.sysconf", lambda _: -1)
    assert memory_bytes() == 0


def test_files_take_turns_at_write_back(written_back) -> None:
    async def story() -> None:
        async with two_directories(LogConfig()) as (_, manager, first, _healthy):
            manager.opener.prefer("t", 2, first.directory)
            second = await asyncio.to_thread(manager.open_log, "t", 2, TOPIC_ID, LogConfig())
            for log in (first, second):
                append(log, batch(size=300_000))
            await async_wait_until(lambda: len(written_back) == 6)
            assert written_back == sorted(written_back, key=lambda call: call[1])

    asyncio.run(story())


def test_a_sync_passes_a_backlog_to_the_disk_in_aligned_parts(written_back, tmp_path) -> None:
    queue = write_queue.WriteQueue(on_batches_written=int, on_changed=int, fail=print)
    opened = OsVfs().open(str(tmp_path / "file"), OpenMode.CREATE)
    file = write_queue.QueuedFile(queue, "file", opened, opened.write(bytes(123_456)))
    queue.append(file, 123_456, bytes(400_000), 1)
    queue.run()
    file.fsync()
    assert [position for _, position in written_back] == [100_000, 200_000, 300_000]


def test_a_sync_reports_the_error_that_a_write_back_has_consumed(monkeypatch, tmp_path) -> None:
    queue = write_queue.WriteQueue(on_batches_written=int, on_changed=int, fail=print)
    path = str(tmp_path / "file")
    file = write_queue.QueuedFile(queue, path, OsVfs().open(path, OpenMode.CREATE))
    monkeypatch.setattr(write_queue, "WRITE_BACK_BYTES", 4096)
    queue.append(file, 0, bytes(8192), 1)
    queue.run()
    file.write_back()
    file.fsync()
    began = threading.Event()

    def fail_late(*_) -> OSError:
        began.set()
        threading.Event().wait(0.1)
        return OSError(errno.EIO, "lost")

    monkeypatch.setattr(write_queue, "write_back", fail_late)
    threading.Thread(target=file.write_back).start()
    assert began.wait(SECONDS_MAX)
    with pytest.raises(OSError, match="lost"):
        file.fsync()


def test_each_job_of_a_thread_is_reported_once_whether_it_is_quick_or_waits() -> None:
    async def story() -> None:
        worker, done, release = (
            writer.WorkerThread(writer.SMALL_WRITES_THREAD_NAME),
            [],
            threading.Event(),
        )
        for number in range(200):
            worker.start(int, lambda number=number: done.append(number))
            await async_wait_until(lambda number=number: len(done) > number)
        worker.start(lambda: release.wait(SECONDS_MAX), lambda: done.append(200))
        assert len(done) == 200
        release.set()
        await async_wait_until(lambda: len(done) > 200)
        worker.close()
        assert done == [*range(201)]

    asyncio.run(story())


def test_a_small_batch_is_written_while_a_large_one_is() -> None:
    async def story() -> None:
        async with two_directories(LogConfig()) as (vfs, manager, large, _):
            manager.opener.prefer("t", 2, large.directory)
            small = await asyncio.to_thread(manager.open_log, "t", 2, TOPIC_ID, LogConfig())
            vfs.hanging = large.folder
            vfs.thawed.clear()
            append(large, batch(size=300_000))
            append(small, batch())
            await async_wait_until(lambda: small.written_end_offset == 1)
            assert large.written_end_offset == 0

    asyncio.run(story())


class Immediate:
    def __init__(self) -> None:
        self.jobs = 0

    def start(self, job, done) -> None:
        self.jobs += 1
        job()
        done()


@pytest.mark.parametrize(
    ("appends", "turn_ms", "sizes"),
    [
        ([2, 1, 1, 0, 1], 0, [4, 1]),
        ([2] * 7, 0, [10, 4]),
        ([2] * 4, writer.APPEND_LINGER_MS_MAX, [4, 4]),
        ([1] * 3, 0, [1, 1, 1]),
    ],
    ids=["until a turn adds nothing", "for few turns", "for a short time", "not if alone"],
)
def test_a_round_gathers_the_appends_of_later_turns(appends, turn_ms, sizes) -> None:
    async def story() -> None:
        clock, crashed, done = ManualClock(), asyncio.get_running_loop().create_future(), []
        rounds = writer._ThreadedBatchRunner(
            Immediate(), clock, len, done.append, crashed, writer.APPEND_LINGER_LOOP_TURNS
        )
        for count in [*appends, 0]:
            for _ in range(count):
                rounds.add(object())
            await asyncio.sleep(0)
            clock.advance(turn_ms)
        assert [*map(len, done)] == sizes

    asyncio.run(story())


def test_a_lone_append_is_written_in_its_turn_and_those_of_a_crowded_turn_together() -> None:
    async def story() -> None:
        worker, crashed = Immediate(), asyncio.get_running_loop().create_future()
        rounds = writer._ThreadedBatchRunner(worker, SystemClock(), len, len, crashed)
        jobs = []
        for appends in (1, 50, 50, 1, 1, 1, 1, 1):
            for item in range(appends):
                rounds.add(item)
                rounds.start_if_single_item()
            at_once, worker.jobs = worker.jobs, 0
            await asyncio.sleep(0)
            jobs.append((at_once, worker.jobs))
            worker.jobs = 0
        assert jobs == [(1, 0), (1, 1), (0, 1), *[(0, 1)] * 4, (1, 0)]

    asyncio.run(story())


@pytest.mark.parametrize(("is_journaled", "positions"), [(True, [0, 1_000]), (False, [])])
def test_journaled_appends_are_written_back_in_small_pieces(
    is_journaled, positions, written_back, monkeypatch, tmp_path
) -> None:
    monkeypatch.setattr(write_queue, "JOURNALED_WRITE_BACK_BYTES", 1_000)
    queue = write_queue.WriteQueue(on_batches_written=int, on_changed=int, fail=print)
    queue.keeps_unsynced = is_journaled
    file = write_queue.QueuedFile(queue, "f", OsVfs().open(str(tmp_path / "f"), OpenMode.CREATE))
    queue.append(file, 0, bytes(2_500), 1)
    queue.run()
    assert (queue.write_back_file is file) == is_journaled
    while file.pending_write_back_count:
        file.write_back()
    assert [position for _, position in written_back] == positions
