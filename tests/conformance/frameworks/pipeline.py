"""A program with its cluster: numbers enter at one end and leave at the other."""

from __future__ import annotations

import json
import os
import subprocess
import urllib.request
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.chaos.exactly_once.application import INPUT, OUTPUT
from tests.conformance.frameworks.installation import Installation
from tests.conformance.frameworks.verdict import KEYS
from tests.support.waiting import attempts

WAIT_SECONDS_MAX = 120.0
POLL_SECONDS = 0.02
_HTTP_SECONDS_MAX = 30.0
_INHERITED = ("PATH", "JAVA_HOME", "LANG", "LD_LIBRARY_PATH")
"""Other variables could switch on telemetry: SENTRY_DSN, OTEL_…, Quix__Sdk__Token."""
_QUICK_FAILOVER = {
    "reconnect.backoff.max.ms": 200,
    "retry.backoff.max.ms": 200,
    "topic.metadata.refresh.interval.ms": 500,
    "metadata.max.age.ms": 60_000,
    "log_level": 0,
}
"""For the trial's own clients, whose waits would otherwise hide the gaps of the program."""


class Pipeline:
    """A program that copies the topic input to the topic output. Subclasses change the ends.

    Methods raise AssertionError if the program fails. `stack` owns all that the pipeline starts.
    """

    arguments: tuple[str, ...] = ()

    def __init__(self, installation: Installation, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.clusters: list[Cluster] = []
        self._command = installation.command
        self.bootstrap = self.add_cluster()
        self.prepare()

    def prepare(self) -> None:
        """Create what the program needs before its first start."""
        self.open_input()
        self.create_topic(OUTPUT)
        self.open_output(self.bootstrap, OUTPUT)

    def start(self) -> None:
        self._process = self.spawn(*self.arguments)

    def kill(self) -> None:
        _kill(self._process)

    def check_running(self) -> None:
        code = self._process.poll()
        assert code is None, f"the program ended with code {code}"

    def send(self, number: int) -> bool:
        """Put a number into the input. Returns False if the caller must send it again."""
        self._producer.produce(INPUT, str(number), f"k{number % KEYS}", number % KEYS)
        self._producer.poll(0)
        return True

    def receive(self) -> list[int]:
        """Return the new numbers of the output, after waiting up to POLL_SECONDS."""
        return [int(value) for _, value in self.read_records()]

    def check_result(self, sent: int) -> None:
        """Check what the numbers of the output do not show, after all of them have arrived."""

    def add_cluster(self) -> str:
        """Start three brokers with the settings of `ottla up`. Returns their addresses."""
        cluster = Cluster(3, directory=self.folder / f"cluster-{len(self.clusters)}")
        self.clusters.append(self.stack.enter_context(cluster))
        return cluster.bootstrap

    def create_topic(self, name: str, partitions: int = KEYS) -> None:
        with Admin(self.bootstrap) as admin:
            admin.create_topic(name, partitions, 3)

    def open_input(self) -> None:
        self.create_topic(INPUT)
        self._producer = Producer(
            {"bootstrap.servers": self.bootstrap, "enable.idempotence": True, **_QUICK_FAILOVER}
        )
        self.stack.callback(self._producer.close)
        self.stack.callback(self._producer.purge)

    def open_output(self, bootstrap: str, topic: str, partitions: int = KEYS) -> None:
        """Begin to read the committed records of a topic, which the program may create later."""
        self._consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": "verdict",
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "isolation.level": "read_committed",
                "fetch.wait.max.ms": 100,
                "fetch.error.backoff.ms": 100,
                **_QUICK_FAILOVER,
            }
        )
        self.stack.callback(self._consumer.close)
        self._consumer.assign(
            [TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)]
        )

    def read_records(self) -> list[tuple[bytes, bytes]]:
        """Return the keys and values of the new records in the topic of `open_output`."""
        records = self._consumer.consume(1_000, POLL_SECONDS)
        return [(record.key(), record.value()) for record in records if not record.error()]

    def spawn(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start a process of the installation. It writes to program.log."""
        variables = {name: os.environ[name] for name in _INHERITED if name in os.environ}
        with (self.folder / "program.log").open("ab") as log:
            process = subprocess.Popen(
                [*self._command, *arguments],
                cwd=self.folder,
                env={**variables, "OTTLA_BOOTSTRAP": self.bootstrap},
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )
        self.stack.callback(_kill, process)
        return process

    def wait(self, what: str, is_done: Callable[[], object]) -> None:
        for _ in attempts(what, seconds_max=WAIT_SECONDS_MAX, pause_seconds=0.1):
            if is_done():
                return
            self.check_running()


def call_http(method: str, url: str, body: Mapping[str, object] | None = None) -> Any:
    """Send JSON to a program of the trial. Returns its response, or None after an error."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(request, timeout=_HTTP_SECONDS_MAX) as response:
            return json.load(response)
    except OSError, HTTPException:
        return None


def _kill(process: subprocess.Popen[bytes]) -> None:
    with process:
        process.kill()
