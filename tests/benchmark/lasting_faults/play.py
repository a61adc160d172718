"""Plays one fault on a running cluster, and measures how long each client is not served.

After the fault, it checks which of the records that were acknowledged with acks=1 are lost.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise, product
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from tests.benchmark.lasting_faults import traffic
from tests.benchmark.lasting_faults.clusters import ADDRESSES, BOOTSTRAP, NODES, Nodes
from tests.benchmark.lasting_faults.faults import Fault, lasting
from tests.benchmark.lasting_faults.traffic import (
    ACTIONS,
    LEADER_ONLY,
    PARTITIONS,
    TOPIC,
    WAIT_SECONDS,
)
from tests.chaos.namespaces import Network
from tests.support.waiting import attempts, wait_until

PROMISED_SECONDS = 15.0
LOSS_SECONDS_MAX = 10.0
"""A record may be lost if it was acknowledged with acks=1 this close to the start of the fault."""
STALL_SECONDS = 3.0
"""A longer gap interrupts the service."""
STEADY_SECONDS = 20.0
"""A play ends when the service has lasted for this time without an interruption."""
GIVE_UP_SECONDS = 60.0
SILENT_GIVE_UP_SECONDS = 140.0
"""A play also ends if a client is interrupted this long after the fault began."""
_RECOVERY_SECONDS_MAX = 180.0

Stream = tuple[str, str, int]
"""A client, an action and a partition."""


class _Acknowledged(NamedTuple):
    """A record that was acknowledged with acks=1."""

    key: str
    partition: int
    offset: int
    moment: float


@dataclass(frozen=True, slots=True)
class Outcome:
    """What one play showed."""

    gap_seconds: dict[str, float | None]
    """The longest gap of each client. None if its service did not return and stay."""
    served_after_seconds: dict[str, float]
    """When each client's last interruption ended, from the start of the fault."""
    load_average: float
    story: str
    """The interruptions, and what the nodes and the clients logged."""
    lost_at_seconds: tuple[float, ...] = ()
    """When each lost record was acknowledged with acks=1, from the start of the fault."""

    @property
    def forbidden_losses(self) -> list[float]:
        """The entries of `lost_at_seconds` that the start of the fault does not explain."""
        return [seconds for seconds in self.lost_at_seconds if abs(seconds) > LOSS_SECONDS_MAX]

    def late_clients(self, fault: Fault) -> list[str]:
        """Return the clients that were not served in the promised time."""
        return [
            client
            for client, seconds in self.served_after_seconds.items()
            if self.gap_seconds[client] is None
            or seconds > PROMISED_SECONDS + (WAIT_SECONDS[client] if fault.silences_clients else 0)
        ]


class _Clients:
    """The files that the program of traffic.py writes."""

    def __init__(self, folder: Path) -> None:
        self.progress = folder / "progress"
        self.log = folder / "log"

    def times(self) -> dict[Stream, list[float]]:
        streams = product(WAIT_SECONDS, ACTIONS, PARTITIONS)
        times: dict[Stream, list[float]] = {stream: [] for stream in streams}
        for client, action, partition, *_, moment in self._lines():
            if client != LEADER_ONLY:
                times[client, action, int(partition)].append(float(moment))
        return times

    def acknowledged(self) -> list[_Acknowledged]:
        lines = (fields for client, *fields in self._lines() if client == LEADER_ONLY)
        return [
            _Acknowledged(key, int(partition), int(offset), float(moment))
            for key, partition, offset, moment in lines
        ]

    def _lines(self) -> list[list[str]]:
        return [line.split() for line in self.progress.read_text().split("\n")[:-1]]

    def gaps(self, began_at: float) -> list[tuple[Stream, float, float]]:
        """Return the start and end of each gap, from `began_at`. The last gaps end now."""
        times, now = self.times(), time.monotonic()
        return [
            (stream, max(start - began_at, 0.0), end - began_at)
            for stream, moments in times.items()
            for start, end in pairwise([*moments, now])
            if end > began_at
        ]


def create_topic() -> None:
    """Create the topic so that each node prefers to lead one partition."""
    replicas = [[*NODES[index:], *NODES[:index]] for index in PARTITIONS]
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP, "log_level": 0})
    for _ in attempts("three brokers", seconds_max=_RECOVERY_SECONDS_MAX, pause_seconds=0.5):
        with contextlib.suppress(KafkaException):
            if len(admin.list_topics(timeout=5).brokers) == len(NODES):
                break
    topic = NewTopic(TOPIC, len(PARTITIONS), replica_assignment=replicas)
    admin.create_topics([topic])[TOPIC].result()
    # A group's first request creates the offsets topic, which would disturb the first play.
    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": "first", "log_level": 0}
    with contextlib.closing(Consumer(settings)) as consumer:
        for _ in attempts("a group coordinator", pause_seconds=0.5):
            with contextlib.suppress(KafkaException):
                consumer.committed([TopicPartition(TOPIC, 0)], timeout=5)
                break


