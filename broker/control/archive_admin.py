"""Asks the controller to change the metadata about the archive.

The *archive* is the folder or bucket with the cluster's backups and tiered records. Manifests are
numbered by *generation*. The *head* is the latest committed manifest. A topic's *restore* is the
metadata entry which says that the topic is filled from a manifest.
controller/decisions/archive_commands.py executes the commands.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from broker.control.admin import LOCAL_METADATA_WAIT_MS
from broker.control.commands import COMMAND_ITEMS_MAX, CommandSender, split_for_commands
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import TopicToRestore
from controller.decisions.topic_commands import PARTITIONS_PER_COMMAND_MAX
from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced

COMMAND_TIMEOUT_MS: Final = 15_000


class ArchiveAdmin:
    """Sends the commands about the archive to the controller.

    Every call may be repeated. When a call returns, this broker has applied the change, unless it
    is cut off from the controller.

    Every call raises UNSUPPORTED_VERSION if `metadata.version` is below 27, and REQUEST_TIMED_OUT
    if the outcome is unknown.
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def commit(self, generation: int, manifest_key: str) -> None:
        """Make this manifest the head, provided that the current head is the preceding generation.

        Raises INVALID_UPDATE_VERSION if the head is another manifest. The error does not prove that
        the commit failed: if the response to the first attempt was lost, that attempt may have
        succeeded, and a later manifest may have replaced this one since.
        """
        message = pb.CommitManifest(
            head=pb.ArchiveHead(generation=generation, manifest_key=manifest_key),
            previous_generation=generation - 1,
        )
        await self._execute(
            pb.Command(commit_manifest=message), COMMAND_TIMEOUT_MS, on_all_brokers=False
        )

    async def delete_before(
        self, floors: Mapping[tuple[Uuid, int], int], timeout_ms: int = COMMAND_TIMEOUT_MS
    ) -> None:
        """Raise the offsets below which the archived records of partitions count as deleted.

        The keys of `floors` are a topic id and a partition index.
        """
        for part in split_for_commands([*floors.items()]):
            message = pb.RaiseArchiveFloors()
            for (topic_id, index), offset in part:
                message.floors.add(topic_id=topic_id, index=index, offset=offset)
            await self._execute(pb.Command(raise_archive_floors=message), timeout_ms)

    async def restore_topics(
        self,
        topics: Sequence[TopicToRestore],
        next_producer_id: int,
        *,
        validate_only: bool = False,
    ) -> None:
        """Create topics that are filled from the archive. The error codes are those of
        CreateTopics.

        If one topic is refused, all are refused. Many topics need several commands, which are all
        validated first. After a failure between two commands, a repeated call continues the work.
        """
        parts = [_restore_message(part, next_producer_id) for part in _split_into_commands(topics)]
        for is_validation in (True,) if validate_only else (True, False):
            for message in parts:
                message.creation.validate_only = is_validation
                await self._execute(pb.Command(restore_topics=message), COMMAND_TIMEOUT_MS)

    async def finish_restores(self, topic_ids: Sequence[Uuid]) -> None:
        """Mark the restores of these topics as finished."""
        for part in split_for_commands(topic_ids):
            message = pb.RestoredTopics(topic_ids=part)
            await self._execute(pb.Command(finish_restores=message), COMMAND_TIMEOUT_MS)

    async def release(self, topic_ids: Sequence[Uuid]) -> None:
        """Remove the topics' restore entries, so that retention applies to the topics.

        Raises INVALID_REQUEST if a restore is not finished.
        """
        for part in split_for_commands(topic_ids):
            message = pb.RestoredTopics(topic_ids=part)
            await self._execute(pb.Command(release_restores=message), COMMAND_TIMEOUT_MS)

    async def _execute(
        self, command: pb.Command, timeout_ms: int, *, on_all_brokers: bool = True
    ) -> None:
        outcome = await self._commands.execute(command, timeout_ms, wait_for_brokers=on_all_brokers)
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)


def _split_into_commands(topics: Sequence[TopicToRestore]) -> Iterator[list[TopicToRestore]]:
    """Split the topics into one or more parts, each within the limits of one command."""
    part: list[TopicToRestore] = []
    partition_count = 0
    for topic in topics:
        partition_count += topic.partition_count
        if part and (
            partition_count > PARTITIONS_PER_COMMAND_MAX or len(part) == COMMAND_ITEMS_MAX
        ):
            yield part
            part, partition_count = [], topic.partition_count
        part.append(topic)
    yield part


def _restore_message(topics: Sequence[TopicToRestore], next_producer_id: int) -> pb.RestoreTopics:
    message = pb.RestoreTopics(next_producer_id=next_producer_id)
    for topic in paced(topics):
        message.creation.topics.add(
            name=topic.name,
            topic_id=topic.topic_id,
            partition_count=topic.partition_count,
            replication_factor=topic.replication_factor,
            configs=topic.configs,
        )
        message.sources.add(
            manifest_key=topic.manifest_key,
            source_topic_id=topic.source_topic_id,
            is_download=topic.is_download,
            leader_epoch=topic.leader_epoch,
        )
    return message
