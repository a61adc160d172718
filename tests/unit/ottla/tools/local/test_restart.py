"""The order and the refusals of a restart, with nodes that are only names."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import pytest

from ottla.core.errors import OttlaError
from ottla.tools.local import restart as module
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, plan_ports
from ottla.tools.local.restart import restart


class Nodes(LocalCluster):
    """Three nodes; `log` notes what is done to them."""

    def __init__(self) -> None:
        super().__init__(Path("nowhere"), ClusterPlan("A" * 22, plan_ports(3, 9092)))
        self.up = {1, 2, 3}
        self.sick: dict[int, list[str]] = {}
        self.sick_after_start: dict[int, list[str]] = {}
        self.clean = True
        self.log: list[str] = []

    def process(self, node_id: int) -> Any:
        return object() if node_id in self.up else None

    def start(self, node_id: int, *, tied: bool = False, tied_to: int | None = None) -> Any:
        self.log.append(f"start {node_id}")
        self.up.add(node_id)
        self.sick.pop(node_id, None)
        if node_id in self.sick_after_start:
            self.sick[node_id] = self.sick_after_start[node_id]

    def stop(self, node_id: int, timeout_seconds: float = 30.0) -> bool:
        unready = [other for other in (1, 2, 3) if other != node_id and self.reasons(other)]
        self.log.append(f"stop {node_id}" + (f" while {unready} are not ready" if unready else ""))
        self.up.remove(node_id)
        return self.clean

    def reasons(self, node_id: int) -> list[str]:
        return ["it is stopped"] if node_id not in self.up else self.sick.get(node_id, [])


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    monkeypatch.setattr(module, "HEALTHY_SECONDS_MAX", 0.0)
    monkeypatch.setattr(module, "active_controller", lambda *_: 1)
    return Nodes()


def test_all_nodes_are_restarted_one_at_a_time_the_active_controller_last(nodes: Nodes) -> None:
    done = restart(nodes, None, timeout_seconds=1)
    assert nodes.log == ["stop 2", "start 2", "stop 3", "start 3", "stop 1", "start 1"]
    assert (done.restarted, done.started, done.killed) == ([2, 3, 1], [], [])


def test_a_long_wait_is_explained_once_before_the_time_out(nodes: Nodes, monkeypatch) -> None:
    monkeypatch.setattr(module, "EXPLAIN_AFTER_SECONDS", 0.0)
    nodes.sick_after_start = {2: ["a folder is missing"]}
    notes: list[str] = []
    with pytest.raises(OttlaError):
        restart(nodes, 2, timeout_seconds=0.3, on_delay=notes.append)
    assert notes == ["Node 2 is not ready yet: a folder is missing"]


def test_a_node_that_does_not_stop_in_time_is_named(nodes: Nodes) -> None:
    nodes.clean = False
    assert restart(nodes, 3, timeout_seconds=1).killed == [3]


def test_stopped_nodes_are_started_and_not_restarted_again(nodes: Nodes) -> None:
    nodes.up = {1, 3}
    done = restart(nodes, None, timeout_seconds=1)
    assert nodes.log == ["start 2", "stop 3", "start 3", "stop 1", "start 1"]
    assert (done.started, done.restarted) == ([2], [3, 1])


def test_a_stopped_node_is_started_whatever_the_others_do(nodes: Nodes) -> None:
    nodes.sick = {1: ["the broker is fenced"]}
    nodes.up = {1, 3}
    assert restart(nodes, 2, timeout_seconds=1).started == [2]


def test_a_cluster_whose_controllers_are_stopped_cannot_get_ready_yet(nodes: Nodes) -> None:
    nodes.up = set()
    assert restart(nodes, 2, timeout_seconds=1).waiting
    assert nodes.log == ["start 2"]


def test_a_node_is_not_restarted_while_another_is_not_ready(nodes: Nodes) -> None:
    nodes.sick = {3: ["the replica of t-0 is not in its ISR"]}
    with pytest.raises(OttlaError, match=r"node 3 is not ready \(the replica .* node 2 was not"):
        restart(nodes, 2, timeout_seconds=1)
    assert nodes.log == []
    restart(nodes, 2, timeout_seconds=1, force=True)
    assert nodes.log == ["stop 2 while [3] are not ready", "start 2"]


def test_the_one_node_that_does_not_get_ready_is_restarted_first(nodes: Nodes) -> None:
    nodes.sick = {3: ["the broker is fenced"]}
    assert restart(nodes, None, timeout_seconds=1).restarted == [3, 2, 1]


def test_two_nodes_that_are_not_ready_stop_a_rolling_restart(nodes: Nodes) -> None:
    nodes.sick = {1: ["the broker is fenced"], 3: ["the broker is fenced"]}
    with pytest.raises(OttlaError, match=r"not healthy: node 1 .* nodes 1, 2, 3 were not"):
        restart(nodes, None, timeout_seconds=1)
    assert nodes.log == []


def test_a_node_that_does_not_come_back_ends_the_rolling_restart(nodes: Nodes) -> None:
    nodes.sick_after_start = {2: ["the broker is fenced"]}
    with pytest.raises(OttlaError, match=r"node 2 is not ready 0 s after .* nodes 1, 3 were not"):
        restart(nodes, None, timeout_seconds=0)
    assert nodes.log == ["stop 2", "start 2"]


def test_an_interrupt_waits_until_the_stopped_node_is_started(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    import signal

    stop = nodes.stop

    def stop_interrupted(node_id: int, timeout_seconds: float = 30.0) -> bool:
        signal.raise_signal(signal.SIGINT)
        return stop(node_id)

    monkeypatch.setattr(cast(Any, nodes), "stop", stop_interrupted)
    with pytest.raises(KeyboardInterrupt):
        restart(nodes, None, timeout_seconds=1)
    assert nodes.log == ["stop 2", "start 2"]
