import socket
import subprocess
import sys

import pytest

from ottla.tools.local.ports import claim_ports, free_ports, port_is_free


def test_free_ports_are_different_and_free() -> None:
    ports = free_ports(9)
    assert len(set(ports)) == 9
    assert all(port_is_free(port) for port in ports)


def test_a_port_is_not_returned_again_although_nothing_listens_on_it() -> None:
    ports = [port for _ in range(100) for port in free_ports(12)]
    assert len(set(ports)) == len(ports)
    assert not claim_ports(ports[:1])


@pytest.mark.process
def test_a_port_is_claimed_against_other_processes_until_its_process_ends() -> None:
    (ours,) = free_ports(1)
    code = f"from ottla.tools.local.ports import *; print(claim_ports([{ours}]), *free_ports(1))"
    claimed, theirs = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert claimed == "False"
    assert claim_ports([int(theirs)])


def test_a_port_that_somebody_listens_on_is_not_free() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.listen()
        assert not port_is_free(server.getsockname()[1])
