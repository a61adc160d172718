"""Finds the topics that a listener reads, and detects a topic that was deleted or replaced.

librdkafka keeps its position when a topic is deleted and created again, and commits by name. Only
the topic's id (KIP-516) shows that the position belongs to another log.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection
from concurrent.futures import Future, wait
from typing import Any, Final

from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient

from ottla.app.listener import Listener
from ottla.core.errors import OttlaError

_REQUEST_TIMEOUT_SECONDS: Final = 2.0
_RESPONSE_WAIT_SECONDS: Final = 0.5
"""How long `verify` waits for responses.

A broker that does not respond must not stop the partitions of the other brokers.
"""


class TopicReplaced(OttlaError):
    """The positions of the session belong to a topic that does not exist any more."""

    def __init__(self, topic: str) -> None:
        super().__init__(f"the topic {topic} was deleted; a new one is read from its beginning")


class TopicWatch:
    """Watches the names and ids of a listener's topics.

    One thread calls the methods, which block.
    """

    def __init__(self, admin: AdminClient, listener: Listener) -> None:
        self.ids: dict[str, str] = {}
        """The ids of the topics that `verify` has seen."""
        self._admin = admin
        self._listener = listener
        self._responses: dict[str, Future[Any]] = {}
        self._requested_at = -math.inf

    def names(self) -> list[str]:
        """Return the topics to subscribe to. Python matches the patterns. Raises KafkaException."""
        names = set(self._listener.topics)
        if self._listener.patterns:
            existing = self._admin.list_topics(timeout=_REQUEST_TIMEOUT_SECONDS).topics
            names.update(n for n in existing if self._listener.reads(n) and not n.startswith("__"))
        return sorted(names)

    def verify(self, topics: Collection[str], age_seconds_max: float = 0.0) -> None:
        """Raise TopicReplaced if a topic is deleted, or its id has changed since the last call.

        The check is skipped if the last request is less than `age_seconds_max` old.
        """
        if time.monotonic() - self._requested_at < age_seconds_max:
            return
        self._admin.poll(0)  # serves the client's callbacks for logging and for OAuth tokens
        self._read_responses()
        if topics and not self._responses:
            self._requested_at = time.monotonic()
            self._responses = self._admin.describe_topics(
                TopicCollection(list(topics)), request_timeout=_REQUEST_TIMEOUT_SECONDS
            )
            wait(self._responses.values(), _RESPONSE_WAIT_SECONDS)
            self._read_responses()

    def _read_responses(self) -> None:
        for topic in [topic for topic, response in self._responses.items() if response.done()]:
            try:
                topic_id = str(self._responses.pop(topic).result().topic_id)
            except KafkaException as error:
                if error.args[0].code() == KafkaError.UNKNOWN_TOPIC_OR_PART and topic in self.ids:
                    raise TopicReplaced(topic) from None
            else:
                if self.ids.setdefault(topic, topic_id) != topic_id:
                    raise TopicReplaced(topic)
