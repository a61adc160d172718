"""The registry of the share partitions that are loaded in this broker's memory.

A *share partition* is one partition as one share group (KIP-932) consumes it. The partition's
leader loads it at the first fetch. The registry also caches each group's settings (its *rules*),
and keeps the counters for metrics.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from broker.shares.delivery.machine import RecordCounts
from broker.shares.delivery.partition import SharePartition
from broker.shares.delivery.rules import ShareGroupRules, group_rules
from broker.shares.delivery.settings import ShareSettings
from broker.shares.state.interfaces import DeadLetters, SharePartitionKey, ShareStates
from controller.metadata.state import GROUP
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.control.metadata_cache import MetadataCache, MetadataDelta
lazy from broker.replication.manager import ReplicaManager

PARTITIONS_MAX: Final = 50_000
UNUSED_COUNTS_MAX: Final = 1_000
"""How many (group, topic) pairs keep their metric counters after their last partition was unloaded.
"""


class LoadedSharePartitions:
    """The loaded share partitions. Each one unloads itself by calling `forget`."""

    def __init__(
        self,
        replicas: ReplicaManager,
        metadata: MetadataCache,
        states: ShareStates,
        dead_letters: DeadLetters,
        settings: ShareSettings,
        clock: Clock,
    ) -> None:
        self.states = states
        self.dead_letters = dead_letters
        self.clock = clock
        self.by_group: dict[str, dict[SharePartitionKey, SharePartition]] = {}
        self.counts: dict[tuple[str, str], RecordCounts] = {}
        """The counts of records, by group id and topic name."""
        self._replicas = replicas
        self._metadata = metadata
        self._settings = settings
        self._size = 0
        # The number of loaded share partitions, by group id and topic name.
        self._sizes: Counter[tuple[str, str]] = Counter()
        self._unused_counts: dict[tuple[str, str], None] = {}  # the oldest first
        self._rules: dict[str, ShareGroupRules] = {}  # only of groups in `by_group`
        self.version = 0
        """Counts the metadata changes that may affect access, such as new ACLs.

        After such a change, each share session must check all its partitions again.
        """
        metadata.subscribe(self._on_metadata)

    def _on_metadata(self, delta: MetadataDelta) -> None:
        self._rules.clear()
        if delta.acls or delta.accounts or delta.configs or delta.deleted or delta.snapshot:
            self.version += 1

    def find(self, key: SharePartitionKey) -> SharePartition | None:
        """Return a share partition, or None if it is not loaded.

        Raises ProtocolError unless this broker leads the partition.
        """
        partition = self.by_group.get(key.group_id, {}).get(key)
        if partition is not None and partition.check_still_open():
            return partition
        self._replicas.partition_by_id(key.topic_id, key.index).serving.check_leader(-1)
        return None

    def load(self, key: SharePartitionKey) -> SharePartition:
        """Return the share partition, which may still be loading.

        Raises ProtocolError unless this broker leads the partition, or if too many are loaded.
        """
        partition = self.find(key)
        if partition is None:
            if self._size >= PARTITIONS_MAX:
                raise ProtocolError(
                    ErrorCode.UNKNOWN_SERVER_ERROR,
                    f"the broker serves its limit of {PARTITIONS_MAX} share partitions",
                )
            replica = self._replicas.partition_by_id(key.topic_id, key.index)
            partition = SharePartition(key, replica, self)
            self.by_group.setdefault(key.group_id, {})[key] = partition
            self._size += 1
            self._sizes[_group_and_topic(partition)] += 1
            self._unused_counts.pop(_group_and_topic(partition), None)
        return partition

    def forget(self, partition: SharePartition) -> None:
        """Remove a closed share partition.

        Its metric counters stay for a while (UNUSED_COUNTS_MAX).
        """
        group_id, names = partition.key.group_id, _group_and_topic(partition)
        del self.by_group[group_id][partition.key]
        if not self.by_group[group_id]:
            del self.by_group[group_id]
            self._rules.pop(group_id, None)
        self._size -= 1
        self._sizes[names] -= 1
        if not self._sizes[names]:
            del self._sizes[names]
            if names in self.counts:
                self._unused_counts[names] = None
        if len(self._unused_counts) > UNUSED_COUNTS_MAX:
            oldest = next(iter(self._unused_counts))
            del self._unused_counts[oldest], self.counts[oldest]

    def record_counters_of(self, partition: SharePartition) -> RecordCounts:
        return self.counts.setdefault(_group_and_topic(partition), RecordCounts())

    def rules(self, group_id: str) -> ShareGroupRules:
        rules = self._rules.get(group_id)
        if rules is None:
            rules = group_rules(
                self._settings,
                self._metadata.state.configs.get((GROUP, group_id), {}),
                has_dead_letters=self.dead_letters.is_enabled(group_id),
            )
            if group_id in self.by_group:
                self._rules[group_id] = rules
        return rules

    def close(self) -> None:
        for partition in [
            partition for group in self.by_group.values() for partition in group.values()
        ]:
            partition.close(ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the broker stops"))


def _group_and_topic(partition: SharePartition) -> tuple[str, str]:
    return partition.key.group_id, partition.replica.topic
