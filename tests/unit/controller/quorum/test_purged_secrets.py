"""A secret that no link has leaves the Raft log and the snapshot."""

import errno
from dataclasses import replace

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, mirror_link_message
from controller.metadata.mirror_state import MirrorSourceCredentials
from controller.quorum.applied import AppliedState
from controller.quorum.commands import encode_command
from controller.quorum.library import NO_OP, REGULAR
from controller.quorum.raft_log import PendingLogFile, RaftLog
from controller.quorum.snapshot_store import SnapshotStore
from controller.quorum.timings import Timings
from controller.state_machine import MetadataStateMachine
from ottla.core.levels import Level
from storage.vfs import read_file
from tests.support.controller.cluster_states import CLUSTER
from tests.support.storage.memory_vfs import MemoryVfs
from tests.unit.controller.mirror_states import LINK

OLD, NEW = "the-old-secret", "the-new-secret"


class Voter:
    def __init__(self):
        self.vfs = MemoryVfs()
        self.vfs.mkdirs("/q")
        self.vfs.fsync_dir("/")
        self.raft_log = RaftLog.create(self.vfs, "/q", 1, bytes(16), preallocated_bytes=4096)
        self.raft_log.add(NO_OP, 1, 1)
        self.raft_log.sync()
        self.restart()
        first = pb.ActivateController(
            controller_id=1, cluster_id=CLUSTER, level_of_new_cluster=Level.LATEST
        )
        self.do(activate_controller=first)

    def restart(self):
        self.vfs.power_cut()
        self.raft_log = RaftLog.open(self.vfs, "/q", 1, bytes(16), preallocated_bytes=4096)
        self.machine = MetadataStateMachine()
        self.state, self.store = (
            AppliedState(self.machine),
            SnapshotStore(self.vfs, "/q", Timings()),
        )
        self.applied = self.store.recover(self.raft_log, self.state)
        self.catch_up()

    def catch_up(self):
        for command, index, term in self.raft_log[:]:
            if index > self.applied:
                self.state.apply(index, term, command[1:])
                self.applied = index
        for _ in range(2):
            self.store.step(self.raft_log, self.state, self.applied, 0.0)

    def do(self, **kind):
        (entry,) = encode_command(pb.Command(controller_epoch=1, **kind).SerializeToString())
        self.raft_log.add(REGULAR + entry, self.applied + 1, 1)
        self.raft_log.sync()
        self.catch_up()

    def link(self):
        return decode_snapshot(self.machine.snapshot())[0].mirror_links.get(LINK.name, LINK)

    def change(self, link=None, **security):
        link = replace(link or self.link(), security=MirrorSourceCredentials(**security))
        self.do(change_mirror=pb.ChangeMirror(link=mirror_link_message(link)))

    def stored(self):
        content = b"".join(read_file(self.vfs, f"/q/{name}") for name in self.vfs.listdir("/q"))
        return {secret for secret in (OLD, NEW) if secret.encode() in content}


@pytest.mark.parametrize("field", ["password", "token", "key_pem"])
def test_a_replaced_and_a_deleted_secret_leave_the_files(field):
    voter = Voter()
    voter.change(**{field: OLD})
    assert (voter.stored(), voter.store.has_snapshot) == ({OLD}, False)
    voter.change(**{field: NEW})
    assert voter.stored() == {NEW}
    voter.restart()
    assert getattr(voter.link().security, field) == NEW
    voter.do(delete_mirror_link=pb.DeleteMirrorLink(name=LINK.name))
    assert voter.stored() == set()
    voter.store.is_rewrite_due = True
    voter.catch_up()
    assert voter.stored() == set()


def test_the_secret_of_a_refused_change_leaves_with_the_next_command():
    voter = Voter()
    voter.change(password=OLD)
    outdated = voter.link()
    voter.change(password=NEW)
    voter.change(outdated, password=OLD)
    voter.change(password=NEW)
    assert voter.stored() == {NEW}


def test_a_restart_completes_an_interrupted_purge(monkeypatch):
    def fail(_):
        raise OSError(errno.ENOSPC, "full")

    voter = Voter()
    voter.change(password=OLD)
    with monkeypatch.context() as patch:
        patch.setattr(PendingLogFile, "write", fail)
        voter.change(password=NEW)
    assert voter.stored() == {OLD, NEW}
    voter.restart()
    assert voter.stored() == {NEW}
