"""The scrubber on virtual time: it reads everything, starves nothing, and blames no intact data."""

import asyncio
import contextlib
import errno
import random

import pytest

from storage.config import LogConfig
from storage.directories import marks
from storage.scrubbing import pieces
from storage.scrubbing.scrubber import Scrubber
from storage.scrubbing.state import DAY_MS
from storage.vfs import OpenMode, read_file, replace_file
from tests.support.storage.disk import FOLDER, TOPIC_ID, Disk, fill
from tests.support.virtual_time import on_virtual_time

WEEK_MS = 7 * DAY_MS
RATE = 50_000


@pytest.fixture(autouse=True)
def slow_threads(monkeypatch):
    """Other tasks run before and after each job."""

    async def to_thread(job, *arguments):
        await asyncio.sleep(0.002)
        result = job(*arguments)
        await asyncio.sleep(0.002)
        return result

    monkeypatch.setattr(asyncio, "to_thread", to_thread)


class Broker:
    """One log, whose scrub takes about ten seconds. It is also the scrubber's clock."""

    def __init__(self):
        self.disk = Disk(LogConfig(segment_bytes=45_000, file_delete_delay_ms=0))
        fill(self.disk.open(), 100, 5_000)
        self.ahead_ms = 0

    def now_ms(self):
        return round(1000 * asyncio.get_running_loop().time())

    def timestamp_ms(self):
        return self.now_ms() + self.ahead_ms

    @contextlib.asynccontextmanager
    async def process(self, interval_ms=WEEK_MS):
        self.log = self.disk.restart()
        self.scrubber = Scrubber(
            self.disk.manager, self, interval_ms=interval_ms, bytes_per_second=RATE, cpu=None
        )
        task = asyncio.create_task(self.scrubber.run())
        yield self.scrubber.directories[0]
        assert not task.done(), task.result()
        task.cancel()
        await asyncio.wait([task])

    def flip(self, path, position):
        file = self.disk.vfs.open(path, OpenMode.WRITE)
        position %= file.size()
        file.pwrite(bytes([file.pread(1, position)[0] ^ 1]), position)
        file.fsync()

    def problems(self):
        return [problem.kind.value for problem in self.scrubber.problems(1)]


@pytest.mark.usefixtures("both_levels")
@on_virtual_time
async def test_a_pass_finds_damage_in_every_kind_of_file_within_its_rate():
    broker = Broker()
    async with broker.process() as scrub:
        fill(broker.log, 2)
        path = broker.disk.path
        files = [path(8, ".index"), path(16, ".timeindex"), f"{FOLDER}/partition.metadata"]
        files += ["/data/meta.properties"]
        broker.log.deletions.note_removal(1)
        recorded = f"{FOLDER}/{'manifest' if broker.disk.manifests else 'compaction.state'}"
        for position in (20, 4096 + 20) if broker.disk.manifests else (20,):
            broker.flip(recorded, position)
        intact = [read_file(broker.disk.vfs, one) for one in files]
        for one in (path(0), path(broker.log.segments[-1].base_offset), *files):
            broker.flip(one, -3)
        await asyncio.sleep(5)
        assert 3 * RATE < scrub.read_bytes < 6 * RATE
        await asyncio.sleep(20)
        assert [one.base_offset for one in broker.log.damage.ranges] == [7, 101]
        assert [read_file(broker.disk.vfs, one) for one in files] == intact
        assert scrub.current().damage_count == 7
        assert not broker.log.recorder.find_damaged()
    async with broker.process() as scrub:
        broker.scrubber.start()
        await asyncio.sleep(20)
        assert scrub.current().damage_count == 7, "known ranges do not count twice"
        assert broker.problems() == ["disk_damages_data"]
        broker.ahead_ms += 31 * DAY_MS
        assert broker.problems() == []


@on_virtual_time
async def test_damage_below_an_intact_page_cache_is_found_and_repaired_from_it(monkeypatch):
    def from_the_disk(file, size, position):
        data = bytearray(file.pread(size, position))
        if file.path == broker.disk.path(0) and position <= 100 < position + len(data):
            data[100 - position] ^= 1
        return bytes(data)

    monkeypatch.setattr(pieces, "read_uncached", from_the_disk)
    broker = Broker()
    async with broker.process() as scrub:
        await asyncio.sleep(20)
        assert scrub.current().damage_count == 1
        assert not broker.log.damage.ranges


@pytest.mark.parametrize("seed", range(2))
@on_virtual_time
async def test_appends_and_truncations_during_a_read_are_no_damage(seed):
    broker, chance = Broker(), random.Random(seed)
    async with broker.process() as scrub:
        log, broker.scrubber.bytes_per_second = broker.log, 1 << 30
        log.truncate_to(3)
        for leader_epoch in range(400):
            broker.scrubber.start()
            fill(log, 1, chance.randrange(9_000), leader_epoch)
            if chance.random() < 0.2:
                log.truncate_to(chance.randrange(log.log_end_offset))
            await asyncio.sleep(chance.random() / 200)
        state = scrub.current()
        assert state.finished_ms
        assert (log.damage.ranges, state.damage_count, state.error) == ([], 0, "")


