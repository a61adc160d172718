from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from controller.generated.raft_pb2 import Hello, StatusRequest, VoterStatus
from controller.quorum.auto_join import AutoJoin, JoinPolicy, obstacle_to_new_cluster
from controller.quorum.mounts import VoterMounts
from controller.quorum.outcomes import Applied
from controller.quorum.voter_set import VoterNode
from tests.support.controller.raft_simulation import Simulation, address_of, virtual_time
from tests.support.storage.memory_vfs import MemoryVfs

IDS = (1, 2, 3)
EMPTY = VoterStatus(is_empty=True, voter_ids=IDS)


def test_controllers_that_are_all_empty_may_create_a_cluster() -> None:
    assert obstacle_to_new_cluster(IDS, dict.fromkeys(IDS, EMPTY)) is None


@pytest.mark.parametrize(
    ("others", "text"),
    [
        ({}, "controller 3 does not respond"),
        ({3: "runs an earlier release"}, "controller 3 runs an earlier release"),
        ({3: VoterStatus(voter_ids=IDS)}, "'ottla recover controller' on controller 3"),
        ({3: VoterStatus(has_caught_up=True)}, "the quorum has a leader"),
        ({3: EMPTY, 4: VoterStatus()}, "controller 4 has metadata"),
        ({3: VoterStatus(is_leader=True, waits_because="why")}, "yet: why"),
        ({3: VoterStatus(is_empty=True, voter_ids=(3, 4, 5))}, "controller 3 has other ids"),
        ({3: VoterStatus(is_empty=True, voter_ids=IDS, objection="has data")}, "3 has data"),
    ],
)
def test_an_empty_majority_creates_no_cluster(
    others: dict[int, VoterStatus | str], text: str
) -> None:
    assert text in str(obstacle_to_new_cluster(IDS, {1: EMPTY, 2: EMPTY, **others}))


NEW_DISK = b"n" * 16


@pytest.mark.parametrize(
    ("policy", "called_back", "text"),
    [
        (JoinPolicy(), VoterStatus(directory_id=NEW_DISK), ""),
        (None, VoterStatus(directory_id=NEW_DISK), "the leader does not have"),
        (JoinPolicy(), VoterStatus(directory_id=b"o" * 16), "leads to another process"),
        (JoinPolicy(), VoterStatus(directory_id=NEW_DISK, has_joined=True), "was removed"),
        (JoinPolicy(), "does not respond", "when the leader calls back"),
    ],
)
def test_a_leader_admits_only_a_node_that_it_reaches(
    policy: JoinPolicy | None, called_back: VoterStatus | str, text: str
) -> None:
    with virtual_time() as clock:
        events: list[Any] = []
        calls: Any = SimpleNamespace(ask=lambda _: {2: called_back})
        engine, mounts = Simulation(clock, 1).leader().running, VoterMounts(MemoryVfs(), "/q")
        leader = AutoJoin(1, {}, policy, engine, calls, events.append, mounts)
        request = StatusRequest()
        request.join_at.host, request.join_at.port = "two", 2
        status = leader.handle_status_request(Hello(sender_id=2, directory_id=NEW_DISK), request)
    assert text in status.waits_because
    assert len(events) == (not text)


def test_a_removed_voter_does_not_ask_to_join_again() -> None:
    with virtual_time() as clock:
        quorum = Simulation(clock)
        quorum.commit("zero")
        quorum.run(0.5)
        quorum.add_node(4)

        def asks() -> bool:
            unused: Any = None
            engine = quorum.voters[4].running
            return not AutoJoin(4, {}, JoinPolicy(), engine, unused, unused, unused)._has_joined()

        assert asks()
        assert isinstance(quorum.add_voter(4), Applied)
        quorum.commit("one")
        quorum.converge()
        assert isinstance(quorum.remove_voter(4), Applied)
        quorum.run(2)  # the Raft log records its commit index about once a second
        quorum.crash(4)
        quorum.start(4)
        quorum.run(1)
        assert not asks()


@pytest.mark.parametrize("seed", range(4))
def test_a_disk_is_replaced_although_leaders_crash_meanwhile(seed: int) -> None:
    with virtual_time() as clock:
        quorum = Simulation(clock, seed=seed)
        quorum.commit("one")
        quorum.run(0.5)
        quorum.crash(3)
        quorum.replace_disk(3)
        quorum.start(3)
        node = VoterNode(quorum.voters[3].directory_id, address_of(3))
        quorum.delay_seconds_max = 0.05
        for _ in range(100):
            quorum.run(1)
            leader = quorum.leader()
            if leader.running.committed_voter_set()[1].get(3) == node:
                break
            leader.running.changes.admit(3, node, clock.seconds)
            quorum.run(quorum.random.uniform(0, 0.2))
            if leader.running.has_uncommitted_voters() or quorum.random.random() < 0.2:
                quorum.crash(leader.voter_id)
                quorum.start(leader.voter_id)
        assert quorum.voters[3].running.members.may_lead()
        quorum.converge()
        quorum.check_nothing_lost()


@pytest.mark.parametrize(("mount_point", "is_admitted"), [("/", False), ("/mnt", True)])
def test_a_leader_replaces_no_voter_whose_disk_is_not_mounted(
    mount_point: str, is_admitted: bool
) -> None:
    with virtual_time() as clock:
        quorum = Simulation(clock)
        quorum.commit("one")
        quorum.run(1)
        engine, mounts = quorum.leader().running, VoterMounts(MemoryVfs(), "/q")
        node_id = next(node_id for node_id in IDS if node_id != quorum.leader().voter_id)
        hello = Hello(sender_id=node_id, folder="/mnt/q", mount_point="/mnt")
        hello.directory_id = quorum.voters[node_id].directory_id
        mounts.note(hello)
        quorum.crash(node_id)
        quorum.run(4)
        events: list[Any] = []
        calls: Any = SimpleNamespace(ask=lambda _: {node_id: VoterStatus(directory_id=NEW_DISK)})
        leader = AutoJoin(1, {}, JoinPolicy(), engine, calls, events.append, mounts)
        hello.directory_id, hello.mount_point = NEW_DISK, mount_point
        status = leader.handle_status_request(
            hello, StatusRequest(join_at={"host": "two", "port": 2})
        )
    assert (bool(events), bool(status.missing_mount_point)) == (is_admitted, not is_admitted)
    assert not status.voter_responds
    assert not status.needs_voter
