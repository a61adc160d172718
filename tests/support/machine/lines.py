"""Real networks between nodes on loopback: lines that are long or slow, and lines that fall silent.

A line listens on a port and leads to another one. All of them run on a thread of their own, so that
tests may block. What is on its way has no bound: tests send little.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Mapping, Sequence
from types import TracebackType
from typing import Self

from ottla.tools.local.plan import SettingValue
from ottla.tools.local.ports import claim_ports


class Lines:
    """A context manager; lines end with it."""

    def __init__(self, *, round_trip_ms: int = 0, bytes_per_second: int | None = None) -> None:
        self.bytes_per_second = bytes_per_second
        """Of each connection in each direction."""
        self.one_way_seconds = round_trip_ms / 2_000
        self.connections: set[_Connection] = set()
        self._servers: dict[int, tuple[asyncio.Server, int]] = {}
        """By port: the listener and its target."""
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="lines", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        asyncio.run_coroutine_threadsafe(self._end(), self._loop).result(30)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def lead(self, port: int, target: int) -> None:
        """From now on `port` leads to `target`, both of 127.0.0.1."""

        async def listen() -> None:
            server = await self._loop.create_server(
                lambda: _Near(_Connection(self, target)), "127.0.0.1", port
            )
            self._servers[port] = server, target

        asyncio.run_coroutine_threadsafe(listen(), self._loop).result(30)

    def refuse(self, port: int) -> None:
        """End the connections through `port`, and refuse new ones."""

        async def close() -> None:
            server, target = self._servers.pop(port)
            server.close()
            for connection in [*self.connections]:
                if connection.target == target:
                    connection.break_off()

        asyncio.run_coroutine_threadsafe(close(), self._loop).result(30)

    def fall_silent(self) -> int:
        """As a firewall that forgets: no connection carries anything any more, its end included.
        New ones work. How many there were."""

        async def forget() -> int:
            carrying = [one for one in self.connections if one.carries]
            for connection in carrying:
                connection.carries = False
            return len(carrying)

        return asyncio.run_coroutine_threadsafe(forget(), self._loop).result(30)

    async def _end(self) -> None:
        for connection in [*self.connections]:
            connection.break_off()
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


class _Connection:
    """Two ends, and what is on its way between them."""

    def __init__(self, lines: Lines, target: int) -> None:
        self.carries = True
        self.lines = lines
        self.near: asyncio.Transport | None = None
        self.far: asyncio.Transport | None = None
        self.target = target
        self._waiting: list[bytes | None] = []

    async def dial(self) -> None:
        """The other end, which hears of the connection after a round trip."""
        loop = asyncio.get_running_loop()
        await asyncio.sleep(2 * self.lines.one_way_seconds)
        try:
            await loop.create_connection(lambda: _Far(self), "127.0.0.1", self.target)
        except OSError:
            self.break_off()

    def to_far(self, data: bytes | None) -> None:
        if self.far is None:
            self._waiting.append(data)
        else:
            _deliver(self, self.far, data)

    def to_near(self, data: bytes | None) -> None:
        if self.near is not None:
            _deliver(self, self.near, data)

    def reached(self, far: asyncio.Transport) -> None:
        self.far = far
        for data in self._waiting:
            _deliver(self, far, data)

    def break_off(self) -> None:
        self.lines.connections.discard(self)
        for end in (self.near, self.far):
            if end is not None:
                end.abort()


def _deliver(connection: _Connection, end: asyncio.Transport, data: bytes | None) -> None:
    """`data` None: the connection ends."""
    if not connection.carries:
        return
    if data is None:
        end.close()
        connection.lines.connections.discard(connection)
    elif not end.is_closing():
        end.write(data)


class _End(asyncio.Protocol):
    """What arrives here leaves at the other end, in order, half a round trip later."""

    def __init__(self, connection: _Connection) -> None:
        self.connection = connection
        self._under_way: deque[bytes | None] = deque()
        self._free_at = 0.0

    def data_received(self, data: bytes) -> None:
        if (rate := self.connection.lines.bytes_per_second) is None:
            self._send(data)
            return
        size = rate // 50
        for start in range(0, len(data), size):
            piece = data[start : start + size]
            self._send(piece, len(piece) / rate)

    def connection_lost(self, error: Exception | None) -> None:
        self._send(None)

    def _send(self, data: bytes | None, seconds: float = 0) -> None:
        self._under_way.append(data)
        loop = asyncio.get_running_loop()
        self._free_at = max(self._free_at, loop.time()) + seconds
        loop.call_at(self._free_at + self.connection.lines.one_way_seconds, self._arrive)

    def _arrive(self) -> None:
        self.pass_on(self._under_way.popleft())

    def pass_on(self, data: bytes | None) -> None:
        raise NotImplementedError


class _Near(_End):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.connection.near = transport
        self.connection.lines.connections.add(self.connection)
        self._dialing = asyncio.get_running_loop().create_task(self.connection.dial())

    def pass_on(self, data: bytes | None) -> None:
        self.connection.to_far(data)


class _Far(_End):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.connection.reached(transport)

    def pass_on(self, data: bytes | None) -> None:
        self.connection.to_near(data)


def settings_on_lines(lines: Lines, nodes: int) -> Mapping[str, SettingValue]:
    """Settings of a cluster (`ottla.testing.Cluster`) whose nodes reach each other, and themselves,
    over `lines` alone; clients reach them directly."""
    voters = range(1, 1 + (1 if nodes < 3 else 3))
    internal, raft, internal_line, raft_line = _numbered_ports(4, nodes)
    for number in range(1, nodes + 1):
        lines.lead(10 * internal_line + number, 10 * internal + number)
        lines.lead(10 * raft_line + number, 10 * raft + number)
    return {
        "internal.listener": f"127.0.0.1:{internal}{{node.id}}",
        "advertised.internal.listener": f"127.0.0.1:{internal_line}{{node.id}}",
        "raft.listener": f"127.0.0.1:{raft}{{node.id}}",
        "controller.quorum.voters": ",".join(f"{n}@127.0.0.1:{raft_line}{n}" for n in voters),
        "controller.quorum.bootstrap.servers": ",".join(
            f"127.0.0.1:{internal_line}{n}" for n in voters
        ),
    }


def _numbered_ports(count: int, nodes: int) -> Sequence[int]:
    """Numbers to which a node's id is appended to have a free port of its own; below the ports that
    `ottla.testing` takes."""
    found: list[int] = []
    for first in range(600, 1_000):
        if claim_ports([10 * first + number for number in range(1, nodes + 1)]):
            found.append(first)
            if len(found) == count:
                return found
    raise AssertionError("no free ports")
