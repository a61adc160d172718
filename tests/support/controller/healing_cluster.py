"""The mover on the real metadata and commands, with disks and replication in memory."""

from __future__ import annotations

from collections.abc import Sequence

from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal
from controller.metadata.rules import finalized_level
from controller.metadata.state import PartitionMetadata
from controller.mover.history import MoverHistory
from controller.mover.rounds import RoundOutcome, decide_round
from controller.partitions.healing_policy import HealingPolicy
from ottla.core.levels import Level
from ottla.protocol.calls.healing import HealingStatus
from tests.support.controller.cluster_states import Cluster

DELAY_MS = 900_000
ROUND_MS = 10_000


class HealingCluster(Cluster):
    """`racks` has one letter for each broker. `space` is what healing may fill, by broker."""

    def __init__(
        self, brokers: int, racks: str = "", *, level: int = Level.LATEST, heals: bool = True
    ) -> None:
        super().__init__(level=level)
        self.policy = HealingPolicy(DELAY_MS, disk_percent_max=50, is_enabled=heals)
        self.other_files: dict[int, int] = {}
        self.racks = dict(enumerate(racks, 1))
        self.space: dict[int, int] = {}
        self.sizes: dict[tuple[bytes, int], int] = {}
        self.silent: set[int] = set()
        self.damaged: set[int] = set()
        self.reports: dict[int, control_pb2.DiskReport] = {}
        self.history = MoverHistory()
        self.now_ms = 0
        self.explanations: list[str] = []
        for broker_id in range(1, brokers + 1):
            self.boot(broker_id)

    def boot(self, broker_id: int) -> None:
        self.start(broker_id, rack=self.racks.get(broker_id))

    def add(self, name: str, *replicas: Sequence[int], size: int = 100) -> None:
        topic_id = self.topic(name, *replicas).topic_id
        self.sizes |= {(topic_id, index): size for index in range(len(replicas))}

    def configure(self, broker: int | str, name: str, value: str | None) -> pb.Result:
        change = pb.ConfigChange(key=name, value=value)
        return self.do(
            alter_configs=pb.AlterConfigs(
                resource_type="broker", resource_name=str(broker), changes=[change]
            )
        )

    def reassign(self, *target: int, name: str = "t", index: int = 0) -> None:
        wanted = pb.Reassignment(
            partition=pb.PartitionName(topic=name, index=index),
            target=pb.ReplicaAssignment(replicas=target) if target else None,
        )
        command = pb.ReassignPartitions(partitions=[wanted], replication_factor_may_change=True)
        result = self.do(reassign_partitions=command)
        assert not result.partitions[0].error_code

    def partitions(self) -> list[PartitionMetadata]:
        return [one for topic in self.state.topics.values() for one in topic.partitions]

    def on(self, broker_id: int) -> list[PartitionMetadata]:
        return [one for one in self.partitions() if broker_id in one.replicas]

    def size(self, one: PartitionMetadata) -> int:
        return self.sizes[one.topic_id, one.index]

    def report(self, broker_id: int) -> None:
        report = self.reports[broker_id] = control_pb2.DiskReport()
        for one in self.on(broker_id):
            report.logs.add(
                topic_id=one.topic_id,
                index=one.index,
                size_bytes=self.size(one) // (1 if broker_id in one.isr else 2),
                is_in_sync=broker_id in one.isr,
                is_damaged=broker_id in self.damaged,
            )
        total = 2 * self.space.get(broker_id, 1 << 50)
        used = sum(log.size_bytes for log in report.logs) + self.other_files.get(broker_id, 0)
        disk = report.disks.add(total_bytes=total, free_bytes=total - used)
        if finalized_level(self.state) >= Level.DIRECTORIES:
            disk.directory_id = self.state.brokers[broker_id].directory_ids[0]

    def catch_up(self, one: PartitionMetadata) -> None:
        idle = {*one.full_replicas, *one.offline_replicas, *one.cancelled_move_replicas} - {
            *one.isr
        }
        live = [b for b in one.replicas if self.state.is_active(b) and b not in idle]
        if one.leader_id is not None and {*live} != {*one.isr}:
            change = pb.AlterPartition(
                topic_id=one.topic_id,
                index=one.index,
                leader_epoch=one.leader_epoch,
                partition_epoch=one.partition_epoch,
                isr=[pb.IsrMember(broker_id=b, broker_epoch=self.epoch(b)) for b in live],
            )
            command = pb.AlterPartitions(
                broker_id=one.leader_id, broker_epoch=self.epoch(one.leader_id), partitions=[change]
            )
            assert not self.do(alter_partitions=command).partitions[0].error_code
        self.verify(self.state.partition(one.topic_id, one.index))

    def decide(
        self, after_ms: int = ROUND_MS, *, reports: bool = True, stated: Sequence[Goal] = ()
    ) -> RoundOutcome:
        self.now_ms += after_ms
        for broker_id in self.state.brokers:
            if broker_id in self.silent or not self.state.is_active(broker_id):
                self.reports.pop(broker_id, None)
            elif reports:
                self.report(broker_id)
        return decide_round(
            self.state, self.reports, self.policy, self.history, self.now_ms, stated
        )

    def round(self, after_ms: int = ROUND_MS, *, reports: bool = True) -> HealingStatus:
        return self.commit(self.decide(after_ms, reports=reports)).healing

    def ask(self, *goals: Goal) -> RoundOutcome:
        return self.commit(self.decide(stated=goals))

    def commit(self, outcome: RoundOutcome) -> RoundOutcome:
        assert len(self.do(pursue_goals=outcome.command).partitions) == len(outcome.command.moves)
        self.explanations += outcome.explanations.values()
        for one in self.partitions():
            if one.cancelled_move_replicas:
                self.verify(one)
        return outcome

    def lose(self, *broker_ids: int) -> HealingStatus:
        """Fence brokers, and run the round in which they are dead."""
        for broker_id in broker_ids:
            self.fence(broker_id)
        self.round()
        return self.round(DELAY_MS)

    def settle(self, rounds: int = 15) -> HealingStatus:
        for _ in range(rounds):
            for one in self.partitions():
                self.catch_up(one)
            status = self.round()
        return status
