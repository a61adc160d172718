"""A cheap load: each connection keeps five copies of one encoded request in flight."""

from __future__ import annotations

import selectors
import socket
import time
from collections import deque
from struct import Struct

PARTITIONS = 3
IN_FLIGHT = 5
_SILENCE_SECONDS_MAX = 10.0
_LENGTH = Struct(">i")


class Connection:
    """Sends the same request again and again."""

    def __init__(self, where: tuple[str, int], request: bytes) -> None:
        self.socket = socket.create_connection(where)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sent_at: deque[float] = deque()
        self._request = request
        self._received = bytearray()

    def send(self) -> None:
        self.sent_at.append(time.monotonic())
        self.socket.sendall(self._request)

    def responses(self) -> int:
        """How many came."""
        more = self.socket.recv(1 << 16)
        if not more:
            raise RuntimeError("the broker closed the connection")
        received, count = self._received, 0
        received += more
        while len(received) >= _LENGTH.size:
            length = _LENGTH.size + _LENGTH.unpack_from(received)[0]
            if len(received) < length:
                break
            del received[:length]
            count += 1
        return count


def drive(connections: list[Connection], seconds: float) -> list[float]:
    """Keep `IN_FLIGHT` requests on each for so long; what each took, in seconds."""
    ends = time.monotonic() + seconds
    taken: list[float] = []
    with selectors.DefaultSelector() as selector:
        for one in connections:
            selector.register(one.socket, selectors.EVENT_READ, one)
            for _ in range(IN_FLIGHT):
                one.send()
        while any(one.sent_at for one in connections):
            ready = selector.select(_SILENCE_SECONDS_MAX)
            if not ready:
                raise RuntimeError("the brokers do not respond")
            for key, _ in ready:
                one = key.data
                for _ in range(one.responses()):
                    now = time.monotonic()
                    taken.append(now - one.sent_at.popleft())
                    if now < ends:
                        one.send()
    return taken
