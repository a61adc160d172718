"""`make bench-compare PEER=…`, with Ottla's own server as the peer."""

from __future__ import annotations

import shlex
import socket
import sys
from contextlib import closing
from pathlib import Path

import pytest

from ottla.tools.local.plan import ClusterPlan, plan_on_ports, to_toml
from ottla.tools.local.ports import free_ports, port_is_free
from ottla.tools.local.processes import server_command
from tests.benchmark.compare.peer_system import Peer, PeerSystem
from tests.benchmark.compare.starts import wait_first_acknowledged
from tests.support.cluster.shell import wait_gone


def test_a_peer_is_started_measured_and_ended(tmp_path: Path) -> None:
    plan = ClusterPlan("AAAAAAAAAAAAAAAAAAAAAg", plan_on_ports(free_ports(12)))
    for node in plan.nodes:
        folder = tmp_path / str(node.node_id)
        folder.mkdir()
        (folder / "node.toml").write_text(to_toml(plan.node_settings(node, folder)))
    command = [*server_command(), "--config", f"{tmp_path}/{{node}}/node.toml", "--initialize"]
    peer = Peer(shlex.join(command), ",".join(reversed(plan.bootstrap.split(","))))
    assert peer.can_kill_nodes
    with closing(PeerSystem(tmp_path / "peer", peer)) as system:
        system.spawn_all()
        wait_first_acknowledged(system, "t")
        assert system.address(1) == plan.address(1)
        assert system.cpu_seconds() > 0
        assert [mebibytes > 10 for mebibytes in system.resident_mib()] == [True] * 3
    assert all(port_is_free(node.client_port) for node in plan.nodes)


def test_a_peer_in_the_background_reports_its_process_and_has_a_stop(tmp_path: Path) -> None:
    (port,) = free_ports(1)
    server = f"import socket, time; s = socket.create_server(('127.0.0.1', {port})); time.sleep(60)"
    peer = Peer(
        f'setsid {shlex.join([sys.executable, "-c", server])} & echo $! > "$PEER_DATA/pid"',
        f"127.0.0.1:{port}",
        pids='until [ -s "$PEER_DATA/pid" ]; do sleep 0.1; done; cat "$PEER_DATA/pid"',
        stop='kill $(cat "$PEER_DATA/pid")',
    )
    assert not peer.can_kill_nodes
    with closing(PeerSystem(tmp_path, peer)) as system:
        system.spawn_all()
        (pid,) = system.pids()
        assert Path(f"/proc/{pid}/cmdline").read_text().startswith(sys.executable)
    wait_gone([pid])


def test_a_command_that_fails_shows_its_output(tmp_path: Path) -> None:
    peer = Peer("echo no licence; exit 3", f"127.0.0.1:{free_ports(1)[0]}")
    with (
        closing(PeerSystem(tmp_path, peer)) as system,
        pytest.raises(RuntimeError, match="ended with 3: no licence"),
    ):
        system.spawn_all()


def test_a_server_that_the_command_did_not_start_is_refused(tmp_path: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        pytest.raises(RuntimeError, match="before PEER has run"),
    ):
        PeerSystem(tmp_path, Peer("true", f"127.0.0.1:{server.getsockname()[1]}"))


@pytest.mark.parametrize("addresses", ["", "9092", "a:1,b", "a:70000"])
def test_addresses_need_hosts_and_ports(addresses: str) -> None:
    with pytest.raises(ValueError, match="PEER_ADDRESSES"):
        Peer("true", addresses)
