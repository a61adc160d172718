"""The Raft log under power cuts at every write, damage, full disks and failing syncs."""

from __future__ import annotations

import errno
import random
from concurrent.futures import ThreadPoolExecutor
from typing import TypeAlias

import pytest

from controller.quorum import space_wait
from controller.quorum.raft_log import FILE_NAME, Entry, RaftLog
from ottla.core.errors import ConfigError, InvariantError
from storage.vfs import OpenMode, read_file
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash
from tests.support.waiting import wait_until

DIRECTORY_ID = b"directory-id-16b"
PREALLOCATED = 8192
State: TypeAlias = tuple[int, int | None, list[Entry]]


def _disk(seed: int = 0, capacity: int | None = None) -> MemoryVfs:
    vfs = MemoryVfs(seed, capacity)
    vfs.mkdirs("/q")
    vfs.fsync_dir("/")
    return vfs


def _create(vfs: MemoryVfs) -> RaftLog:
    return RaftLog.create(vfs, "/q", 1, DIRECTORY_ID, preallocated_bytes=PREALLOCATED)


def _open(vfs: MemoryVfs) -> RaftLog:
    return RaftLog.open(vfs, "/q", 1, DIRECTORY_ID, preallocated_bytes=PREALLOCATED)


def _state(raft_log: RaftLog) -> State:
    return raft_log.getCurrentTerm(), raft_log.getVotedForNodeId(), raft_log[:]


class Story:
    """Random changes of a Raft log, and which states a crash at this point may leave."""

    def __init__(self, raft_log: RaftLog, seed: int) -> None:
        self.raft_log = raft_log
        self.random = random.Random(seed)
        self.possible: list[State] = [_state(raft_log)]

    def happen(self) -> None:
        raft_log, chance = self.raft_log, self.random
        term, vote, entries = self.possible[-1]
        last = entries[-1][1] if entries else 0
        match chance.randrange(10):
            case 0 | 1 | 2 | 3:
                command = chance.randbytes(chance.choice((1, 30, 900)))
                self.possible.append((term, vote, [*entries, (command, last + 1, term)]))
                raft_log.add(command, last + 1, term)
            case 4 if len(entries) > 3:
                keep = chance.randrange(2, len(entries))
                self.possible.append((term, vote, entries[:keep]))
                raft_log.deleteEntriesFrom(keep)
            case 5:
                voted = chance.choice((None, 1, 2, 3))
                self.possible.append((term + 1, voted, entries))
                raft_log.setCurrentTerm(term + 1, voted)
                self.settled()
            case 6 if len(entries) > 3:
                self.compact(entries, term, vote)
            case 7 if entries and chance.random() < 0.2:
                new = [(b"s", last + 5, term), (b"t", last + 6, term)]
                self.possible.append((term, vote, new))
                raft_log.replace_entries(new)
                self.settled()
            case _:
                raft_log.sync()
                self.settled()

    def compact(self, entries: list[Entry], term: int, vote: int | None) -> None:
        keep = self.random.randrange(1, len(entries) - 1)
        compaction = self.raft_log.begin_compaction(entries[keep])
        compaction.write()
        added = (b"meanwhile", entries[-1][1] + 1, term)
        self.possible.append((term, vote, [*entries, added]))
        self.raft_log.add(*added)
        self.possible.append((term, vote, [*entries, added][keep:]))
        self.raft_log.finish_compaction(compaction)
        self.settled()

    def settled(self) -> None:
        """What is now, is durable."""
        self.possible = self.possible[-1:]
        assert _state(self.raft_log) == self.possible[0]
        assert self.raft_log.is_durable


@pytest.mark.parametrize("seed", range(30))
def test_a_power_cut_at_any_operation_leaves_a_state_that_was(seed: int) -> None:
    vfs = _disk(seed)
    story = Story(_create(vfs), seed)
    for crash_after in range(60):
        vfs.crash_after(crash_after % 25)
        try:
            for _ in range(12):
                story.happen()
        except SimulatedCrash:
            pass
        vfs.power_cut()
        raft_log = _open(vfs)
        found = _state(raft_log)
        assert found in story.possible, "something durable is gone, or something else appeared"
        story = Story(raft_log, seed * 1000 + crash_after)


def test_a_process_crash_loses_nothing_synced() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(b"one", 1, 0)
    raft_log.setCurrentTerm(3, 2)
    vfs.process_crash()
    assert _state(_open(vfs)) == (3, 2, [(b"one", 1, 0)])


