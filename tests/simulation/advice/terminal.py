"""Runs the real `ottla` command against simulated brokers, on virtual time.

The command runs in this process and blocks, as it always does. Whenever it waits for a response or
sleeps, the loop of the simulation runs.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Executor, Future
from dataclasses import replace
from typing import Any
from unittest import mock

from broker.api.security.session import Session
from ottla.client.options import ClientOptions
from ottla.tools.local import health, isolation
from tests.simulation.advice.nodes import FRAME
from tests.simulation.world import World
from tests.support.client.command_line import run_in_process
from tests.support.cluster.shell import COMMAND_SECONDS_MAX, Ended

_LENGTH_BYTES = 4


class Terminal:
    """The machine of the operator. It is the `Network` of every client."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.client = world.new_client("operator")
        self._deadline = float("inf")
        self._failure: Exception | None = None
        """What the simulation has raised. The command would only print it."""

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Run the simulation until `work`, which belongs to this machine, has ended."""
        loop = self._world.loop
        assert loop.now < self._deadline, f"a command still waits after {COMMAND_SECONDS_MAX} s"
        try:
            return loop.run_until_complete(self.client.process.spawn(work))
        except Exception as error:
            self._failure = self._failure or error
            raise

    def sleep(self, seconds: float) -> None:
        self.run(asyncio.sleep(seconds))

    def options(self, real: ClientOptions) -> ClientOptions:
        return replace(real, network=self, clock=self.client.process)

    def ottla(self, *words: str) -> Ended:
        make = ClientOptions.make
        self._deadline = self._world.loop.now + COMMAND_SECONDS_MAX
        try:
            with (
                mock.patch.object(
                    ClientOptions,
                    "make",
                    lambda *given, **named: self.options(make(*given, **named)),
                ),
                mock.patch.multiple(time, sleep=self.sleep, monotonic=lambda: self._world.loop.now),
                mock.patch.object(health, "ThreadPoolExecutor", _InTurn),
                mock.patch.object(isolation, "ThreadPoolExecutor", _InTurn),
            ):
                outcome = run_in_process(*words)
        finally:
            self._deadline = float("inf")
        if self._failure is not None:
            raise self._failure
        return Ended(outcome.code, outcome.text, outcome.errors)

    # ---- Network

    def connect(self, host: str, port: int, timeout_ms: int) -> _Connection:
        self.sleep(0.001)
        node = self._world.brokers[int(host.removeprefix("b"))]
        if not (node.process.alive and node.serving):
            raise ConnectionRefusedError
        return _Connection(self, node)

    def wait(self, transports: Sequence[Any], timeout_ms: int) -> list[Any]:
        calls = [transport.calls[0] for transport in transports if transport.calls]
        seconds = max(0, timeout_ms) / 1000
        self.run(
            asyncio.wait(calls, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            if calls
            else asyncio.sleep(seconds)
        )
        return [entry for entry in transports if entry.calls and entry.calls[0].done()]


class _Connection:
    """A `Transport` to one process of a broker."""

    def __init__(self, terminal: Terminal, node: Any) -> None:
        self._terminal = terminal
        self._node, self._process = node, node.process
        self._session = Session("operator", "PLAINTEXT", "127.0.0.1")
        self.calls: deque[asyncio.Task[bytes | None]] = deque()

    def send(self, frame: bytes | bytearray, timeout_ms: int) -> None:
        if not self._process.alive:
            raise ConnectionResetError("closed by the other side")
        client, request = self._terminal.client, (self._session, bytes(frame[_LENGTH_BYTES:]))
        call = client.call(self._node.host.name, FRAME, request, COMMAND_SECONDS_MAX)
        self.calls.append(client.process.spawn(call))

    def receive(self, timeout_ms: int) -> bytearray:
        if not self._terminal.wait([self], timeout_ms):
            raise TimeoutError("timed out")
        if (response := self.calls.popleft().result()) is None:
            raise ConnectionResetError("closed by the other side")
        return bytearray(response[_LENGTH_BYTES:])

    def close(self) -> None:
        self.calls.clear()


class _InTurn(Executor):
    """Replaces a pool of threads, because only one thread may run the loop."""

    def submit(self, work: Callable[..., Any], /, *given: Any, **named: Any) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(work(*given, **named))
        return future
