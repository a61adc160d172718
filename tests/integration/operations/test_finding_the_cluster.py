"""Commands and clients find a local cluster without being told all of its addresses."""

from __future__ import annotations

import http.client
import json
import os
import signal
import socket
from contextlib import closing

import pytest

from ottla.app.connection import Connection
from ottla.client import Admin
from ottla.client.settings import discovery, target
from tests.support.client.command_line import run_in_process
from tests.support.cluster.local_user import user as user
from tests.support.cluster.shell import first_port, plain_environment, wait_gone


@pytest.fixture
def port(user, monkeypatch) -> int:
    """Return a free port that stands for 9092. Commands run in the user's folder."""
    first = int(first_port(3))
    addresses = tuple(f"127.0.0.1:{first + index}" for index in range(3))
    monkeypatch.setattr(discovery, "DEFAULT_ADDRESSES", addresses)
    monkeypatch.chdir(user.folder)
    for name in os.environ.keys() - plain_environment().keys():
        monkeypatch.delenv(name)
    target.warn_once.cache_clear()
    return first


def test_commands_find_the_other_default_brokers_if_the_first_is_dead(user, port, tmp_path_factory):
    user.well("up", "--detach", "--port", str(port))
    pid = user.pids()[1]
    os.kill(pid, signal.SIGKILL)
    wait_gone([pid])
    for folder in (user.folder, tmp_path_factory.mktemp("elsewhere")):
        os.chdir(folder)
        assert f"127.0.0.1:{port + 1001}" in run_in_process("status", "--json", code=0).text
        console = run_in_process("console", "--no-open", code=0)
        assert console.text == f"http://127.0.0.1:{port + 1001}/console/\n"
        assert "start a cluster" not in run_in_process("doctor", code=1).text
        run_in_process("topic", "list", code=0)
        assert f"127.0.0.1:{port + 2}" in Connection("shop", None, {}).bootstrap


def test_only_showing_commands_use_a_cluster_that_replaces_the_stopped_one(user, port):
    user.well("up", "--detach", "--secure", "--brokers", "1", "--port", str(port))
    user.well("down")
    user.well("up", "--detach", "--brokers", "1", "--port", str(port), "--data", "other")
    status = run_in_process("status", "--json", code=0)
    assert [broker["state"] for broker in json.loads(status.text)["brokers"]] == ["up"]
    assert "is stopped, and another one responds" in status.errors
    run_in_process("console", "--no-open", code=0)
    assert "is stopped" not in run_in_process("doctor").text
    assert "is stopped" in run_in_process("doctor", "--data", ".ottla", code=1).text
    assert "is stopped" in run_in_process("topic", "delete", "orders", code=1).errors


def test_an_unrelated_cluster_on_the_second_default_port_is_shown_but_not_changed(user, port):
    other = f"127.0.0.1:{port + 1}"
    user.well("up", "--detach", "--brokers", "1", "--port", str(port + 1), "--data", "other")
    user.well("topic", "create", "orders", "--bootstrap", other)
    assert other in run_in_process("status", "--json", code=0).text
    refused = run_in_process("topic", "delete", "orders", code=1)
    assert f"to use it, set OTTLA_BOOTSTRAP={other}" in refused.errors
    assert "orders" in user.well("topic", "list", "--bootstrap", other).output


def test_a_broker_that_refuses_the_client_is_named_if_the_first_is_dead(user, port):
    user.well("up", "--detach", "--secure", "-n", "1", "--port", str(port + 1), "--data", "other")
    refused = run_in_process("topic", "list", code=1)
    assert f"--bootstrap 127.0.0.1:{port + 1} shows why" in refused.errors


def _has_ipv6_loopback() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.skipif(not _has_ipv6_loopback(), reason="this machine has no ::1")
def test_a_local_cluster_serves_both_loopback_addresses(user, port):
    user.well("up", "--detach", "--brokers", "1", "--port", str(port))
    for host in ("127.0.0.1", "[::1]"):
        with Admin(f"{host}:{port}") as admin:
            assert [broker.host for broker in admin.describe_cluster().brokers] == ["127.0.0.1"]
        with closing(http.client.HTTPConnection(f"{host}:{port + 1000}", timeout=60)) as node:
            node.request("GET", "/v1/topics")
            assert node.getresponse().status == 200
