"""A simulated broker whose moves are throttled."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from broker.control.move_rates import ReassignmentThrottles
from broker.replication.throttle import NOT_THROTTLED, UNLIMITED_RATE
from controller.metadata.state import ClusterState, PartitionMetadata
from tests.simulation.broker_node import BrokerNode
from tests.simulation.records import Key

HEALING_RATE = 8_000


class MoveNode(BrokerNode):
    """The rates are connected as in broker/server/broker.py."""

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        self._rates = ReassignmentThrottles(self.broker_id, self.cache, self._apply_rates)

    def _apply_rates(self) -> None:
        self.replicas.set_throttled_rates(
            rate_out=self._rates.rate_out(UNLIMITED_RATE, HEALING_RATE),
            rate_in=self._rates.rate_in(UNLIMITED_RATE, HEALING_RATE),
        )

    @property
    def is_throttled(self) -> bool:
        throttles = (self.replicas.throttle_in, self.replicas.service.throttle)
        return any(one.bytes_per_second != UNLIMITED_RATE for one in throttles) or any(
            one.throttled != NOT_THROTTLED for one in self.replicas.partitions
        )

    def folder_bytes(self, name: str, directories: tuple[str, ...] = ()) -> int:
        """The size of the files of a partition, in these directories or in all."""
        folders = (f"{directory}/{name}" for directory in directories or self.folders)
        return sum(len(data) for folder in folders for data in self.disk.files(folder).values())

    def free_bytes(self, state: ClusterState, sizes: Mapping[PartitionMetadata, int]) -> list[int]:
        """For each working disk: the space above its reserve, once its replicas have caught up."""
        behind = {
            state.partition_name(one): size
            for one, size in sizes.items()
            if self.broker_id in one.replicas and self.broker_id not in one.isr
        }
        return [
            self.disk.free_bytes(directory)
            - self.min_free_bytes
            - sum(
                max(0, size - self.folder_bytes(name, (directory,)))
                for name, size in behind.items()
                if self.disk.is_dir(f"{directory}/{name}") or not self.folder_bytes(name)
            )
            for directory in self.working_folders
        ]

    @property
    def working_folders(self) -> tuple[str, ...]:
        return self.folders

    def has_begun_proof(self, key: Key) -> bool:
        return self.process.alive and key in self.repair._verifier._checked
