"""A running voter finds damage in its files, and replaces them from memory."""

from dataclasses import replace

import pytest

from controller.quorum import voter_files
from controller.quorum.applied import AppliedState
from controller.quorum.bootstrap import (
    format_initial_voter,
    open_voter_files,
    read_mark,
    write_mark,
)
from controller.quorum.library import Node
from controller.quorum.raft_log_format import FIRST_RECORD_POSITION
from controller.quorum.snapshot_store import SnapshotStore
from controller.quorum.timings import Timings
from ottla.core.errors import ConfigError
from storage.vfs import OpenMode, read_file
from tests.support.controller.raft_simulation import History
from tests.support.storage.memory_vfs import MemoryVfs

APPLIED = 5


class Voter:
    """It has a snapshot, entries after it, and a vote."""

    def __init__(self):
        self.vfs = MemoryVfs()
        format_initial_voter("/q", "test", 1, [1], vfs=self.vfs)
        self.vfs.fsync_dir("/")
        self.start()
        for index in range(1, 8):
            self.raft_log.add(b"\x00\x01%d" % index, index, 1)
        for command, index, term in self.raft_log[1:APPLIED]:
            self.state.apply(index, term, command[1:])
        self.turn()
        self.raft_log.setCurrentTerm(4, 2)

    def start(self):
        self.vfs.power_cut()
        mark, self.raft_log = open_voter_files("/q", 1, self.vfs, preallocated_bytes=8192)
        self.machine = History()
        self.state = AppliedState(self.machine)
        self.store = SnapshotStore(self.vfs, "/q", Timings(entries_between_snapshots=3))
        self.store.recover(self.raft_log, self.state)
        self.files = voter_files.VoterFiles(self.vfs, "/q", mark, self.raft_log, self.store)

    def turn(self):
        for _ in range(2):
            self.store.step(self.raft_log, self.state, APPLIED, 0.0)

    def memory(self):
        return self.raft_log[:], self.raft_log.getVotedForNodeId(), self.machine.applied

    def flip(self, name, position):
        file = self.vfs.open(f"/q/{name}", OpenMode.WRITE)
        file.pwrite(bytes([file.pread(1, position)[0] ^ 16]), position)
        file.fsync()


@pytest.mark.parametrize("name", ["journal", "snapshot", "voter.mark"])
def test_damage_anywhere_in_a_file_is_repaired_before_the_next_start(name):
    voter = Voter()
    positions = range(len(read_file(voter.vfs, f"/q/{name}")))
    if name == "journal":
        positions = [*range(48), *range(FIRST_RECORD_POSITION, voter.raft_log.bytes_used)]
    for position in positions[::3]:
        voter = Voter()
        before = voter.memory()
        assert voter.files.scrub() == []
        voter.flip(name, position)
        assert voter.files.scrub() == [name]
        voter.turn()
        assert not voter.files.is_rewrite_due
        voter.start()
        assert voter.memory() == before
        assert voter.files.scrub() == []


def test_damage_that_keeps_the_value_of_the_marks_checksum_is_repaired():
    voter = Voter()
    while (content := read_file(voter.vfs, "/q/voter.mark"))[-9:-8] != b"0":
        voter = Voter()  # with another random directory id
    voter.flip("voter.mark", len(content) - 9)
    voter.start()
    assert voter.files.scrub() == ["voter.mark"]
    assert read_file(voter.vfs, "/q/voter.mark") == content


@pytest.mark.parametrize("name", ["journal", "snapshot"])
def test_a_removed_or_emptied_file_is_written_again(name):
    voter = Voter()
    for harm in (voter.vfs.unlink, lambda path: voter.vfs.open(path, OpenMode.WRITE).truncate(0)):
        harm(f"/q/{name}")
        assert voter.files.scrub() == [name]
        voter.turn()
        voter.start()


def test_writes_and_a_compaction_during_the_check_are_no_damage(monkeypatch):
    voter = Voter()
    open_file = voter_files.VoterFiles._open

    def open_late(files, name):
        voter.store.is_rewrite_due = True
        voter.store.step(voter.raft_log, voter.state, APPLIED, 0.0)
        voter.raft_log.setCurrentTerm(5, 3)
        voter.turn()
        return open_file(files, name)

    with monkeypatch.context() as patch:
        patch.setattr(voter_files.VoterFiles, "_open", open_late)
        assert voter.files.scrub() == []
    assert voter.files.scrub() == []


def test_the_folder_of_another_voter_and_one_without_a_mark_are_not_touched():
    voter = Voter()
    voter.flip("journal", 0)
    write_mark(voter.vfs, "/q", replace(read_mark("/q", voter.vfs), directory_id=bytes(16)))
    assert voter.files.scrub() == []
    voter.vfs.unlink("/q/voter.mark")
    assert voter.files.scrub() == []
    assert not voter.files.is_rewrite_due


def test_a_leader_replaces_a_damaged_snapshot_before_it_sends_it():
    voter = Voter()
    intact = read_file(voter.vfs, "/q/snapshot")
    voter.flip("snapshot", 40)
    assert voter.store.next_piece_for(Node(2)) is None
    voter.turn()
    assert voter.store.next_piece_for(Node(2))[0].endswith(intact)


def test_a_repaired_mark_keeps_its_level():
    voter = Voter()
    voter.flip("voter.mark", 20)
    voter.files.write_level_to_mark(27)
    voter.flip("voter.mark", 20)
    voter.files.scrub()
    assert read_mark("/q", voter.vfs).level == 27


def test_damage_in_a_freshly_compacted_raft_log_is_no_torn_tail():
    voter = Voter()
    voter.store.is_rewrite_due = True
    voter.turn()
    voter.flip("journal", FIRST_RECORD_POSITION + 25)
    with pytest.raises(ConfigError, match="is damaged"):
        voter.start()
