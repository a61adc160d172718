"""A consumer group that is watched: what it read, where it resumed, what it was told is committed.

Members read all topics and commit twice a second; an observer asks twice a second what is
committed. The history is judged by checker.py.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping

import confluent_kafka

from ottla.client.admin import Admin
from ottla.client.security import Security
from ottla.core.errors import OttlaError
from tests.chaos.clients import CLIENT_LOG, NO_REBOOTSTRAP, note_read
from tests.chaos.history import (
    Commit,
    GroupHistory,
    Observation,
    Place,
    Resume,
    TopicHistory,
)

PAUSE_SECONDS = 0.5
"""Between two commits of a member, and between two requests of the observer."""
GROUP = "chaos-group"
READER = "group"
"""The name of the members together, as a reader."""
CLASSIC: dict[str, str | int | bool] = {
    "session.timeout.ms": 6_000,
    "heartbeat.interval.ms": 500,
}
"""Settings of members that choose the classic protocol."""


class Group:
    """Members and an observer, in threads. `protocol` holds the settings of the members' kind, and
    `connect` those with which members reach the cluster; the observer uses `bootstrap`."""

    def __init__(
        self,
        bootstrap: str,
        topics: Mapping[str, TopicHistory],
        members: int,
        *,
        name: str = GROUP,
        reader: str = READER,
        protocol: Mapping[str, str | int | bool] = CLASSIC,
        connect: Mapping[str, str] | None = None,
        security: Security | None = None,
        pause_seconds: float = PAUSE_SECONDS,
    ) -> None:
        self.history = GroupHistory()
        self._name = name
        self._reader = reader
        self._protocol = protocol
        self._stop = threading.Event()
        self._bootstrap = bootstrap
        self._connect = connect or {"bootstrap.servers": bootstrap}
        self._security = security
        self._pause_seconds = pause_seconds
        self._topics = topics
        self._reading = threading.Lock()
        self._threads = [threading.Thread(target=self._member, daemon=True) for _ in range(members)]
        self._observer = threading.Thread(target=self._observe, daemon=True)

    def start(self) -> None:
        for thread in (*self._threads, self._observer):
            thread.start()

    def finish(self) -> None:
        """Stop all; the last thing asked is what is committed at the end."""
        self.stop()
        self.ask()

    def stop(self) -> None:
        self._stop.set()
        for thread in (*self._threads, self._observer):
            thread.join(60)

    def ask(self, timeout_seconds: float = 20.0) -> None:
        """Note what is committed. OttlaError when nobody says."""
        asked_at = time.monotonic()
        with Admin(
            self._bootstrap, timeout_seconds=timeout_seconds, security=self._security
        ) as admin:
            told = admin.committed_offsets(self._name)
        now = time.monotonic()
        with self.history.lock:
            self.history.observations += [
                Observation(asked_at, now, (topic.name, partition), offset)
                for topic in self._topics.values()
                for partition in range(topic.partitions)
                for offset in [told.get((topic.name, partition))]
            ]

    def _observe(self) -> None:
        while not self._stop.wait(self._pause_seconds):
            try:
                self.ask(timeout_seconds=3.0)
            except OttlaError:
                continue  # faults do that

    def _member(self) -> None:
        resuming: dict[Place, float] = {}
        positions: dict[Place, int] = {}

        def on_assign(_: object, partitions: list[confluent_kafka.TopicPartition]) -> None:
            now = time.monotonic()
            with self.history.lock:
                self.history.assignments += 1
            positions.clear()
            resuming.clear()
            resuming.update({(each.topic, each.partition): now for each in partitions})

        def on_revoke(_: object, __: list[confluent_kafka.TopicPartition]) -> None:
            positions.clear()

        consumer = confluent_kafka.Consumer(
            {
                **NO_REBOOTSTRAP,
                "client.id": self._reader,
                "group.id": self._name,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                **self._protocol,
                "socket.timeout.ms": 6_000,
                "reconnect.backoff.max.ms": 500,
                "topic.metadata.refresh.fast.interval.ms": 50,
                **self._connect,
            },
            logger=CLIENT_LOG,
        )
        consumer.subscribe(list(self._topics), on_assign=on_assign, on_revoke=on_revoke)
        commit_at = time.monotonic() + self._pause_seconds
        try:
            while not self._stop.is_set():
                # One at a time: within a batch nobody knows what came before a rebalance.
                message = consumer.poll(0.1)
                if message is not None and message.error() is None:
                    place, offset = self._take(message, resuming)
                    positions[place] = offset + 1
                if time.monotonic() >= commit_at and positions:
                    self._commit(consumer, positions)
                    commit_at = time.monotonic() + self._pause_seconds
        finally:
            consumer.close()

    def _commit(self, consumer: confluent_kafka.Consumer, positions: dict[Place, int]) -> None:
        """One commit at a time: librdkafka repeats one that failed behind those sent since."""
        wanted = [
            confluent_kafka.TopicPartition(topic, partition, offset)
            for (topic, partition), offset in positions.items()
        ]
        positions.clear()  # only what is new is committed the next time
        codes: dict[Place, object] = {}
        sent_at = time.monotonic()
        try:
            done = consumer.commit(offsets=wanted, asynchronous=False) or []
        except confluent_kafka.KafkaException as error:
            codes = {(each.topic, each.partition): error for each in wanted}
        else:
            codes = {(each.topic, each.partition): each.error for each in done}
        now = time.monotonic()
        with self.history.lock:
            self.history.commits += [
                Commit(now, place, each.offset, codes.get(place, "lost") is None, sent_at)
                for each in wanted
                for place in [(each.topic, each.partition)]
            ]

    def _take(
        self, message: confluent_kafka.Message, resuming: dict[Place, float]
    ) -> tuple[Place, int]:
        topic = self._topics[str(message.topic())]
        with self._reading:  # members share a column
            offset = note_read(topic, self._reader, message)
        partition = message.partition()
        assert partition is not None
        place = (topic.name, partition)
        assigned_at = resuming.pop(place, None)
        if assigned_at is not None:
            with self.history.lock:
                self.history.resumes.append(Resume(assigned_at, place, offset, time.monotonic()))
        return place, offset
