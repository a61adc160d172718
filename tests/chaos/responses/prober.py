"""Sends the probes to every broker directly, whatever the metadata says about that broker.

A paused broker accepts no new client, and a request can only be contradicted if it begins after
the failover. So each broker has many open connections that wait for random times. Some of them
send their request late in a pause, and the broker finds it when it resumes.
"""

from __future__ import annotations

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Mapping
from typing import Final

from ottla.client.admin import Admin
from tests.chaos.responses.direct import DirectConnection
from tests.chaos.responses.history import ProbeHistory
from tests.chaos.responses.probes import PROBES
from tests.chaos.responses.writer import PARTITIONS, PROBED_TOPIC, Writer

CONNECTIONS_PER_BROKER: Final = 16
PROBE_PAUSE_SECONDS: Final = 2.0
"""The mean time between two probes of one connection."""
PROBE_TIMEOUT_MS: Final = 40_000
"""Longer than the longest pause."""
WRITE_PAUSE_SECONDS: Final = 0.4
WRITE_TIMEOUT_MS: Final = 3_000
STOP_SECONDS_MAX: Final = 10.0


class Prober:
    """Runs in threads from `start` to `stop`. `addresses` has each broker's, by its id."""

    def __init__(self, addresses: Mapping[int, str], seed: int) -> None:
        self.history = ProbeHistory(tuple(addresses))
        self._addresses = addresses
        self._offsets = itertools.count(1)
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=self._write, args=(broker_id,), daemon=True)
            for broker_id in addresses
        ] + [
            threading.Thread(
                target=self._probe,
                args=(broker_id, random.Random(f"prober-{seed}-{broker_id}-{number}")),
                daemon=True,
            )
            for broker_id in addresses
            for number in range(CONNECTIONS_PER_BROKER)
        ]

    def start(self) -> None:
        with Admin(",".join(self._addresses.values())) as admin:
            admin.create_topic(PROBED_TOPIC, PARTITIONS)
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stop.set()
        deadline = time.monotonic() + STOP_SECONDS_MAX
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))

    def _write(self, broker_id: int) -> None:
        with contextlib.closing(self._connection(broker_id, WRITE_TIMEOUT_MS)) as connection:
            writer = Writer(connection, self.history, self._offsets)
            while not self._stop.wait(WRITE_PAUSE_SECONDS):
                if connection.connect():
                    writer.write()

    def _probe(self, broker_id: int, rng: random.Random) -> None:
        with contextlib.closing(self._connection(broker_id, PROBE_TIMEOUT_MS)) as connection:
            connection.connect()
            while not self._stop.wait(rng.expovariate(1 / PROBE_PAUSE_SECONDS)):
                if connection.connect():
                    self.history.responses += list(rng.choice(PROBES)(connection, self.history))
                    connection.connect()  # a broker that sends its clients away has closed it

    def _connection(self, broker_id: int, timeout_ms: int) -> DirectConnection:
        address = self._addresses[broker_id]
        return DirectConnection(broker_id, address, self.history, timeout_ms=timeout_ms)
