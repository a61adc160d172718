"""A test's own access to the topics of a cluster. `Cluster.fail` and `Cluster.delay` spare it."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from ottla.app.listener import Listener
from ottla.client.admin import Admin
from ottla.client.consumer import Consumer
from ottla.client.fetcher import ConsumerRecord
from ottla.client.model import NewTopic, OffsetSpec
from ottla.client.offsets import TopicPartition
from ottla.client.options import ClientOptions
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.local.control import EXEMPT_CLIENT_ID

if TYPE_CHECKING:
    from ottla.testing import Cluster

POLL_SECONDS: Final = 0.02
_REQUEST_SECONDS_MAX: Final = 15.0


class Topics:
    """Reads the committed records that are written after `begin`."""

    def __init__(self, cluster: Cluster) -> None:
        options = ClientOptions.make(_REQUEST_SECONDS_MAX, security=cluster.security)
        self._options = replace(options, client_id=EXEMPT_CLIENT_ID)
        self._bootstrap = cluster.bootstrap
        self._admin = Admin(self._bootstrap, options=self._options)
        self._starts: dict[TopicPartition, int] = {}
        self._consumers: dict[str, Consumer] = {}

    def begin(self, needed: Iterable[str]) -> None:
        """Note where each topic ends, and create the `needed` topics that are missing."""
        existing = self._admin.list_topics()
        wanted = {
            (topic.name, partition.index): OffsetSpec.LATEST
            for topic in existing
            for partition in topic.partitions
            if partition.leader_id is not None
        }
        ends = self._admin.list_offsets(wanted)
        self._starts = {key: end.offset or 0 for key, end in ends.items()}
        if missing := set(needed) - {topic.name for topic in existing}:
            try:
                self._admin.create_topics([NewTopic(name) for name in sorted(missing)])
            except ProtocolError as error:
                if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise

    def next(self, topic: str, timeout: float) -> ConsumerRecord | None:
        """The next record of any partition. None: none arrived within `timeout` seconds."""
        deadline = time.monotonic() + timeout
        while not self._open(topic):
            if time.monotonic() >= deadline:
                return None
            time.sleep(POLL_SECONDS)
        records = self._consumers[topic].poll(max(deadline - time.monotonic(), POLL_SECONDS), 1)
        return records[0] if records else None

    def finished_below(self, listener: Listener) -> dict[TopicPartition, int]:
        """The offsets below which the listener's group has finished every record."""
        if not listener.queue:
            return self._admin.committed_offsets(listener.group)
        found = self._admin.share_offsets(listener.group)
        return {key: progress.start_offset or 0 for key, progress in found.items()}

    def close(self) -> None:
        for consumer in self._consumers.values():
            consumer.close()
        self._admin.close()

    def _open(self, topic: str) -> bool:
        if topic in self._consumers:
            return True
        try:
            keys = [(topic, one.index) for one in self._admin.describe_topic(topic).partitions]
        except ProtocolError as error:
            if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise
            return False
        self._consumers[topic] = consumer = Consumer(
            self._bootstrap,
            offset_reset="earliest",
            isolation="read_committed",
            options=self._options,
        )
        consumer.assign({key: self._starts.get(key, 0) for key in keys})
        return True
