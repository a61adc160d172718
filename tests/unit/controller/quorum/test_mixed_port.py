from __future__ import annotations

import socket
import threading
from collections.abc import Iterator

import pytest

from controller.quorum.mixed_port import TlsOrPlaintextPort


def echo(name: bytes) -> int:
    """A server that answers each connection with its name and the first bytes that it receives."""
    listening = socket.create_server(("127.0.0.1", 0))

    def serve() -> None:
        while True:
            caller, _ = listening.accept()
            with caller:
                caller.sendall(name + caller.recv(100))

    threading.Thread(target=serve, daemon=True).start()
    return int(listening.getsockname()[1])


@pytest.fixture
def port() -> Iterator[int]:
    mixed = TlsOrPlaintextPort(echo(b"tls:"), echo(b"plain:"))
    yield mixed.start("127.0.0.1", 0)
    mixed.close()


@pytest.mark.parametrize(
    ("sent", "answer"),
    [(b"\x16\x03\x01", b"tls:\x16\x03\x01"), (b"PRI * HTTP/2.0", b"plain:PRI * HTTP/2.0")],
)
def test_the_first_byte_decides(port: int, sent: bytes, answer: bytes) -> None:
    with socket.create_connection(("127.0.0.1", port)) as caller:
        caller.sendall(sent)
        assert caller.recv(100) == answer
        assert caller.recv(100) == b""  # an end is passed on


def test_a_caller_that_hangs_up_at_once_disturbs_nobody(port: int) -> None:
    for _ in range(100):  # more than may be open at once
        socket.create_connection(("127.0.0.1", port)).close()
    with socket.create_connection(("127.0.0.1", port)) as caller:
        caller.sendall(b"x")
        assert caller.recv(100) == b"plain:x"


def test_close_ends_open_connections_and_frees_the_port() -> None:
    mixed = TlsOrPlaintextPort(echo(b"tls:"), echo(b"plain:"))
    port = mixed.start("127.0.0.1", 0)
    caller = socket.create_connection(("127.0.0.1", port))
    mixed.close()
    with pytest.raises(OSError):
        socket.create_connection(("127.0.0.1", port))
    caller.close()
