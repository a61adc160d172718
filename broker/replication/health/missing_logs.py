"""Handles replicas whose folder is gone when `ottla topic undelete` restores their topic.

The folder may have been removed by hand or to free a full disk. The replica must not lead with an
empty log, so it creates no log at first:

1. While the replica is in the ISR or among the eligible leader replicas (ELR), the broker reports
   it as damaged. The controller removes it from both, and elects another replica.
2. Once another broker leads, the replica copies the leader's log.
3. If no other broker can lead, only an operator's unclean election makes the replica lead, with an
   empty log.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator

from broker.control.requests import ReplicaState
from broker.replication.logs.replica_logs import PartitionKey
from controller.metadata.state import ClusterState, TopicMetadata
from controller.partitions.remedies import leaderless_steps
from ottla.core.health.problems import Problem, ProblemKind, named
lazy from storage.manager.unused_folders import UnusedFolders

logger = logging.getLogger(__name__)


class MissingUndeletedLogs:
    """Keeps a replica from leading if its folder is gone after `ottla topic undelete`.

    Such a replica is added to `failed`, the broker's table of replicas without a usable log. The
    event `changed` is then set, so that the broker reports the replica to the controller as
    damaged.
    """

    def __init__(
        self,
        node_id: int,
        unused: UnusedFolders,
        failed: dict[PartitionKey, ReplicaState],
        changed: asyncio.Event,
    ) -> None:
        self.missing: set[PartitionKey] = set()
        self._node_id = node_id
        self._unused = unused
        self._failed = failed
        self._changed = changed
        self._leaderless: dict[PartitionKey, str] = {}
        """The names of missing replicas whose partition has no leader."""

    def problems(self, state: ClusterState) -> Iterator[Problem]:
        partitions = [
            (topic.name, topic.partitions[index])
            for topic_id, index in self._leaderless
            if (topic := state.topics.get(topic_id)) is not None
        ]
        if partitions:
            yield Problem.with_steps(
                ProblemKind.UNDELETED_LOG_MISSING,
                f"the folders of {named('undeleted partition', [*self._leaderless.values()])} are "
                "gone from this broker, and no live replica has all records",
                *leaderless_steps(state, partitions),
            )

    def may_open(self, topic: TopicMetadata, index: int) -> bool:
        """Whether a replica is allowed to open or create its log.

        If the folder is gone after an undelete, the replica must first leave the ISR and the ELR.
        It may then create a log once another broker leads, or an unclean election chooses it.

        This method also marks such a replica as damaged, and clears the mark once the replica has
        left the ISR and the ELR. Therefore call it whenever the partition's metadata changes.
        """
        key, info, name = (topic.topic_id, index), topic.partitions[index], f"{topic.name}-{index}"
        if key not in self.missing:
            if (
                index >= topic.undeleted_partition_count
                or self._node_id
                in info.replicas_missing_directory  # the controller knows (SAFETY rule 21)
                or not self._unused.is_missing(topic.name, index, topic.topic_id)
            ):
                return True
            self.missing.add(key)
            logger.info("%s was undeleted, and this broker has no folder of it", name)
        is_loss_accepted = key in self._leaderless and info.leader_id == self._node_id
        if self._node_id in (*info.isr, *info.elr) and not is_loss_accepted:
            self._failed[key] = ReplicaState.DAMAGED
            self._changed.set()
            return False
        if info.leader_id is not None:
            if is_loss_accepted:
                logger.warning("%s begins empty after an unclean election", name)
            self.forget(key)
            return True
        self._failed.pop(key, None)
        self._changed.set()
        self._leaderless[key] = name
        return False

    def forget(self, key: PartitionKey) -> None:
        if key in self.missing:
            self.missing.remove(key)
            self._leaderless.pop(key, None)
            self._failed.pop(key, None)
            self._changed.set()
