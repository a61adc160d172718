"""After a crash, a follower's last batch is compared with the leader's (SAFETY rule 49)."""

from __future__ import annotations

import pytest

from broker.replication.follower import followed_partition
from broker.replication.leader import leader_session as leader_module
from broker.replication.leader.disputes import last_batch_mismatch_problems
from broker.replication.state.partition_machine import Role
from broker.replication.state.progress import PartitionView
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import ClusterState
from storage.lookups import LOADS_BEFORE_BLOCKING_MAX
from storage.segments.placeholders import given_up
from tests.support.broker.partitions import Reads, leader_session, make_logs
from tests.support.storage.compaction import keyed
from tests.support.storage.disk import replicated
from tests.support.storage.page_cache import cold_at_first
from tests.unit.broker.replication.compacting_replicas import EXPIRY_MS, Replicas
from tests.unit.broker.replication.session_pair import Pair


def at(offset: int, value: bytes = b"v", leader_epoch: int = 0) -> memoryview:
    return replicated(keyed((b"k", value)), base_offset=offset, leader_epoch=leader_epoch)


def after_crash(leaders: list, followers: list, level: int = 29) -> Pair:
    """Broker 1 leads alone with the batches `leaders`. Broker 2 has crashed with `followers`."""
    pair = Pair(cleanup_policy="compact,delete")
    pair.both_lead(None, 1)
    for replica, batches in ((pair.leader, leaders), (pair.partition, followers)):
        replica.host.compaction.metadata.state.features[METADATA_VERSION_FEATURE] = level
        for one in batches:
            replica.log.append_as_follower(memoryview(one))
    host, configs = pair.host, {"cleanup.policy": "compact,delete"}
    host.vfs.process_crash()
    host.logs = make_logs(2, host.vfs, host.clock)
    pair.partition = host.partition(replicas=(1, 2), leader_epoch=5, isr=(1,), configs=configs)
    pair.leader.apply(PartitionView(1, 5, 5, (1, 2), (1,)))
    pair.connect()
    return pair


def outcome(pair: Pair) -> str:
    end_offset = pair.partition.log.log_end_offset
    pair.session.follow(pair.partition)
    pair.talk()
    if pair.partition.machine.role is Role.OFFLINE:
        assert pair.partition.log.log_end_offset == end_offset
        assert not pair.leader_host.proposals
        return "set aside"
    return "follows" if pair.session._streaming else "waits"


@pytest.mark.parametrize(
    "tail",
    [[at(1, b"foreign")], [at(1, leader_epoch=2)], [at(2, leader_epoch=2)]],
    ids=["foreign", "wrong epoch", "wrong offset"],
)
def test_a_follower_with_another_last_batch_sets_its_log_aside(tail: list) -> None:
    pair = after_crash([at(0), at(1), at(2, b"w", leader_epoch=2)], [at(0), *tail])
    assert outcome(pair) == "set aside"


def test_an_intact_follower_is_compared_once() -> None:
    pair = after_crash([at(0), at(1)], [at(0)])
    assert pair.partition.serving.has_unchecked_tail
    assert (outcome(pair), pair.partition.serving.has_unchecked_tail) == ("follows", False)


def test_the_last_batch_that_a_truncation_leaves_is_compared() -> None:
    pair = after_crash([at(0)], [at(0, b"foreign"), at(1)])
    pair.session.follow(pair.partition)
    pair.talk()
    assert (pair.partition.machine.role, pair.partition.log.log_end_offset) == (Role.OFFLINE, 1)


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_a_range_that_is_given_up_proves_nothing(side: str) -> None:
    logs = [[at(0), given_up(1, 3, 0)], [at(0), at(1), at(2)]]
    assert outcome(after_crash(*(logs if side == "leader" else logs[::-1]))) == "follows"


@pytest.mark.parametrize("state", ["removed", "deleted", "damaged"])
def test_a_batch_that_the_leader_cannot_read_proves_nothing(state: str) -> None:
    pair = after_crash([at(0), at(2)] if state == "removed" else [at(0), at(1)], [at(0), at(1)])
    log = pair.leader.log
    if state == "deleted":
        log.advance_log_start(2)
    elif state == "damaged":
        log.segments[0].file.pwrite(b"????", len(at(0)) + 17)  # its CRC
    assert outcome(pair) == "follows"


