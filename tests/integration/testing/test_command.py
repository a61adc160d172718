"""`ottla test-cluster`, as a program in another language uses it."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from ottla.client import Admin
from ottla.tools.local.ports import port_is_free
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.waiting import wait_until

COMMAND = [str(Path(sys.executable).with_name("ottla")), "test-cluster", "--json", "-n", "1"]


def is_gone(ready: dict[str, Any]) -> bool:
    port = int(ready["bootstrap"].rpartition(":")[2])
    return not Path(ready["directory"]).parent.exists() and port_is_free(port)


def test_it_serves_commands_survives_wrong_ones_and_ends_with_its_input() -> None:
    arguments = [*COMMAND, "--secure", "--set", "num.partitions=2", "--topic", "orders:3"]
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:

        def exchange(line: bytes) -> Any:
            process.stdin.write(line + b"\n")
            process.stdin.flush()
            return json.loads(process.stdout.readline())

        def call(command: str, **fields: Any) -> Any:
            response = exchange(json.dumps({"command": command, "id": 7, **fields}).encode())
            assert response.keys() == {"id", "result"}, response
            return response["result"]

        ready = json.loads(process.stdout.readline())
        assert ready["client_config"]["sasl.password"]
        check_group_and_transaction(ready["client_config"])
        for line, reason in {
            b"\xff{": "not JSON",
            b"[" * 100_000: "not JSON",
            b"x" * 3_000_000: "at most",
            b"[]": "send an object",
            b'{"command": "_start"}': "no command",
            b'{"command": "advance", "years": 1}': "weeks, days",
            b'{"command": "advance", "days": "8"}': "check the arguments",
            b'{"command": "advance", "days": NaN}': "no number",
            b'{"command": "kill", "node_id": 9}': "9",
            b'{"command": "undo", "fault": 9}': "no fault",
        }.items():
            assert reason in exchange(line)["error"]
        assert call("leader", topic=call("fresh_topic"), partition=1) == 1
        fault = call("fail", api="Produce", error="NOT_LEADER_OR_FOLLOWER", times=2)
        assert call("hits", **fault) == 0
        call("undo", **fault)
        call("begin_test")
        call("send", topic="orders", value={"id": 1, "a": 2}, key={"base64": "/w=="}, partition=2)
        assert "but found" in exchange(b'{"command":"assert_no_record","topic":"orders"}')["error"]
        buffer = {"type": "Buffer", "data": [255]}
        record = call("wait_for_record", topic="orders", value={"id": 1}, key=buffer)
        assert (record["key"], record["value"]) == ({"base64": "/w=="}, {"id": 1, "a": 2})
        call("begin_test")
        assert call("records", topic="orders") == []
        call("advance", days=8, hours=1)
        assert (datetime.fromisoformat(call("now")) - datetime.now(UTC)).days == 8
        call("reset")
        assert call("directory") == ready["directory"]
    assert process.returncode == 0
    assert is_gone(ready)


def test_a_paused_node_ends_when_the_command_is_killed() -> None:
    with subprocess.Popen(COMMAND, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        ready = json.loads(process.stdout.readline())
        process.stdin.write(b'{"command": "pause", "node_id": 1}\n')
        process.stdin.flush()
        assert json.loads(process.stdout.readline()) == {"result": None}
        process.kill()
    wait_until(lambda: port_is_free(int(ready["bootstrap"].rpartition(":")[2])))
    shutil.rmtree(Path(ready["directory"]).parent, ignore_errors=True)


def test_it_ends_when_its_parent_is_killed_although_its_input_stays_open() -> None:
    arguments = ["sh", "-c", '"$@"; true', "parent", *COMMAND]
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        ready = json.loads(parent.stdout.readline())
        parent.stdin.write(b'{"command": "pause", "node_id": 1}\n')
        parent.stdin.flush()
        assert json.loads(parent.stdout.readline()) == {"result": None}
        parent.kill()
        wait_until(lambda: is_gone(ready))


def test_without_input_it_runs_until_a_signal() -> None:
    with subprocess.Popen(COMMAND, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        try:
            ready = json.loads(process.stdout.readline())
            with Admin(ready["bootstrap"]) as admin:
                admin.create_topic("orders")
        finally:
            process.terminate()
    assert process.returncode == 0
    assert is_gone(ready)
