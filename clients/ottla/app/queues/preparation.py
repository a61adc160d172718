"""Creates the topics of a queue, and configures its two share groups. All functions block.

A *queue* is a listener that reads through a share group (KIP-932). If one of its records has to
wait, a *copy* is written to a retry topic, which the second share group reads.

A group setting that an operator has changed keeps its value.
"""

from __future__ import annotations

import contextlib
import logging
import shlex
import time
from dataclasses import dataclass
from typing import Any, Final

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from confluent_kafka.cimpl import NewTopic

from ottla.app import rights
from ottla.app.connection import Connection
from ottla.app.listener import Listener
from ottla.app.queues.jobs import Limits, retry_topic
from ottla.app.topics import using_defaults_if_refused
from ottla.core.configs.group_configs import DEAD_LETTER_TOPIC_SETTINGS
from ottla.core.errors import ConfigError
from ottla.core.identifiers import escaped_topic_name

logger = logging.getLogger("ottla.app")

_REQUEST_TIMEOUT_SECONDS: Final = 10.0
_BROKER_REQUEST_SECONDS: Final = 2.0
_GROUP_CONFIG_SOURCE: Final = 8
"""The source that DescribeConfigs reports for a setting that is set on the group."""
_OFFSET_RESET_SETTING: Final = "share.auto.offset.reset"
_ISOLATION_SETTING: Final = "share.isolation.level"
_LOCK_DURATION_SETTING: Final = "share.record.lock.duration.ms"
_DELIVERY_LIMIT_SETTING: Final = "share.delivery.count.limit"
_DEAD_LETTER_TOPIC_SETTING: Final = "errors.deadletterqueue.topic.name"
_DEFAULT_AND_MAX_VALUES: Final = {
    _LOCK_DURATION_SETTING: ("30000", "60000"),
    _DELIVERY_LIMIT_SETTING: ("5", "10"),
}
"""For each setting, Kafka's default and the highest value that its brokers allow by default."""
_MAX_MESSAGE_BYTES_SETTING: Final = "max.message.bytes"
_RETRY_TOPIC_SIZE_LIMIT_BYTES_MIN: Final = 8 * 2**20
"""The lowest size limit of a retry topic.

A copy is not compressed, so it can exceed the limit of its record's topic.
"""


@dataclass(frozen=True, slots=True)
class ShareGroup:
    name: str
    topics: dict[str, str]
    """Maps each topic that the group reads to the listener's topic.

    A retry topic maps to the topic whose copies it has, and any other topic maps to itself.
    """
    limits: Limits


def retry_group(group: str) -> str:
    """Return the share group that reads the retry topics of a queue."""
    return f"{group}.retry"


def broker_letter_topic(group: str) -> str:
    """Return the topic for the dead letters that a broker writes for a queue."""
    return escaped_topic_name(f"dlq.{group}")


def prepare(listener: Listener, connection: Connection) -> tuple[ShareGroup, ShareGroup]:
    """Prepare a queue, and return the share groups for its records and for their copies.

    Raises ConfigError or KafkaException if the cluster refuses.
    """
    admin = AdminClient(connection.common())
    name, retry_name = listener.group, retry_group(listener.group)
    if _OFFSET_RESET_SETTING not in _group_settings(admin, connection, name):
        raise ConfigError("the cluster has no share groups; upgrade it, or remove queue=True")
    sources_by_retry_topic = {retry_topic(topic, name): topic for topic in listener.topics}
    for topic, source in sources_by_retry_topic.items():
        _create_retry_topic(admin, connection, topic, source)
    consumer_settings = connection.consumer(name)
    is_latest = consumer_settings["auto.offset.reset"] in ("latest", "largest", "end")
    required = {
        _OFFSET_RESET_SETTING: "latest" if is_latest else "earliest",
        _ISOLATION_SETTING: consumer_settings["isolation.level"],
    }
    dead_letter_topic = broker_letter_topic(name)
    limits = _configure_group(admin, connection, name, required, dead_letter_topic)
    retry_limits = _configure_group(
        admin, connection, retry_name, {_OFFSET_RESET_SETTING: "earliest"}, dead_letter_topic
    )
    return (
        ShareGroup(name, {topic: topic for topic in listener.topics}, limits),
        ShareGroup(retry_name, sources_by_retry_topic, retry_limits),
    )


