"""Keeps a replica that may have lost records in a crash from leading with a shortened log.

A crash can lose records that were not yet synced to disk. Such a replica is *unproven* until it has
been in sync again. It can still be elected if it is an *eligible leader replica* (ELR, KIP-966):
one that had all committed records when it left the ISR.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from broker.control.requests import ReplicaState
from broker.replication.logs.replica_logs import PartitionKey
from broker.replication.partition import Partition
from broker.replication.state.probation import LeaderProbation, ProbationOutcome
from controller.metadata.state import PartitionMetadata

logger = logging.getLogger(__name__)


class UnprovenReplicas:
    """Tracks this broker's replicas that can be elected but may have lost records in a crash.

    These are the eligible leader replicas (ELR) that have not been in sync since the crash. If such
    a replica is elected while others are eligible too, it is *on probation*: before serving, it
    waits to compare its log with another eligible replica's (state/probation.py).

    A clean shutdown is treated as a crash if its checkpoint files are missing or out of date.

    If the elected replica has the shorter log, the broker reports it as offline until the
    controller has removed it from the ISR and the ELR. The replica then follows the new leader.

    The event `changed` is set when the result of `states` has changed.
    """

    def __init__(
        self,
        node_id: int,
        metadata: MetadataCache,
        broker_epoch: Callable[[], int | None],
        find: Callable[[str, int], Partition | None],
        changed: asyncio.Event,
    ) -> None:
        self._node_id = node_id
        self._metadata = metadata
        self._broker_epoch = broker_epoch
        self._find = find
        self._changed = changed
        self._unproven: list[PartitionKey] | None = None
        """The replicas that may have lost records in a crash. None until this broker's current
        registration appears in the metadata."""
        self._resigning: set[PartitionKey] = set()
        metadata.subscribe(self._on_delta)

    def states(self) -> dict[PartitionKey, ReplicaState]:
        """The elected replicas whose log proved shorter than another eligible replica's. They are
        marked offline to force a new election."""
        return dict.fromkeys(self._resigning, ReplicaState.OFFLINE)

    def _on_delta(self, _: MetadataDelta) -> None:
        state = self._metadata.state
        if self._unproven is None:
            registration = state.brokers.get(self._node_id)
            if registration is None or registration.broker_epoch != self._broker_epoch():
                return
            self._unproven = [
                (topic.topic_id, info.index)
                for topic in state.topics.values()
                for info in topic.partitions
                if self._node_id in info.elr
            ]
        self._unproven = [key for key in self._unproven if self._update_probation(key)]
        if self._resigning and not self._resigning.issubset(self._unproven):
            self._resigning.intersection_update(self._unproven)
            self._changed.set()

    def _update_probation(self, key: PartitionKey) -> bool:
        """Start or end a replica's probation, according to the current metadata.

        Return whether the replica is still unproven: it is in the ELR, or leads as the only ISR
        member while other replicas are eligible.
        """
        state = self._metadata.state
        info = state.partition(*key)
        if info is None:
            return False
        leads_alone = info.isr == (self._node_id,) and bool(info.elr)
        replica = self._find(state.topics[key[0]].name, key[1])
        if replica is not None and leads_alone:
            replica.serving.probation = self._probation(replica, info)
        elif replica is not None and replica.leader_epoch == info.leader_epoch:
            # A replica that has not applied this change yet still leads in the old epoch, and stays
            # on probation until it does.
            replica.serving.probation = None
        return leads_alone or self._node_id in info.elr

    def _probation(self, replica: Partition, info: PartitionMetadata) -> LeaderProbation | None:
        if replica.log is None or replica.log.directory.can_detect_lost_log_tails:
            return None  # recovery itself detects a shortened log
        probation = replica.serving.probation
        if probation is None or probation.leader_epoch != info.leader_epoch:
            now_ms = replica.host.clock.now_ms()
            return LeaderProbation(
                info.leader_epoch, info.elr, now_ms, partial(self._on_probation_decided, replica)
            )
        probation.replicas_to_compare = info.elr
        return probation

    def _on_probation_decided(
        self, replica: Partition, outcome: ProbationOutcome, follower_id: int
    ) -> None:
        replica.consumer_view.wake_fetchers()
        if outcome is ProbationOutcome.FAILED:
            logger.info(
                "%s-%d: broker %d has records that this broker lacks: resigning as leader",
                replica.topic,
                replica.index,
                follower_id,
            )
            self._resigning.add((replica.topic_id, replica.index))
            self._changed.set()
        elif outcome is ProbationOutcome.DISPUTED:
            logger.warning(
                "%s-%d: this broker crashed, and broker %d has a longer log: the partition waits "
                "for its other eligible replicas. If it gets no other leader after 10 s, start "
                "their brokers, or unregister them to continue with the shorter log",
                replica.topic,
                replica.index,
                follower_id,
            )
