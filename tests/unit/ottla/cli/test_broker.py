"""`ottla broker`, against a cluster in memory."""

from __future__ import annotations

import pytest

from ottla.cli.moves import moving
from ottla.cli.options import common
from tests.support.client.command_line import CommandLine
from tests.support.client.moving_cluster import MovingCluster


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> MovingCluster:
    cluster = MovingCluster()
    for index in range(4):
        cluster.add("t", index, tuple((index + n) % 4 + 1 for n in range(3)), 1_000)
    monkeypatch.setattr(common, "admin", lambda bootstrap: cluster)
    monkeypatch.setattr(moving, "POLL_SECONDS", 0.0)
    return cluster


def test_brokers_are_listed_with_what_they_hold(ottla: CommandLine, cluster: MovingCluster) -> None:
    rows = ottla("broker", "list", "--json").json
    assert rows[1] == {
        "broker": 2,
        "address": "host:9002",
        "rack": "rack-2",
        "replicas": 3,
        "in_sync": 3,
        "leads": 1,
        "bytes": 3_000,
        "demoted": False,
        "drained": False,
    }
    cluster.dead.add(4)
    done = ottla("broker", "list")
    assert [line.split()[0] for line in done.lines[2:5]] == ["1", "2", "3"]
    assert done.lines[-1] == "Administration requests go to broker 1."


def test_a_broker_is_described(ottla: CommandLine, cluster: MovingCluster) -> None:
    found = ottla("broker", "describe", "2", "--json").json
    assert found["directories"] == [
        {
            "path": "/logs",
            "error": None,
            "cordoned": False,
            "bytes": 3_000,
            "disk_bytes": 10_000,
            "free_bytes": 5_000,
        }
    ]
    assert [(one["partition"], one["leads"]) for one in found["partitions"]] == [
        (0, False),
        (1, True),
        (3, False),
    ]
    shown = ottla("broker", "describe", "2").text
    assert "/logs" in shown
    assert "leader" in shown
    missing = ottla("broker", "describe", "9")
    assert (missing.code, "broker 9 is not live" in missing.errors) == (1, True)


def test_one_is_drained_and_filled_again(ottla: CommandLine, cluster: MovingCluster) -> None:
    before = dict(cluster.replicas)
    planned = ottla("broker", "drain", "4", "--dry-run")
    assert "changes 3 partitions" in planned.text
    assert cluster.replicas == before
    done = ottla("broker", "drain", "4", "--throttle", "1MB/s")
    assert done.lines[-1] == "Done: 3 partitions reassigned, 3.0 kB moved."
    assert all(4 not in replicas for replicas in cluster.replicas.values())
    assert cluster.replicas["t", 0] == before["t", 0]  # it was not on 4, and is not touched
    assert [own for own in cluster.configs.values() if own] == [{"ottla.broker.drained": "true"}]
    filled = ottla("broker", "fill", "4", "--json").json
    assert not any(cluster.configs.values())
    assert filled["bytes_moved"] == 3_000
    assert sum(4 in replicas for replicas in cluster.replicas.values()) == 3
    assert ottla("broker", "fill", "4", "--json").json == {"partitions": 0, "bytes_moved": 0}


def test_other_plans_leave_a_drained_broker_empty(
    ottla: CommandLine, cluster: MovingCluster
) -> None:
    ottla("broker", "drain", "4")
    assert "Broker 4 is drained" in ottla("broker", "list").text
    assert not any(4 in one["after"] for one in ottla("reassign", "plan", "--json").json)
    assert ottla("reassign", "plan", "--brokers", "1,2,3,4", "--json").json
    cluster.calls.clear()
    done = ottla("broker", "drain", "3")
    assert (done.code, cluster.calls) == (1, [])
    assert "ottla broker fill 4" in done.errors


def test_a_drain_includes_moves_that_have_begun(ottla: CommandLine, cluster: MovingCluster) -> None:
    cluster.add("t", 1, (2, 3, 4), 4_000)
    cluster.alter_reassignments({("t", 0): (1, 2, 4), ("t", 1): (2, 3, 1)})
    assert "1 partitions are moving already" in ottla("broker", "drain", "4").text
    assert all({*replicas} == {1, 2, 3} for replicas in cluster.replicas.values())


def test_a_drain_without_space_changes_nothing(ottla: CommandLine, cluster: MovingCluster) -> None:
    cluster.add("t", 1, (2, 3, 4), 4_600)
    done = ottla("broker", "drain", "4")
    assert (done.code, "lack the space" in done.errors, cluster.calls) == (1, True, [])


def test_a_wrong_rate_moves_nothing(ottla: CommandLine, cluster: MovingCluster) -> None:
    done = ottla("broker", "drain", "4", "--throttle", "much")
    assert (done.code, cluster.calls) == (2, [])


def test_one_is_unregistered(ottla: CommandLine, cluster: MovingCluster) -> None:
    assert ottla("broker", "unregister", "3").lines == ["Broker 3 is no longer registered."]
    assert ottla("broker", "unregister", "3", "--json").json["unregistered"] is True
    assert cluster.calls == [("unregister", 3)] * 2


def test_unregistering_names_the_replicas_that_are_left(ottla, cluster):
    assert "3 partitions (t-0, t-1, t-2)" in ottla("broker", "unregister", "3").errors


def test_a_drain_without_goals_refuses_a_broker_with_hidden_topics(ottla, cluster):
    cluster.sizes[4]["payments", 0] = 1
    done = ottla("broker", "drain", "4")
    assert (done.code, "may not describe" in done.errors, cluster.calls) == (1, True, [])


@pytest.mark.parametrize("event", ["cancellation", "new topic"])
def test_a_drain_without_goals_reads_its_result_back(ottla, cluster, event):
    begin = cluster.alter_reassignments

    def begin_and_disturb(targets):
        begin(targets)
        if event == "cancellation":
            begin(dict.fromkeys(targets))
        else:
            cluster.add("late", 0, (4,))

    cluster.alter_reassignments = begin_and_disturb
    done = ottla("broker", "drain", "4")
    assert (done.code, "Done" in done.text) == (1, False)
