"""`ottla restart`, and nodes that are restarted by hand, as a user meets them."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.tools.local.processes import process_started
from tests.support.cluster.shell import OTTLA, SECONDS_MAX, Terminal, User, first_port, wait_gone

SERVER = str(Path(OTTLA).with_name("ottla-server"))


@pytest.fixture
def user(tmp_path: Path) -> Iterator[User]:
    user = User(tmp_path)
    yield user
    user.ottla("down", "--delete")


def test_a_node_that_was_restarted_by_hand_is_found(user: User) -> None:
    user.well("up", "--detach", "--brokers", "1", "--port", first_port(1))
    os.kill(user.pids()[1], signal.SIGTERM)
    wait_gone([user.pids()[1]])
    assert "the cluster is stopped" in user.ottla("status").error
    settings = user.folder / ".ottla" / "node-1" / "node.toml"
    with subprocess.Popen(
        [SERVER, "--config", str(settings)], stdout=subprocess.PIPE, cwd=user.folder, text=True
    ) as by_hand:
        try:
            assert by_hand.stdout is not None
            assert "serves" in by_hand.stdout.readline()
            assert user.well("status", "--json").json["brokers"][0]["state"] == "up"
            assert "3 brokers" not in user.well("up", "--detach").output
            assert user.well("restart", "1", "--json").json["restarted"] == [1]
            assert by_hand.wait(SECONDS_MAX) == 0
        finally:
            by_hand.kill()
    pid = user.pids()[1]
    assert user.well("down").output == "1 broker stopped; the data stays in .ottla.\n"
    assert process_started(pid) is None


def test_the_foreground_ends_when_another_command_stops_the_cluster(user: User) -> None:
    terminal = Terminal(user, "up", "--brokers", "1", "--port", first_port(1))
    terminal.wait_for("Ctrl-C stops")
    assert "1 broker stopped; .ottla is deleted." in user.well("down", "--delete").output
    assert terminal.rest() == 0
    assert "Another command stopped the cluster; its data is deleted." in terminal.output
    assert not (user.folder / ".ottla").exists()