def play(fault: Fault, nodes: Nodes, network: Network) -> Outcome:
    """Wait for a whole cluster, start new clients, and keep the fault until the result is clear."""
    _wait_until_whole()
    give_up_after = SILENT_GIVE_UP_SECONDS if fault.silences_clients else GIVE_UP_SECONDS
    with _clients() as clients:
        wait_until(lambda: all(len(times) > 4 for times in clients.times().values()), "traffic")
        wait_until(lambda: len(clients.acknowledged()) > 4 * len(PARTITIONS), "acks=1")
        with Admin(BOOTSTRAP) as admin:
            controller = admin.describe_quorum().leader_id
        earlier_lines = set(_log_lines(nodes))
        with lasting(fault, nodes, network, controller) as cast:
            began_at = time.monotonic()
            while True:
                time.sleep(1)
                gaps = clients.gaps(began_at)
                stalls = [gap for gap in gaps if gap[2] - gap[1] > STALL_SECONDS]
                last = max((end for *_, end in stalls), default=0.0)
                if last > give_up_after or time.monotonic() - began_at > last + STEADY_SECONDS:
                    break
            story = [f"{fault.name} ({cast}), until {time.strftime('%X')}"]
            story += [f"{stream}: from {start:.1f} to {end:.1f} s" for stream, start, end in stalls]
            story += [line for line in _log_lines(nodes) if line not in earlier_lines]
            story.append(f"clients:\n{clients.log.read_text()[-5000:]}")
            load_average = os.getloadavg()[0]
            acknowledged = clients.acknowledged()
    _wait_until_whole()
    lost_at = tuple(round(record.moment - began_at, 1) for record in _lost(acknowledged))
    story.insert(1, f"of {len(acknowledged)} records with acks=1, lost from the seconds {lost_at}")
    longest: dict[str, float | None] = {}
    served_after = {}
    for client in WAIT_SECONDS:
        ends = [end for stream, _, end in stalls if stream[0] == client]
        served_after[client] = round(max(ends, default=0.0), 1)
        seconds = max(end - start for stream, start, end in gaps if stream[0] == client)
        longest[client] = round(seconds, 1) if served_after[client] <= give_up_after else None
    return Outcome(longest, served_after, round(load_average, 1), "\n".join(story), lost_at)


def _lost(acknowledged: list[_Acknowledged]) -> list[_Acknowledged]:
    """Return the records that the topic lacks."""
    starts = [
        TopicPartition(TOPIC, index, min(r.offset for r in acknowledged if r.partition == index))
        for index in PARTITIONS
    ]
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    keys, unfinished = set(), set(PARTITIONS)
    with contextlib.closing(Consumer({"bootstrap.servers": BOOTSTRAP, **settings})) as consumer:
        consumer.assign(starts)
        for _ in attempts("the end of the topic"):
            for record in consumer.consume(10_000, 0.2):
                if (error := record.error()) is None:
                    keys.add(record.key())
                elif error.code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(record.partition())
            if not unfinished:
                break
    return [record for record in acknowledged if record.key.encode() not in keys]


def _wait_until_whole() -> None:
    wait_until(_make_whole, "a whole cluster", seconds_max=_RECOVERY_SECONDS_MAX, pause_seconds=1)


def _log_lines(nodes: Nodes) -> list[str]:
    return [f"node {node}: {line}" for node in NODES for line in nodes.log(node).splitlines()]


def _make_whole() -> bool:
    """Return whether every broker reports preferred leaders and full ISRs, or ask for them."""
    with contextlib.suppress(OttlaError):
        partitions = []
        for broker in ADDRESSES:
            with Admin(broker, timeout_seconds=5) as admin:
                partitions += admin.describe_topic(TOPIC).partitions
        if any(len(partition.isr) < len(NODES) for partition in partitions):
            return False
        if all(partition.leader_id == partition.replicas[0] for partition in partitions):
            return True
        with Admin(BOOTSTRAP, timeout_seconds=5) as admin:
            admin.elect_leaders()
    return False


@contextlib.contextmanager
def _clients() -> Iterator[_Clients]:
    with tempfile.TemporaryDirectory(prefix="ottla-traffic-") as folder:
        clients = _Clients(Path(folder))
        with clients.progress.open("ab") as progress, clients.log.open("ab") as log:
            command = [sys.executable, traffic.__file__, BOOTSTRAP]
            process = subprocess.Popen(command, stdout=progress, stderr=log, start_new_session=True)
        try:
            yield clients
        finally:
            process.kill()
            process.wait()
