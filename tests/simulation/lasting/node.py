"""A simulated broker with all coordinators, which serves requests on connections."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from broker.api.discovery.peer_check import CONNECT_WAIT_MS_MAX, LeaderLivenessCheck
from broker.api.handlers import create_topics
from broker.api.handlers.calls.confirmation import allow_reads_while_isolated
from broker.api.handlers.librdkafka import TxnOffsetsWatchdog
from broker.api.handlers.spec import EncodedResponse, HandlerSpec
from broker.api.network.refusals import error_response
from broker.api.security.session import Session
from broker.control.requests import NewTopic
from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.transactions.admission import TransactionVerifier
from broker.coordinators.transactions.channel import TransactionChannel
from broker.coordinators.transactions.marker_writer import MarkerWriter
from broker.coordinators.transactions.service import TransactionService
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator
from broker.shares.delivery.settings import ShareSettings
from broker.shares.lazy import LazyShareLeader
from broker.shares.state.client import ShareStateClient
from broker.shares.state.settings import ShareStateSettings
from broker.shares.state.share_coordinator import ShareCoordinator
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_topics_response import (
    CreatableTopicResult,
    CreateTopicsResponse,
)
from ottla.protocol.messages.metadata_response import MetadataResponse
from storage.process.slicing import SharedLoopTimeBudget
from tests.simulation.broker_node import BrokerNode, as_sent, run_on
from tests.simulation.network import Network
from tests.simulation.records import Batch, Key
from tests.support.controller.plaintext_caller import PlaintextCaller

if TYPE_CHECKING:
    from tests.simulation.lasting.world import LastingWorld

_CALL_S = 2.0


class _Channel(TransactionChannel):
    """The product's channel for markers and admissions, with simulated calls in place of gRPC."""

    network: Network

    async def _call(self, broker_id: int, call: Any) -> Any:
        def method(name: str) -> Any:
            def serve(request: Any, node: LastingNode) -> Any:
                return getattr(node.transaction_service, name)(request, PlaintextCaller())

            return lambda request, timeout: run_on(
                self.network, broker_id, lambda node: serve(request, node), _CALL_S
            )

        try:
            stub = SimpleNamespace(WriteMarkers=method("WriteMarkers"), Admit=method("Admit"))
            return await call(stub)
        except ProtocolError:
            raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE) from None


async def _create_topic(services: Any, context: Any, request: Any) -> CreateTopicsResponse:
    name = request.topics[0].name
    try:
        (result,) = await services.controller.create_topics(
            [NewTopic(name, 1, 1)], timeout_ms=request.timeout_ms
        )
        code = result.code
    except ProtocolError as error:
        code = error.code
    return CreateTopicsResponse(topics=[CreatableTopicResult(name, error_code=int(code))])


CREATE_TOPICS = replace(create_topics.HANDLER, handle=_create_topic)
"""It passes the gate like the product's handler, which needs all settings of a node."""


