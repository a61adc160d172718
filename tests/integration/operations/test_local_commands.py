"""`ottla up`, `down`, `status`, `logs`, `doctor` and what they say when something is wrong.

Everything runs as a user runs it: the installed command as a process, real brokers, a folder.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.app.connection import Connection
from ottla.tools.local.processes import process_started
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.local_user import user as user
from tests.support.cluster.shell import (
    OTTLA,
    SECONDS_MAX,
    Terminal,
    User,
    first_port,
    heed_interrupts,
    wait_gone,
)
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def one(tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    """One broker that runs all the while."""
    user = User(tmp_path_factory.mktemp("one"))
    user.well("up", "--detach", "--brokers", "1", "--port", first_port(1))
    yield user
    user.well("down", "--delete")
    assert not (user.folder / ".ottla").exists()


def test_a_copied_folder_does_not_change_the_cluster_at_its_address(one, user, monkeypatch, caplog):
    one.well("topic", "create", "original")
    shutil.copytree(
        one.folder / ".ottla", user.folder / ".ottla", ignore=shutil.ignore_patterns("node-*")
    )
    assert "is stopped, and another program" in user.ottla("topic", "delete", "original").error
    monkeypatch.setenv("OTTLA_DATA", str(user.folder / ".ottla"))
    address = Connection("shop", None, {}).bootstrap
    assert "may use the wrong cluster" in caplog.text
    user.well("topic", "delete", "original", "--bootstrap", address)


def test_commands_reach_a_node_whose_process_is_not_recorded(one):
    path = one.folder / ".ottla/cluster.json"
    recorded = path.read_text()
    path.write_text(json.dumps({**json.loads(recorded), "processes": []}))
    try:
        listed = one.ottla("topic", "list")
    finally:
        path.write_text(recorded)
    assert listed.code == 0, listed.error


def test_the_life_of_a_cluster(user: User) -> None:
    port = first_port(3)
    started = user.well("up", "--detach", "--port", port, "--json").json
    assert started["brokers"] == 3
    assert started["bootstrap"].startswith(f"127.0.0.1:{port},")
    again = user.well("up", "--detach")
    assert "3 brokers are ready" in again.output
    assert "already runs" in user.ottla("up").error

    user.well("topic", "create", "orders", "--partitions", "3")
    # The first change adds the partition of the audit log.
    wait_until(lambda: "created topic orders" in user.ottla("audit").output)
    user.well("produce", "orders", "--key-separator", ":", stdin="a:one\nb:two\nc:three\n")
    seen = user.well("status", "--json").json
    assert [broker["state"] for broker in seen["brokers"]] == ["up"] * 3
    assert seen["topics"][0]["records"] == 3
    http = [broker["http"] for broker in seen["brokers"]]
    for address in http:
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=SECONDS_MAX) as response:
            assert b"ottla_node_ready" in response.read()
    from_afar = user.well("status", "--json", "--bootstrap", started["bootstrap"]).json
    assert [broker["http"] for broker in from_afar["brokers"]] == http
    shown = user.well("status").output
    assert "9/9" in shown
    assert all(address in shown for address in http)
    assert user.well("doctor").output == (
        "✓ All is well: all 3 brokers answer; each of 4 partitions has a leader and all its "
        "replicas in sync.\n"
        "Hint: the cluster has no backup; stop it, and add one with the option --archive of "
        "'ottla up'.\n"
    )

    pids = user.pids()
    os.kill(pids[2], signal.SIGKILL)
    wait_gone([pids[2]])
    ill = user.ottla("doctor")
    assert ill.code == 1
    assert "node 2 stopped unexpectedly" in ill.output
    assert "start it again with 'ottla restart 2'" in ill.output
    assert not user.ottla("doctor", "--json").json["healthy"]
    user.well("up", "--detach")
    assert user.pids() | {2: 0} == pids | {2: 0}

    down = user.well("down", "--json").json
    assert down == {"stopped": [1, 2, 3], "clean": True, "deleted": False}
    wait_gone(list(pids.values()))
    stopped = user.ottla("doctor")
    assert (stopped.code, stopped.output) == (
        1,
        "✗ the cluster is stopped; start it with 'ottla up --detach'.\n"
        "  See docs/operate/recovery.md#a-node-is-down\n",
    )
    assert "the cluster is stopped; start it with 'ottla up'" in user.ottla("status").error
    assert "no cluster answers" in user.ottla("topic", "list").error

    user.well("up", "--detach")
    consumed = user.well("consume", "orders", "--from-beginning", "--max-messages", "3")
    assert sorted(consumed.output.split()) == ["one", "three", "two"]
    assert "is deleted" in user.well("down", "--delete").output
    assert not (user.folder / ".ottla").exists()


def test_unset_removes_a_stored_setting_and_keeps_the_others(user: User) -> None:
    settings = ("--set", "ottla.log.write.caching=true", "--set", "num.partitions=4")
    user.well("up", "--detach", "--brokers", "1", "--port", first_port(1), *settings)
    unset = ("up", "--detach", "--unset", "ottla.log.write.caching")
    assert "already runs" in user.ottla(*unset).error
    user.well("down")
    user.well(*unset)
    node_file = (user.folder / ".ottla/node-1/node.toml").read_text()
    assert "ottla.log.write.caching" not in node_file
    assert "num.partitions" in node_file


def test_logs_are_shown_by_node_and_followed(one: User) -> None:
    lines = one.well("logs", "1", "--lines", "2").output.splitlines()
    assert len(lines) == 2
    first = json.loads(one.well("logs", "--json").output.splitlines()[0])
    assert first["node"] == 1
    with subprocess.Popen(
        [OTTLA, "logs", "-f", "-n", "1"],
        cwd=one.folder,
        stdout=subprocess.PIPE,
        text=True,
        preexec_fn=heed_interrupts,
    ) as following:
        too_late = threading.Timer(SECONDS_MAX, following.kill)
        too_late.start()
        try:
            assert following.stdout is not None
            assert following.stdout.readline().startswith("1| ")
            with (one.folder / ".ottla" / "node-1" / "server.log").open("a") as log:
                log.write("something new\n")
            assert "1| something new\n" in following.stdout  # the node may log between
            following.send_signal(signal.SIGINT)
            assert following.wait(SECONDS_MAX) == 0
        finally:
            too_late.cancel()
            following.kill()


FREE_PORT = "<a port that is free when the test runs>"
ELSEWHERE = ["--data", "new", "--port", FREE_PORT]


@pytest.mark.parametrize(
    ("arguments", "code", "sentence"),
    [
        (["topic", "create", "t", "--replication-factor", "3"], 1, "broker(s) are registered"),
        (["topic", "create", "a b"], 2, "not a legal topic name"),
        (["topic", "create", "t", "--config", "retention.ms=soon"], 1, "retention.ms"),
        (["topic", "describe", "nowhere"], 1, "topic 'nowhere' does not exist"),
        (["topic", "delete", "nowhere"], 1, "topic 'nowhere' does not exist"),
        (["consume", "nowhere"], 1, "topic 'nowhere' does not exist"),
        (["logs", "7"], 1, "there is no node 7; the cluster has 1"),
        (["up", "--brokers", "3", "--detach"], 1, "already runs"),
        (["up", "--brokers", "0"], 2, "--brokers"),
        (["up", "--port", "70000"], 2, "--port"),
        (["up", "--port", "65000", "--data", "new"], 1, "must be between 1 and 64533"),
        (["up", "--set", "what", "--data", "new"], 2, "expected KEY=VALUE"),
        (["up", "--set", "num.partition=3", *ELSEWHERE], 2, "did you mean num.partitions"),
        (["up", "--set", "num.partitions=x", *ELSEWHERE], 2, "must be a whole number"),
        (["up", "--unset", "num.partitions"], 2, "has no stored setting 'num.partitions'"),
        (["up", "--data", "/dev/null/x"], 1, "choose another folder with --data"),
        (["status", "--data", "/dev/null"], 1, "name the cluster's folder with --data"),
        (
            ["down", "--data", "new"],
            1,
            "there is no cluster in new; start one with 'ottla up --data new'",
        ),
        (
            ["doctor", "--data", "new"],
            1,
            "there is no cluster in new; start one with 'ottla up --data new'",
        ),
        (["doctor", "--bootstrap", "127.0.0.1:1"], 1, "127.0.0.1:1 does not answer"),
        (["topic", "list", "--bootstrap", "127.0.0.1:1"], 1, "no cluster answers at 127.0.0.1:1"),
        (["nonsense"], 2, "No such command"),
    ],
)
def test_bad_input_gets_a_sentence(
    one: User, arguments: list[str], code: int, sentence: str
) -> None:
    one.environment["COLUMNS"] = "400"
    done = one.ottla(*(first_port(3) if word == FREE_PORT else word for word in arguments))
    assert done.code == code, done
    said = " ".join((done.error + done.output).replace("│", " ").split())
    assert sentence in said
    if code == 1 and arguments[0] != "doctor":
        assert done.error.startswith("error: ")
        assert done.error.count("\n") == 1
    assert not (one.folder / "new" / "cluster.json").exists()


@pytest.mark.parametrize("distance", [0, 1_000, 10_000, 20_000])
def test_a_taken_port_is_named_and_nothing_is_left(user: User, distance: int) -> None:
    port = first_port(1)
    with socket.socket() as taken:
        # As a server would: connections of an earlier one may still be remembered.
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", int(port) + distance))
        taken.listen()
        done = user.ottla("up", "--detach", "--brokers", "1", "--port", port)
    assert done.code == 1
    assert f"port {int(port) + distance} on 127.0.0.1 is taken by another program" in done.error
    assert (f"a broker on port {port} needs it too" in done.error) == (distance != 0)
    assert done.error.partition("ottla up --port ")[2][:4].isdigit()
    assert not (user.folder / ".ottla").exists()


def test_folders_that_are_not_the_clusters_own_are_refused(user: User) -> None:
    for data in ("ours", "theirs"):
        started = user.well(
            "up", "--detach", "--brokers", "1", "--port", first_port(1), "--data", data
        )
        assert f"export OTTLA_DATA={user.folder.resolve() / data}\n" in started.output
    running = user.ottla("down", "--data", "theirs")
    assert running.output == "1 broker stopped; the data stays in theirs.\n"
    settings = user.folder / "ours" / "node-1" / "node.toml"
    second = subprocess.run(
        [str(Path(OTTLA).with_name("ottla-server")), "--config", str(settings)],
        env={**os.environ, "OTTLA_HTTP_LISTENER": ""},  # its port is taken as well
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    assert second.returncode == 1
    assert "is used by another process" in second.stderr
    user.well("down", "--data", "ours")

    node = user.folder / "ours" / "node-1"
    for name in ("log", "metadata"):
        (node / name).rename(node / "kept")
        shutil.copytree(user.folder / "theirs" / "node-1" / name, node / name)
        refused = user.ottla("up", "--detach", "--data", "ours")
        assert refused.code == 1
        assert "belongs to cluster" in refused.error
        shutil.rmtree(node / name)
        (node / "kept").rename(node / name)

    properties = node / "log" / "meta.properties"
    ours = properties.read_text()
    properties.write_text(ours.replace("version=1", "version=9"))
    newer = user.ottla("up", "--detach", "--data", "ours")
    assert newer.code == 1
    assert "has format version 9" in newer.error
    properties.write_text(ours)
    user.well("up", "--detach", "--data", "ours")


@pytest.mark.parametrize(("colour", "options"), [(True, ()), (False, ("--secure",))])
def test_the_foreground_shows_a_table_and_ends_with_ctrl_c(
    user: User, colour: bool, options: tuple[str, ...]
) -> None:
    if not colour:
        user.environment["NO_COLOR"] = "1"
    port = first_port(1)
    terminal = Terminal(user, "up", "--brokers", "1", "--port", port, *options)
    terminal.wait_for("Ctrl-C stops")
    pids = user.pids()
    user.well("produce", "orders", stdin="one\ntwo\n")
    terminal.wait_for("orders")
    terminal.wait_for("records/s")
    if "--secure" not in options:
        check_group_and_transaction(f"127.0.0.1:{port}")
    terminal.process.send_signal(signal.SIGINT)
    assert terminal.rest() == 0
    assert "Stopped; the data stays in .ottla." in terminal.output
    assert "Traceback" not in terminal.output
    assert ("\x1b[32m" in terminal.output) is colour
    assert [process_started(pid) for pid in pids.values()] == [None]


def test_the_nodes_of_the_foreground_end_with_it_however_it_ends(user: User) -> None:
    terminal = Terminal(user, "up", "--brokers", "1", "--port", first_port(1))
    terminal.wait_for("Ctrl-C stops")
    pids = user.pids()
    terminal.process.kill()
    terminal.rest()
    wait_gone(list(pids.values()))
    assert user.well("down").output.startswith("no broker was running")


def test_a_node_whose_folder_was_deleted_returns_with_the_next_start(user: User) -> None:
    user.well("up", "--detach", "--port", first_port(3))
    user.well("produce", "orders", stdin="one\n")
    user.well("down")
    data = user.folder / ".ottla"
    for node in ("node-2", "node-3"):
        (data / node).rename(user.folder / node)
    assert "ottla recover controller" in user.ottla("up", "--detach").error

    (user.folder / "node-3").rename(data / "node-3")
    assert "run 'ottla up --detach'" in user.ottla("restart", "2").error
    assert "Node 2 had lost its metadata" in user.well("up", "--detach").output
    voters = user.well("quorum", "describe", "--json").json["voters"]
    assert [voter["node"] for voter in voters] == [1, 2, 3]
    read = user.well("consume", "orders", "--from-beginning", "--max-messages", "1")
    assert read.output == "one\n"
    wait_until(lambda: user.ottla("doctor").code == 0)
