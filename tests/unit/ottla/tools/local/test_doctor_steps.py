"""The doctor offers a step only if the state and the settings make it help (rule 63)."""

from dataclasses import replace

import pytest

from ottla.core.health.problems import ReportedProblem
from ottla.core.health.remedies import restart_step, unclean_election_steps
from ottla.core.health.steps import Action
from ottla.core.health.unseen import UncheckedPart, UncheckedReason
from ottla.tools.local.checklist import UNCLEAN, with_checklist
from ottla.tools.local.doctor import (
    HIDDEN_TOPICS_LABEL,
    AddressFacts,
    BrokerPlace,
    ClusterFacts,
    NodeFacts,
    PartitionFacts,
    diagnose,
)

AUTO_JOIN = {1: {"controller.quorum.auto.join.enable": "true"}}


def cluster(*live_ids, controller_id=1, **more):
    members = frozenset(live_ids)
    addresses = [
        AddressFacts(f"b{i}:1", i, brokers_seen=members, controller_id=controller_id)
        for i in live_ids
    ]
    return ClusterFacts(addresses=addresses, **more)


def steps_of(kind, facts):
    diagnosis = with_checklist(diagnose(facts), facts, is_production=True)
    findings = [found for found in (*diagnosis.findings, *diagnosis.hints) if found.kind == kind]
    assert findings, diagnosis
    return [step for finding in findings for step in finding.steps]


def commands(kind, facts):
    return [" ".join(step.command[1:]) for step in steps_of(kind, facts) if step.command]


def reports(node, kind):
    return {"problems": [ReportedProblem(node, kind, "cause", "run 'ottla recover controller'")]}


SILENT_VOTER = cluster(1, 2, voters={1: "A", 2: "B", 3: "C"}, silent_voters=[3])


def test_a_voter_is_removed_last_by_its_directory_id_and_then_replaced():
    start, _, remove, replacement = steps_of("voter_silent", SILENT_VOTER)
    assert (start.action, start.node_ids) == (Action.START_NODE, (3,))
    assert remove.condition == "if it is gone for good"
    assert remove.command[1:] == ("quorum", "remove-voter", "3", "--directory-id", "C")
    assert (replacement.action, replacement.condition) == (Action.REPLACE_NODE, "")


@pytest.mark.parametrize(
    "changes",
    [
        {"settings": AUTO_JOIN},
        {"silent_voters": [2, 3]},
        {"addresses": cluster(1, 2, 3).addresses[:2]},
        reports("controller-3:9404", "not_a_voter"),
    ],
    ids=["auto-join", "no majority", "its broker is unfenced", "it may be the reporting node"],
)
def test_a_voter_is_not_removed_if_that_is_needless_or_would_fail(changes):
    assert commands("voter_silent", replace(SILENT_VOTER, **changes)) == []


def test_with_auto_join_a_voter_is_removed_once_one_with_another_id_has_joined():
    facts = replace(SILENT_VOTER, voters={**SILENT_VOTER.voters, 4: "D"}, settings=AUTO_JOIN)
    assert steps_of("voter_silent", facts)[-1].command[1:4] == ("quorum", "remove-voter", "3")


def test_the_network_is_not_blamed_for_a_voter_that_reports_why_it_is_silent():
    facts = replace(SILENT_VOTER, **reports("node 3", "not_a_voter"))
    assert [step.action for step in steps_of("voter_cut_off", facts)] == [Action.WAIT]


def test_stopped_local_nodes_are_started_together_and_nothing_is_recovered():
    nodes = [NodeFacts(i, f"b{i}:1", i == 1) for i in (1, 2, 3)]
    facts = cluster(1, controller_id=None, nodes=nodes, **reports("node 1", "no_quorum"))
    assert commands("node_stopped", facts) == ["up --detach"] * 2
    assert [step.text for step in steps_of("no_quorum", facts)] == ["start nodes 2 and 3"]


def test_a_local_node_without_its_metadata_is_not_restarted_since_that_is_refused():
    nodes = [NodeFacts(1, "b1:1", True), NodeFacts(2, "b2:1", False, has_lost_metadata=True)]
    assert commands("node_stopped", cluster(1, nodes=nodes)) == ["up --detach"]


