from __future__ import annotations

from dataclasses import replace

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.state import MoveReason, PartitionsChanged, TopicRestore
from controller.mover.delays import MOVE_STALLED_AFTER_MS
from controller.mover.healing import COPIES_PER_BROKER_MAX, COPY_BYTES_PER_BROKER_MAX
from controller.mover.history import MoverHistory
from controller.mover.planning import MISSING_REPORT_WAIT_MS_MAX
from ottla.protocol.calls.healing import HealingMove
from tests.support.controller.healing_cluster import DELAY_MS, HealingCluster

PAUSED, DRAINED = "ottla.healing.paused", "ottla.broker.drained"


def cluster_of(brokers: int, partitions: int = 1, racks: str = "", **options) -> HealingCluster:
    """The topic is on the first three brokers."""
    cluster = HealingCluster(brokers, racks, **options)
    cluster.add("t", *([(index + n) % 3 + 1 for n in range(3)] for index in range(partitions)))
    return cluster


def test_a_dead_broker_is_replaced_after_the_delay() -> None:
    cluster = cluster_of(4)
    cluster.fence(3)
    assert cluster.round().waiting == ("broker 3 is down, and counts as dead in 15 min 00 s",)
    assert not cluster.decide(DELAY_MS - 1).command.moves
    cluster.round(1)
    assert cluster.explanations == ["from [1, 2, 3] to [1, 2, 4]: it replaces the dead broker 3"]
    assert cluster.round().moves == (HealingMove("t", 0, (4,), (3,), "replace", 50),)
    assert cluster.settle().state == "idle"
    assert (cluster.partition().isr, cluster.partition().move_reason) == ((1, 2, 4), 0)
    assert not cluster.decide().needs_disk_reports


def test_the_replacements_are_spread_over_the_brokers() -> None:
    cluster = cluster_of(6, 12)
    cluster.lose(3)
    assert [len(cluster.on(b)) for b in (4, 5, 6)] == [4, 4, 4]


def test_a_new_controller_waits_for_the_whole_delay_and_continues_the_moves() -> None:
    cluster = cluster_of(4)
    cluster.now_ms = 100 * DELAY_MS
    assert cluster.round(reports=False).state == "idle"
    cluster.fence(3)
    cluster.round()
    cluster.history = MoverHistory()
    assert cluster.round(DELAY_MS).state == "waiting"
    cluster.round(DELAY_MS)
    cluster.history = MoverHistory()
    assert cluster.round().state == "moving"
    assert cluster.settle().state == "idle"
    assert (len(cluster.explanations), cluster.state.configs) == (1, {})


def test_a_rolling_restart_moves_nothing_in_an_uneven_cluster() -> None:
    cluster = cluster_of(4, 12)
    for broker_id in (1, 2, 3, 4, 1):
        cluster.fence(broker_id)
        cluster.round()
        cluster.round(DELAY_MS - 1)
        cluster.boot(broker_id)
        cluster.silent = {broker_id}
        assert cluster.settle().state == "idle"
    assert not cluster.explanations


def test_a_fill_waits_for_all_brokers_and_all_sizes() -> None:
    cluster = cluster_of(3, 12)
    cluster.boot(4)
    assert "no broker has started" in cluster.round().waiting[0]
    cluster.fence(1)
    assert "once all brokers are live" in cluster.settle().waiting[1]
    cluster.boot(1)
    cluster.silent = {1}
    assert "broker 1 are unknown" in cluster.settle().obstacles[0].cause
    assert not cluster.explanations
    cluster.silent.clear()
    assert cluster.settle().state == "idle"
    assert [len(cluster.on(b)) for b in (1, 2, 3, 4)] == [9] * 4
    assert sum(one.replicas[0] == 4 for one in cluster.partitions()) == 3


def test_moves_count_against_the_space_until_a_report_includes_them() -> None:
    cluster = cluster_of(4, 5)
    cluster.space[4] = 290
    cluster.lose(3)
    cluster.round()
    for one in cluster.partitions():
        cluster.catch_up(one)
    cluster.round(reports=False)
    assert "no broker can receive the replicas of 3 partitions" in str(cluster.settle().obstacles)
    assert len(cluster.on(4)) == 2
    cluster.space[4] = 500
    assert cluster.settle().state == "idle"


def test_a_full_disk_does_not_cost_a_rack() -> None:
    cluster = cluster_of(5, racks="abcca")
    cluster.space[4] = 50
    cluster.lose(3)
    assert cluster.settle().state == "blocked"
    cluster.space.clear()
    cluster.settle()
    assert (cluster.partition().replicas, len(cluster.explanations)) == ((1, 2, 4), 1)


