"""Decisions about the archive. They raise UNSUPPORTED_VERSION below `metadata.version` 27.

The *archive* is the folder or bucket with the cluster's backups and tiered records. The *head* is
the latest committed manifest. The controller orders the commits, so the object store needs no
compare-and-set.

A partition's *floor* is the offset below which DeleteRecords has deleted its tiered records. A
*restore* marks a topic whose replicas are filled (*seeded*) from a manifest.

The metadata stores only these facts about the archive:

    the head      which manifest is committed
    floors        what DeleteRecords has deleted of tiered partitions. They only rise
    restores      (none) ──restore──▶ seeding ──finish──▶ finished ──release──▶ (none)

A deleted topic keeps its floors and its restore for as long as it can be undeleted.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controller.decisions.decision import Decision
from controller.decisions.deletion_commands import delete_topics
from controller.decisions.topic_commands import create_topics
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import level_too_low_message
from controller.metadata.state import (
    ArchiveHead,
    ClusterState,
    PartitionsChanged,
    ProducerIdsAllocated,
    Record,
    RestoreReleased,
    TieredLogStartOffset,
    TopicRestore,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level

OBJECT_KEY_BYTES_MAX: Final = 1024
"""The longest key of an object in S3, GCS and Azure."""
LEADER_EPOCH_MAX: Final = 1 << 30
RESTORED_PRODUCER_ID_MAX: Final = 1 << 62
"""The exclusive limits of a restore's leader epochs and producer ids. Half of each range stays free
for the restored cluster.
"""


def check_archive_supported(state: ClusterState) -> None:
    """Raise UNSUPPORTED_VERSION if the cluster's `metadata.version` is too low for an archive."""
    if (fault := level_too_low_message(state, Level.ARCHIVE, "an archive needs")) is not None:
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)


def commit_manifest(state: ClusterState, command: pb.CommitManifest) -> Decision:
    """Make a manifest the head of the archive.

    Raises INVALID_UPDATE_VERSION unless the manifest was written as the successor of the current
    head, or already is the head.
    """
    check_archive_supported(state)
    # A generation is the sequence number of a manifest.
    head = ArchiveHead(command.head.generation, _validated_object_key(command.head.manifest_key))
    if head == state.archive_head:
        return Decision(pb.Result())
    generation = 0 if state.archive_head is None else state.archive_head.generation
    if not generation == command.previous_generation < head.generation:
        raise ProtocolError(
            ErrorCode.INVALID_UPDATE_VERSION,
            f"manifest {head.generation} follows {command.previous_generation}, but manifest "
            f"{generation} is committed",
        )
    return Decision(pb.Result(), [head])


def raise_archive_floors(state: ClusterState, command: pb.RaiseArchiveFloors) -> Decision:
    """Raise the floors of partitions. Floors that are not higher, or whose topic is purged, are
    ignored.
    """
    check_archive_supported(state)
    raised: dict[tuple[Uuid, int], int] = {}
    for floor in command.floors:
        key = (floor.topic_id, floor.index)
        topic = state.topics.get(floor.topic_id)
        partitions = topic.partitions if topic else state.deleted_partitions.get(floor.topic_id, ())
        is_higher = floor.offset > raised.get(key, state.archive_floors.get(key, 0))
        if is_higher and 0 <= floor.index < len(partitions):
            raised[key] = floor.offset
    return Decision(
        pb.Result(), [TieredLogStartOffset(*key, offset) for key, offset in raised.items()]
    )


def restore_topics(state: ClusterState, command: pb.RestoreTopics) -> Decision:
    """Create all topics with their restores, or none. A repeated command changes nothing.

    Raises the errors that `create_topics` and `delete_topics` report for a topic.
    """
    check_archive_supported(state)
    if len(command.sources) != len(command.creation.topics):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "each restored topic needs one source")
    _check_in_range("next producer id", command.next_producer_id, RESTORED_PRODUCER_ID_MAX)
    records = _internal_topic_delete_records(state, command)
    if records:
        state = state.copy()
        for record in records:
            state.replay(record)
    records += _new_restores(state, command)
    create_command = pb.CreateTopics()
    create_command.CopyFrom(command.creation)
    create_command.validate_only = False  # so that validating a repeated command also succeeds
    creation = create_topics(state, create_command)
    _raise_topic_errors(creation.result)
    if command.creation.validate_only:
        return Decision(creation.result)
    if command.next_producer_id > state.next_producer_id:
        records.append(ProducerIdsAllocated(command.next_producer_id))
    leader_epochs = {
        topic.topic_id: source.leader_epoch
        for topic, source in zip(command.creation.topics, command.sources, strict=True)
    }
    for record in creation.records:
        if isinstance(record, PartitionsChanged):
            epoch = leader_epochs[record.topic_id]
            partitions = tuple(
                replace(partition, leader_epoch=epoch) for partition in record.partitions
            )
            records.append(PartitionsChanged(record.topic_id, partitions))
        else:
            records.append(record)
    return Decision(creation.result, records)


