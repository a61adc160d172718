"""One of the clusters that share an archive: its nodes, its clients, and what it has committed."""

from __future__ import annotations

import asyncio
import copy
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from broker.control.requests import NewTopic
from controller.decisions.commands import decide
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated.metadata_pb2 import Command
from controller.metadata.state import ClusterState
from controller.settings import ControllerSettings
from ottla.core.clock import ClusterTime
from ottla.core.errors import ProtocolError
from ottla.record.build import build_batch
from storage.archive.layout import cluster_id_of_key
from tests.simulation.archive.node import ArchiveNode, call
from tests.simulation.archive.settings import BACKED_UP, TIERED, ArchivePlan
from tests.simulation.broker_node import CLUSTER_ID, Known
from tests.simulation.clients import RECORDS_MS, Client
from tests.simulation.controller_node import ControllerNode
from tests.simulation.disk import Disk
from tests.simulation.network import Network
from tests.simulation.quorum import Entry, Quorum
from tests.simulation.records import batches_in

if TYPE_CHECKING:
    from tests.simulation.histories.world import HistoryWorld

_CONFIGS = {
    BACKED_UP: {"retention.bytes": "1"},
    TIERED: {"remote.storage.enable": "true", "local.retention.bytes": "1"},
}


@dataclass(slots=True)
class Past:
    """What is true of a cluster. A copy of its disks inherits it. Each batch has one record."""

    appended: set[tuple[str, int, int]] = field(default_factory=set)
    """Topic, offset and CRC."""
    acknowledged: dict[tuple[str, int], int] = field(default_factory=dict)
    ends: Counter[str] = field(default_factory=Counter)
    """Of the acknowledged records, exclusive."""
    manifests: list[str] = field(default_factory=list)
    given_up: set[int] = field(default_factory=set)
    """The CRCs of the tiered batches that it may lack."""

    def has(self, topic: str, offset: int, crc: int) -> bool:
        is_replaced = self.acknowledged.get((topic, offset), crc) != crc
        return (topic, offset, crc) in self.appended and not is_replaced


@dataclass(frozen=True, slots=True)
class Snapshot:
    """All disks of a cluster at one moment."""

    disks: list[Disk]
    entries: list[Entry]
    time: ClusterTime | None
    past: Past


