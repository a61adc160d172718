"""Directs share consumers in another process, and writes their history.

"Share groups" in tests/conformance/clients/README.md describes the lines that both sides exchange.
A worker waits for a command after each poll, so at most two of its lines wait here.
"""

from __future__ import annotations

import contextlib
import queue
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import IO

from ottla.client.admin import Admin
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.security import Security
from tests.chaos.history import identity_of
from tests.chaos.shares.history import CONFIRMED, Action, Delivery, ShareHistory

PRODUCER = "producer"


def configure_group(
    bootstrap: str,
    group: str,
    history: ShareHistory,
    isolation: str = "read_uncommitted",
    *,
    security: Security | None = None,
) -> None:
    """Let the group start at the earliest offset, with the limits that its history assumes."""
    settings = {
        "share.auto.offset.reset": "earliest",
        "share.record.lock.duration.ms": str(round(1_000 * history.lock_seconds)),
        "share.delivery.count.limit": str(history.delivery_limit),
        "share.isolation.level": isolation,
    }
    changes = [ConfigChange(name, ConfigOperation.SET, value) for name, value in settings.items()]
    with Admin(bootstrap, security=security) as admin:
        admin.alter_configs(ConfigResource(ResourceKind.GROUP, group), changes)


class ProgramEnded(Exception):
    """The process of a worker was killed, or has failed."""


class Program:
    """One process of a client, with a producer and any number of workers."""

    def __init__(
        self,
        command: Sequence[str],
        history: ShareHistory,
        *,
        variables: Mapping[str, str] | None = None,
        errors: IO[bytes] | None = None,
    ) -> None:
        self.history = history
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=variables,
            text=True,
        )
        self._lines: dict[str, queue.SimpleQueue[list[str] | None]] = {
            PRODUCER: queue.SimpleQueue()
        }
        self._writing = threading.Lock()
        self._is_closed = False
        threading.Thread(target=self._read, daemon=True).start()

    @property
    def has_failed(self) -> bool:
        return self._process.poll() is not None and not self._is_closed

    def join(self, name: str, group: str, record_limit: int = 0) -> Worker:
        """Start a worker. With a `record_limit`, it uses the acquire mode of that name."""
        self._lines[name] = queue.SimpleQueue()
        self.command("join", name, group, self.history.topic, record_limit)
        return Worker(self, name)

    def produce(self, *words: object) -> list[str]:
        """Send a command to the producer, and return its response."""
        self.command(*words)
        return self.receive(PRODUCER)

    def command(self, *words: object) -> None:
        assert self._process.stdin is not None
        # If the process has ended, the next `receive` reports it.
        with self._writing, contextlib.suppress(OSError, ValueError):
            self._process.stdin.write(" ".join(map(str, words)) + "\n")
            self._process.stdin.flush()

    def receive(self, sender: str) -> list[str]:
        """Wait for the next line of a worker or the producer, until the process ends."""
        words = self._lines[sender].get()
        if words is None:
            raise ProgramEnded(f"the process of {sender} ended with code {self._process.wait()}")
        return words

    def kill(self) -> None:
        """Send SIGKILL, and note it in the history."""
        self.history.kills.update(dict.fromkeys(self._lines.keys() - {PRODUCER}, time.monotonic()))
        self.close()

    def close(self) -> None:
        assert self._process.stdin is not None
        self._is_closed = True
        self._process.kill()
        self._process.wait()
        with self._writing, contextlib.suppress(OSError):
            self._process.stdin.close()

    def _read(self) -> None:
        assert self._process.stdout is not None
        try:
            with self._process.stdout as output:
                for line in output:
                    if line.endswith("\n"):  # SIGKILL can cut the last line
                        sender, *words = line.split()
                        self._lines[sender].put(words)
        finally:
            for lines in list(self._lines.values()):
                lines.put(None)


class Worker:
    """One share consumer, used by one thread. Its methods raise ProgramEnded."""

    def __init__(self, program: Program, name: str) -> None:
        self.program = program
        self.name = name
        self._held: list[Delivery] = []

    def poll(self) -> list[Delivery]:
        """Wait for records. The worker holds them until `acknowledge`."""
        words = self.program.receive(self.name)
        now = time.monotonic()
        self._held = [
            Delivery(self.name, now, (partition, offset), count, identity_of(key, number))
            for partition, offset, count, key, number in (map(int, w.split(":")) for w in words)
        ]
        self.program.history.deliveries.extend(self._held)
        return self._held

    def acknowledge(self, choose: Callable[[Delivery], Action]) -> bool:
        """Acknowledge each held record, and return whether the brokers confirmed all of them."""
        actions = [choose(delivery) for delivery in self._held]
        for delivery, action in zip(self._held, actions, strict=True):
            delivery.result, delivery.action = None, action
        self.program.command("acknowledge", self.name, *(action.name for action in actions))
        results: dict[int, str] = {}
        for word in self.program.receive(self.name):
            partition, _, result = word.partition(":")
            # A client may use several requests for a partition. The first error counts.
            if results.get(int(partition), CONFIRMED) == CONFIRMED:
                results[int(partition)] = result
        now = time.monotonic()
        for delivery in self._held:
            delivery.result_at = now
            delivery.result = results.get(delivery.position[0], "no result")
        return all(delivery.is_confirmed for delivery in self._held)

    def keep_working(self, handle: Callable[[Worker], object]) -> None:
        """Poll in a thread, and call `handle` after each poll, until the process ends."""

        def work() -> None:
            with contextlib.suppress(ProgramEnded):
                while True:
                    self.poll()
                    handle(self)

        threading.Thread(target=work, daemon=True).start()