def _configure_group(
    admin: AdminClient,
    connection: Connection,
    group: str,
    required: dict[str, str],
    dead_letter_topic: str,
) -> Limits:
    """Configure a share group, and return its limits.

    The `required` settings must be applied unless the group has its own values. Higher limits and a
    dead letter topic are set only if the cluster allows it.
    """
    entries = _group_settings(admin, connection, group)
    values = {name: entry.value for name, entry in entries.items()}
    unset = {name for name, entry in entries.items() if entry.source != _GROUP_CONFIG_SOURCE}
    missing = {name: new for name, new in required.items() if name in unset and values[name] != new}
    try:
        if missing:
            _alter_group_settings(admin, group, missing)
    except KafkaException as error:
        pairs = " ".join(f"{name}={value}" for name, value in missing.items())
        advice = rights.advice(connection, error.args[0], rights.to_configure(group))
        raise ConfigError(
            f"cannot configure the group {group!r}: {error.args[0].str()}{advice}; an operator "
            f"can also run: ottla config set --group {shlex.quote(group)} {pairs}"
        ) from None
    # During an upgrade, older brokers have another default, so even the default is stored.
    if _ISOLATION_SETTING in required.keys() & (unset - missing.keys()):
        with contextlib.suppress(KafkaException):
            _alter_group_settings(admin, group, {_ISOLATION_SETTING: values[_ISOLATION_SETTING]})
    for name, (default, raised) in _DEFAULT_AND_MAX_VALUES.items():
        if values.setdefault(name, default) == default and name in unset:
            with contextlib.suppress(KafkaException):
                _alter_group_settings(admin, group, {name: raised})
                values[name] = raised
    advice = ""
    if _DEAD_LETTER_TOPIC_SETTING in unset:
        try:
            _create_topic(admin, dead_letter_topic, dict(DEAD_LETTER_TOPIC_SETTINGS))
            settings = {_DEAD_LETTER_TOPIC_SETTING: dead_letter_topic}
            # A cluster with a default topic also decides whether letters may have copies.
            if not values[_DEAD_LETTER_TOPIC_SETTING]:
                settings["errors.deadletterqueue.copy.record.enable"] = "true"
            _alter_group_settings(admin, group, settings)
            values[_DEAD_LETTER_TOPIC_SETTING] = dead_letter_topic
        except KafkaException as error:
            needed = rights.on_topic("create", dead_letter_topic), rights.to_configure(group)
            advice = rights.advice(connection, error.args[0], *needed)
    if not values.get(_DEAD_LETTER_TOPIC_SETTING):
        logger.warning(
            "the group %r has no %s: if no process can write a record's dead letter in its last "
            "two deliveries, the broker drops the record%s",
            group,
            _DEAD_LETTER_TOPIC_SETTING,
            advice,
        )
    elif advice:
        logger.info("the group %r uses the cluster's topic for dead letters%s", group, advice)
    _await_offset_reset_setting(
        admin, group, missing.get(_OFFSET_RESET_SETTING, values[_OFFSET_RESET_SETTING])
    )
    return Limits(int(values[_LOCK_DURATION_SETTING]) / 1000, int(values[_DELIVERY_LIMIT_SETTING]))


def _await_offset_reset_setting(admin: AdminClient, group: str, start: str) -> None:
    """Wait until every broker that responds reports `start` as the group's
    `share.auto.offset.reset`. A broker that still has the old value would skip records.
    """
    deadline = time.monotonic() + _REQUEST_TIMEOUT_SECONDS
    for broker in admin.describe_cluster(request_timeout=_REQUEST_TIMEOUT_SECONDS).result().nodes:
        options = {"broker": broker.id, "request_timeout": _BROKER_REQUEST_SECONDS}
        with contextlib.suppress(KafkaException):
            while (
                _describe_settings(admin, "group", group, **options)[_OFFSET_RESET_SETTING].value
                != start
            ):
                if time.monotonic() > deadline:
                    raise ConfigError(
                        f"broker {broker.id} has not applied {_OFFSET_RESET_SETTING}; start again"
                    )
                time.sleep(0.02)


def _create_retry_topic(
    admin: AdminClient, connection: Connection, topic: str, source: str
) -> None:
    """Create the retry topic of `source`, with the same retention and a higher size limit."""
    settings = {
        "cleanup.policy": "delete",
        _MAX_MESSAGE_BYTES_SETTING: str(_RETRY_TOPIC_SIZE_LIMIT_BYTES_MIN),
    }
    with using_defaults_if_refused(connection, topic, source):
        entries = _describe_settings(admin, "topic", source)
        settings["retention.ms"] = entries["retention.ms"].value
        settings[_MAX_MESSAGE_BYTES_SETTING] = str(
            min(
                max(
                    int(entries[_MAX_MESSAGE_BYTES_SETTING].value) + 1024,
                    _RETRY_TOPIC_SIZE_LIMIT_BYTES_MIN,
                ),
                2**31 - 1,
            )
        )
    try:
        _create_topic(admin, topic, settings)
    except KafkaException as error:
        if admin.list_topics(topic, _REQUEST_TIMEOUT_SECONDS).topics[topic].error is not None:
            advice = rights.advice(connection, error.args[0], rights.to_write(topic))
            raise ConfigError(
                f"cannot create the topic {topic} for records that wait: {error.args[0].str()}"
                + (advice or "; create it, and allow the app to read and write it")
            ) from None


def _create_topic(admin: AdminClient, topic: str, settings: dict[str, str]) -> None:
    """Create a topic with one partition, which all members of a group share, unless it exists."""
    wanted = NewTopic(topic, 1, -1, config=settings)
    try:
        admin.create_topics([wanted], request_timeout=_REQUEST_TIMEOUT_SECONDS)[topic].result()
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise


def _group_settings(admin: AdminClient, connection: Connection, group: str) -> dict[str, Any]:
    """Return the settings of a group. Raises ConfigError if the app may not see them."""
    try:
        return _describe_settings(admin, "group", group)
    except KafkaException as error:
        if advice := rights.advice(connection, error.args[0], rights.to_configure(group)):
            raise ConfigError(f"cannot read the settings of the group {group!r}{advice}") from None
        raise


def _describe_settings(
    admin: AdminClient, kind: str, name: str, **options: float
) -> dict[str, Any]:
    resource = ConfigResource(kind, name)
    options.setdefault("request_timeout", _REQUEST_TIMEOUT_SECONDS)
    response = admin.describe_configs([resource], **options)[resource]
    try:
        return dict(response.result())
    except KafkaException as error:
        if error.args[0].code() == KafkaError.INVALID_REQUEST:  # this cluster has no group settings
            return {}
        raise


def _alter_group_settings(admin: AdminClient, group: str, values: dict[str, str]) -> None:
    entries = [
        ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in values.items()
    ]
    resource = ConfigResource("group", group, incremental_configs=entries)
    admin.incremental_alter_configs([resource], request_timeout=_REQUEST_TIMEOUT_SECONDS)[
        resource
    ].result()
