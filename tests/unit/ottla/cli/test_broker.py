"""`ottla broker`, against a cluster in memory."""

from __future__ import annotations

import pytest

from ottla.cli.options import common
from ottla.client.configs import ResourceKind
from ottla.client.inspection import activity, disk_forecasts
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.activity import DiskForecast, DiskTrend, LeaderActivity
from tests.support.client.command_line import CommandLine
from tests.support.client.moving_cluster import MovingCluster


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> MovingCluster:
    cluster = MovingCluster()
    for index in range(4):
        cluster.add("t", index, tuple((index + n) % 4 + 1 for n in range(3)), 1_000)
    monkeypatch.setattr(common, "admin", lambda bootstrap: cluster)
    monkeypatch.setattr(cluster, "cluster", None, raising=False)
    for module in (activity, disk_forecasts):
        monkeypatch.setattr(module, "ask_brokers", lambda *_: ({}, {}))
    return cluster


UNKNOWN = {"disk_trend": "unknown", "disk_full_in_ms": None, "disk_growth_bytes_per_second": None}


def test_the_list_shows_the_disk_of_each_broker_that_is_full_first(ottla, cluster, monkeypatch):
    steady = DiskForecast("/a", DiskTrend.NOT_GROWING)
    soon, later = (DiskForecast("/b", DiskTrend.GROWING, ms, 9) for ms in (7_500_000, 10**12))
    reports = {1: (steady, later, soon), 2: (steady,), 3: (steady, DiskForecast("/b"))}
    monkeypatch.setattr(disk_forecasts, "ask_brokers", lambda *_: (reports, {4: "it is old"}))
    done = ottla("broker", "list")
    texts = [line.partition("kB")[2].strip() for line in done.lines[2:6]]
    assert texts == ["in 2 h 05 min", "not growing", "unknown", "unknown"]
    assert done.text.count("'ottla broker describe") == done.text.count("describe 1'") == 1
    rows = ottla("broker", "list", "--json").json
    assert [row["disk_full_in_ms"] for row in rows] == [7_500_000, None, None, None]


def test_a_follower_names_the_topic_that_fills_its_disk(ottla, cluster, monkeypatch):
    cluster.add("runaway", 0, (1, 2, 3), 10)
    cluster.add("runaway", 1, (1, 3, 4), 10)
    report = LeaderActivity(("runaway",) * 2, (0, 1), (10, 10), (1.0, 1.0), (500.0, 70.0))
    monkeypatch.setattr(activity, "ask_brokers", lambda *_: ({1: report}, {}))
    assert ottla("broker", "describe", "2", "--json").json["topics"] == [
        {"topic": "runaway", "path": "/logs", "size_bytes": 10, "bytes_per_second": 500},
        {"topic": "t", "path": "/logs", "size_bytes": 3_000, "bytes_per_second": None},
    ]
    assert ottla("broker", "describe", "2").lines[6].split()[:3] == ["runaway", "500", "B"]


def test_the_ranking_of_topics_precedes_a_short_list_of_the_largest_partitions(ottla, cluster):
    for index in range(63):
        cluster.add("wide", index, (1, 2, 3), 2_000 + index)
    lines = ottla("broker", "describe", "2").lines
    assert lines[6].split()[0] == "wide"
    assert lines[-23].startswith("20 of 66 partitions")
    assert [int(line.split()[1]) for line in lines[-20:]] == [*range(62, 42, -1)]
    assert len(ottla("broker", "describe", "2", "--json").json["partitions"]) == 66


@pytest.mark.parametrize("options", [(), ("--json",), ("--names",)])
def test_the_list_warns_of_a_stopped_broker(ottla, cluster, options):
    assert ottla("broker", "list", *options).errors == ""
    cluster.dead.add(3)
    assert "broker 3 is stopped or fenced" in ottla("broker", "list", *options).errors


def test_the_list_names_the_right_that_the_user_lacks(ottla, cluster, monkeypatch):
    def refuse():
        raise ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "the reassignments")

    monkeypatch.setattr(cluster, "list_reassignments", refuse)
    done = ottla("broker", "list")
    assert (done.code, "you lack the right Describe on the cluster" in done.errors) == (1, True)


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
        **UNKNOWN,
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
            **UNKNOWN,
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
