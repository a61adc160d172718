"""Gives a test its own access to a cluster's topics.

`Run` uses this module to read results, and to check that the listeners have finished. Its clients
are exempt from the faults that a test injects with `Cluster.fail` and `Cluster.delay`.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

from ottla.app.listener import Listener
from ottla.app.queues.jobs import retry_topic
from ottla.app.start_offsets import StartOffsets
from ottla.client.admin import Admin
from ottla.client.consumer import Consumer
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.consuming.offsets import TopicPartition
from ottla.client.model import NewTopic, OffsetSpec
from ottla.client.options import ClientOptions, ignore
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.tools.local.control import EXEMPT_CLIENT_ID
lazy from ottla.testing import Cluster

POLL_SECONDS: Final = 0.02
_REQUEST_SECONDS_MAX: Final = 15.0
_SCAN_POLLS_MAX: Final = 50


class Topics:
    """Reads the committed records that are written after `begin`. Any thread may use it."""

    def __init__(self, cluster: Cluster) -> None:
        options = ClientOptions.make(_REQUEST_SECONDS_MAX, security=cluster.security)
        self._options = replace(options, client_id=EXEMPT_CLIENT_ID)
        self._cluster = cluster
        self._test_start_offsets = StartOffsets(cluster.start_offsets).by_partition
        self._bootstrap = cluster.bootstrap
        self._admin = Admin(self._bootstrap, options=self._options)
        # The offset from which each partition is read: its end at `begin`, or a later test's start.
        self._start_offsets: dict[TopicPartition, int] = {}
        self._consumers: dict[str, Consumer] = {}
        self._scanner: Consumer | None = None
        self._lock = threading.RLock()

    def begin(self, needed: Iterable[str]) -> None:
        """Note where each topic ends, and create the `needed` topics that are missing."""
        self._start_offsets = self.ends(lambda _: True)
        if missing := set(needed) - {topic.name for topic in self._admin.list_topics()}:
            try:
                self._admin.create_topics([NewTopic(name) for name in sorted(missing)])
            except ProtocolError as error:
                if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise

    def skip_earlier_tests(self) -> None:
        """Skip the records of earlier tests, since a fixture can keep one app running for several
        tests.
        """
        starts = StartOffsets(self._cluster.start_offsets).by_partition
        with self._lock:
            for key in self._test_start_offsets.keys() - starts.keys():  # its topic was replaced
                self._start_offsets.pop(key, None)
            for key, offset in starts.items() - self._test_start_offsets.items():
                if offset > self._start_offsets.get(key, 0):
                    self._start_offsets[key] = offset
                    if (consumer := self._consumers.pop(key[0], None)) is not None:
                        consumer.close()
            self._test_start_offsets = starts

    def ends(self, is_wanted: Callable[[str], bool]) -> dict[TopicPartition, int]:
        """Return the high watermark of each partition of the wanted topics that has a leader."""
        with self._lock:
            wanted = {
                (topic.name, partition.index): OffsetSpec.LATEST
                for topic in self._admin.list_topics()
                for partition in topic.partitions
                if partition.leader_id is not None and is_wanted(topic.name)
            }
            return {key: end.offset or 0 for key, end in self._admin.list_offsets(wanted).items()}

    def next(self, topic: str, timeout: float) -> ConsumerRecord | None:
        """Return the next record of any partition, or None after `timeout` seconds without one."""
        deadline = time.monotonic() + timeout
        while True:
            with self._lock:
                if self._ensure_consumer(topic) and (
                    records := self._consumers[topic].poll(POLL_SECONDS, 1)
                ):
                    return records[0]
            if time.monotonic() >= deadline:
                return None
            time.sleep(POLL_SECONDS / 4)

    def has_finished(self, listener: Listener, ends: dict[TopicPartition, int]) -> bool:
        """Whether the listener has finished its records between `begin` and `ends`."""
        new_end_offsets = {
            key: end
            for key, end in ends.items()
            if end > self._start_offsets.get(key, 0) and receives(listener, key[0])
        }
        with self._lock:
            finished_offsets = self.finished_below(listener) if new_end_offsets else {}
            return not any(
                self._has_record(
                    key, max(finished_offsets.get(key, 0), self._start_offsets.get(key, 0)), end
                )
                for key, end in new_end_offsets.items()
            )

    def _has_record(self, key: TopicPartition, start: int, end: int) -> bool:
        """Return whether a committed record or an open transaction lies between `start` and `end`.

        Markers and aborted records do not count, since a group need not commit past them.
        """
        if start >= end:
            return False
        scanner = self._scanner = self._scanner or self._create_consumer()
        scanner.assign({key: start})
        for _ in range(_SCAN_POLLS_MAX):
            if scanner.poll(POLL_SECONDS, 1):
                return True
            if scanner.positions().get(key, start) >= end:
                return False
        return True

    def finished_below(self, listener: Listener) -> dict[TopicPartition, int]:
        """Return the offsets below which the listener's group has finished every record."""
        if not listener.queue:
            return self._admin.committed_offsets(listener.group)
        offsets = self._admin.share_offsets(listener.group)
        offsets |= self._admin.share_offsets(f"{listener.group}.retry")
        return {key: progress.start_offset or 0 for key, progress in offsets.items()}

    def close(self) -> None:
        with self._lock:
            for consumer in filter(None, (*self._consumers.values(), self._scanner)):
                consumer.close()
            self._admin.close()

    def _ensure_consumer(self, topic: str) -> bool:
        """Create the topic's consumer if necessary. Returns False if the topic does not exist."""
        if topic in self._consumers:
            return True
        try:
            keys = [
                (topic, partition.index)
                for partition in self._admin.describe_topic(topic).partitions
            ]
        except ProtocolError as error:
            if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise
            return False
        self._consumers[topic] = consumer = self._create_consumer()
        consumer.assign({key: self._start_offsets.get(key, 0) for key in keys})
        return True

    def _create_consumer(self) -> Consumer:
        return Consumer(
            self._bootstrap,
            offset_reset="earliest",
            on_warning=ignore,
            options=self._options,
        )


def receives(listener: Listener, topic: str) -> bool:
    """Whether the listener reads the topic, or has `queue=True` and uses it as a retry topic."""
    retry_topics = [retry_topic(name, listener.group) for name in listener.topics if listener.queue]
    return topic in retry_topics or listener.reads(topic)
