"""Checks that the cluster responds, and creates topics. All functions block."""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Final

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic

from ottla.app import rights
from ottla.app.connection import Connection
from ottla.core.dead_letter_topics import UNLIMITED_RETENTION
from ottla.core.errors import ConfigError, OttlaError

logger = logging.getLogger("ottla.app")

_REQUEST_TIMEOUT_SECONDS: Final = 5.0
_TOPIC_CREATION_WAIT_SECONDS: Final = 0.5
"""How long to wait for new topics.

A consumer that subscribes before its topic exists finds the topic only seconds later.
"""
_DEAD_LETTER_HEADERS_BYTES: Final = 128 * 1024
"""Space for the headers that make a dead letter larger than its record."""
_MAX_MESSAGE_BYTES_SETTING: Final = "max.message.bytes"


def check_cluster(connection: Connection, timeout: float, cancelled: threading.Event) -> None:
    """Raise OttlaError if no broker responds within `timeout` seconds, or if the login fails."""
    errors: list[KafkaError] = []
    settings = {**connection.common(), "error_cb": errors.append, "log_level": 0}
    try:
        admin = AdminClient(settings)
    except KafkaException as error:
        raise ConfigError(f"config is wrong: {error.args[0].str()}") from None
    deadline = time.monotonic() + timeout
    response = admin.describe_cluster(request_timeout=timeout)
    while not (response.done() or cancelled.is_set()) and time.monotonic() < deadline:
        admin.poll(0.005)
        for refusal in errors:
            if refusal.code() == KafkaError._AUTHENTICATION:
                raise ConfigError(f"cannot log in at {connection.bootstrap}: {refusal.str()}")
    if not response.done() or response.exception() is not None:
        reasons = [error.str() for error in errors if error.code() != KafkaError._ALL_BROKERS_DOWN]
        raise OttlaError(
            f"no broker responds at {connection.bootstrap} ({(reasons or ['time-out'])[-1]}); "
            "start a cluster with 'ottla up', or name one with OTTLA_BOOTSTRAP"
        )


def create_missing_topics(connection: Connection, topics: Sequence[str]) -> None:
    """Request the metadata of each topic, so that the cluster may create it automatically.

    This uses a separate client. A long-lived client would repeat the request at each metadata
    refresh, and so recreate a topic that was deleted.
    """
    admin = AdminClient({**connection.common(), "allow.auto.create.topics": True})
    deadline = time.monotonic() + _TOPIC_CREATION_WAIT_SECONDS
    with contextlib.suppress(KafkaException):
        for topic in topics:
            while admin.list_topics(topic, _REQUEST_TIMEOUT_SECONDS).topics[topic].error:
                if time.monotonic() > deadline:
                    break
                time.sleep(0.05)


def create_dead_letter_topic(connection: Connection, topic: str, source: str) -> None:
    """Create the dead letter topic `topic` for `source`, unless it exists.

    The topic gets as many partitions as `source`, which Spring Kafka expects. Its letters never
    expire.

    A failure is only logged: the topic may exist although this user cannot create topics.
    """
    # A metadata request for a deleted source topic must not recreate the topic.
    admin = AdminClient({**connection.common(), "allow.auto.create.topics": False})
    try:
        metadata = admin.list_topics(source, timeout=_REQUEST_TIMEOUT_SECONDS).topics[source]
        settings = {"cleanup.policy": "delete", **UNLIMITED_RETENTION}
        with using_defaults_if_refused(connection, topic, source):
            resource = ConfigResource("topic", source)
            response = admin.describe_configs([resource], request_timeout=_REQUEST_TIMEOUT_SECONDS)[
                resource
            ]
            settings[_MAX_MESSAGE_BYTES_SETTING] = str(
                min(
                    int(response.result()[_MAX_MESSAGE_BYTES_SETTING].value)
                    + _DEAD_LETTER_HEADERS_BYTES,
                    2**31 - 1,
                )
            )
        wanted = NewTopic(topic, len(metadata.partitions) or -1, -1, config=settings)
        admin.create_topics([wanted], request_timeout=_REQUEST_TIMEOUT_SECONDS)[topic].result()
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            advice = rights.advice(connection, error.args[0], rights.to_write(topic))
            logger.info("cannot create the topic %s: %s%s", topic, error.args[0].str(), advice)
        _warn_if_letters_expire(admin, topic)


@contextlib.contextmanager
def using_defaults_if_refused(connection: Connection, topic: str, source: str) -> Iterator[None]:
    """Surround code that copies settings of `source` for `topic`, and let it fail."""
    try:
        yield
    except KeyError:
        pass
    except KafkaException as error:
        if advice := rights.advice(connection, error.args[0], rights.to_copy_settings(source)):
            logger.info("a new topic %s cannot get the limits of %s%s", topic, source, advice)


def _warn_if_letters_expire(admin: AdminClient, topic: str) -> None:
    """Log a warning if an existing topic deletes letters. The doctor knows only the usual names."""
    resource = ConfigResource("topic", topic)
    with contextlib.suppress(KafkaException, KeyError):
        responses = admin.describe_configs([resource], request_timeout=_REQUEST_TIMEOUT_SECONDS)
        entries = responses[resource].result()
        if limits := [name for name in UNLIMITED_RETENTION if int(entries[name].value) >= 0]:
            logger.warning(
                "the dead letters in %s expire even if nobody has retried them; "
                "keep them with 'ottla config set %s --topic %s'",
                topic,
                " ".join(f"{name}=-1" for name in limits),
                topic,
            )
