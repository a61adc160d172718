"""Finds the topics and their settings in Kafka's directories, and detects missing partitions.

This is the first step of converting a stopped Kafka cluster into a backup. A partition's *source*
is the replica whose records are copied.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ottla.core.configs.topic_configs import (
    FOLLOWER_THROTTLED_REPLICAS,
    LEADER_THROTTLED_REPLICAS,
    TOPIC_CONFIGS,
    topic_config_fault,
)
from ottla.core.identifiers import Uuid
from storage.archive.kafka.coordinators import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from storage.archive.kafka.directories import Directory, Unconvertible
from storage.archive.kafka.metadata import (
    BROKER,
    METADATA_TOPIC,
    TOPIC,
    Metadata,
    TopicState,
    read_metadata,
)
from storage.archive.kafka.replicas import (
    PartitionSource,
    Replica,
    choose_source_replica,
    replicas_in,
)

SKIPPED_TOPICS: Final = frozenset({METADATA_TOPIC, "__share_group_state", "__remote_log_metadata"})
_SCHEMAS_TOPIC: Final = "_schemas"
_NAMES_SHOWN_MAX: Final = 10
_DROPPED_SETTING_PREFIXES: Final = (
    *("remote.", "local.retention."),
    *(LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS),
)


@dataclass(frozen=True, slots=True)
class KafkaTopic:
    topic_id: Uuid
    name: str
    sources: Sequence[PartitionSource]
    """The source of each partition, by index."""
    settings: Mapping[str, str]
    replication_factor: int
    leader_epoch_max: int
    is_compacted: bool


class KafkaInventory:
    """The topics and the metadata in Kafka's directories.

    Raises Unconvertible if a partition is missing. `notes` receives what is not carried over.
    """

    def __init__(self, directories: Sequence[Directory], notes: list[str]) -> None:
        self._notes = notes
        self._missing: list[str] = []
        self._cluster_id = directories[0].cluster_id
        replicas_by_topic: dict[str, list[Replica]] = {}
        for replica in replicas_in(directories):
            replicas_by_topic.setdefault(replica.topic, []).append(replica)
        copies = replicas_by_topic.get(METADATA_TOPIC)
        self.metadata = read_metadata(choose_source_replica(copies).replica) if copies else None
        replicas_by_topic = {
            name: replicas
            for name, replicas in replicas_by_topic.items()
            if name not in SKIPPED_TOPICS
        }
        self.topics = (
            self._topics_from_metadata(self.metadata, replicas_by_topic)
            if self.metadata
            else self._topics_from_folders(replicas_by_topic)
        )
        if self._missing:
            raise Unconvertible(
                f"the directories lack {format_names(self._missing)}; give all log.dirs of all "
                "brokers"
            )

    def _topics_from_metadata(
        self, metadata: Metadata, replicas_by_topic: dict[str, list[Replica]]
    ) -> list[KafkaTopic]:
        topics = []
        ids = {state.name: topic_id for topic_id, state in metadata.topics.items()}
        unknown_replicas = {
            replica
            for name, replicas in replicas_by_topic.items()
            for replica in replicas
            if name not in ids or replica.topic_id not in (None, ids[name])
        }
        if unknown_replicas:
            paths = format_names([str(replica.path) for replica in unknown_replicas])
            self._notes.append(f"Folders of topics that Kafka's metadata does not have: {paths}.")
        defaults = metadata.configs.get((BROKER, ""), {})
        for name, topic_id in sorted(ids.items()):
            if name not in SKIPPED_TOPICS:
                replicas = [
                    replica
                    for replica in replicas_by_topic.get(name, ())
                    if replica not in unknown_replicas
                ]
                settings = metadata.configs.get((TOPIC, name), {})
                if "cleanup.policy" not in settings and "log.cleanup.policy" in defaults:
                    settings = {**settings, "cleanup.policy": defaults["log.cleanup.policy"]}
                state = metadata.topics[topic_id]
                topics.append(self._build_topic(topic_id, state, replicas, settings))
        return topics

    def _topics_from_folders(self, replicas_by_topic: dict[str, list[Replica]]) -> list[KafkaTopic]:
        self._notes.append(
            f"Settings of topics, users, rights and quotas: no directory has {METADATA_TOPIC}. "
            "Nothing shows whether topics, last partitions or newer replicas are missing."
        )
        topics = []
        for name, replicas in sorted(replicas_by_topic.items()):
            ids = {replica.topic_id for replica in replicas if replica.topic_id}
            if len(ids) > 1:
                raise Unconvertible(
                    f"the folders of {name} belong to several topics of this name; give the "
                    f"directory with {METADATA_TOPIC} too, or move the outdated folders away"
                )
            derived = hashlib.sha256(f"{self._cluster_id}/{name}".encode()).digest()[:16]
            topics.append(
                self._build_topic(min(ids, default=derived), TopicState(name), replicas, {})
            )
        return topics

    def _build_topic(
        self,
        topic_id: Uuid,
        state: TopicState,
        replicas: Sequence[Replica],
        settings: Mapping[str, str],
    ) -> KafkaTopic:
        by_index: dict[int, list[Replica]] = {}
        for replica in replicas:
            by_index.setdefault(replica.index, []).append(replica)
        # Without metadata, infer the tiering: only a tiered topic has a checkpointed start offset
        # below its first segment.
        is_tiered = settings.get("remote.storage.enable", "").lower() == "true" or (
            not state.partitions
            and any(
                replica.directory.start_offsets.get(replica.key, replica.first_offset)
                < replica.first_offset
                for replica in replicas
                if replica.directory.stopped_cleanly
            )
        )
        sources = []
        for index in range(max([*state.partitions, *by_index], default=0) + 1):
            candidates, partition_state = by_index.get(index, []), state.partitions.get(index)
            complete_broker_ids = partition_state.complete_replicas if partition_state else []
            if any(
                not complete_broker_ids or replica.directory.node_id in complete_broker_ids
                for replica in candidates
            ):
                sources.append(choose_source_replica(candidates, is_tiered=is_tiered))
            else:
                what = "an in-sync replica of " if candidates else ""
                where = (
                    f" (on broker {' or '.join(map(str, complete_broker_ids))})"
                    if complete_broker_ids
                    else ""
                )
                self._missing.append(f"{what}{state.name}-{index}{where}")
        kept_settings = self._supported_settings(state.name, settings)
        # `cleanup.policy` may come from server.properties, which is not read. A topic that Kafka
        # has compacted must stay compacted, or retention would delete its keys.
        was_compacted = any(replica.key in replica.directory.clean_offsets for replica in replicas)
        if was_compacted and "cleanup.policy" not in kept_settings:
            kept_settings["cleanup.policy"] = "compact"
            if state.name not in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
                self._notes.append(
                    f"The cleanup.policy of {state.name}: it gets compact, as Kafka compacted it."
                )
        if state.name == _SCHEMAS_TOPIC and not state.partitions:  # every registry sets this
            kept_settings.setdefault("cleanup.policy", "compact")
        states = state.partitions.values()
        factors = [len(partition.replicas) for partition in states] or map(len, by_index.values())
        return KafkaTopic(
            topic_id,
            state.name,
            sources,
            kept_settings,
            replication_factor=min(factors, default=1),
            leader_epoch_max=max(
                [
                    0,
                    *(partition.leader_epoch for partition in states),
                    *(r.leader_epoch_max for r in replicas),
                ]
            ),
            is_compacted="compact" in kept_settings.get("cleanup.policy", ""),
        )

    def _supported_settings(self, topic: str, settings: Mapping[str, str]) -> dict[str, str]:
        dropped = {
            # The value of an unknown setting may be a password.
            name: f"{name}={value}" if name in TOPIC_CONFIGS else name
            for name, value in settings.items()
            if name.startswith(_DROPPED_SETTING_PREFIXES) or topic_config_fault(name, value)
        }
        if dropped:
            self._notes.append(f"Settings of {topic}: {', '.join(sorted(dropped.values()))}.")
        return {name: value for name, value in settings.items() if name not in dropped}


def format_names(names: Collection[str]) -> str:
    more = len(names) - _NAMES_SHOWN_MAX
    return ", ".join(sorted(names)[:_NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")
