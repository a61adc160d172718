"""`ottla broker`, against a cluster in memory."""

from __future__ import annotations

import pytest

from ottla.cli.options import common
from ottla.client.configs import ResourceKind
from tests.support.client.command_line import CommandLine
from tests.support.client.moving_cluster import MovingCluster


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> MovingCluster:
    cluster = MovingCluster()
    for index in range(4):
        cluster.add("t", index, tuple((index + n) % 4 + 1 for n in range(3)), 1_000)
    monkeypatch.setattr(common, "admin", lambda bootstrap: cluster)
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


def test_other_plans_leave_a_drained_broker_empty(
    ottla: CommandLine, cluster: MovingCluster
) -> None:
    cluster.config(ResourceKind.BROKER, 4)["ottla.broker.drained"] = "true"
    for key in cluster.replicas:
        cluster.add(*key, (1, 2, 3))
    assert "Broker 4 is drained" in ottla("broker", "list").text
    assert not any(4 in one["after"] for one in ottla("reassign", "plan", "--json").json)
    assert ottla("reassign", "plan", "--brokers", "1,2,3,4", "--json").json
    done = ottla("reassign", "plan", "--drain", "3")
    assert (done.code, cluster.calls) == (1, [])
    assert "ottla broker fill 4" in done.errors


def test_a_wrong_rate_moves_nothing(ottla: CommandLine, cluster: MovingCluster) -> None:
    done = ottla("broker", "drain", "4", "--throttle", "much")
    assert (done.code, cluster.calls) == (2, [])


def test_one_is_unregistered(ottla: CommandLine, cluster: MovingCluster) -> None:
    assert ottla("broker", "unregister", "3").lines == ["Broker 3 is no longer registered."]
    assert ottla("broker", "unregister", "3", "--json").json["unregistered"] is True
    assert cluster.calls == [("unregister", 3)] * 2


def test_unregistering_names_the_replicas_that_are_left(ottla, cluster):
    assert "3 partitions (t-0, t-1, t-2)" in ottla("broker", "unregister", "3").errors


def test_the_plan_of_a_drain_refuses_a_broker_with_hidden_topics(ottla, cluster):
    cluster.sizes[4]["payments", 0] = 1
    done = ottla("reassign", "plan", "--drain", "4")
    assert (done.code, "may not describe" in done.errors, cluster.calls) == (1, True, [])
