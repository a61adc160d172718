"""Finds, checks and creates a share group's dead letter topic, and appends to its partitions.

A *dead letter* is a record that reports a record which the group has rejected or failed to process
(KIP-1191). The broker writes dead letters itself, so no client's ACLs are checked. A user who may
configure a group could thus write to any topic. To prevent that, the topic's name must have a
configured prefix, and the topic must enable dead letters in its own settings.
"""

from __future__ import annotations

import asyncio
from typing import Final

from broker.control.requests import NewTopic
from broker.coordinators.runtime.internal_topic import CREATE_TIMEOUT_MS, TopicCreator
from broker.generated.shares_pb2 import DeadLetterBatch
from broker.replication.replica.waiting_requests import ACKS_ALL
from broker.shares.delivery.settings import DeadLetterSettings
from controller.metadata.rules import finalized_level
from controller.metadata.state import GROUP, TOPIC, ClusterState, TopicMetadata
from ottla.core.configs.broker_configs import DEAD_LETTER_AUTO_CREATE, DEAD_LETTER_TOPIC_PREFIX
from ottla.core.configs.config_spec import shown
from ottla.core.configs.group_configs import (
    DEAD_LETTER_COPY_RECORD_ENABLE,
    DEAD_LETTER_TOPIC_NAME,
    DEAD_LETTER_TOPIC_SETTINGS,
)
from ottla.core.configs.topic_configs import DEAD_LETTER_GROUP_ENABLE as ENABLE
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import escaped_topic_name, hashed_topic_name
from ottla.core.levels import Level
from ottla.core.security.authorization import AccessRules
from ottla.core.share_letters import Copy
from ottla.record.batch import shift_timestamps
lazy from broker.coordinators.runtime.topic_settings import MetadataSource
lazy from broker.replication.manager import ReplicaManager

COMMIT_WAIT_SECONDS_MAX: Final = 45.0
"""How long an append waits for its commit. A retry would create duplicates. The wait is therefore
longer than the default time after which a stalled follower leaves the ISR.
"""
_HEADERS_BYTES_MAX: Final = 64 * 1024
"""An upper bound for the broker's headers of one letter, which include the group id."""


class DeadLetterNotAllowed(OttlaError):
    """The settings do not allow a dead letter, so it waits until an operator changes them."""


def topic_name(state: ClusterState, settings: DeadLetterSettings, group_id: str) -> str:
    """Return the name of the group's dead letter topic; empty if the group has opted out."""
    name = state.configs.get((GROUP, group_id), {}).get(DEAD_LETTER_TOPIC_NAME)
    if name is not None:
        return name.strip()
    usual, fallback = _default_names(settings, group_id)
    return fallback if fallback in state.topic_ids and usual not in state.topic_ids else usual


def _default_names(settings: DeadLetterSettings, group_id: str) -> tuple[str, str]:
    """Return the usual name of a group's dead letter topic, and the name to use if that collides.

    Two topic names collide if they differ only in '.' and '_'.
    """
    prefix = DEAD_LETTER_TOPIC_PREFIX.default
    if not prefix.startswith(settings.topic_prefix):
        prefix = settings.topic_prefix
    return escaped_topic_name(prefix + group_id), hashed_topic_name(prefix + group_id)


def allowed_copies(
    state: ClusterState, rules: AccessRules | None, group_id: str, source_topic: str, topic: str
) -> list[Copy]:
    """Return the copies that a letter in `topic` may have, the most complete one first.

    Unless the group's setting decides, a copy must not show a record to a client that may not read
    `source_topic`. `rules` is None if the broker has no authorizer.
    """
    value = state.configs.get((GROUP, group_id), {}).get(DEAD_LETTER_COPY_RECORD_ENABLE)
    if value is None:
        may_copy = rules is None or rules.readers_may_also_read(topic, source_topic)
    else:
        may_copy = value == "true"
    if not may_copy:
        return [Copy.NONE]
    if finalized_level(state) < Level.LETTER_HEADERS:
        return [Copy.WITHOUT_HEADERS, Copy.NONE]
    return [Copy.WHOLE, Copy.WITHOUT_HEADERS, Copy.NONE]