class LastingNode(BrokerNode):
    """The services are connected as in broker/server/broker.py."""

    world: LastingWorld

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._acknowledged: dict[Key, set[Batch]] = defaultdict(set)
        """The batches that this process has acknowledged with acks=1."""

    def uncommitted_acknowledged(self, key: Key) -> set[Batch]:
        """Return the uncommitted batches in this log that this process has acknowledged."""
        if (ledger := self.world.ledger.of(*key)) is None:
            return set()
        stored = self._acknowledged[key].intersection(ledger.replica(self.broker_id).batches)
        return {batch for batch in stored if batch.next > ledger.committed_end}

    async def handle(self, spec: HandlerSpec, version: int, session: Session, request: Any) -> Any:
        if spec.fail is None:
            spec = replace(spec, fail=partial(error_response, spec))
        response = await super().handle(spec, version, session, request)
        if spec.api_key is ApiKey.PRODUCE and request.acks == 1 and response is not None:
            for topic in response.responses:
                for result in topic.partition_responses:
                    self._note_acknowledged((topic.topic_id, result.index), result.base_offset)
        return response

    def _note_acknowledged(self, key: Key, base_offset: int) -> None:
        """The base offset of a refused batch is -1."""
        if (ledger := self.world.ledger.of(*key)) is not None:
            batches = ledger.replica(self.broker_id).batches
            self._acknowledged[key].update(batch for batch in batches if batch.base == base_offset)

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        services, cache, clock = self._services, self.cache, self.process
        cache.subscribe(
            lambda delta: services.departures.note_metadata(
                cache.state, delta.brokers, clock.now_ms()
            )
        )
        services.peers = LeaderLivenessCheck(
            self.broker_id, cache, services.departures, self._dial, clock
        )
        services.metadata_request_pacer = SharedLoopTimeBudget()
        services.txn_offsets_watchdog = TxnOffsetsWatchdog()
        self._add_groups(tasks)
        self._add_transactions(tasks)
        self._add_shares(tasks)

    async def _dial(self, host: str, port: int) -> bool:
        try:
            return await asyncio.wait_for(self._network.refuses(host), CONNECT_WAIT_MS_MAX / 1000)
        except TimeoutError:
            return False

    def _add_groups(self, tasks: asyncio.TaskGroup) -> None:
        settings = self._services.settings.groups = GroupSettings(
            offsets_topic_num_partitions=1,
            offsets_topic_replication_factor=self.world.settings.replicas,
            initial_rebalance_delay_ms=0,
            commit_timeout_ms=1_000,
        )
        groups = self._services.groups = GroupCoordinator(
            self.replicas,
            self.cache,
            self.client,
            settings,
            self.process,
            self.world.random(),
            node_id=self.broker_id,
        )
        tasks.create_task(groups.run())

    def _add_transactions(self, tasks: asyncio.TaskGroup) -> None:
        services, settings = self._services, self.world.settings
        markers = MarkerWriter(self.replicas, services.groups)
        channel = _Channel(self.broker_id, self.cluster_id, markers, None)
        channel.network = self._network
        services.transactions = channel.coordinator = TransactionCoordinator(
            self.replicas,
            self.cache,
            self.client,
            self.world.next_producer_id,
            channel,
            TransactionSettings(
                topic_num_partitions=1,
                topic_replication_factor=settings.replicas,
                topic_min_isr=settings.min_isr,
                commit_timeout_ms=1_000,
            ),
            self.process,
            node_id=self.broker_id,
        )
        services.admissions = TransactionVerifier(channel, verifies=True)
        self.transaction_service = TransactionService(
            self.broker_id, self.cluster_id, markers, services.transactions
        )
        tasks.create_task(services.transactions.run()).add_done_callback(lambda _: channel.close())

    def _add_shares(self, tasks: asyncio.TaskGroup) -> None:
        settings, clock = self.world.settings, self.process
        parts = (self.replicas, self.cache, self.client)
        stored = ShareStateSettings(
            topic_num_partitions=1, topic_min_isr=settings.min_isr, write_timeout_ms=1_000
        )
        self.share_coordinator = self._services.share_coordinator = ShareCoordinator(
            *parts, stored, clock, replication_factor=settings.replicas
        )
        transport = SimpleNamespace(call=self.call_share_coordinator)
        states = ShareStateClient(self.broker_id, self.share_coordinator, transport, clock)
        letters = SimpleNamespace(is_enabled=lambda group_id: False)
        shares = self._services.shares = LazyShareLeader(
            self.replicas, self.cache, states, letters, ShareSettings(), clock
        )
        tasks.create_task(self.share_coordinator.run())
        tasks.create_task(shares.run()).add_done_callback(lambda _: states.close())

    async def call_share_coordinator(
        self, broker_id: int, request: bytes, on_transit=None
    ) -> bytes:
        return await run_on(
            self._network, broker_id, lambda node: node.share_coordinator.serve(request), _CALL_S
        )

    async def serve(self, kind: str, request: Any) -> Any:
        try:
            return await self._serve_by_kind(kind, request)
        except OSError:
            if self.host.name not in self.world.failed_disks:
                raise
            return None  # a connection closes if it cannot send a range of a log file

    async def _serve_by_kind(self, kind: str, request: Any) -> Any:
        match kind:
            case "request" if self.serving:
                return await self._serve_request(*request)
            case "serve reads" if self.serving:
                return await self._consent()
            case _:
                return await super().serve(kind, request)

    async def _serve_request(
        self, session: Session, spec: HandlerSpec, version: int, request: Any
    ) -> Any:
        response = await self.handle(spec, version, session, request)
        if spec.api_key is ApiKey.METADATA and isinstance(response, EncodedResponse):
            return MetadataResponse.decode(response.body, version)
        if spec.api_key is ApiKey.FETCH and response is not None:
            for topic in response.responses:
                for data in topic.partitions:
                    data.records = as_sent(data.records)
        return response

    async def _consent(self) -> str:
        """Run `ottla broker serve-reads`, and return its error message."""
        session = Session("", "PLAINTEXT")
        context = SimpleNamespace(services=self._services, session=session, validate_only=False)
        try:
            await allow_reads_while_isolated(context, None)
        except ProtocolError as error:
            return str(error)
        return ""
