"""`ottla kill` and `ottla restart`, as a user who wants to watch a failover meets them."""

from __future__ import annotations

import itertools
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import confluent_kafka
import pytest

from ottla.tools.local.processes import process_started
from tests.support.cluster.shell import Terminal, User, first_port, wait_gone
from tests.support.waiting import wait_until

GAP_SECONDS_MAX = 30.0


@pytest.fixture
def user(tmp_path: Path) -> Iterator[User]:
    user = User(tmp_path)
    yield user
    user.ottla("down", "--delete")


class Traffic:
    """A producer and a member of a group, both of confluent-kafka, on the topic `orders`."""

    def __init__(self, bootstrap: str) -> None:
        self.acknowledged: dict[bytes, float] = {}
        self.received: dict[bytes, float] = {}
        self.failed: list[object] = []
        self._numbers = itertools.count()
        self.producer = confluent_kafka.Producer(
            {"bootstrap.servers": bootstrap, "acks": "all", "enable.idempotence": True}
        )
        self.consumer = confluent_kafka.Consumer(
            {"bootstrap.servers": bootstrap, "group.id": "shop", "auto.offset.reset": "earliest"}
        )
        self.consumer.subscribe(["orders"])

    def receive(self) -> None:
        for record in self.consumer.consume(1000, timeout=0.005):
            if record.error() is None:
                self.received.setdefault(record.value(), time.monotonic())

    def run_until(self, is_done: Callable[[], bool]) -> None:
        def step() -> bool:
            value = str(next(self._numbers)).encode()
            self.producer.produce("orders", value, on_delivery=self._on_delivery)
            self.producer.poll(0)
            self.receive()
            return is_done()

        wait_until(step, "the traffic goes on", pause_seconds=0)

    def run_for(self, records: int) -> None:
        """Continue until the group has received so many records that are not sent yet."""
        goal = len(self.acknowledged) + len(self.producer) + records
        self.run_until(lambda: len(self.received) >= goal)

    def _on_delivery(self, error: object, record: confluent_kafka.Message) -> None:
        if error is None:
            self.acknowledged[record.value()] = time.monotonic()
        else:
            self.failed.append(error)


def longest_gap(moments: dict[bytes, float]) -> float:
    return max(later - earlier for earlier, later in itertools.pairwise(sorted(moments.values())))


def test_every_acknowledged_record_arrives_when_the_leader_is_killed(
    user: User, record_property: Callable[[str, object], None]
) -> None:
    bootstrap = user.well("up", "--detach", "--port", first_port(3), "--json").json["bootstrap"]
    user.well("topic", "create", "orders", "--partitions", "1")
    leader = user.well("status", "--json").json["topics"][0]["partitions"][0]["leader"]
    others = sorted({1, 2, 3} - {leader})
    pids = user.pids()
    traffic = Traffic(bootstrap)

    def during_traffic(*arguments: str) -> str:
        command = pool.submit(user.well, *arguments)
        traffic.run_until(command.done)
        traffic.run_for(100)
        return command.result().output

    with closing(traffic.consumer), ThreadPoolExecutor(1) as pool:
        traffic.run_for(100)
        killed = during_traffic("kill", str(leader))
        assert [node for node, pid in pids.items() if process_started(pid)] == others
        assert (found := re.search(r"Broker (\d) now leads 1 partition \(orders-0", killed)), killed
        assert killed.endswith(f"Bring it back with 'ottla restart {leader}'.\n")
        status = " ".join(during_traffic("status").split())
        assert f"orders-0 {found[1]} 1,2,3 {others[0]},{others[1]} {leader} " in status
        assert f"was killed on request; start it again with 'ottla restart {leader}'" in status
        assert "Ready after" in during_traffic("restart", str(leader))
        assert traffic.producer.flush(GAP_SECONDS_MAX) == 0
        wait_until(
            lambda: traffic.receive() or traffic.acknowledged.keys() <= traffic.received.keys(),
            "every acknowledged record arrives",
        )
    assert traffic.failed == []
    assert list(traffic.received) == sorted(traffic.acknowledged, key=int)
    assert user.well("status", "--json").json["healthy"]
    gaps = longest_gap(traffic.acknowledged), longest_gap(traffic.received)
    record_property("longest_write_and_read_gap_seconds", gaps)
    assert max(gaps) < GAP_SECONDS_MAX