def accepts_dead_letters(state: ClusterState, topic: str) -> bool:
    return (
        not topic.startswith("__") and state.configs.get((TOPIC, topic), {}).get(ENABLE) == "true"
    )


def find_topic(
    state: ClusterState, settings: DeadLetterSettings, name: str
) -> TopicMetadata | None:
    """Return the topic, or None if it has to be created. Raises DeadLetterNotAllowed."""
    if name.startswith("__"):
        raise DeadLetterNotAllowed(
            f"'{shown(name)}' begins with '__', which is for internal topics"
        )
    if not name.startswith(settings.topic_prefix):
        raise DeadLetterNotAllowed(
            f"'{shown(name)}' does not begin with '{settings.topic_prefix}': choose another "
            f"topic, or change {DEAD_LETTER_TOPIC_PREFIX.name}"
        )
    topic = state.topic_named(name)
    if topic is None and not settings.creates_topics:
        raise DeadLetterNotAllowed(
            f"the topic '{shown(name)}' does not exist: create it with {ENABLE}=true, or set "
            f"{DEAD_LETTER_AUTO_CREATE.name}"
        )
    if topic is not None and not accepts_dead_letters(state, name):
        raise DeadLetterNotAllowed(
            f"the topic '{name}' does not accept them: set {ENABLE}=true on it"
        )
    if topic is not None and state.is_mirrored(topic.topic_id):
        raise DeadLetterNotAllowed(state.mirrored_topics[topic.topic_id].refusal(name).message)
    return topic


async def create_topic(
    controller: TopicCreator,
    state: ClusterState,
    settings: DeadLetterSettings,
    group_id: str,
    source_batch_bytes_max: int,
) -> None:
    """Create the group's dead letter topic, under its fallback name if the usual one collides.

    `source_batch_bytes_max` is the size limit of the topic whose record needs a letter. Raises
    DeadLetterNotAllowed if the name is invalid, and ProtocolError if a retry may succeed.
    """
    configs = dict(DEAD_LETTER_TOPIC_SETTINGS)
    needed_bytes = min(source_batch_bytes_max + _HEADERS_BYTES_MAX, 2**31 - 1)
    configs["max.message.bytes"] = str(max(int(configs["max.message.bytes"]), needed_bytes))
    is_named = DEAD_LETTER_TOPIC_NAME in state.configs.get((GROUP, group_id), {})
    names = (
        [topic_name(state, settings, group_id)] if is_named else _default_names(settings, group_id)
    )
    for name in names:
        (result,) = await controller.create_topics(
            [NewTopic(name, configs=configs)],
            validate_only=False,
            timeout_ms=CREATE_TIMEOUT_MS,
        )
        if result.code in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            return
        if result.code is not ErrorCode.INVALID_TOPIC_EXCEPTION:
            raise ProtocolError(result.code, f"'{name}' could not be created: {result.message}")
    raise DeadLetterNotAllowed(result.message)


async def append_dead_letters(
    replicas: ReplicaManager, metadata: MetadataSource, request: bytes, timestamp_ms: int
) -> None:
    """Append a `DeadLetterBatch`, and return once it is committed. Raises the errors of Produce."""
    batch = DeadLetterBatch.FromString(request)
    partition = replicas.partition_by_id(batch.topic_id, batch.partition)
    if not accepts_dead_letters(metadata.state, partition.topic):
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION, f"'{partition.topic}' does not accept dead letters"
        )
    metadata.state.check_not_mirrored(batch.topic_id)
    records = memoryview(bytearray(batch.records))
    try:
        appended = partition.append(records, acks=ACKS_ALL)
    except ProtocolError as error:
        if error.code is not ErrorCode.INVALID_TIMESTAMP:
            raise
        # The sending broker's clock differs from this broker's. If the batch were rejected, the
        # dead letters would wait, so the timestamps are corrected here.
        shift_timestamps(records, timestamp_ms)
        appended = partition.append(records, acks=ACKS_ALL)
    try:
        async with asyncio.timeout(COMMIT_WAIT_SECONDS_MAX):
            await partition.wait_committed(appended.last_offset + 1, appended.leader_epoch)
    except TimeoutError:
        raise ProtocolError(
            ErrorCode.REQUEST_TIMED_OUT, f"the replicas of '{partition.topic}' did not respond"
        ) from None