@pytest.mark.parametrize("compacting", [1, 3])
@pytest.mark.parametrize("value", [b"v", None], ids=["shortened", "delete horizon"])
def test_a_batch_that_one_side_has_compacted_is_no_other_batch(compacting, value) -> None:
    replicas = Replicas(29)
    replicas.append(keyed((b"k", b"old"), (b"k" if value else b"other", value)))
    replicas.disconnect(3)
    replicas.pass_time(EXPIRY_MS)
    assert replicas.compact(compacting)
    replicas.of[3].serving.has_unchecked_tail = True
    replicas.connect(3)
    replicas.talk()
    assert replicas.view.isr == (1, 2, 3)


@pytest.mark.parametrize("misses", [1, LOADS_BEFORE_BLOCKING_MAX])
def test_the_leader_reads_its_batch_in_a_thread_before_it_responds(monkeypatch, misses) -> None:
    pair, reads = after_crash([at(0)], [at(0, b"foreign")]), Reads()
    cold = cold_at_first(leader_module.last_batch_differs_on_leader, misses)
    monkeypatch.setattr(leader_module, "last_batch_differs_on_leader", cold)
    pair.at_leader = leader_session(pair.leader_host, pair.leader, reader=reads)
    assert outcome(pair) == "waits"
    for _ in range(misses):
        reads.complete()
    pair.talk()
    assert (pair.partition.machine.role, pair.leader_host.proposals) == (Role.OFFLINE, [])


def test_the_follower_reads_its_batch_in_a_thread_before_it_subscribes(monkeypatch) -> None:
    pair = after_crash([at(0)], [at(0, b"foreign")])
    cold = cold_at_first(followed_partition.last_batch_of, 1)
    monkeypatch.setattr(followed_partition, "last_batch_of", cold)
    assert outcome(pair) == "waits"
    pair.session.on_tick(pair.host.clock.now_ms() + 1_000)
    pair.talk()
    assert pair.partition.machine.role is Role.OFFLINE


def after_both_crashed(leaders: list, followers: list) -> Pair:
    pair = after_crash(leaders, followers)
    host, configs = pair.leader_host, {"cleanup.policy": "compact,delete"}
    host.vfs.process_crash()
    host.logs = make_logs(1, host.vfs, host.clock)
    pair.leader = host.partition(leader_epoch=5, isr=(1,), configs=configs)
    pair.connect()
    return pair


def ask_again(pair: Pair) -> Role:
    pair.session.on_tick(pair.host.clock.now_ms() + 60_000)
    pair.talk()
    return pair.partition.machine.role


def test_a_leader_with_a_foreign_tail_does_not_replace_an_intact_log() -> None:
    pair = after_both_crashed([at(0, b"foreign")], [at(0)])
    assert (outcome(pair), ask_again(pair)) == ("waits", Role.FOLLOWER)
    assert not pair.leader_host.proposals
    pair.leader.serving.check_leader(-1)  # it keeps serving
    (problem,) = last_batch_mismatch_problems([pair.leader], ClusterState())
    assert "topic-0 (broker 2)" in str(problem)


def test_a_third_replica_in_sync_decides_for_the_leader() -> None:
    pair = after_both_crashed([at(0)], [at(0, b"foreign")])
    assert outcome(pair) == "waits"
    pair.leader.apply(PartitionView(1, 5, 6, (1, 2, 3), (1, 3)))
    assert (ask_again(pair), [*last_batch_mismatch_problems([pair.leader], ClusterState())]) == (
        Role.OFFLINE,
        [],
    )


def test_a_batch_that_the_leader_has_written_since_its_crash_counts_as_right() -> None:
    pair = after_both_crashed([at(0)], [at(0), at(1, b"foreign", leader_epoch=5)])
    pair.leader.append(memoryview(bytearray(keyed((b"k", b"v")))), acks=1)
    assert outcome(pair) == "set aside"


def test_two_crashed_replicas_with_the_same_tail_do_not_wait() -> None:
    assert outcome(after_both_crashed([at(0), at(1)], [at(0)])) == "follows"