DEAD_BROKER = cluster(
    1, 2, fenced_brokers={3: "b3:1"}, partitions=[PartitionFacts("t", 0, 1, (1, 3), (1,))]
)


def test_a_dead_broker_can_be_removed_if_its_replicas_can_move():
    assert commands("broker_down", DEAD_BROKER) == ["broker remove 3"]


@pytest.mark.parametrize(
    "changes",
    [
        {"partitions": [PartitionFacts("t", 0, 1, (1, 2, 3), (1, 2))]},
        {"partitions": [PartitionFacts("t", 0, None, (3,), ())]},
        {"settings": {2: {"ottla.broker.drained": "true"}}},
        {"unseen": [UncheckedPart(HIDDEN_TOPICS_LABEL, UncheckedReason.RIGHTS)]},
        {"has_goals": False},
    ],
    ids=["replication factor", "only copy", "drained", "hidden topics", "old level"],
)
def test_a_dead_broker_is_replaced_if_its_removal_may_not_end(changes):
    actions = [step.action for step in steps_of("broker_down", replace(DEAD_BROKER, **changes))]
    assert actions == [Action.START_NODE, Action.REPAIR_NETWORK, Action.REPLACE_NODE]


def test_a_dead_broker_that_is_a_voter_is_replaced_only_by_the_steps_for_the_voter():
    facts = replace(DEAD_BROKER, has_goals=False, voters=SILENT_VOTER.voters, silent_voters=[3])
    assert Action.REPLACE_NODE not in [step.action for step in steps_of("broker_down", facts)]
    assert "--join" in steps_of("voter_silent", facts)[-1].text


LEADERLESS = replace(DEAD_BROKER, partitions=[PartitionFacts("t", 0, None, (1, 3), ())])


def test_an_unclean_election_names_exactly_the_partitions_that_it_gives_a_leader():
    partitions = [
        PartitionFacts("whole", 0, None, (1, 3), ()),
        PartitionFacts("part", 0, 1, (1, 3), (1,)),
        PartitionFacts("part", 1, None, (2, 3), ()),
        PartitionFacts("part", 2, None, (3,), ()),
    ]
    facts = replace(LEADERLESS, partitions=partitions)
    assert commands("no_leader", facts) == [
        "leader elect --unclean --topic whole",
        "leader elect --unclean --topic part --partition 1",
    ]
    assert [step.loses_records for step in steps_of("no_leader", facts)] == [False, True, True]


@pytest.mark.parametrize(
    "changes",
    [
        {"partitions": [PartitionFacts("t", 0, None, (3,), ())]},
        {"topic_settings": {"t": {UNCLEAN: "true"}}},
        {"nodes": [NodeFacts(1, "b1:1", True), NodeFacts(3, "b3:1", False)]},
        {
            "partitions": [PartitionFacts("t", 0, None, (1, 3, 4), ())],
            **reports("node 4", "broker_isolated"),
        },
        reports("node 1", "log_directory_offline"),
    ],
    ids=["no live replica", "enabled", "local node", "a replica is cut off", "failed disk"],
)
def test_no_unclean_election_is_offered_if_it_is_needless_or_would_fail(changes):
    assert commands("no_leader", LEADERLESS)
    assert commands("no_leader", replace(LEADERLESS, **changes)) == []


def test_with_unclean_elections_the_broker_with_the_latest_records_is_started_first():
    facts = cluster(
        1,
        fenced_brokers={2: "b2:1", 3: "b3:1"},
        partitions=[PartitionFacts("t", 0, None, (2, 3), ())],
        eligible={("t", 0): frozenset({3})},
    )

    def starts(facts):
        steps = [*steps_of("broker_down", facts), *steps_of("no_leader", facts)]
        return [(s.node_ids, s.loses_records) for s in steps if s.action == Action.START_NODE]

    assert starts(facts) == [((2,), False), ((3,), False), ((3,), False)]
    facts = replace(facts, topic_settings={"t": {UNCLEAN: "true"}})
    assert starts(facts) == [((3,), False), ((3,), False), ((2,), True)]


