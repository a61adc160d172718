"""Sends the commands in which a broker reports the state of its partitions to the controller."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from broker.control.commands import CommandSender
from broker.control.isr_batches import IsrChangeBatcher
from broker.control.log_end_reports import GetLogPositions, LogEndReporter
from broker.control.metadata_cache import MetadataCache
from broker.control.replica_reports import GetUnhealthyReplicaStates, ReplicaStateReporter
from broker.control.requests import BrokerIdentity
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from ottla.core.identifiers import Uuid


class PartitionReporter:
    """Owns the queues of ISR changes, log ends and replica states, and sends their commands.

    Each command carries this broker's id and epoch, and does not wait until other brokers apply it.
    `broker_epoch` raises REQUEST_TIMED_OUT until the broker is registered. `ControllerClient` runs
    the tasks of `isr`, `log_ends` and `replicas`.

    `untold_folders` returns the set-aside folders that the controller does not know yet
    (set_aside_reports.py).
    """

    def __init__(
        self,
        identity: BrokerIdentity,
        commands: CommandSender,
        cache: MetadataCache,
        *,
        broker_epoch: Callable[[], int],
        timeout_ms: int,
        log_positions: GetLogPositions,
        replica_states: GetUnhealthyReplicaStates,
        replicas_changed: asyncio.Event,
        untold_folders: Callable[[], pb.SetAsideReport | None],
    ) -> None:
        self._broker_id = identity.broker_id
        self._broker_epoch = broker_epoch
        self._commands = commands
        self._cache = cache
        self._timeout_ms = timeout_ms
        self.isr = IsrChangeBatcher(cache, self._send_isr)
        self.log_ends = LogEndReporter(
            identity.broker_id,
            cache,
            log_positions,
            self._send_log_ends,
        )
        self.replicas = ReplicaStateReporter(
            identity.broker_id,
            cache,
            replica_states,
            replicas_changed,
            self._send_replica_states,
            untold_folders,
        )

    async def _send_isr(self, batch: pb.AlterPartitions) -> control_pb2.ExecuteResponse:
        batch.broker_id = self._broker_id
        batch.broker_epoch = self._broker_epoch()
        response = await self._commands.execute(
            pb.Command(alter_partitions=batch), self._timeout_ms, wait_for_brokers=False
        )
        return response.response

    async def _send_log_ends(self, report: pb.ReportLogEnds) -> None:
        report.broker_id = self._broker_id
        report.broker_epoch = self._broker_epoch()
        await self._commands.execute(
            pb.Command(report_log_ends=report), self._timeout_ms, wait_for_brokers=False
        )

    async def _send_replica_states(self, report: pb.ReportReplicas) -> control_pb2.ExecuteResponse:
        report.broker_id = self._broker_id
        report.broker_epoch = self._broker_epoch()
        response = await self._commands.execute(
            pb.Command(report_replicas=report), self._timeout_ms, wait_for_brokers=False
        )
        return response.response

    async def release_replicas(self, removals: Sequence[pb.ReplicaRemoval]) -> None:
        """Allow the controller to remove the old replicas of reassigned partitions.

        The caller has verified that this broker's replicas contain all committed records.

        Raises ProtocolError if the report fails.
        """
        report = pb.ReleaseReplicas(
            broker_id=self._broker_id, broker_epoch=self._broker_epoch(), partitions=removals
        )
        await self._commands.execute(
            pb.Command(release_replicas=report), self._timeout_ms, wait_for_brokers=False
        )

    async def report_erased_replicas(self, topic_id: Uuid, indexes: Sequence[int]) -> None:
        """Report the partitions of a deleted topic that this broker lacks. Raises ProtocolError."""
        report = pb.ReportErasedReplicas(
            broker_id=self._broker_id,
            broker_epoch=self._broker_epoch(),
            topic_id=topic_id,
            indexes=indexes,
        )
        await self._commands.execute(
            pb.Command(report_erased_replicas=report), self._timeout_ms, wait_for_brokers=False
        )

    async def report_directories(self, changes: Sequence[pb.DirectoryChange]) -> None:
        """Report the logs' directories, and return once this broker's metadata has the changes.

        Raises ProtocolError if the report fails.
        """
        report = pb.ReportDirectories(
            broker_id=self._broker_id, broker_epoch=self._broker_epoch(), partitions=changes
        )
        executed = await self._commands.execute(
            pb.Command(report_directories=report), self._timeout_ms, wait_for_brokers=False
        )
        await self._cache.wait_offset(executed.response.offset, self._timeout_ms)