@on_virtual_time
async def test_a_pass_ends_although_the_broker_restarts_every_two_seconds():
    broker = Broker()
    for _ in range(15):
        async with broker.process() as scrub:
            await asyncio.sleep(2)
    assert scrub.current().finished_ms
    assert not scrub.read_bytes, "a restart begins no new pass"


@on_virtual_time
async def test_a_fast_producer_and_new_topics_and_requests_do_not_keep_a_pass_from_ending():
    broker = Broker()
    async with broker.process() as scrub:
        for number in range(30):
            fill(broker.log, 3, 30_000)
            topic_id = bytes([number + 1]) * 16
            fill(broker.disk.manager.open_log(f"n{number}", 0, topic_id, LogConfig()), 1, 60_000)
            broker.scrubber.start("n0")
            await asyncio.sleep(1)
        assert scrub.current().finished_ms


@pytest.mark.parametrize("wrong_ms", [0, 3_650 * DAY_MS, -3_650 * DAY_MS])
@on_virtual_time
async def test_a_pass_follows_each_week_although_the_clock_was_wrong(wrong_ms):
    broker = Broker()
    broker.ahead_ms = wrong_ms
    async with broker.process():
        await asyncio.sleep(20)
    broker.ahead_ms = 0
    async with broker.process() as scrub:
        await asyncio.sleep(20)
        for days, is_due in [(6, False), (1, True), (6, False), (1, True)]:
            before = scrub.read_bytes
            broker.ahead_ms += days * DAY_MS
            await asyncio.sleep(20)
            assert (scrub.read_bytes > before) == is_due


@on_virtual_time
async def test_a_stopped_pass_continues_at_its_position_after_a_day():
    broker = Broker()
    async with broker.process():
        await asyncio.sleep(6)
        broker.scrubber.stop()
        await broker.scrubber.wait_until_saved()
    async with broker.process() as scrub:
        await asyncio.sleep(20)
        assert not scrub.read_bytes
        broker.ahead_ms += DAY_MS
        await asyncio.sleep(20)
        assert scrub.current().finished_ms
        assert scrub.read_bytes < broker.log.size_bytes * 0.7


@on_virtual_time
async def test_a_request_during_a_pause_reads_what_the_scheduled_pass_has_passed():
    broker = Broker()
    async with broker.process() as scrub:
        await asyncio.sleep(6)
        broker.scrubber.stop()
        broker.flip(broker.disk.path(0), 100)
        for _ in range(8):
            broker.scrubber.start()  # joins
            await asyncio.sleep(1)
        await asyncio.sleep(7)
        assert broker.log.damage.ranges
        assert not scrub.current().passes


@on_virtual_time
async def test_a_deleted_log_and_a_damaged_or_unwritable_state_stop_no_pass():
    broker = Broker()
    replace_file(broker.disk.vfs, "/data/scrub.state", b'{"scrubbed_ms": 5}\n00\n')
    async with broker.process() as scrub:
        broker.disk.vfs.fail("open", errno.ENOSPC, path="scrub.state.tmp", times=99)
        await asyncio.sleep(3)
        broker.disk.manager.delete_log(TOPIC_ID, 0)
        await asyncio.sleep(3)
        assert scrub.current().finished_ms
        assert broker.problems() == []


@on_virtual_time
async def test_a_scrub_that_is_too_slow_is_reported_and_one_that_is_off_is_not():
    broker = Broker()
    async with broker.process(interval_ms=60_000):
        broker.scrubber.bytes_per_second = 100
        await asyncio.sleep(700)
        assert broker.problems() == ["scrub_overdue"]
    async with broker.process(interval_ms=0) as scrub:
        await asyncio.sleep(700)
        assert (broker.problems(), scrub.read_bytes) == ([], 0)


@on_virtual_time
async def test_bytes_that_a_start_set_aside_are_reported_until_they_are_deleted():
    broker = Broker()
    for suffix in (".cut", ".torn", ".given-up"):
        replace_file(broker.disk.vfs, f"{FOLDER}/1000-{7:020d}{suffix}", b"bytes")
    async with broker.process():
        await asyncio.sleep(1)
        assert broker.problems() == ["bytes_set_aside"]
        broker.disk.vfs.unlink(f"{FOLDER}/1000-{7:020d}.cut")
        await asyncio.sleep(6)
        assert broker.problems() == []


@on_virtual_time
async def test_another_directory_at_the_same_path_is_reported_and_not_changed():
    broker = Broker()
    async with broker.process():
        vfs, other = broker.disk.vfs, marks.MetaProperties("c", 2, bytes(range(16)))
        marks.write_meta_properties(vfs, "/data", other)
        replace_file(vfs, f"{FOLDER}/partition.metadata", b"other")
        await asyncio.sleep(30)
        assert marks.read_meta_properties(vfs, "/data") == other
        assert read_file(vfs, f"{FOLDER}/partition.metadata") == b"other"
        assert broker.problems() == ["scrub_overdue"]
