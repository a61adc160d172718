"""A follower drops the pages that nobody will read, and keeps those that the event loop may."""

from dataclasses import replace

import pytest

from storage.log import reader
from storage.log.replay_limit import SNAPSHOT_DELAY_MS_MAX
from storage.manager import follower_pages
from storage.segments.write_queue import QueuedFile
from tests.support.storage import memory_vfs
from tests.support.storage.disk import SMALL, Disk, append, batch

CONFIG = replace(SMALL, segment_bytes=50_000, flush_messages=1)
TAIL_BYTES, STEP_BYTES, HEAD_BYTES = 8_000, 4_096, 1_200


class Follower:
    def __init__(self, monkeypatch, config=CONFIG):
        self.dropped = []
        monkeypatch.setattr(reader, "TAIL_BYTES", TAIL_BYTES)
        monkeypatch.setattr(follower_pages, "TAIL_BYTES", TAIL_BYTES)
        monkeypatch.setattr(follower_pages, "STEP_BYTES", STEP_BYTES)
        monkeypatch.setattr(follower_pages, "_HEAD_BYTES", HEAD_BYTES)
        monkeypatch.setattr(follower_pages, "_ALIGNMENT_BYTES", 100)
        monkeypatch.setattr(QueuedFile, "fileno", lambda file: file.path)
        monkeypatch.setattr(
            follower_pages, "drop_cached_pages", lambda *args: self.dropped.append(args)
        )
        self.disk = Disk(config)
        self.disk.clock.advance(SNAPSHOT_DELAY_MS_MAX)  # a snapshot that is due at once has time 0
        self.log = self.disk.open()
        self.log.is_follower = lambda: True

    def follow(self, count, *, is_committed=True):
        """Append batches of about 1,000 bytes, with a round of housekeeping after each five."""
        for number in range(count):
            append(self.log, batch(1, 930, producer_id=1, sequence=self.log.log_end_offset))
            if is_committed:
                self.log.note_high_watermark(self.log.log_end_offset)
            if number % 5 == 4:
                self.disk.keep_house(1_000)

    @property
    def dropped_bytes(self):
        return sum(size for _, _, size in self.dropped)

    def forbid_reads_of_dropped_pages(self, monkeypatch):
        pread = memory_vfs.MemoryFile.pread

        def checked_pread(file, size, position):
            for path, start, dropped_size in self.dropped:
                is_apart = position + size <= start or start + dropped_size <= position
                assert path != file.path or is_apart, f"byte {position} of {path} is dropped"
            return pread(file, size, position)

        monkeypatch.setattr(memory_vfs.MemoryFile, "pread", checked_pread)


def test_a_follower_drops_all_but_its_tail_and_the_first_bytes_of_each_file(monkeypatch):
    follower = Follower(monkeypatch)
    follower.follow(120)
    kept_bytes = follower.log.size_bytes - follower.dropped_bytes
    assert TAIL_BYTES <= kept_bytes - 3 * HEAD_BYTES < TAIL_BYTES + STEP_BYTES
    assert min(start for _, start, _ in follower.dropped) == HEAD_BYTES


@pytest.mark.parametrize(
    "config",
    [replace(CONFIG, cleanup_policy={"compact"}), replace(CONFIG, flush_messages=10**9)],
    ids=["compacted", "write caching"],
)
def test_a_special_log_keeps_its_pages(monkeypatch, config):
    follower = Follower(monkeypatch, config)
    follower.follow(40)
    assert follower.dropped == []


def test_a_leader_keeps_its_pages(monkeypatch):
    follower = Follower(monkeypatch)
    follower.log.is_follower = lambda: False
    follower.follow(40)
    assert follower.dropped == []


def test_a_reader_that_lags_keeps_the_pages_for_a_minute(monkeypatch):
    follower = Follower(monkeypatch)
    follower.log.is_follower = lambda: False
    follower.follow(20)
    follower.log.is_follower = lambda: True
    follower.log.read(0, 1, end_offset=20)
    follower.follow(20)
    assert follower.dropped == []
    follower.disk.clock.advance(follower_pages.READ_PAUSE_MS)
    follower.follow(5)
    assert follower.dropped


def test_a_truncation_to_the_high_watermark_reads_no_dropped_page(monkeypatch):
    follower = Follower(monkeypatch)
    follower.follow(33)
    follower.follow(60, is_committed=False)
    assert follower.dropped
    follower.forbid_reads_of_dropped_pages(monkeypatch)
    follower.log.truncate_to(33)
    assert (follower.log.log_end_offset, len(follower.log.producers)) == (33, 1)


def test_a_start_after_a_crash_scans_no_dropped_page(monkeypatch):
    follower = Follower(monkeypatch)
    follower.follow(43)
    follower.disk.commit(follower.log)
    assert follower.disk.process_crash().scanned_bytes < TAIL_BYTES < follower.dropped_bytes
