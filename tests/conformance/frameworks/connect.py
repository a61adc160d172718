"""The pipelines of Kafka Connect and of MirrorMaker 2, which is built on it."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path

from ottla.client.admin import Admin
from ottla.tools.local.ports import free_ports
from tests.chaos.exactly_once.application import INPUT
from tests.conformance.frameworks.pipeline import POLL_SECONDS, Pipeline, call_http
from tests.conformance.frameworks.verdict import KEYS

_WORKER = {
    "plugin.discovery": "service_load",
    "offset.flush.interval.ms": 1_000,
    "session.timeout.ms": 6_000,
    "heartbeat.interval.ms": 1_000,
    "scheduled.rebalance.max.delay.ms": 0,  # by default, a lost worker's tasks wait five minutes
}
_STRINGS = "org.apache.kafka.connect.storage.StringConverter"
_LINES = "lines"
_MIRRORED = f"source.{INPUT}"
_GROUP = "readers"


class Connect(Pipeline):
    """A distributed worker copies a file to a topic exactly once, and the topic to another file.

    The connectors are created once. After its restart, the worker reads them from the cluster.
    """

    arguments = ("org.apache.kafka.connect.cli.ConnectDistributed", "worker.properties")

    def prepare(self) -> None:
        self._url = f"http://127.0.0.1:{free_ports(1)[0]}"
        settings = {
            **_WORKER,
            "bootstrap.servers": self.bootstrap,
            "listeners": self._url,
            "group.id": "connect",
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "status.storage.topic": "connect-status",
            "key.converter": _STRINGS,
            "value.converter": _STRINGS,
            "exactly.once.source.support": "enabled",
            "consumer.isolation.level": "read_committed",
            "consumer.session.timeout.ms": 6_000,
            "consumer.heartbeat.interval.ms": 1_000,
        }
        _write_properties(self.folder / "worker.properties", settings)
        self.create_topic(_LINES, partitions=1)
        self._input = self.stack.enter_context((self.folder / "input").open("wb", buffering=0))
        self._output = self.stack.enter_context((self.folder / "output").open("w+b"))
        self._partial_line = b""
        self._has_connectors = False

    def start(self) -> None:
        super().start()
        if not self._has_connectors:
            self._create("FileStreamSource", file="input", topic=_LINES)
            self._create("FileStreamSink", file="output", topics=_LINES)
            self._has_connectors = True

    def send(self, number: int) -> bool:
        self._input.write(b"%d\n" % number)
        return True

    def receive(self) -> list[int]:
        time.sleep(POLL_SECONDS)
        *lines, self._partial_line = (self._partial_line + self._output.read()).split(b"\n")
        return [int(line) for line in lines]

    def check_result(self, sent: int) -> None:
        numbers: list[int] = []

        def has_last_line() -> bool:
            numbers.extend(int(value) for _, value in self.read_records())
            return sent in numbers

        self.open_output(self.bootstrap, _LINES, partitions=1)
        self.wait("the last line in the topic", has_last_line)
        assert numbers == list(range(1, sent + 1)), "the source did not write each line once"

    def _create(self, name: str, **settings: str) -> None:
        url, body = f"{self._url}/connectors/{name}/config", {"connector.class": name, **settings}
        self.wait(f"the connector {name}", lambda: call_http("PUT", url, body))


class MirrorMaker(Pipeline):
    """MirrorMaker 2 copies a topic and the offsets of a group to a second cluster."""

    arguments = ("org.apache.kafka.connect.mirror.MirrorMaker", "mm2.properties")

    def prepare(self) -> None:
        self._target = self.add_cluster()
        settings = {
            **{f"target.{name}": value for name, value in _WORKER.items()},
            "clusters": "source,target",
            "source.bootstrap.servers": self.bootstrap,
            "target.bootstrap.servers": self._target,
            "source->target.enabled": "true",
            "source->target.topics": INPUT,
            "target->source.emit.heartbeats.enabled": "false",
            "replication.factor": 3,
            "offset.lag.max": 0,
            "emit.checkpoints.interval.seconds": 1,
            "sync.group.offsets.enabled": "true",
            "sync.group.offsets.interval.seconds": 1,
        }
        _write_properties(self.folder / "mm2.properties", settings)
        self.open_input()
        self.open_output(self._target, _MIRRORED)
        self._commit(0)
        self._target_end_offset = 0

    def receive(self) -> list[int]:
        numbers = super().receive()
        self._target_end_offset += sum(number % KEYS == 0 for number in numbers)
        return numbers

    def check_result(self, sent: int) -> None:
        """A group at the end of partition 0 must be at its end in the target too."""
        self._commit(sent // KEYS)
        expected = {(_MIRRORED, 0): self._target_end_offset}
        with Admin(self._target) as admin:
            self.wait("the translated offset", lambda: admin.committed_offsets(_GROUP) == expected)

    def _commit(self, offset: int) -> None:
        with Admin(self.bootstrap) as admin:
            admin.set_offsets(_GROUP, {(INPUT, 0): offset})


def _write_properties(file: Path, settings: Mapping[str, object]) -> None:
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()), "utf-8")
