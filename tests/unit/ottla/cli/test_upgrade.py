from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from ottla.client.admin import Admin
from ottla.client.administration.features import BrokerLevels, NodeLevels
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.client.command_line import CommandLine

NEW = BrokerLevels("0.2.0", 7, 26, 25)
OLD = BrokerLevels(None, 7, 25, 25)


class Cluster:
    """`refusal` is what the active controller answers. Broker 3 is stopped. Nodes 7 to 9 are
    controllers alone: node 7 is stopped, and nobody knows the program of node 8."""

    def __init__(self) -> None:
        self.brokers = {1: NEW, 2: NEW}
        self.controllers = {9: NodeLevels("0.2.0", 7, 26)}
        self.refusal: str | None = None
        self.finalized: list[int] = []

    def finalize(self, level: int, *, validate_only: bool = False) -> None:
        if self.refusal is not None:
            raise ProtocolError(ErrorCode.INVALID_UPDATE_VERSION, self.refusal)
        if not validate_only:
            self.finalized.append(level)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster()
    answered = {1: 90_000, 7: 80_000, 8: 89_000, 9: 89_900}
    quorum = SimpleNamespace(
        leader_id=1,
        voters=[
            SimpleNamespace(node_id=one, last_fetch_timestamp_ms=at) for one, at in answered.items()
        ],
    )

    def controllers(_: Admin, asked: list[int]) -> dict[int, NodeLevels]:
        assert asked == [8, 9]
        return cluster.controllers

    def registered(_: Admin, *, include_fenced: bool) -> SimpleNamespace:
        brokers = [SimpleNamespace(broker_id=one, fenced=one == 3) for one in (1, 2, 3)]
        return SimpleNamespace(brokers=brokers if include_fenced else brokers[:2])

    monkeypatch.setattr(Admin, "describe_levels", lambda _: cluster.brokers)
    monkeypatch.setattr(Admin, "describe_controller_levels", controllers)
    monkeypatch.setattr(Admin, "describe_cluster", registered)
    monkeypatch.setattr(Admin, "describe_quorum", lambda _: quorum)
    monkeypatch.setattr(Admin, "finalize_level", lambda _, *a, **b: cluster.finalize(*a, **b))
    return cluster


def test_the_status_shows_each_node_and_that_the_upgrade_can_be_finalized(
    ottla: CommandLine, cluster: Cluster
) -> None:
    lines = ottla("upgrade", "status").lines
    assert [line.split() for line in lines if line.split()[0] in "123789"] == [
        ["1", "0.2.0", "7", "to", "26"],
        ["2", "0.2.0", "7", "to", "26"],
        ["9", "0.2.0", "7", "to", "26"],
        ["3", "stopped"],
        ["7", "stopped"],
        ["8", "unknown"],
    ]
    assert lines[-2] == "The cluster has finalized level 25."
    assert "ottla upgrade finalize" in lines[-1]
    assert cluster.finalized == []


def test_the_controllers_refusal_keeps_the_cluster_from_the_next_level(
    ottla: CommandLine, cluster: Cluster
) -> None:
    cluster.refusal = "node 9 is stopped"
    cluster.brokers = {1: NEW, 2: OLD}
    found = ottla("upgrade", "status", "--json").json
    assert found["obstacle"] == "node 9 is stopped"
    assert (found["finalized_level"], found["latest_level"]) == (25, 26)
    refused = ottla("upgrade", "finalize")
    assert refused.code == 1
    assert "node 9 is stopped" in refused.errors


def test_the_old_nodes_are_named_while_the_active_controller_is_one_of_them(ottla, cluster):
    cluster.refusal = "metadata.version has levels from 7 to 25, not 26"
    cluster.brokers = {1: OLD, 2: NEW}
    assert "nodes 1 run an older release: upgrade them" in ottla("upgrade", "status").text


def test_finalizing_before_any_node_is_upgraded_says_so(ottla, cluster):
    cluster.brokers, cluster.controllers = {1: OLD, 2: OLD}, {}
    assert "All nodes run an older release" in ottla("upgrade", "finalize").text


def test_the_status_as_json_has_the_state_of_each_node(
    ottla: CommandLine, cluster: Cluster
) -> None:
    found = ottla("upgrade", "status", "--json").json
    assert {one["node"]: one["state"] for one in found["nodes"]} == {
        1: "running",
        2: "running",
        9: "running",
        3: "stopped",
        7: "stopped",
        8: "unknown",
    }


def test_finalizing_says_that_there_is_no_way_back(ottla: CommandLine, cluster: Cluster) -> None:
    assert "This cannot be undone" in ottla("upgrade", "finalize", "--dry-run").text
    assert cluster.finalized == []
    assert "No node can run an older release" in ottla("upgrade", "finalize").text
    assert cluster.finalized == [26]
    cluster.brokers = {1: replace(NEW, finalized=26)}
    assert "already" in ottla("upgrade", "finalize", "--execute").text
    assert cluster.finalized == [26]