def test_a_secure_cluster_returns_after_all_its_nodes_were_killed(user: User) -> None:
    user.well("up", "--detach", "--secure", "--port", first_port(3))
    user.well("topic", "create", "orders", "--partitions", "3")
    user.well("produce", "orders", stdin="kept\n")
    first = user.well("kill", "1", "--json").json
    assert first["failed_over"]
    assert first["controller_id"] in (2, 3)
    assert {partition["leader"] for partition in first["partitions"]} in ({2}, {3}, {2, 3})
    assert "node 1 is already down; 'ottla restart 1'" in user.ottla("kill", "1", code=1).error
    assert "needs a majority of the controllers" in user.well("kill", "2").output
    assert "No node runs any more" in user.well("kill", "3").output
    assert user.well("restart", "--json").json["started"] == [1, 2, 3]
    consumed = user.well("consume", "orders", "--from-beginning", "--max-messages", "1")
    assert consumed.output == "kept\n"


def test_the_doctors_steps_start_killed_nodes_and_recover_nothing(user: User) -> None:
    user.well("up", "--detach", "--port", first_port(3))
    user.well("topic", "create", "orders", "--partitions", "3")
    user.well("produce", "orders", stdin="kept\n")

    def follow(kind: str) -> None:
        def steps() -> list[dict[str, list[str]]]:
            findings = user.ottla("doctor", "--json").json["findings"]
            commands = [step.get("command", []) for found in findings for step in found["steps"]]
            assert "recover" not in str(findings).replace("recovery.md", "")
            assert all(command[1] in ("up", "restart") for command in commands if command)
            kinds = {found["kind"] for found in findings}
            return findings[0]["steps"] if kind in kinds else []

        (step,) = wait_until(steps)
        user.well(*step["command"][1:])
        wait_until(lambda: user.ottla("doctor").code == 0)

    user.well("kill", "1")
    follow("node_stopped")
    user.well("kill", "1")
    user.well("kill", "2")
    follow("no_quorum")
    user.well("down")
    follow("cluster_stopped")
    consumed = user.well("consume", "orders", "--from-beginning", "--max-messages", "1")
    assert consumed.output == "kept\n"


def test_the_foreground_outlives_a_killed_node_and_stops_its_successor(user: User) -> None:
    terminal = Terminal(user, "up", "--port", first_port(3))
    terminal.wait_for("Ctrl-C stops")
    user.well("kill", "2")
    terminal.wait_for("stopped")
    user.well("restart", "2")
    pids = user.pids()
    assert sorted(pids) == [1, 2, 3]
    terminal.process.terminate()
    assert terminal.rest() == 0
    wait_gone(list(pids.values()))


def test_only_a_running_node_of_the_folder_is_killed(user: User) -> None:
    assert "'docker compose kill broker-1'" in user.ottla("kill", "1").error
    assert not (user.folder / ".ottla").exists()
    user.well("up", "--detach", "--brokers", "1", "--port", first_port(1))
    assert "there is no node 4; the cluster has 1" in user.ottla("kill", "4").error
    state_file = user.folder / ".ottla" / "cluster.json"
    state = json.loads(state_file.read_text())
    user.well("kill", "1")
    program = [sys.executable, "-c", "input()"]
    with subprocess.Popen(program, stdin=subprocess.PIPE) as heir_of_the_id:
        state["processes"][0][1] = heir_of_the_id.pid
        state_file.write_text(json.dumps(state))
        assert "is stopped; start it with 'ottla up'" in user.ottla("kill", "1", code=1).error
        heir_of_the_id.communicate(b"\n")
    assert heir_of_the_id.returncode == 0
