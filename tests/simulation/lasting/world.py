"""A run in which the faults stay, and everything that can safely serve must serve."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any

from broker.control.requests import NewTopic
from broker.shares.state import wire
from broker.shares.state.interfaces import SharePartitionKey
from broker.shares.state.operations import Operation, OperationKind
from controller.metadata.state import PartitionMetadata
from ottla.core.errors import ProtocolError
from tests.simulation.broker_node import BrokerNode
from tests.simulation.controller_node import ControllerNode
from tests.simulation.lasting.client import NotServed
from tests.simulation.lasting.demands import SHARE_STATE, Demands, retry
from tests.simulation.lasting.faults import LastingFaults
from tests.simulation.lasting.firewall import FirewalledNetwork
from tests.simulation.lasting.node import LastingNode
from tests.simulation.lasting.services import SHARE_GROUP, User
from tests.simulation.lasting.settings import TOPIC, LastingSettings
from tests.simulation.ledger import Violation
from tests.simulation.loop import Process
from tests.simulation.quorum import Entry
from tests.simulation.records import Key
from tests.simulation.report import EventLog
from tests.simulation.world import World

Node = tuple[str, ...]
"""The hosts of one node: a broker, a controller, or both in this order. They fail together."""

_RECORDS = 100
"""Each partition begins with so many, which is enough for all attempts of the share group."""


class LastingWorld(World):
    network_type = FirewalledNetwork
    faults_type = LastingFaults
    network: FirewalledNetwork
    settings: LastingSettings

    def __init__(self, seed: int, settings: LastingSettings, log: EventLog | None = None) -> None:
        super().__init__(seed, settings, log)
        brokers = [(host,) for host in self.broker_hosts]
        controllers = [(node.host.name,) for node in self.controllers.values()]
        self.nodes: list[Node] = brokers + controllers
        if settings.is_combined:
            self.nodes = [
                a + b for a, b in itertools.zip_longest(brokers, controllers, fillvalue=())
            ]
        self.lasting: list[str] = []
        """The faults that have begun."""
        self.failed_disks: set[str] = set()
        self.isr_before: dict[Key, frozenset[int]] = {}
        self.numbers = itertools.count(1_000)
        self.demands: Demands

    def new_broker(self, *arguments: Any) -> LastingNode:
        node = LastingNode(*arguments)
        node.world = self
        return node

    def new_controller(self, *arguments: Any) -> ControllerNode:
        node = super().new_controller(*arguments)
        node.settings = replace(node.settings, min_insync_replicas=self.settings.min_isr)
        return node

    def new_topic(self, name: str) -> NewTopic:
        return replace(super().new_topic(name), replication_factor=self.settings.replicas)

    async def next_producer_id(self) -> int:
        """A real broker has a block of ids in reserve."""
        return next(self.numbers)

    def committed(self, entry: Entry) -> None:
        topic = self.oracle.state.topic_named(TOPIC)
        partitions = [] if topic is None else [*topic.partitions]
        super().committed(entry)
        for before in partitions:
            self._check_resignation(before)

    def _check_resignation(self, before: PartitionMetadata) -> None:
        """Fail if a serving leader has yielded to a replica outside the ISR that lacks a record
        which the leader has acknowledged (rule 65)."""
        state, key = self.oracle.state, (before.topic_id, before.index)
        after, leader_id = state.partition(*key), before.leader_id
        if leader_id is None or after.leader_id in (None, *before.isr):
            return
        if not state.brokers[leader_id].active or leader_id in after.offline_replicas:
            return  # a failover
        successor = self.ledger.of(*key).replica(after.leader_id)
        if lost := self.brokers[leader_id].uncommitted_acknowledged(key) - {*successor.batches}:
            self.ledger.fail(
                f"{TOPIC}-{before.index}: broker {leader_id} resigns to broker {after.leader_id}, "
                f"which lacks the acknowledged offset {min(lost).base}"
            )

    # ---- nodes

    def node_of(self, host: str) -> Node:
        return next(node for node in self.nodes if host in node)

    def kill_node(self, node: Node) -> None:
        for host in node:
            if not self.network.hosts[host].process.alive:
                continue
            if host.startswith("b"):
                self.kill_broker(int(host[1:]), power=False)
            else:
                self.kill_controller(int(host[1:]))

    def _broker_ended(self, node: BrokerNode, process: Process, done: asyncio.Task[object]) -> None:
        super()._broker_ended(node, process, done)
        if node.host.name in self.failed_disks:
            self.kill_node(self.node_of(node.host.name))

    def _start_again(self, broker_id: int, dead: Process) -> None:
        if f"b{broker_id}" not in self.failed_disks:
            super()._start_again(broker_id, dead)

    # ---- the story

    async def before_trouble(self) -> None:
        """Give each service something to serve, and see that all of them work."""
        user = User(self)
        steps: list[Callable[[User], Awaitable[None]]] = [
            User.keep_offset,
            partial(User.transact, index=0),
        ]
        for index in range(self.settings.partitions):
            steps.append(partial(User.write, index=index, acks=-1, count=_RECORDS))
            steps.append(partial(self._start_share_group, index))
        for step in steps:
            if failure := await user.client.process.spawn(retry(user, step)):
                raise Violation(f"the healthy cluster does not serve: {failure}")
        self.demands = Demands(self)
        await asyncio.sleep(0.5)
        await self.demands.check()

    async def _start_share_group(self, index: int, user: User) -> None:
        """Initialize the state, as the group coordinator does for the first member."""
        node = self.brokers[1]
        key = SharePartitionKey(SHARE_GROUP, self.oracle.state.topic_ids[TOPIC], index)
        request = wire.encode_request(0, [Operation(OperationKind.INITIALIZE, key, start_offset=0)])
        try:
            await node.process.spawn(node.share_coordinator.topic.ensure())
            leader_id = self.oracle.state.topic_named(SHARE_STATE).partitions[0].leader_id
            response = await node.call_share_coordinator(leader_id, request)
        except ProtocolError as error:
            raise NotServed(str(error)) from None
        if (results := wire.decode_response(response, 1)) != [None]:
            raise NotServed(str(results))
