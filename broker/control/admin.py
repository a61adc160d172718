"""Sends the commands that create, grow, delete and undelete topics to the controller.

A *command* is a request to change the cluster metadata, which the active controller stores in the
Raft log. A deleted topic can be brought back (*undeleted*) until it is *purged*.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from broker.control.commands import CommandOutcome, CommandSender, split_for_commands
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import NewPartitions, NewTopic, TopicResult, TopicToUndelete
from controller.decisions.bounds import check_config_sizes
from controller.decisions.topic_commands import TopicNames
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import finalized_level, replicates_by_default
from controller.metadata.state import MIN_INSYNC_REPLICAS, TOPIC
from ottla.core.configs.config_spec import shown
from ottla.core.configs.topic_configs import (
    canonical_topic_configs,
    effective_topic_configs,
    topic_config_fault,
    topic_defaults,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.definitions import default_min_isr
from ottla.core.identifiers import NIL_UUID, Uuid, random_uuid
from ottla.core.levels import Level
from storage.process.slicing import paced

LOCAL_METADATA_WAIT_MS: Final = 2_000
"""How long a call waits for this broker's own metadata to show a change."""
_NOT_FOUND_CODES: Final = (ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


class TopicAdmin:
    """Creates, grows, deletes and undeletes topics on behalf of this broker's clients.

    Each call returns one result per topic. It returns once every live broker has applied the
    change, or when the timeout expires. This broker has then applied the change too, unless it is
    cut off from the controller.

    `topic_defaults` maps names of topic settings to this node's defaults.
    `default_replication_factor` returns the factor that applies if the controller has none set.
    """

    def __init__(
        self,
        broker_id: int,
        commands: CommandSender,
        cache: MetadataCache,
        topic_defaults: Mapping[str, str],
        default_replication_factor: Callable[[], int],
        rng: random.Random,
    ) -> None:
        self._broker_id = broker_id
        self._commands = commands
        self._cache = cache
        self._topic_defaults = topic_defaults
        self._default_replication_factor = default_replication_factor
        self._rng = rng

    async def create_topics(
        self, topics: Sequence[NewTopic], *, validate_only: bool, timeout_ms: int
    ) -> list[TopicResult]:
        results: list[TopicResult] = []
        command = pb.Command(create_topics=pb.CreateTopics(validate_only=validate_only))
        if replicates_by_default(self._cache.state):
            command.create_topics.default_replication_factor = self._default_replication_factor()
        # Append the topics one by one. A protobuf constructor would copy all of them in one call,
        # and block the event loop meanwhile.
        messages = command.create_topics.topics
        for topic in paced(topics):
            try:
                if topic.undelete is None:
                    message = _new_topic_message(topic, random_uuid(self._rng))
                    self._check_configs(message)
                    messages.append(message)
                else:
                    results.append(
                        await self._undelete(topic.name, topic.undelete, validate_only, timeout_ms)
                    )
            except ProtocolError as error:
                results.append(_failed_topic_result(topic.name, error.code, error.message))
        if not messages:
            return results
        outcome = await self._execute(command, timeout_ms, changes=not validate_only)
        configs_by_topic = {message.name: dict(message.configs) for message in paced(messages)}
        return results + [
            self._to_topic_result(result, configs_by_topic.get(result.name, {}))
            for result in paced(outcome.result.topics)
        ]

    def _check_configs(self, topic: pb.NewTopic) -> None:
        """Raise INVALID_CONFIG for an invalid setting, before the command leaves this broker.

        The metadata log also stores the commands that the controller refuses. An invalid value may
        be a password given by mistake, which must not be stored there.
        """
        for name, value in topic.configs.items():
            if (fault := topic_config_fault(name, value)) is not None:
                # As in the controller, an invalid name is reported before an invalid setting.
                existing_names = self._cache.state.topic_ids
                TopicNames([topic.name] if topic.name in existing_names else []).check_new(
                    topic.name
                )
                raise ProtocolError(ErrorCode.INVALID_CONFIG, fault)

    async def _undelete(
        self, name: str, deleted: TopicToUndelete, validate_only: bool, timeout_ms: int
    ) -> TopicResult:
        message = pb.UndeleteTopic(
            topic_id=deleted.topic_id,
            deleted_name=deleted.deleted_name,
            deleted_by=deleted.deleted_by,
            name=name,
            validate_only=validate_only,
        )
        command = pb.Command(undelete_topic=message)
        outcome = await self._execute(command, timeout_ms, changes=not validate_only)
        configs = self._cache.state.configs.get((TOPIC, name), {})
        return self._to_topic_result(outcome.result.topics[0], configs)

    async def delete_topics(
        self, names: Sequence[str | Uuid], timeout_ms: int, deleted_by: str = ""
    ) -> list[TopicResult]:
        """Delete topics by name or id, and purge deleted topics that are given as NAME/ID.

        If this broker's metadata contains a name, the command carries that topic's id instead. A
        retry therefore never deletes a topic that was created later under the same name.

        `deleted_by` is the principal who may undelete the topics, besides administrators.
        """
        if finalized_level(self._cache.state) < Level.DELETING_PRINCIPALS:
            deleted_by = ""
        results: list[TopicResult] = []
        for part in split_for_commands(names):
            results += await self._delete_topics(part, timeout_ms, deleted_by)
        return results

    async def _delete_topics(
        self, names: Sequence[str | Uuid], timeout_ms: int, deleted_by: str
    ) -> list[TopicResult]:
        """Delete the topics that fit into one command.

        A name whose id is outdated is retried by name.
        """
        topic_ids = self._cache.state.topic_ids
        topics: list[pb.TopicName] = []
        for name in names:
            if not isinstance(name, str):
                topics.append(_topic_reference_by_id(name))
            elif name in topic_ids:
                topics.append(_topic_reference_by_id(topic_ids[name]))
            else:
                topics.append(_topic_reference_by_name(name))
        results = await self._send_delete_command(topics, timeout_ms, deleted_by)
        outdated = [
            position
            for position, name in enumerate(names)
            if isinstance(name, str) and results[position].error_code == ErrorCode.UNKNOWN_TOPIC_ID
        ]
        if outdated:
            # This broker's metadata was outdated: the name belongs to another topic, or to none.
            retried = await self._send_delete_command(
                [_topic_reference_by_name(str(names[position])) for position in outdated],
                timeout_ms,
                deleted_by,
            )
            for position, result in zip(outdated, retried, strict=True):
                results[position] = result
        return [
            TopicResult(
                result.name or (name if isinstance(name, str) else ""),
                ErrorCode(result.error_code),
                result.message or None,
                result.topic_id or NIL_UUID,
                -1,
                -1,
                {},
            )
            for name, result in zip(names, results, strict=True)
        ]

    async def _send_delete_command(
        self, topics: list[pb.TopicName], timeout_ms: int, deleted_by: str
    ) -> list[pb.TopicResult]:
        """Send one command that deletes the topics, and return a result for each.

        If a response is lost, the command is sent again and may find that a topic is already gone.
        A topic that has disappeared since this call began is therefore reported as deleted.
        """
        state = self._cache.state
        ids = (topic.topic_id for topic in topics if topic.topic_id in state.topics)
        deleted_names = {topic_id: state.topics[topic_id].name for topic_id in ids}
        last_deleted_id_before = next(reversed(state.deleted_topics), None)
        command = pb.Command(delete_topics=pb.DeleteTopics(topics=topics, deleted_by=deleted_by))
        outcome = await self._execute(command, timeout_ms, changes=True)
        results = list(outcome.result.topics)
        if not outcome.repeated:
            return results
        # A topic may have been missing from this broker's metadata when the call began. Find such
        # topics among the deletions that the metadata has recorded since then.
        deleted = self._cache.state.deleted_topics.values()
        for topic in takewhile(
            lambda topic: topic.topic_id != last_deleted_id_before, reversed(deleted)
        ):
            deleted_names[topic.topic_id] = topic.name
        by_name = {name: topic_id for topic_id, name in deleted_names.items()}
        for position, result in enumerate(results):
            topic_id = result.topic_id or by_name.get(result.name, b"")
            if result.error_code in _NOT_FOUND_CODES and topic_id in deleted_names:
                results[position] = pb.TopicResult(name=deleted_names[topic_id], topic_id=topic_id)
        return results

    async def create_partitions(
        self, topics: Sequence[NewPartitions], *, validate_only: bool, timeout_ms: int
    ) -> list[TopicResult]:
        command = pb.Command(create_partitions=pb.CreatePartitions(validate_only=validate_only))
        messages = command.create_partitions.topics
        for new in topics:
            message = messages.add(
                name=new.name, count=new.count, assigned=new.assignments is not None
            )
            for replicas in paced(new.assignments or ()):
                message.assignments.add(replicas=replicas)
        outcome = await self._execute(command, timeout_ms, changes=not validate_only)
        # The command was sent again after a lost response.
        if outcome.repeated:
            for requested, result in zip(messages, outcome.result.topics, strict=True):
                topic = self._cache.state.topic_named(requested.name)
                if topic is not None and len(topic.partitions) == requested.count:
                    result.error_code = 0  # an earlier attempt added the partitions
        return [self._to_topic_result(result, {}) for result in paced(outcome.result.topics)]

    async def _execute(
        self, command: pb.Command, timeout_ms: int, *, changes: bool
    ) -> CommandOutcome:
        """Send a command.

        If it `changes` the metadata, also wait until the brokers have applied it.
        """
        outcome = await self._commands.execute(command, timeout_ms, wait_for_brokers=changes)
        if changes:
            with contextlib.suppress(ProtocolError):
                await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        return outcome

    def _to_topic_result(self, result: pb.TopicResult, configs: Mapping[str, str]) -> TopicResult:
        if result.error_code:
            return _failed_topic_result(result.name, ErrorCode(result.error_code), result.message)
        state = self._cache.state
        dynamic = topic_defaults(state.dynamic_broker_configs(self._broker_id))
        derived = {MIN_INSYNC_REPLICAS: str(default_min_isr(result.replication_factor))}
        return TopicResult(
            result.name,
            ErrorCode.NONE,
            None,
            result.topic_id or NIL_UUID,
            result.partition_count,
            result.replication_factor,
            # The active controller's values take precedence over this node's settings file.
            effective_topic_configs(
                configs, dynamic, state.election_defaults(), derived, self._topic_defaults
            ),
        )


def _new_topic_message(topic: NewTopic, topic_id: Uuid) -> pb.NewTopic:
    """Return the message that describes the topic in a CreateTopics command.

    Raises INVALID_REPLICA_ASSIGNMENT if the assignment leaves out partitions. Raises INVALID_CONFIG
    if a setting has no value, or a value that is too long.
    """
    null_keys = [name for name, value in topic.configs.items() if value is None]
    if null_keys:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            f"{shown(null_keys[0])} has no value (null): give it one, or leave the setting out",
        )
    requested_configs = {
        name: value for name, value in paced(topic.configs.items()) if value is not None
    }
    check_config_sizes(
        requested_configs
    )  # Check the sizes first, because a long value takes long to parse.
    configs = canonical_topic_configs(requested_configs)
    assignments = topic.assignments or {}
    if sorted(assignments) != list(range(len(assignments))):
        raise ProtocolError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "partitions should be a consecutive 0-based integer sequence, but the assignment has "
            + shown(str(sorted(assignments))),
        )
    message = pb.NewTopic(
        name=topic.name,
        partition_count=topic.partition_count,
        replication_factor=topic.replication_factor,
        configs=configs,
        topic_id=topic_id,
    )
    for index in paced(range(len(assignments))):
        message.assignments.add(replicas=assignments[index])
    return message


def _topic_reference_by_name(name: str) -> pb.TopicName:
    return pb.TopicName(name=name)


def _topic_reference_by_id(topic_id: Uuid) -> pb.TopicName:
    return pb.TopicName(topic_id=topic_id)


def _failed_topic_result(name: str, code: ErrorCode, message: str | None) -> TopicResult:
    return TopicResult(name, code, message or None, NIL_UUID, -1, -1, {})