def test_term_and_vote_are_durable_when_the_call_returns() -> None:
    vfs = _disk()
    _create(vfs).setCurrentTerm(9, 1)
    vfs.power_cut()
    assert _state(_open(vfs)) == (9, 1, [])


def test_the_commit_index_never_passes_what_is_synced() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(b"one", 1, 0)
    raft_log.add(b"two", 2, 0)
    raft_log.setRaftCommitIndex(2)
    assert raft_log.is_durable
    vfs.power_cut()
    assert [entry[1] for entry in _open(vfs)[:]] == [1, 2]


def test_the_commit_index_is_noted_and_comes_back() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(b"one", 1, 0)
    raft_log.add(b"two", 2, 0)
    raft_log.setRaftCommitIndex(2)
    raft_log.onOneSecondTimer()
    raft_log.close()
    vfs.power_cut()
    assert _open(vfs).getRaftCommitIndex() == 2


def test_a_sync_does_not_grow_the_file() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    size = len(read_file(vfs, "/q/journal"))
    for index in range(1, 40):
        raft_log.add(bytes(100), index, 0)
        raft_log.sync()
    assert len(read_file(vfs, "/q/journal")) == size == PREALLOCATED
    for index in range(40, 140):
        raft_log.add(bytes(100), index, 0)
        raft_log.sync()
    assert len(read_file(vfs, "/q/journal")) % PREALLOCATED == 0


def test_one_sync_for_many_entries_and_none_for_nothing() -> None:
    raft_log = _create(_disk())
    for index in range(1, 10):
        raft_log.add(b"x", index, 0)
    before = raft_log.sync_count
    raft_log.sync()
    raft_log.sync()
    assert raft_log.sync_count == before + 1


def test_remains_of_a_torn_tail_are_never_taken_for_records() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(bytes(40), 1, 0)
    raft_log.sync()
    end = raft_log.bytes_used
    for index in range(2, 6):
        raft_log.add(bytes(40), index, 0)  # records of 88 bytes
    raft_log.sync()
    raft_log.close()
    file = vfs.open("/q/journal", OpenMode.WRITE)
    file.pwrite(bytes(8), end)  # the first record of the last batch never reached the disk
    file.fsync()
    reopened = _open(vfs)  # notes its start in 40 bytes
    assert len(reopened) == 1
    reopened.add(bytes(7), 2, 7)  # 48 bytes: it ends where the old record of entry 3 begins
    reopened.sync()
    assert reopened.bytes_used == end + 88
    assert _open(vfs)[:] == [(bytes(40), 1, 0), (bytes(7), 2, 7)]


@pytest.mark.parametrize("zeroed", [False, True])
def test_damage_below_the_last_sync_refuses_the_start(zeroed: bool) -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    for index in range(1, 30):
        raft_log.add(bytes(100), index, 0)
        raft_log.sync()
    raft_log.close()
    file = vfs.open("/q/journal", OpenMode.WRITE)
    file.pwrite(bytes(512) if zeroed else b"garbage", 1024)
    with pytest.raises(ConfigError, match="/q/journal is damaged .*: do not start this voter"):
        _open(vfs)


def test_entries_that_were_committed_but_are_gone_refuse_the_start() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(b"one", 1, 0)
    raft_log._commit_index = 5
    raft_log.onOneSecondTimer()
    raft_log.close()
    with pytest.raises(ConfigError, match="up to 5 were committed"):
        _open(vfs)


def test_a_raft_log_of_another_voter_is_refused() -> None:
    vfs = _disk()
    _create(vfs).close()
    with pytest.raises(ConfigError, match="another voter or directory"):
        RaftLog.open(vfs, "/q", 2, DIRECTORY_ID)


def test_each_opening_is_a_new_incarnation() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(b"one", 1, 0)
    assert raft_log.incarnation == 1
    assert _open(vfs).incarnation == 2
    vfs.power_cut()
    reopened = _open(vfs)
    assert reopened.incarnation == 3
    reopened.replace_entries([(b"s", 5, 1), (b"t", 6, 1)])
    vfs.power_cut()
    assert _open(vfs).incarnation == 4