def _internal_topic_delete_records(state: ClusterState, command: pb.RestoreTopics) -> list[Record]:
    """Return the records that delete the internal topics which the restore replaces.

    Any client that looks for a coordinator creates an internal topic, even in an empty cluster. The
    restore of a whole cluster must create the archived internal topic under the same name, with its
    original topic id. It therefore deletes the existing topic, which can be undeleted.
    """
    deletion = pb.DeleteTopics(
        timestamp_ms=command.deletion.timestamp_ms, undelete_ms=command.deletion.undelete_ms
    )
    for topic, source in zip(command.creation.topics, command.sources, strict=True):
        existing = state.topic_named(topic.name)
        if existing is None or not existing.internal or existing.topic_id in state.restores:
            continue
        # Delete it only if the restored topic keeps its archived id, and that id differs.
        if existing.topic_id != topic.topic_id == source.source_topic_id:
            deletion.topics.add(topic_id=existing.topic_id)
    if not deletion.topics:
        return []
    decision = delete_topics(state, deletion)
    _raise_topic_errors(decision.result)
    return decision.records


def _raise_topic_errors(result: pb.Result) -> None:
    for topic in result.topics:
        if topic.error_code:
            raise ProtocolError(
                ErrorCode(topic.error_code), f"cannot restore '{topic.name}': {topic.message}"
            )


def _new_restores(state: ClusterState, command: pb.RestoreTopics) -> Iterator[TopicRestore]:
    """Yield the restore of each topic that does not exist yet.

    Raises TOPIC_ALREADY_EXISTS if a topic's id is in use, unless the same restore created that
    topic.
    """
    for topic, source in zip(command.creation.topics, command.sources, strict=True):
        _check_in_range("first leader epoch", source.leader_epoch, LEADER_EPOCH_MAX)
        key = _validated_object_key(source.manifest_key)
        restore = TopicRestore(topic.topic_id, key, source.source_topic_id, source.is_download)
        existing = state.topics.get(topic.topic_id) or state.deleted_topics.get(topic.topic_id)
        if existing is None:
            yield restore
        elif topic.topic_id not in state.topics:
            raise ProtocolError(
                ErrorCode.TOPIC_ALREADY_EXISTS,
                f"cannot restore '{topic.name}': the deleted topic '{existing.name}' has its id; "
                "restore it alone, or into a new cluster",
            )
        elif state.restores.get(topic.topic_id) not in (restore, _as_finished(restore)):
            raise ProtocolError(
                ErrorCode.TOPIC_ALREADY_EXISTS,
                f"cannot restore '{topic.name}': topic '{existing.name}' already exists",
            )


def finish_restores(state: ClusterState, command: pb.RestoredTopics) -> Decision:
    """Mark restores as finished.

    A topic without a restore is ignored, since the topic may have been purged or its restore
    removed.
    """
    check_archive_supported(state)
    restores = _named_restores(state, command)
    return Decision(
        pb.Result(), [_as_finished(restore) for restore in restores if not restore.is_finished]
    )


def release_restores(state: ClusterState, command: pb.RestoredTopics) -> Decision:
    """Remove finished restores from the metadata.

    Raises INVALID_REQUEST if a restore is not finished, because its replicas would begin without
    records.
    """
    check_archive_supported(state)
    restores = _named_restores(state, command)
    for restore in restores:
        if not restore.is_finished:
            topic = state.topics.get(restore.topic_id) or state.deleted_topics[restore.topic_id]
            raise unfinished_restore_error(topic.name)
    return Decision(pb.Result(), [RestoreReleased(restore.topic_id) for restore in restores])


def unfinished_restore_error(name: str) -> ProtocolError:
    return ProtocolError(
        ErrorCode.INVALID_REQUEST,
        f"the restore of '{name}' is not finished: wait until 'ottla backup status' shows that it "
        "is",
    )


def _named_restores(state: ClusterState, command: pb.RestoredTopics) -> list[TopicRestore]:
    topic_ids = dict.fromkeys(command.topic_ids)
    return [state.restores[topic_id] for topic_id in topic_ids if topic_id in state.restores]


def _as_finished(restore: TopicRestore) -> TopicRestore:
    return replace(restore, is_finished=True)


def _validated_object_key(key: str) -> str:
    if not 0 < len(key.encode()) <= OBJECT_KEY_BYTES_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the key of a manifest has 1 to {OBJECT_KEY_BYTES_MAX} bytes",
        )
    return key


def _check_in_range(name: str, value: int, limit: int) -> None:
    if not 0 <= value < limit:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the {name} of a restore is {value}, and must be from 0 to {limit - 1}",
        )