def test_the_only_broker_of_a_rack_is_replaced_and_filled_when_it_returns() -> None:
    cluster = cluster_of(4, 6, racks="abca")
    cluster.lose(3)
    assert (cluster.settle().state, cluster.on(3)) == ("idle", [])
    cluster.boot(3)
    assert cluster.settle().state == "idle"
    assert [len(cluster.on(b)) for b in (1, 2, 3, 4)] == [3, 6, 6, 3]


@pytest.mark.parametrize("fault", ["dead", "drained", "full"])
def test_a_move_to_a_broker_that_cannot_receive_it_is_cancelled(fault: str) -> None:
    cluster = cluster_of(5)
    cluster.lose(3)
    if fault == "dead":
        cluster.lose(4)
    elif fault == "drained":
        cluster.configure(4, DRAINED, "true")
    else:
        cluster.tell(4, pb.REPLICA_STATE_FULL)
        cluster.space[4] = 0
    cluster.round()
    assert "cancelled: broker 4 cannot receive it" in cluster.explanations[1]
    cluster.settle()
    assert cluster.partition().replicas == (1, 2, 5)


def test_a_second_death_keeps_the_copy_that_is_made() -> None:
    cluster = cluster_of(5)
    cluster.lose(3)
    cluster.fence(2)
    cluster.settle()
    cluster.round(DELAY_MS)
    assert (cluster.partition().isr, cluster.partition().target_replicas) == ((1, 4), (1, 4, 5))


@pytest.mark.parametrize(("brokers", "racks"), [(4, ""), (6, "abbacc")])
def test_an_outage_starts_no_copying(brokers: int, racks: str) -> None:
    cluster = cluster_of(brokers, racks=racks)
    assert "looks like an outage" in cluster.lose(2, 3).obstacles[0].cause
    cluster.boot(2)
    assert cluster.round().state == "waiting"
    cluster.boot(3)
    assert (cluster.settle().state, cluster.explanations) == ("idle", [])


def test_unregistering_confirms_that_it_is_no_outage() -> None:
    cluster = cluster_of(6, racks="abbacc")
    cluster.lose(2, 3)
    cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=2))
    assert cluster.settle().state == "idle"
    assert len(cluster.partition().isr) == 3


def test_a_replacement_does_not_wait_for_ever_for_reports() -> None:
    cluster = cluster_of(5)
    cluster.silent = {1, 2, 4}
    assert cluster.lose(3).state == "waiting"
    cluster.round(MISSING_REPORT_WAIT_MS_MAX)
    assert cluster.partition().adding_replicas == (5,)


def test_a_replacement_waits_for_the_report_of_a_leader_that_has_just_returned() -> None:
    cluster = HealingCluster(5)
    cluster.add("t", [1, 2])
    cluster.lose(2, 1)
    cluster.settle()
    cluster.boot(1)
    assert cluster.round(reports=False).state == "waiting"
    assert cluster.round().state == "moving"


def test_a_death_during_a_pause_is_reported_and_healed_afterwards() -> None:
    cluster = cluster_of(4)
    cluster.configure("", PAUSED, "true")
    status = cluster.lose(3)
    assert (status.state, cluster.explanations) == ("paused", [])
    assert "ottla healing resume" in status.obstacles[0].remedy
    cluster.configure("", PAUSED, None)
    cluster.round(1)
    assert cluster.partition().adding_replicas == (4,)


def test_a_broker_that_catches_up_before_its_replacement_keeps_the_replica() -> None:
    cluster = cluster_of(4)
    cluster.lose(3)
    cluster.boot(3)
    cluster.round()
    assert cluster.partition().is_reassigning
    cluster.set_isr(1, 2, 3)
    cluster.round()
    assert cluster.partition().replicas == (1, 2, 3)


def test_a_dead_broker_keeps_what_may_be_the_only_copy() -> None:
    cluster = cluster_of(4)
    cluster.add("other", [1, 3])
    cluster.configure("", "min.insync.replicas", "1")
    for action in (cluster.fence, cluster.boot):
        action(1)
        action(2)
    cluster.catch_up(cluster.partition("other"))
    cluster.lose(3)
    (obstacle,) = cluster.settle().obstacles
    assert "1 partition (t-0)" in obstacle.cause
    assert [one.replicas for one in cluster.on(3)] == [(1, 2, 3)]


