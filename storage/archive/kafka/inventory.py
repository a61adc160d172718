"""Finds the topics in Kafka's directories and their settings, and checks that nothing
is missing."""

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
from storage.archive.kafka.replicas import Replica, Source, choose, replicas_in

LEFT_OUT: Final = frozenset({METADATA_TOPIC, "__share_group_state", "__remote_log_metadata"})
_SCHEMAS_TOPIC: Final = "_schemas"
_NAMES_SHOWN: Final = 10
_OF_KAFKAS_BROKERS: Final = (
    *("remote.", "local.retention."),
    *(LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS),
)


@dataclass(frozen=True, slots=True)
class KafkaTopic:
    topic_id: Uuid
    name: str
    sources: Sequence[Source]
    """The source of each partition, by index."""
    settings: Mapping[str, str]
    replication_factor: int
    leader_epoch_max: int
    is_compacted: bool


class Inventory:
    """The topics and the metadata in Kafka's directories.

    Raises Unconvertible if a partition is missing. `notes` receives what is not carried over.
    """

    def __init__(self, directories: Sequence[Directory], notes: list[str]) -> None:
        self._notes = notes
        self._missing: list[str] = []
        self._cluster_id = directories[0].cluster_id
        found: dict[str, list[Replica]] = {}
        for replica in replicas_in(directories):
            found.setdefault(replica.topic, []).append(replica)
        copies = found.get(METADATA_TOPIC)
        self.metadata = read_metadata(choose(copies).replica) if copies else None
        found = {name: replicas for name, replicas in found.items() if name not in LEFT_OUT}
        self.topics = self._known(self.metadata, found) if self.metadata else self._guessed(found)
        if self._missing:
            raise Unconvertible(
                f"the directories lack {listed(self._missing)}; give all log.dirs of all brokers"
            )

    def _known(self, metadata: Metadata, found: dict[str, list[Replica]]) -> list[KafkaTopic]:
        topics = []
        ids = {state.name: topic_id for topic_id, state in metadata.topics.items()}
        unknown = {
            one
            for name, replicas in found.items()
            for one in replicas
            if name not in ids or one.topic_id not in (None, ids[name])
        }
        if unknown:
            paths = listed([str(one.path) for one in unknown])
            self._notes.append(f"Folders of topics that Kafka's metadata does not have: {paths}.")
        defaults = metadata.configs.get((BROKER, ""), {})
        for name, topic_id in sorted(ids.items()):
            if name not in LEFT_OUT:
                replicas = [one for one in found.get(name, ()) if one not in unknown]
                settings = metadata.configs.get((TOPIC, name), {})
                if "cleanup.policy" not in settings and "log.cleanup.policy" in defaults:
                    settings = {**settings, "cleanup.policy": defaults["log.cleanup.policy"]}
                state = metadata.topics[topic_id]
                topics.append(self._topic(topic_id, state, replicas, settings))
        return topics

    def _guessed(self, found: dict[str, list[Replica]]) -> list[KafkaTopic]:
        self._notes.append(
            f"Settings of topics, users, rights and quotas: no directory has {METADATA_TOPIC}. "
            "Nothing shows whether topics, last partitions or newer replicas are missing."
        )
        topics = []
        for name, replicas in sorted(found.items()):
            ids = {one.topic_id for one in replicas if one.topic_id}
            if len(ids) > 1:
                raise Unconvertible(
                    f"the folders of {name} belong to several topics of this name; give the "
                    f"directory with {METADATA_TOPIC} too, or move the outdated folders away"
                )
            derived = hashlib.sha256(f"{self._cluster_id}/{name}".encode()).digest()[:16]
            topics.append(self._topic(min(ids, default=derived), TopicState(name), replicas, {}))
        return topics

    def _topic(
        self,
        topic_id: Uuid,
        state: TopicState,
        replicas: Sequence[Replica],
        settings: Mapping[str, str],
    ) -> KafkaTopic:
        by_index: dict[int, list[Replica]] = {}
        for one in replicas:
            by_index.setdefault(one.index, []).append(one)
        # Kafka notes a start below the first segment only for a tiered topic.
        is_tiered = settings.get("remote.storage.enable", "").lower() == "true" or (
            not state.partitions
            and any(
                one.directory.start_offsets.get(one.key, one.first_offset) < one.first_offset
                for one in replicas
                if one.directory.stopped_cleanly
            )
        )
        sources = []
        for index in range(max([*state.partitions, *by_index], default=0) + 1):
            given, known = by_index.get(index, []), state.partitions.get(index)
            wanted = known.complete_replicas if known else []
            if any(not wanted or one.directory.node_id in wanted for one in given):
                sources.append(choose(given, is_tiered=is_tiered))
            else:
                what = "an in-sync replica of " if given else ""
                where = f" (on broker {' or '.join(map(str, wanted))})" if wanted else ""
                self._missing.append(f"{what}{state.name}-{index}{where}")
        kept = self._settings(state.name, settings)
        # The policy may come from server.properties. Without it, retention would delete the keys.
        was_compacted = any(one.key in one.directory.clean_offsets for one in replicas)
        if was_compacted and "cleanup.policy" not in kept:
            kept["cleanup.policy"] = "compact"
            if state.name not in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
                self._notes.append(
                    f"The cleanup.policy of {state.name}: it gets compact, as Kafka compacted it."
                )
        if state.name == _SCHEMAS_TOPIC and not state.partitions:  # every registry sets this
            kept.setdefault("cleanup.policy", "compact")
        states = state.partitions.values()
        factors = [len(one.replicas) for one in states] or map(len, by_index.values())
        return KafkaTopic(
            topic_id,
            state.name,
            sources,
            kept,
            replication_factor=min(factors, default=1),
            leader_epoch_max=max(
                [0, *(one.leader_epoch for one in states), *(r.leader_epoch_max for r in replicas)]
            ),
            is_compacted="compact" in kept.get("cleanup.policy", ""),
        )

    def _settings(self, topic: str, settings: Mapping[str, str]) -> dict[str, str]:
        dropped = {
            # The value of an unknown setting may be a password.
            name: f"{name}={value}" if name in TOPIC_CONFIGS else name
            for name, value in settings.items()
            if name.startswith(_OF_KAFKAS_BROKERS) or topic_config_fault(name, value)
        }
        if dropped:
            self._notes.append(f"Settings of {topic}: {', '.join(sorted(dropped.values()))}.")
        return {name: value for name, value in settings.items() if name not in dropped}


def listed(names: Collection[str]) -> str:
    more = len(names) - _NAMES_SHOWN
    return ", ".join(sorted(names)[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