class Cluster:
    """It has a network of its own, and is the world of its `ArchiveNode`s."""

    def __init__(self, world: HistoryWorld, plan: ArchivePlan, source: Snapshot | None) -> None:
        self.name = f"cluster {len(world.clusters)}"
        self.plan, self.store, self.next_producer_id = plan, world.store, world.next_producer_id
        self.network = network = Network(world.loop, world.random())
        self.state = ClusterState()
        self.past = copy.deepcopy(source.past) if source else Past()
        self.is_alive = True
        self.snapshot = source
        """The one that a rollback returns to."""
        self._world = world
        self._quorum = quorum = Quorum(world.loop, network, world.random(), 1, self._committed)
        self._clock_errors_ms: Counter[str] = Counter()
        settings = world.settings
        self._controller = ControllerNode(
            network.add_host("c101"),
            network,
            quorum,
            ControllerSettings(101, CLUSTER_ID, lease_ms=settings.lease_ms, redial_ms=200),
            world.random(),
            lambda *_: None,
            THIS_RELEASE,
        )
        self.brokers: list[ArchiveNode] = []
        for number in settings.broker_ids:
            chance, host = world.random(), network.add_host(f"b{number}")
            disk = Disk(number, CLUSTER_ID, chance)
            disk = source.disks[number - 1].snapshot(chance) if source else disk
            node = ArchiveNode(number, host, disk, network, ("c101",), settings.times, chance)
            node.world = self
            self.brokers.append(node)
        self.nodes: list[Any] = [self._controller, *self.brokers]
        if source is not None:
            keeper = SimpleNamespace(time=source.time)
            self._controller.service = SimpleNamespace(time=SimpleNamespace(keeper=keeper))
            for entry in source.entries:
                quorum.entries.append(entry)
                quorum.term, quorum.next_index = entry.term, entry.index + 1
                self._apply(entry)
        self.client = Client(world.process(network.add_host("app")), network, [], world.random())
        self.start()
        self.spawn(self._produce())

    @property
    def history_id(self) -> str:
        return cluster_id_of_key(self.past.manifests[-1]) if self.past.manifests else CLUSTER_ID

    def _apply(self, entry: Entry) -> None:
        for record in decide(self.state, entry.index, Command.FromString(entry.command)).records:
            self.state.replay(record)

    def _committed(self, entry: Entry) -> None:
        before = self.state.archive_head
        self._apply(entry)
        if (head := self.state.archive_head) != before and not self._world.loop.over:
            self._world.archived.note_commit(self, head.manifest_key)

    # ---- machines

    def take_snapshot(self) -> Snapshot:
        disks = [node.disk.snapshot(self._world.random()) for node in self.brokers]
        time = self._controller.service.time.keeper.time
        return Snapshot(disks, [*self._quorum.entries], time, copy.deepcopy(self.past))

    def start(self) -> None:
        """Start the nodes that are down."""
        for node in self.nodes:
            if self.is_alive and not (node.host.process and node.process.alive):
                process = self._world.process(node.host)
                process.wall_jump_ms += self._clock_errors_ms[process.host]
                self.store.clusters[process] = self
                running = node.start(process) or node.running
                self._world._watch(process, running, f"{process.host} of {self.name}")

    def kill(self, *nodes: Any) -> None:
        """These nodes, or else all."""
        for node in nodes or self.nodes:
            node.process.kill()
            node.host.listener = None
            if node is not self._controller:
                node.disk.process_crash()
            self.network.process_died(node.process, power=False)

    def destroy(self) -> None:
        self.kill()
        self.client.process.kill()
        self.is_alive = False

    async def replace_disks(self) -> None:
        """Producers stop. The brokers get new disks, and are elected all the same."""
        self._world.producing = False
        self.kill(*self.brokers)
        for node in self.brokers:
            node.disk = Disk(node.broker_id, CLUSTER_ID, self._world.random())
        await asyncio.sleep(3)  # their leases end
        self.start()
        await asyncio.sleep(2)
        partitions = self.brokers[0].client.partitions
        await call(
            self, 1, lambda _: partitions.elect_leaders(None, unclean=True, timeout_ms=5_000)
        )

    def set_clock(self, node: Any, error_ms: int) -> None:
        node.process.wall_jump_ms += error_ms - self._clock_errors_ms[node.host.name]
        self._clock_errors_ms[node.host.name] = error_ms

    # ---- clients

    def spawn(self, work: Any) -> asyncio.Task[Any]:
        task = self.client.process.spawn(work)
        task.add_done_callback(lambda done: done.cancelled() or done.result())
        return task

    async def run(self, work: Any) -> None:
        """Wait until `work` ends, or the cluster is destroyed."""
        task = self.spawn(work)
        while self.is_alive and not task.done():
            await asyncio.wait([task], timeout=1)

    async def _produce(self) -> None:
        for name, configs in _CONFIGS.items():
            small = {"segment.bytes": "1024"}
            topic = NewTopic(name, 1, len(self.brokers), configs=configs | small)
            while name not in self.state.topic_ids:
                await self.client.call("b1", "create topic", topic, 2)
                await self.client.pause()
        self.spawn(self._read_anywhere())
        while self._world.producing:
            name = self.client.chance.choice((BACKED_UP, TIERED, TIERED))
            leader_id = self.state.topic_named(name).partitions[0].leader_id
            with suppress(ProtocolError):
                await call(self, leader_id or 1, partial(self._append, name), 1.0)
            await asyncio.sleep(self.client.chance.uniform(0, 0.4))

    async def _append(self, topic: str, node: ArchiveNode) -> None:
        chance, past = self.client.chance, self.past
        batch = build_batch([(None, chance.randbytes(chance.choice((30, 500))), (), RECORDS_MS)])
        partition, crc = node.replicas.partition(topic, 0), next(batches_in(batch)).crc
        appended = partition.append(memoryview(batch), acks=-1)
        past.appended.add((topic, offset := appended.last_offset, crc))
        await partition.wait_committed(offset + 1, appended.leader_epoch)
        past.acknowledged[topic, offset] = crc
        past.ends[topic] = max(past.ends[topic], offset + 1)

    async def _read_anywhere(self) -> None:
        while True:
            await asyncio.sleep(0.5)
            await self.read(self.client.chance.randrange(self.past.ends[TIERED] or 1))

    async def read(self, offset: int) -> int:
        """Fetch tiered records and check them. Returns the next offset."""
        topic = self.state.topic_named(TIERED)
        leader_id, leader_epoch = topic.partitions[0].leader_id, topic.partitions[0].leader_epoch
        self.client.known[topic.topic_id, 0] = Known(leader_id, leader_epoch)
        data = await self.client.fetch(f"b{leader_id or 1}", topic.topic_id, 0, offset)
        if data is None or data.error_code:
            return offset
        return self._world.archived.check_batches(self, TIERED, offset, data.records, "a fetch")
