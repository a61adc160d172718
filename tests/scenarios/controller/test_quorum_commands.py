"""The voters of a running cluster are changed as an operator does it: processes and commands."""

from __future__ import annotations

import contextlib
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ottla.client.admin import Admin
from ottla.testing import Cluster
from ottla.tools.local.health import observe_for_doctor
from ottla.tools.local.plan import to_toml
from tests.support.cluster.shell import Ended, run_in_child
from tests.support.waiting import wait_until

SECONDS_MAX = 90


class Operator:
    """Somebody with a shell next to the cluster."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.folder = folder

    def ottla(self, *arguments: str, code: int = 0) -> Ended:
        return run_in_child(*arguments, bootstrap=self.cluster.bootstrap, code=code)

    def describe(self) -> Any:
        return self.ottla("quorum", "describe", "--json").json

    def voters(self) -> list[int]:
        return [one["node"] for one in self.describe()["voters"]]

    @contextlib.contextmanager
    def controller(self, node_id: int) -> Iterator[str]:
        """Node `node_id` as a controller that joins; the command that it shows."""
        source = self.cluster.directory / f"node-{node_id}" / "node.toml"
        values = tomllib.loads(source.read_text())
        if "controller" not in values["process.roles"]:
            values["process.roles"].append("controller")
            own = f"{node_id}@{values['raft.listener']}"
            values["controller.quorum.voters"].append(own)
        changed = self.folder / f"node-{node_id}.toml"
        changed.write_text(to_toml(values))
        node = subprocess.Popen(
            [sys.executable, "-m", "broker.main", "--config", str(changed), "--join"],
            stdout=subprocess.PIPE,
            text=True,
        )
        try:
            assert node.stdout is not None
            shown = next(line for line in node.stdout if "to make it one: " in line)
            yield shown.partition("to make it one: ")[2].strip()
        finally:
            node.terminate()
            node.wait(SECONDS_MAX)

    def add(self, command: str) -> Ended:
        name, *arguments = shlex.split(command)
        assert name == "ottla"
        return self.ottla(*arguments)


def test_voters_come_and_go_while_the_cluster_serves(tmp_path: Path) -> None:
    with Cluster(brokers=4) as cluster:
        operator = Operator(cluster, tmp_path)
        cluster.stop(4)
        with operator.controller(4) as command, Admin(cluster.bootstrap) as admin:
            assert operator.add(command).output == "Node 4 is a voter now.\n"
            assert operator.voters() == [1, 2, 3, 4]
            again = operator.ottla(*shlex.split(command)[1:], code=1)
            assert again.error == "error: node 4 is already a voter (DUPLICATE_VOTER)\n"

            # One dies for good; the three that remain bear the loss of another.
            dead = next(one for one in (1, 2, 3) if one != operator.describe()["leader"])
            cluster.kill(dead)
            wait_until(
                lambda: observe_for_doctor(cluster.bootstrap, None).silent_voters == [dead],
                pause_seconds=0.5,
            )
            operator.ottla("quorum", "remove-voter", str(dead))
            admin.create_topic("one", 1, 1)
            leader = operator.describe()["leader"]
            operator.ottla("quorum", "remove-voter", str(leader))
            described = operator.describe()
            assert described["leader"] != leader
            assert [one["node"] for one in described["voters"]] == sorted(
                {1, 2, 3, 4} - {dead, leader}
            )
            assert all(one["lag"] == 0 for one in described["voters"])
            admin.create_topic("two", 1, 1)
            assert [topic.name for topic in admin.list_topics()] == ["one", "two"]

            gone = operator.ottla("quorum", "remove-voter", str(dead), code=1)
            assert gone.error == f"error: node {dead} is not a voter (VOTER_NOT_FOUND)\n"


def test_a_controller_that_lost_its_disk_is_taken_back(tmp_path: Path) -> None:
    with Cluster(brokers=3) as cluster:
        operator = Operator(cluster, tmp_path)
        lost = next(one for one in (1, 2, 3) if one != operator.describe()["leader"])
        before = {one["node"]: one["directory_id"] for one in operator.describe()["voters"]}
        cluster.stop(lost)
        shutil.rmtree(cluster.directory / f"node-{lost}" / "metadata")
        with operator.controller(lost) as command:
            refused = operator.ottla(*shlex.split(command)[1:], code=1)
            assert f"remove that one first with 'ottla quorum remove-voter {lost}'" in refused.error
            operator.ottla("quorum", "remove-voter", str(lost))
            operator.add(command)
            after = {one["node"]: one["directory_id"] for one in operator.describe()["voters"]}
            assert set(after) == {1, 2, 3}
            assert after[lost] not in (None, before[lost])


@pytest.mark.xfail(
    strict=True,
    raises=pytest.fail.Exception,
    reason="An operator cannot see when a dead or lagging voter was last caught up.",
)
def test_a_dead_voter_shows_when_it_was_last_caught_up():
    with Cluster(brokers=3) as cluster, Admin(cluster.bootstrap) as admin:
        follower = min(set(cluster.node_ids) - {cluster.controller()})

        def voter():
            return next(one for one in admin.describe_quorum().voters if one.node_id == follower)

        wait_until(lambda: voter().last_caught_up_timestamp_ms)
        cluster.kill(follower)
        wait_until(lambda: voter().lag)  # it lacks the entry that fences its broker
        if voter().last_caught_up_timestamp_ms is None:
            pytest.fail("the leader forgot when the voter was last caught up")