def test_a_move_whose_sources_are_down_is_reported() -> None:
    cluster = HealingCluster(5)
    cluster.add("t", [1, 2])
    cluster.lose(2)
    assert "no live replica" in cluster.lose(1).obstacles[0].cause
    assert cluster.partition().original_replicas == (1, 2)


def test_the_reassignment_of_a_user_is_left_alone() -> None:
    cluster = cluster_of(5, 4)
    cluster.reassign(1, 2, 4)
    before = cluster.partition()
    cluster.boot(6)
    status = cluster.lose(4)
    assert "a user's reassignment" in status.obstacles[0].cause
    assert "reassignments of users" in status.waiting[0]
    assert (cluster.partition(), cluster.explanations) == (before, [])


@pytest.mark.parametrize("target", [(1, 2, 4), (1, 2, 5), ()])
def test_a_user_takes_a_move_over(target: tuple[int, ...]) -> None:
    cluster = cluster_of(5)
    cluster.lose(3)
    cluster.reassign(*target)
    assert cluster.partition().move_reason is MoveReason.NONE


@pytest.mark.parametrize("event", ["reassign", "drain", "fence", "pause"])
def test_a_move_that_was_planned_on_older_metadata_is_left_out(event: str) -> None:
    cluster = cluster_of(5)
    cluster.fence(3)
    cluster.round()
    command = cluster.decide(DELAY_MS).command
    assert command.moves[0].target == [1, 2, 4]
    {
        "reassign": lambda: cluster.reassign(1, 2, 5),
        "drain": lambda: cluster.configure(4, DRAINED, "true"),
        "fence": lambda: cluster.fence(4),
        "pause": lambda: cluster.configure("", PAUSED, "true"),
    }[event]()
    cluster.do(pursue_goals=command)
    assert not cluster.on(4)


def test_a_drained_broker_stays_empty_until_its_id_is_registered_anew() -> None:
    cluster = cluster_of(3, 4)
    cluster.boot(4)
    cluster.configure(4, DRAINED, "true")
    cluster.boot(4)
    assert cluster.settle().state == "idle"
    assert cluster.lose(3).state == "blocked"
    cluster.boot(3)
    cluster.fence(4)
    cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=4))
    assert not cluster.explanations
    cluster.boot(4)
    cluster.settle()
    assert len(cluster.on(4)) == 3


@pytest.mark.parametrize(("factor", "on_drained"), [(3, 0), (4, 8)])
def test_a_new_topic_uses_a_drained_broker_only_if_it_must(factor: int, on_drained: int) -> None:
    cluster = HealingCluster(4)
    cluster.configure(4, DRAINED, "true")
    cluster.fence(1)
    topic = pb.NewTopic(name="t", partition_count=8, replication_factor=factor, topic_id=b"t" * 16)
    cluster.do(create_topics=pb.CreateTopics(topics=[topic]))
    assert (len(cluster.partitions()), len(cluster.on(4))) == (8, on_drained)
    assert "ottla broker drain" in cluster.configure("", DRAINED, "true").message


def test_a_broker_that_another_tool_has_emptied_is_not_filled() -> None:
    cluster = cluster_of(3, 4)
    cluster.boot(4)
    cluster.add("u", [4])
    cluster.reassign(1, name="u")
    assert (cluster.settle().state, cluster.on(4)) == ("idle", [])


def test_a_partition_that_is_added_during_a_move_gets_no_additional_replica() -> None:
    cluster = cluster_of(4)
    cluster.lose(3)
    command = pb.CreatePartitions()
    command.topics.add(name="t", count=2)
    cluster.do(create_partitions=command)
    assert len(cluster.partition(index=1).replicas) == 3


def test_a_fill_waits_for_a_restore_and_for_space() -> None:
    cluster = cluster_of(3, 4)
    topic_id = cluster.partition().topic_id
    cluster.state.replay(TopicRestore(topic_id, "key", topic_id, is_download=True))
    cluster.boot(4)
    assert "restore" in cluster.settle().waiting[0]
    cluster.state.restores.clear()
    cluster.add("u", [4])
    cluster.space[4] = 50
    assert "broker 4 cannot be filled" in cluster.settle().obstacles[0].cause
    cluster.space.clear()
    assert cluster.settle().state == "idle"
    assert len(cluster.on(4)) == 4


