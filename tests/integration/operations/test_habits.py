"""Commands of kcat, rpk, Docker and Kafka's scripts, against a real broker."""

from __future__ import annotations

import json
import os
import shlex
import socket
import subprocess
from collections.abc import Iterator

import pytest

from ottla.testing import Cluster
from ottla.tools.local.plan import RAFT_PORT_DISTANCE, plan_ports
from ottla.tools.local.ports import claim_ports, port_is_free
from tests.support.client.command_line import ottla, run_in_process
from tests.support.client.habits import ON_A_CLUSTER, hinted, hinted_commands
from tests.support.cluster.local_user import user as user
from tests.support.cluster.shell import SECONDS_MAX, Terminal, User, run_in_child

VALUE = '{"user": "alice", "cents": 250}'


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1) as running:
        yield running


def test_everyday_commands_do_what_their_tools_do(monkeypatch: pytest.MonkeyPatch) -> None:
    assert len(ON_A_CLUSTER) >= 20
    with Cluster(brokers=1) as cluster:
        monkeypatch.setenv("OTTLA_BOOTSTRAP", cluster.bootstrap)
        for case in ON_A_CLUSTER:
            typed = shlex.split(case.typed.replace("BROKERS", cluster.bootstrap))
            done = run_in_process(*typed, stdin=case.stdin)
            if case.response != "runs":
                done = run_in_process(*hinted(done), stdin=case.stdin)
            assert done.code == 0, (case, done)
            if case.prints.endswith("\n"):
                assert done.text == case.prints, case
            else:
                assert case.prints in done.text, case


@pytest.fixture(scope="module")
def guarded() -> Iterator[Cluster]:
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    with Cluster(brokers=1, settings=settings) as running:
        yield running


@pytest.mark.parametrize("tool", ["kafka-acls.sh --remove", "rpk acl delete"])
@pytest.mark.parametrize(("removed", "kept"), [("allow", "deny"), ("deny", "allow")])
def test_the_translation_of_a_removal_keeps_the_opposite_entry(guarded, tool, removed, kept):
    address, topic = guarded.bootstrap, f"payroll-{tool[:3]}-{removed}"
    for entry in ("allow User:*", "allow User:eve", "deny User:eve"):
        ottla(address, f"acl {entry} read topic:{topic}")
    listing = f"acl list --principal User:eve --resource topic:{topic} --json"
    assert [entry["permission"] for entry in ottla(address, f"{listing} --{kept}").json] == [kept]
    typed = f"{tool} --{removed}-principal User:eve --operation Read --topic {topic}"
    for command in hinted_commands(ottla(address, typed, code=2)):
        run_in_process(*command, code=0)
    assert [entry["permission"] for entry in ottla(address, listing).json] == [kept]
    ottla(address, f"acl test User:eve read topic:{topic}", code=0 if kept == "allow" else 1)
    ottla(address, f"acl test User:bob read topic:{topic}")


def test_the_key_option_of_kcat_warns_a_script_and_keeps_its_meaning(cluster: Cluster) -> None:
    ottla(cluster.bootstrap, "topic create script")
    arguments = ("produce", "script", "-k", "alice")
    done = run_in_child(*arguments, bootstrap=cluster.bootstrap, stdin=f"{VALUE}\n", code=0)
    assert "use --key instead" in done.error
    assert [one.raw_key for one in cluster.records("script")] == [b'{"user": "']


@pytest.mark.parametrize(("reply", "code", "count"), [("n", 1, 0), ("y", 0, 1)])
def test_a_terminal_is_asked_although_the_input_is_a_pipe(cluster, user, reply, code, count):
    topic = f"asked-{reply}"
    ottla(cluster.bootstrap, f"topic create {topic}")
    reading, writing = os.pipe()
    os.write(writing, f"{VALUE}\n".encode())
    os.close(writing)
    terminal = Terminal(
        user, "produce", topic, "-k", "alice", "-b", cluster.bootstrap, stdin=reading
    )
    os.close(reading)
    terminal.wait_for("[y/N]")
    terminal.type(f"{reply}\n")
    assert terminal.rest() == code
    assert len(cluster.records(topic)) == count


@pytest.mark.needs("kcat")
def test_a_format_prints_the_same_bytes_as_kcat(cluster: Cluster) -> None:
    records = [
        {"key": "a", "value": "x\r\ny", "headers": [{"name": "h", "value": None}]},
        {"key": None, "value": "%s", "headers": [{"name": n, "value": "1"} for n in "ab"]},
        {"key": "", "value": None},
    ]
    lines = "\n".join(map(json.dumps, records)).encode()
    ottla(cluster.bootstrap, "topic create formats -p 1")
    run_in_process("produce", "formats", "--records", "-b", cluster.bootstrap, stdin=lines, code=0)
    for options in (["-f", r"%t %p %o %T %k %K %s %S %R [%h] 5%%\t\x41\n"], ["-K::", "-D", ";"]):
        line = ["-C", "-b", cluster.bootstrap, "-t", "formats", "-e", "-q", *options]
        kcat = subprocess.run(["kcat", *line], capture_output=True, check=True, timeout=SECONDS_MAX)
        assert run_in_process(*line, code=0).output == kcat.stdout != b""


def test_lists_print_only_names(cluster: Cluster, tmp_path) -> None:
    schema = tmp_path / "text.avsc"
    schema.write_text('"string"')
    for line in (
        "topic create named",
        f"schema register named-value {schema}",
        "user add alice --generate",
        "group reset-offsets readers --topic named --to-earliest --execute",
    ):
        ottla(cluster.bootstrap, line)
    produce = ("produce", "named", "--transactional-id", "importer", "-b", cluster.bootstrap)
    run_in_process(*produce, stdin=b"a\n", code=0)
    for line, names in {
        "schema list": "named-value\n",
        "schema list named-value": "1\n",
        "user list": "alice\n",
        "group list": "readers\n",
        "txn list": "importer\n",
        "broker list": "1\n",
        "mirror list": "",
    }.items():
        assert ottla(cluster.bootstrap, f"{line} --names").text == names


def test_up_with_the_detach_option_of_docker_starts_no_open_cluster(user: User) -> None:
    assert "ottla up --detach --secure" in user.ottla("up", "-d", "--secure", code=2).error
    assert "needs a value" in user.ottla("up", "--data", "--secure", code=2).error
    assert list(user.folder.iterdir()) == []


def test_up_needs_no_ephemeral_port_and_prints_the_first_steps(user: User) -> None:
    port = next(
        port
        for port in range(17_000, 18_000)
        if port_is_free(port + RAFT_PORT_DISTANCE) and claim_ports(plan_ports(1, port)[0].ports)
    )
    with socket.create_server(("127.0.0.1", port + RAFT_PORT_DISTANCE)):
        output = user.well("up", "--detach", "-n", "1", "--port", str(port)).output
    assert "topic create greetings" in output
    assert "timeout" not in output
