"""`ottla leader elect`, against a cluster in memory."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from ottla.cli.options import common
from ottla.client import Admin
from ottla.client.model import PartitionDescription
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.moves import Goal, GoalStatus
from tests.support.client.command_line import CommandLine
from tests.support.client.moving_cluster import MovingCluster


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> MovingCluster:
    cluster = MovingCluster()
    for index in range(2):
        cluster.add("t", index, (1, 2, 3))
    monkeypatch.setattr(common, "admin", lambda bootstrap: cluster)
    return cluster


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ((), (None, False)),
        (("--topic", "t"), ([("t", 0), ("t", 1)], False)),
        (("--topic", "t", "--partition", "1", "--unclean"), ([("t", 1)], True)),
    ],
)
def test_what_is_asked_for(
    ottla: CommandLine, cluster: MovingCluster, arguments: tuple[str, ...], expected: object
) -> None:
    assert ottla("leader", "elect", *arguments).lines == ["Every partition has its leader already."]
    assert cluster.calls == [("elect", expected)]


def test_outcomes_are_told(ottla: CommandLine, cluster: MovingCluster) -> None:
    error = ProtocolError(ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, "broker 2 is not there")
    cluster.elected = {("t", 1): error, ("t", 0): None}
    rows = ottla("leader", "elect").lines[2:]
    assert rows[0].split() == ["t", "0", "elected"]
    assert rows[1].split(None, 2)[2] == "broker 2 is not there (PREFERRED_LEADER_NOT_AVAILABLE)"
    assert ottla("leader", "elect", "--json").json == [
        {"topic": "t", "partition": 0, "elected": True, "error": None},
        {
            "topic": "t",
            "partition": 1,
            "elected": False,
            "error": "PREFERRED_LEADER_NOT_AVAILABLE",
        },
    ]


def test_a_partition_without_its_topic(ottla: CommandLine, cluster: MovingCluster) -> None:
    done = ottla("leader", "elect", "--partition", "1")
    assert (done.code, cluster.calls) == (2, [])
    assert "name the one topic with --topic" in done.errors


@pytest.mark.parametrize("options", [(), ("--json",)])
@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ErrorCode.ELECTION_NOT_NEEDED, 0),
        (ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, 1),
        (ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, 1),
    ],
)
def test_one_failed_election_fails_the_command(ottla, cluster, options, error, code):
    cluster.elected = {("t", 0): None, ("t", 1): ProtocolError(error, "why")}
    done = ottla("leader", "elect", *options)
    assert (done.code, "t-1" in done.errors) == (code, bool(code))


@pytest.mark.parametrize(
    ("leader_id", "replicas", "isr", "options", "error"),
    [
        (2, (1, 2), (1, 2), "", ""),
        (2, (1, 2), (2,), "", "not in sync"),
        (1, (1, 2), (1, 2), "--partition 1", "has no partition 1"),
        (None, (9, 2), (), "--unclean", ""),
        (None, (9,), (), "--unclean", "no replica is live"),
    ],
)
def test_a_dry_run_fails_if_the_election_would(
    ottla, monkeypatch, leader_id, replicas, isr, options, error
):
    partitions = [PartitionDescription(0, leader_id, 0, replicas, isr, ())]
    topic = SimpleNamespace(name="t", partitions=partitions)
    monkeypatch.setattr(Admin, "describe_topics", lambda *_: [topic])
    done = ottla(*f"leader elect --topic t --dry-run --json {options}".split())
    assert (done.code, error in done.errors) == (bool(error), True)


@pytest.mark.parametrize(
    ("goal", "is_elected"),
    [
        (GoalStatus(Goal("remove", 4), "active"), True),
        (GoalStatus(Goal("drain", 4), "active"), True),
        (GoalStatus(Goal("remove", 4), "withdrawn"), False),
        (GoalStatus(Goal("remove", 3), "active"), False),
    ],
)
def test_an_unclean_election_adds_an_empty_replica_only_for_a_broker_that_is_emptied(
    ottla, cluster, goal, is_elected
):
    def describe_topics(names):
        return [
            replace(topic, partitions=tuple(replace(p, leader_id=None) for p in topic.partitions))
            for topic in MovingCluster.describe_topics(cluster, names)
        ]

    def elect_leaders(partitions, *, unclean):
        code = ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
        return {
            ("only", 0): ProtocolError(ErrorCode.ELECTION_NOT_NEEDED if cluster.ongoing else code)
        }

    cluster.add("only", 0, (4,))
    cluster.dead = {4}
    cluster.describe_topics, cluster.elect_leaders = describe_topics, elect_leaders
    cluster.move_status = lambda: SimpleNamespace(goals=[goal])
    words = ("leader", "elect", "--unclean", "--topic", "only", "--json")
    assert (ottla(*words, "--dry-run").code, cluster.ongoing) == (int(not is_elected), {})
    assert ottla(*words).json[0]["elected"] == is_elected
    assert cluster.replicas["only", 0] == ((1, 4) if is_elected else (4,))


@pytest.mark.parametrize("is_dead", [True, False])
def test_an_unclean_election_names_the_consent_that_a_move_from_a_dead_broker_needs(
    ottla, cluster, is_dead
):
    cluster.add("only", 0, (4,))
    cluster.alter_reassignments({("only", 0): (1,)})
    cluster.dead, cluster.elected = {4} if is_dead else set(), {("only", 0): None}
    cluster.describe_configs = lambda *_: []
    cluster.backup_status = lambda: SimpleNamespace(refusal="")
    done = ottla("leader", "elect", "--unclean", "--topic", "only")
    assert (done.code, "give-up 4 --execute --topic only" in done.text) == (0, is_dead)