def test_few_moves_run_at_once_and_the_most_urgent_begin() -> None:
    cluster = cluster_of(4, 2 * COPIES_PER_BROKER_MAX)
    cluster.add("__consumer_offsets", [1, 2, 3], size=500)
    cluster.lose(3)
    cluster.round()
    assert len(cluster.on(4)) == COPIES_PER_BROKER_MAX
    assert cluster.partition("__consumer_offsets").is_reassigning
    cluster = cluster_of(4, 3)
    cluster.add("u", [1, 2, 3], size=COPY_BYTES_PER_BROKER_MAX)
    cluster.set_isr(1, 3, name="u")
    cluster.lose(3)
    assert cluster.on(4) == [cluster.partition("u")]


def test_moves_that_come_no_closer_are_reported() -> None:
    cluster = cluster_of(4)
    cluster.lose(3)
    cluster.round()
    assert cluster.round(MOVE_STALLED_AFTER_MS - 1).state == "moving"
    assert "do not catch up" in cluster.round(1).obstacles[0].cause


@pytest.mark.parametrize("brokers", [4, 5])
def test_a_broker_that_rejects_a_replica_despite_free_space_is_not_chosen_again_at_once(
    brokers: int,
) -> None:
    cluster = cluster_of(brokers)
    cluster.lose(3)
    cluster.tell(4, pb.REPLICA_STATE_FULL)  # as without file descriptors
    status = cluster.settle()
    assert not cluster.on(4)
    assert brokers == 5 or "broker 4 could not store" in status.waiting[0]
    cluster.round(DELAY_MS)
    assert cluster.partition().target_replicas == (1, 2, brokers)


def test_a_fill_continues_some_time_after_the_broker_has_rejected_a_replica() -> None:
    cluster = cluster_of(3, 4)
    cluster.boot(4)
    cluster.round()
    cluster.round(DELAY_MS)
    for one in cluster.on(4):
        cluster.tell(4, pb.REPLICA_STATE_FULL, index=one.index)
    assert (cluster.settle().state, cluster.on(4)) == ("waiting", [])
    cluster.round(DELAY_MS)
    assert len(cluster.on(4)) == 3


def test_a_fill_keeps_a_full_replica_that_may_have_the_only_copy() -> None:
    cluster = cluster_of(3, 4)
    changed = tuple(
        replace(one, leader_id=1, isr=(1, 2), full_replicas=(3,), unmatched_replicas=(3,))
        for one in cluster.partitions()
    )
    cluster.state.replay(PartitionsChanged(changed[0].topic_id, changed))
    cluster.boot(4)
    cluster.settle()
    assert len(cluster.on(3)) == 4


def test_a_broker_stays_dead_for_the_next_active_controller_until_it_returns() -> None:
    cluster = cluster_of(4, 2 * COPIES_PER_BROKER_MAX)
    cluster.lose(3)
    cluster.history = MoverHistory()
    assert (cluster.settle(4).state, cluster.on(3)) == ("idle", [])
    assert not cluster.state.active_goals()

    cluster = cluster_of(3)
    cluster.lose(3)
    cluster.boot(3)
    cluster.settle()
    cluster.fence(3)
    assert "counts as dead in 15 min" in cluster.round().waiting[0]


def test_a_new_replica_joins_while_the_dead_one_may_have_the_only_copy() -> None:
    cluster = cluster_of(4)
    cluster.fence(3)
    unmatched = replace(cluster.partition(), unmatched_replicas=(3,))
    cluster.state.replay(PartitionsChanged(unmatched.topic_id, (unmatched,)))
    cluster.lose(3)
    (obstacle,) = cluster.settle().obstacles
    assert "ottla reassign give-up 3" in obstacle.remedy
    assert (cluster.partition().isr, cluster.partition().replicas) == ((1, 2, 4), (1, 2, 4, 3))


def test_stray_folders_block_a_fill_until_they_are_deleted() -> None:
    cluster = cluster_of(4, 10, racks="abca")
    cluster.lose(3)
    cluster.settle()
    cluster.space[3], cluster.other_files[3] = 1_550, 1_000
    cluster.boot(3)
    (obstacle,) = cluster.settle().obstacles
    assert ("-stray" in obstacle.remedy, len(cluster.on(3))) == (True, 5)
    cluster.other_files.clear()
    assert (cluster.settle().state, len(cluster.on(3))) == ("idle", 10)


def test_a_small_disk_is_filled_with_what_fits() -> None:
    cluster = cluster_of(3, 12)
    cluster.space[4] = 450
    cluster.boot(4)
    assert (cluster.settle().state, len(cluster.on(4))) == ("idle", 4)