def test_a_failed_sync_is_never_tried_again() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(b"one", 1, 0)
    vfs.fail("fsync", errno.EIO, path=FILE_NAME)
    with pytest.raises(OSError, match="Input/output"):
        raft_log.sync()
    with pytest.raises(InvariantError):
        raft_log.sync()
    with pytest.raises(InvariantError):
        raft_log.add(b"two", 2, 0)
    raft_log.close()


def test_short_writes_are_completed() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.add(bytes(100), 1, 0)
    vfs.shorten_writes(1, 10, 3)
    raft_log.sync()
    vfs.power_cut()
    assert len(_open(vfs)) == 1


@pytest.mark.parametrize("step", ["append", "replace", "rename"])
def test_a_running_voter_waits_for_space(step: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(space_wait, "RETRY_SECONDS", 0)
    vfs, entry = _disk(), (b"kept", 1, 0)
    raft_log = _create(vfs)
    raft_log.space_wait = space_wait.DiskSpaceWaiter(1)
    vfs.fail("rename" if step == "rename" else "write", errno.ENOSPC, times=3)
    if step == "append":
        raft_log.add(*entry)
        raft_log.sync()
    else:
        raft_log.replace_entries([entry])
    assert not list(raft_log.space_wait.problems())
    vfs.power_cut()
    assert _open(vfs)[:] == [entry]


def test_a_waiting_voter_reports_its_disk_and_can_be_stopped() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    wait = raft_log.space_wait = space_wait.DiskSpaceWaiter(1)
    vfs.fail("write", errno.ENOSPC, times=1_000)
    raft_log.add(b"unwritten", 1, 0)
    with ThreadPoolExecutor(1) as pool:
        syncing = pool.submit(raft_log.sync)
        try:
            wait_until(lambda: any("is full" in problem.cause for problem in wait.problems()))
            assert not syncing.done()
        finally:
            wait.cancel()
    assert isinstance(syncing.exception(), space_wait.StoppedOnFullDisk)
    assert raft_log.is_broken


@pytest.mark.parametrize(("operation", "code"), [("fsync", errno.ENOSPC), ("write", errno.EIO)])
def test_a_running_voter_repeats_no_sync_and_no_other_error(operation: str, code: int) -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    raft_log.space_wait = space_wait.DiskSpaceWaiter(1)
    raft_log.add(b"unwritten", 1, 0)
    vfs.fail(operation, code)
    with pytest.raises(OSError, match=f"Errno {code}"):
        raft_log.sync()
    assert raft_log.is_broken


def test_a_full_disk_during_compaction_leaves_the_old_file_in_use() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    for index in range(1, 10):
        raft_log.add(bytes(100), index, 0)
    compaction = raft_log.begin_compaction(raft_log[4])
    vfs.capacity = PREALLOCATED + 100
    with pytest.raises(OSError, match="No space"):
        compaction.write()
    raft_log.abandon_compaction()
    raft_log.add(b"ten", 10, 0)
    raft_log.sync()  # within the preallocated file
    vfs.power_cut()
    assert [entry[1] for entry in _open(vfs)[:]] == list(range(1, 11))


def test_compaction_keeps_what_is_appended_and_truncated_meanwhile() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    for index in range(1, 10):
        raft_log.add(b"%d" % index, index, 1)
    compaction = raft_log.begin_compaction(raft_log[3])
    compaction.write()
    raft_log.deleteEntriesFrom(7)
    raft_log.add(b"other", 8, 2)
    raft_log.setCurrentTerm(2, 3)
    raft_log.finish_compaction(compaction)
    expected = [(b"%d" % index, index, 1) for index in range(4, 8)] + [(b"other", 8, 2)]
    assert _state(raft_log) == (2, 3, expected)
    assert raft_log.header.generation == 2
    vfs.power_cut()
    assert _state(_open(vfs)) == (2, 3, expected)


def test_entries_must_follow_each_other() -> None:
    raft_log = _create(_disk())
    raft_log.add(b"one", 1, 0)
    with pytest.raises(InvariantError):
        raft_log.add(b"three", 3, 0)


def test_a_raft_log_that_was_cut_short_refuses_the_start() -> None:
    vfs = _disk()
    raft_log = _create(vfs)
    before_the_vote = raft_log.bytes_used
    raft_log.setCurrentTerm(7, 2)
    raft_log.close()
    vfs.open(f"/q/{FILE_NAME}", OpenMode.WRITE).truncate(before_the_vote)
    with pytest.raises(ConfigError, match="cut short"):
        _open(vfs)
