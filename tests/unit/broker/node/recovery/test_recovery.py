"""A recovery on a disk in memory: what it reads, refuses, keeps, and leaves after a crash."""

from __future__ import annotations

import itertools
import random

import pytest

from broker.node.recovery.metadata_copy import COPY_FILE_NAME, read_min_controller_epoch
from broker.node.recovery.plan import RecoveryPlan
from broker.node.recovery.recovery import (
    NodeFolders,
    execute,
    lock_stopped_nodes,
    plan_recovery_from_disks,
)
from controller.generated import metadata_pb2 as pb
from controller.quorum import library
from controller.quorum.bootstrap import format_initial_voter, open_voter_files, read_mark
from controller.quorum.commands import encode_command
from controller.quorum.snapshot import load_snapshot
from ottla.core.errors import ConfigError
from ottla.core.levels import Level
from storage.vfs import read_file, replace_file
from tests.support.controller.cluster_states import CLUSTER, Cluster
from tests.support.controller.lost_quorum import copy_of, log_directory, write_log
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash

TERM = 4
TOPIC_ID = b"t" * 16


def survivor(seed: int = 0) -> NodeFolders:
    """Controller 1 of three. It does not know that the entry with topic "t" is committed."""
    vfs = MemoryVfs(seed)
    format_initial_voter("/metadata", CLUSTER, 1, (1, 2, 3), vfs=vfs)
    vfs.fsync_dir("/")
    registration = pb.RegisterBroker(
        broker_id=1,
        incarnation_id=bytes(16),
        cluster_id=CLUSTER,
        directories=[pb.DirectoryReport(directory_id=bytes([1] * 16))],
    )
    topic = pb.NewTopic(name="t", topic_id=TOPIC_ID, partition_count=1, replication_factor=1)
    commands = [
        pb.Command(
            activate_controller=pb.ActivateController(
                controller_id=2, cluster_id=CLUSTER, level_of_new_cluster=Level.LATEST
            )
        ),
        pb.Command(register_broker=registration),
        pb.Command(unfence_broker=pb.UnfenceBroker(broker_id=1, broker_epoch=3)),
        pb.Command(create_topics=pb.CreateTopics(topics=[topic])),
    ]
    _, raft_log = open_voter_files("/metadata", 1, vfs)
    raft_log.setCurrentTerm(TERM, None)
    raft_log.add(library.NO_OP, 1, 0)
    for index, command in enumerate(commands, 2):
        command.controller_epoch = TERM
        raft_log.add(library.REGULAR + encode_command(command.SerializeToString())[0], index, TERM)
    raft_log.close()
    return NodeFolders(vfs, 1, ["/log"], "/metadata")


def plan_of(node: NodeFolders, *, from_voters: bool = True) -> RecoveryPlan:
    return plan_recovery_from_disks(CLUSTER, [node], from_voters=from_voters, timestamp_ms=0)


def recover(node: NodeFolders, *, from_voters: bool = True) -> RecoveryPlan:
    with lock_stopped_nodes([node]):
        plan = plan_of(node, from_voters=from_voters)
        execute(plan, [node], random.Random())
    return plan


def memory(node: NodeFolders) -> MemoryVfs:
    assert isinstance(node.vfs, MemoryVfs)
    return node.vfs


def test_the_survivor_becomes_the_only_voter_with_a_new_directory_id() -> None:
    node = survivor()
    vfs = memory(node)
    log_directory(vfs, "/log")
    before, raft_log_before = read_mark("/metadata", vfs), read_file(vfs, "/metadata/journal")
    plan = recover(node)

    assert plan.state.topic_ids == {"t": TOPIC_ID}
    mark, raft_log = open_voter_files("/metadata", 1, vfs)
    assert before is not None
    assert mark.directory_id != before.directory_id
    assert (mark.level, raft_log.getCurrentTerm()) == (Level.LATEST, plan.term)
    loaded = load_snapshot(vfs, "/metadata")
    assert loaded is not None
    assert loaded[0].voters is not None
    voters = loaded[0].voters[1].voters
    assert {one: voter.directory_id for one, voter in voters.items()} == {1: mark.directory_id}
    assert read_file(vfs, "/metadata/before-recovery.1/journal") == raft_log_before
    assert read_min_controller_epoch(vfs, "/log") == plan.term


@pytest.mark.slow
def test_a_recovery_can_be_repeated_after_a_power_cut_at_any_operation() -> None:
    for operations in itertools.count():
        node = survivor(seed=operations)
        vfs = memory(node)
        raft_log_before = read_file(vfs, "/metadata/journal")
        plan = plan_of(node)
        vfs.crash_after(operations)
        try:
            execute(plan, [node])
        except SimulatedCrash:
            vfs.power_cut()
        else:
            break
        assert recover(node).state.topic_ids == {"t": TOPIC_ID}
        assert read_file(vfs, "/metadata/before-recovery.1/journal") == raft_log_before
        open_voter_files("/metadata", 1, vfs)
    assert operations > 20


def test_a_repeated_recovery_uses_a_newer_copy_that_the_first_one_lacked() -> None:
    node = survivor()
    first = recover(node)
    recover(node)
    later = Cluster(1)
    later.do(TERM, activate_controller=pb.ActivateController(controller_id=2, cluster_id=CLUSTER))
    later.index = 100
    later.topic("later", (1,))
    log_directory(memory(node), "/log")
    replace_file(node.vfs, f"/log/{COPY_FILE_NAME}", copy_of(later).encode())

    plan = recover(node)
    assert "later" in plan.state.topic_ids
    assert plan.term > first.term


@pytest.mark.parametrize("lock", ["/log/.lock", "/metadata/voter.lock"])
def test_a_running_node_is_refused(lock: str) -> None:
    node = survivor()
    log_directory(memory(node), "/log")
    node.vfs.lock(lock)
    with pytest.raises(ConfigError, match="node 1 is running"):
        recover(node)


def test_a_damaged_controller_is_recovered_from_the_brokers() -> None:
    node = survivor()
    replace_file(node.vfs, "/metadata/journal", b"damaged")
    with pytest.raises(ConfigError, match=r"/metadata is damaged.*'ottla recover brokers'"):
        recover(node)
    with pytest.raises(ConfigError, match="run 'ottla recover export'"):
        recover(node, from_voters=False)

    log_directory(memory(node), "/log")
    write_log(memory(node), "/log/t-0", TOPIC_ID, 0)
    assert recover(node, from_voters=False).state.topic_ids == {"t": TOPIC_ID}
    assert read_file(node.vfs, "/metadata/before-recovery.1/journal") == b"damaged"


def test_the_folders_of_another_node_or_release_are_refused() -> None:
    node = survivor()
    with pytest.raises(ConfigError, match="/metadata belongs to node 1"):
        recover(NodeFolders(node.vfs, 2, (), "/metadata"))
    log_directory(memory(node), "/log", node_id=5)
    with pytest.raises(ConfigError, match="/log belongs to node 5"):
        recover(node)
    replace_file(node.vfs, "/metadata/voter.mark", b"version=99\n")
    with pytest.raises(ConfigError, match="newer release"):
        recover(NodeFolders(node.vfs, 1, (), "/metadata"))