def test_no_moves_are_planned_while_a_broker_is_missing():
    places = {1: BrokerPlace("a", "x"), 2: BrokerPlace("b", "x"), 3: BrokerPlace("c", "y")}
    facts = cluster(1, 2, 3, places=places, partitions=[PartitionFacts("t", 0, 1, (1, 2), (1, 2))])
    assert commands("shared_rack", facts) == ["reassign rebalance"]
    assert commands("shared_rack", replace(facts, fenced_brokers={4: "b4:1"})) == []


def checked(broker_count, *partitions, **more):
    broker_ids = range(1, broker_count + 1)
    places = {broker_id: BrokerPlace(f"b{broker_id}", None) for broker_id in broker_ids}
    topics = {partition.topic: {} for partition in partitions}
    return cluster(*broker_ids, places=places, partitions=partitions, topic_settings=topics, **more)


def test_three_replicas_are_planned_only_after_there_are_three_brokers():
    single = PartitionFacts("t", 0, 1, (1,), (1,))
    assert steps_of("few_replicas", checked(2, single))[0].action == Action.ADD_BROKER
    assert steps_of("few_replicas", checked(3, single))[0].action == Action.RUN


def test_min_insync_replicas_changes_only_to_a_value_that_survives_a_restart():
    five = (1, 2, 3, 4, 5)
    facts = checked(
        5,
        PartitionFacts("three", 0, 1, (1, 2, 3), (1, 2, 3), 1),
        PartitionFacts("two", 0, 1, (1, 2), (1, 2), 1),
        PartitionFacts("lagging", 0, 1, (1, 2, 3), (1,), 1),
        PartitionFacts("five", 0, 1, five, five, 5),
    )
    assert commands("unsafe_min_isr", facts) == [
        "config set min.insync.replicas=2 --topic three",
        "config set min.insync.replicas=4 --topic five",
    ]


def test_a_value_that_was_set_at_run_time_is_not_changed_in_the_files():
    facts = checked(3, settings={1: {UNCLEAN: "true"}})
    assert [step.action for step in steps_of("unsafe_setting", facts)] == [Action.CHANGE_SETTINGS]
    facts = replace(facts, run_time_defaults=frozenset({UNCLEAN}))
    assert commands("unsafe_setting", facts) == [f"config set {UNCLEAN}=false --all-brokers"]


def test_each_leftover_throttle_that_has_a_command_names_its_topic():
    throttled = {f"t{i:02}": {"leader.replication.throttled.replicas": "*"} for i in range(12)}
    found = commands("leftover_throttle", ClusterFacts(topic_settings=throttled, targets={}))
    assert [command.split()[-1] for command in found] == [*throttled][:10]


def test_no_finding_offers_an_election_that_would_discard_a_rescued_log():
    election = tuple(unclean_election_steps([("t", 0)], "only if that is impossible"))
    lost = ReportedProblem("node 2", "log_damaged", "removed", "", election)
    rescued = ReportedProblem("node 1", "log_damaged", "rescued", "", (restart_step(1),))
    for kind in ("no_leader", "log_damaged"):
        assert commands(kind, replace(LEADERLESS, problems=[lost]))
        assert not commands(kind, replace(LEADERLESS, problems=[lost, rescued]))


@pytest.mark.parametrize(
    ("changes", "is_fault"),
    [
        ({}, False),
        ({"voters": {1: "A", 2: "B", 3: "C"}}, True),
        ({"fenced_brokers": {3: "b3:1"}}, True),
        ({"voters": {}}, True),
        ({"unseen": [UncheckedPart("the fenced brokers", next(iter(UncheckedReason)))]}, True),
    ],
)
def test_a_stopped_local_node_is_no_fault_once_it_is_known_to_be_removed(changes, is_fault):
    nodes = [NodeFacts(i, f"b{i}:1", i != 3) for i in (1, 2, 3)]
    facts = replace(cluster(1, 2, nodes=nodes, voters={1: "A", 2: "B"}), **changes)
    assert any(found.kind == "node_stopped" for found in diagnose(facts).findings) == is_fault
