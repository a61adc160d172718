"""Decides which topics a restore creates, and fits them to this cluster. Pure.

A topic is restored in one of two ways. With `is_download`, the brokers copy its records to their
disks. Otherwise the records stay in the archive, and the topic becomes tiered.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from broker.archive.cuts import TRANSACTION_STATE_TOPIC
from broker.archive.notes import OperatorNotes
from broker.archive.points.topic_defaults import BUILT_IN_DEFAULTS, restored_topic_settings
from broker.control.requests import TopicToRestore
from controller.metadata.state import INTERNAL_TOPICS, MIN_INSYNC_REPLICAS
from ottla.core.configs.topic_configs import (
    FOLLOWER_THROTTLED_REPLICAS,
    LEADER_THROTTLED_REPLICAS,
    REMOTE_STORAGE_ENABLE,
    is_tiered,
)
from ottla.core.identifiers import Uuid
from storage.generated.archive_pb2 import Manifest, Topic
from storage.process.slicing import paced

LEADER_EPOCH_MARGIN: Final = 1_000
"""How far a restore raises the leader epoch. Clients that outlive the old cluster may have seen
later epochs than the restore point has.
"""
_TIERING_SETTING_PREFIXES: Final = ("local.retention.", "remote.log.")


def note_topics_without_backup(manifest: Manifest, notes: OperatorNotes) -> None:
    """Name the topics that the cluster had at the restore point, and did not back up.

    Below metadata.version 32, a manifest lists such a topic only if it is tiered.
    """
    tiered = (topic.name for topic in paced(manifest.topics) if not topic.is_backed_up)
    for name in paced([*manifest.topics_without_backup, *tiered]):
        if name != TRANSACTION_STATE_TOPIC:
            notes.add("Left out, since their backup was turned off: {}.", name)


def plan_topic(
    source: Topic,
    *,
    name: str,
    topic_id: Uuid,
    manifest_key: str,
    is_download: bool,
    broker_count: int,
    defaults: Mapping[str, str],
    notes: OperatorNotes,
    old_defaults: Mapping[str, str] = BUILT_IN_DEFAULTS,
    factor_min: int = 1,
) -> TopicToRestore:
    """Plan one restored topic, fitted to this cluster.

    `defaults` are the settings that topics of this cluster have unless they set their own.
    `old_defaults` are the defaults of the source's cluster, as far as they are known.
    `factor_min` is the topic policy's least replication factor. It only adds a note, because a
    policy must not prevent a recovery.
    """
    configs = dict(source.settings)
    if name not in INTERNAL_TOPICS:  # their coordinators set what they need
        configs = restored_topic_settings(
            source,
            name=name,
            old=old_defaults,
            new=defaults,
            has_all_replicas=source.replication_factor <= broker_count,
            notes=notes,
        )
    for key in (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS):
        if configs.pop(key, None):
            notes.add("The throttles of replication are dropped: {}.", name)
    if source.is_mirrored:
        notes.add(
            "These topics were mirrored. They return writable and without their link, and their "
            "last transactions may not be whole: {}.",
            name,
        )
    factor = max(1, min(source.replication_factor, broker_count))
    if factor < source.replication_factor:
        notes.add(f"The replication factor is lowered to {factor}: {{}}.", name)
    if factor < factor_min:
        notes.add(f"The topic policy asks for {factor_min} replicas. These have fewer: {{}}.", name)
    if int(configs.get(MIN_INSYNC_REPLICAS, 1)) > factor and factor < source.replication_factor:
        configs[MIN_INSYNC_REPLICAS] = str(factor)
        notes.add(f"{MIN_INSYNC_REPLICAS} is lowered to {factor}: {{}}.", name)
    is_empty = not any(partition.extents for partition in source.partitions)
    is_download = is_download or is_empty or source.is_compacted or source.name in INTERNAL_TOPICS
    if not is_download and not is_tiered(configs):
        configs = {
            key: value
            for key, value in configs.items()
            if not key.startswith(_TIERING_SETTING_PREFIXES)
        }
        configs[REMOTE_STORAGE_ENABLE] = "true"
        notes.add("Old records stay in the archive, so these topics become tiered: {}.", name)
    return TopicToRestore(
        name=name,
        topic_id=topic_id,
        partition_count=len(source.partitions),
        replication_factor=factor,
        configs=configs,
        leader_epoch=max(source.leader_epoch_max, 0) + LEADER_EPOCH_MARGIN,
        manifest_key=manifest_key,
        source_topic_id=source.topic_id,
        is_download=is_download,
    )
