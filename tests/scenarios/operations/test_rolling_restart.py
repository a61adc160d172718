"""`ottla restart` disturbs neither a producer nor `ottla up` in the foreground."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.tools.local.processes import process_started
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.shell import Terminal, User, first_port, wait_gone


@pytest.fixture
def user(tmp_path: Path) -> Iterator[User]:
    user = User(tmp_path)
    yield user
    user.ottla("down", "--delete")


def test_a_rolling_restart_fails_no_send_and_loses_no_record(user: User) -> None:
    bootstrap = user.well("up", "--detach", "--port", first_port(3), "--json").json["bootstrap"]
    user.well("topic", "create", "orders", "--partitions", "3")
    before = user.pids()
    controller = user.well("status", "--json").json["controller_id"]
    with SteadyProducer(bootstrap, "orders", per_second=500) as producer:
        done = user.well("restart", "--json").json
    assert sorted(done["restarted"]) == [1, 2, 3]
    assert done["restarted"][-1] == controller
    assert (done["started"], done["killed"], done["ready"]) == ([], [], True)
    assert not set(before.values()) & set(user.pids().values())
    wait_gone(list(before.values()))
    assert producer.ledger.failed == []
    account(producer.ledger, asyncio.run(read_all(bootstrap, "orders")))

    killed = user.pids()[2]
    os.kill(killed, signal.SIGKILL)
    wait_gone([killed])
    others = {node: pid for node, pid in user.pids().items() if node != 2}
    refused = user.ottla("restart", "3")
    assert refused.code == 1
    assert "the cluster is not healthy: node 2 is not ready (it is stopped)" in refused.error
    assert user.well("restart", "2").output.startswith("Node 2 started.\n✓ Ready after ")
    assert {node: pid for node, pid in user.pids().items() if node != 2} == others
    assert user.well("doctor").code == 0


def test_the_foreground_goes_on_while_its_node_is_restarted(user: User) -> None:
    terminal = Terminal(user, "up", "--brokers", "1", "--port", first_port(1))
    terminal.wait_for("Ctrl-C stops")
    first = user.pids()[1]
    assert user.well("restart", "--json").json["restarted"] == [1]
    assert process_started(first) is None
    second = user.pids()[1]
    user.well("produce", "after-the-restart", stdin="one\n")
    terminal.wait_for("after-the-restart")
    terminal.process.kill()
    terminal.rest()
    wait_gone([second])
