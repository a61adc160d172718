"""Sends the controller the commands that change links and mirrored topics.

The controller applies the commands in controller/decisions/mirror_commands.py. Each stored link and
mirrored topic has a *revision*. A change is a compare-and-set: it fails if the stored revision
differs from the one in the command.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import Final

from broker.control.admin import LOCAL_METADATA_WAIT_MS
from broker.control.commands import CommandSender
from broker.control.metadata_cache import MetadataCache
from controller.decisions.topic_commands import PARTITIONS_PER_COMMAND_MAX
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import mirror_link_message, mirrored_topic_message
from controller.metadata.mirror_state import MirroredTopic, MirrorLink
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid, random_uuid
from storage.process.slicing import Work, paced

TIMEOUT_MS: Final = 15_000
TOPICS_PER_COMMAND_MAX: Final = 200
"""The most topics in a command that contains the settings of each topic."""


@dataclass(frozen=True, slots=True)
class NewMirroredTopic:
    """A mirrored topic to create."""

    name: str
    source_topic_id: Uuid
    partition_count: int
    replication_factor: int = -1
    """The replication factor, or -1 for the cluster's default."""
    configs: Mapping[str, str] = field(default_factory=dict)
    leader_epoch: int = 0
    notes: Mapping[str, str] = field(default_factory=dict)
    """The initial `notes` of the topic's mirror state in the metadata."""
    replaces: Uuid | None = None
    """The id of the stopped, promoted or ordinary topic that already has this name."""
    aside_name: str = ""
    """The replaced topic stays under this name, without retention. If the name is empty, the
    replaced topic is deleted.
    """


@dataclass(frozen=True, slots=True)
class TopicUpdate:
    """A change of the partition count or the settings of a mirrored topic."""

    topic_id: Uuid
    partition_count: int = 0
    configs: Mapping[str, str] | None = None
    """All settings that the link owns, or None to leave the settings unchanged."""
    leader_epoch: int = 0
    """The leader epoch of added partitions."""


class MirrorAdmin:
    """Sends the commands that change mirrors to the controller.

    When a call returns, all live brokers have applied the change, except for very slow brokers. All
    methods raise ProtocolError, with REQUEST_TIMED_OUT if the outcome is unknown.
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache
        self._rng = random.SystemRandom()

    async def put_link(self, link: MirrorLink) -> None:
        """Create the link if its revision is 0.

        Otherwise replace the stored link, provided that the two revisions match.
        """
        await self.change_topics((), link=link)

    async def delete_link(self, name: str) -> None:
        command = pb.Command(delete_mirror_link=pb.DeleteMirrorLink(name=name))
        await self._execute(command, done_if=ErrorCode.RESOURCE_NOT_FOUND)

    async def change_topics(
        self,
        topics: Sequence[MirroredTopic],
        leader_epoch_min: int = 0,
        *,
        link: MirrorLink | None = None,
        retained: Sequence[Uuid] = (),
    ) -> None:
        """Replace the mirror state of all `topics`, or change none and raise
        INVALID_UPDATE_VERSION.

        An entry with revision 0 *adopts* an ordinary topic, which turns it into a mirrored one. For
        the topics whose ids are in `retained`, deletion by age is switched off.
        """
        message = pb.ChangeMirror(
            link=None if link is None else mirror_link_message(link),
            # `Work` and `paced` let this long loop yield to the event loop.
            topics=await Work(lambda: [mirrored_topic_message(topic) for topic in paced(topics)]),
            leader_epoch_min=leader_epoch_min,
            retained_topic_ids=retained,
        )
        await self._execute(pb.Command(change_mirror=message))

    async def create_topics(
        self, link_name: str, topics: Sequence[NewMirroredTopic]
    ) -> dict[str, ProtocolError]:
        """Create mirrored topics. Return the errors of the refused topics, by name."""
        errors: dict[str, ProtocolError] = {}
        for part in _split_into_commands(topics):
            message = pb.CreateMirroredTopics(
                link=link_name,
                replaced_topic_id=part[0].replaces or b"",
                aside_name=part[0].aside_name,
            )
            for new_topic in part:
                message.creation.topics.add(
                    name=new_topic.name,
                    topic_id=random_uuid(self._rng),
                    partition_count=new_topic.partition_count,
                    replication_factor=new_topic.replication_factor,
                    configs=new_topic.configs,
                )
                message.sources.add(
                    topic_id=new_topic.source_topic_id,
                    leader_epoch=new_topic.leader_epoch,
                    notes=new_topic.notes,
                )
            result = await self._execute(pb.Command(create_mirrored_topics=message))
            errors.update((topic.name, error) for topic, error in _refused_topics(result))
        return errors

    async def follow(self, topics: Sequence[TopicUpdate]) -> dict[Uuid, ProtocolError]:
        """Update the partition counts and settings of mirrored topics to match the source.

        Return the errors, by topic id.
        """
        errors: dict[Uuid, ProtocolError] = {}
        for chunk in batched(topics, TOPICS_PER_COMMAND_MAX):
            message = pb.FollowTopics()
            for change in chunk:
                message.topics.add(
                    topic_id=change.topic_id,
                    partition_count=change.partition_count,
                    leader_epoch=change.leader_epoch,
                    has_configs=change.configs is not None,
                    configs=change.configs,
                )
            result = await self._execute(pb.Command(follow_topics=message))
            errors.update((topic.topic_id, error) for topic, error in _refused_topics(result))
        return errors

    async def _execute(self, command: pb.Command, done_if: ErrorCode | None = None) -> pb.Result:
        """Run the command, and wait briefly until this broker's metadata shows the result."""
        outcome = await self._commands.execute(
            command, TIMEOUT_MS, wait_for_brokers=True, done_if=done_if
        )
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        return outcome.result


def _refused_topics(result: pb.Result) -> Iterator[tuple[pb.TopicResult, ProtocolError]]:
    for topic in result.topics:
        if topic.error_code:
            yield topic, ProtocolError(ErrorCode(topic.error_code), topic.message)


def _split_into_commands(topics: Sequence[NewMirroredTopic]) -> Iterator[list[NewMirroredTopic]]:
    """Split the topics into parts that each stay within the limits of one command."""
    part: list[NewMirroredTopic] = []
    partition_count = 0
    for topic in topics:
        partition_count += topic.partition_count
        is_full = (
            partition_count > PARTITIONS_PER_COMMAND_MAX or len(part) == TOPICS_PER_COMMAND_MAX
        )
        if part and (is_full or topic.replaces or part[0].replaces):
            yield part
            part, partition_count = [], topic.partition_count
        part.append(topic)
    if part:
        yield part
