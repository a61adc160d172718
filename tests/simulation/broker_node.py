"""A broker: the product's log manager, control client, replica manager and handlers, wired as
broker/node/node.py wires them, on a simulated disk and network.

What is left out: the Kafka network layer (requests come as messages of the protocol already, and
pass only its gate), groups, and the quorum role.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from typing import Any

from broker.api.discovery.departures import DepartedBrokerTracker
from broker.api.discovery.metadata_responses import MetadataResponseCache
from broker.api.fetching.sessions import FetchSessionCache
from broker.api.fetching.settings import FetchSettings
from broker.api.handlers import delete_records, fetch, list_offsets, metadata, offset_fetch, produce
from broker.api.handlers.deadlines import RequestDeadlines
from broker.api.handlers.refused_batches import RefusedBatches
from broker.api.handlers.spec import CloseConnection, EncodedResponse, HandlerSpec, RequestContext
from broker.api.network import gate
from broker.api.security.authorizer import AllowAll
from broker.api.security.session import Session
from broker.confirmation import questions
from broker.confirmation.confirmation import Confirmation
from broker.confirmation.verdict import Verdict
from broker.control.client import ControllerClient
from broker.control.directory_reports import ReplicaDirectoryReporter
from broker.control.disk_reports import measure_disks
from broker.control.errors import RegistrationSuperseded
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import (
    BrokerIdentity,
    DirectoryStopReport,
    NewTopic,
    ReplicaState,
)
from broker.control.settings import ControlSettings
from broker.repair.service import RepairService
from broker.replication.health.unproven_replicas import UnprovenReplicas
from broker.replication.leader.service import HandshakeRefused
from broker.replication.logs.replica_logs import PartitionKey
from broker.replication.manager import ReplicaManager
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.state.isr import IsrChange
from broker.rpc.stream import StreamClosed
from controller.metadata.state import Endpoint
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid, random_uuid
from ottla.protocol.messages.fetch_request import FetchRequest
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.protocol.messages.produce_request import ProduceRequest
from storage.checkpoints.cache import Checkpoints
from storage.manager.ageing import RETENTION_INTERVAL_MS
from storage.manager.manager import LogManager
from storage.process.measures import ErrorCounts
from storage.process.slicing import start
from storage.segments.slices import LogSlice
from tests.simulation.disk import FOLDER, Disk, DiskWorker
from tests.simulation.loop import Process
from tests.simulation.network import Host, Network, Unreachable
from tests.simulation.rpc import Channel, ReplicaEnd, replica_dial
from tests.simulation.streams import End
from tests.support.controller.plaintext_caller import PlaintextCaller

CLUSTER_ID = "simulated-cluster-0000"
EXPECTED_ENDS = ("offline", "Input/output error", "No space left")
KAFKA_CALLS: dict[str, tuple[HandlerSpec, int]] = {
    "produce": (produce.HANDLER, 13),
    "fetch": (fetch.HANDLER, 13),
    "delete records": (delete_records.HANDLER, 2),
    "list offsets": (list_offsets.HANDLER, 7),
    "describe topics": (metadata.HANDLER, 12),
    "fetch offsets": (offset_fetch.HANDLER, 7),
}
"""The handler and the version for each kind of call."""
ROLE_CALL_S = 0.5


@dataclass(frozen=True, slots=True)
class BrokerTimes:
    """In ms; shorter than the product's defaults, so that a virtual minute holds many faults."""

    heartbeat: int = 200
    silence: int = 600
    alter_partitions: int = 1_500
    replica_lag_max: int = 2_000
    keepalive: int = 250
    handshake_max: int = 1_000
    patience: int = 1_500
    """After this time without a confirmation, a broker may be isolated."""


@dataclass(slots=True)
class Known:
    """What a broker tells clients of one partition."""

    leader_id: int | None
    leader_epoch: int


@dataclass(slots=True)
class Topics:
    """A broker's response to Metadata: partitions by topic id, ids by name."""

    ids: dict[str, Uuid] = field(default_factory=dict)
    partitions: dict[tuple[Uuid, int], Known] = field(default_factory=dict)


class WatchedReplicas(ReplicaManager):
    """Tells of each move of a high watermark at once: the callback may go on and end the role.
    Tells the ledger of logs that are deleted because the partition has moved."""

    on_move: Callable[[Partition], None] | None = None
    on_moved_away: Callable[[PartitionKey], None] | None = None

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        remove = self._assigned._remove

        def watched(key: PartitionKey) -> None:
            remove(key)
            if key[0] in self._metadata.state.topics and self.on_moved_away is not None:
                self.on_moved_away(key)

        self._assigned._remove = watched  # type: ignore[method-assign]

    def propose(self, partition: Partition, change: IsrChange) -> None:
        if change.slow is not None:
            partition.log.ledger.slow_replicas += 1
        super().propose(partition, change)


class WatchedConfirmation(Confirmation):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.verdicts: list[Verdict] = []
        """One for each request that other brokers decided, because no controller responded."""

    async def wait(self, *, is_read: bool) -> Verdict | None:
        verdict = await super().wait(is_read=is_read)
        if verdict is not None:
            self.verdicts.append(verdict)
        return verdict


_real_move = Partition.on_high_watermark_moved


def watched_move(partition: Partition) -> None:
    """Replaces `Partition.on_high_watermark_moved`."""
    if (on_move := getattr(partition.host, "on_move", None)) is not None:
        on_move(partition)
    _real_move(partition)


async def run_on(
    network: Network, broker_id: int, work: Callable[[Any], Awaitable[Any]], timeout_s: float
) -> Any:
    """Run `work` with a broker's node, over the network. Raises ProtocolError."""
    try:
        response = await network.call(f"b{broker_id}", "run", work, timeout_s)
    except TimeoutError, Unreachable:
        raise ProtocolError(ErrorCode.NETWORK_EXCEPTION) from None
    if isinstance(response, ProtocolError):
        raise response
    return response


class BrokerNode:
    """One broker on its host and disk; `start` begins a new process (incarnation) of it."""

    topic_defaults: tuple[tuple[str, str], ...] = ()
    retention_interval_ms = RETENTION_INTERVAL_MS
    folders: tuple[str, ...] = (FOLDER,)
    rack: str | None = None
    min_free_bytes = 0
    has_write_caching = False
    archive = None

    def __init__(
        self,
        broker_id: int,
        host: Host,
        disk: Disk,
        network: Network,
        controllers: tuple[str, ...],
        times: BrokerTimes,
        chance: random.Random,
    ) -> None:
        self.broker_id = broker_id
        self.cluster_id = CLUSTER_ID
        self.host = host
        self.disk = disk
        self._network = network
        self._controllers = controllers
        self._times = times
        self._chance = chance
        self.process: Process
        self.client: ControllerClient
        self.cache: MetadataCache
        self.confirmation: WatchedConfirmation
        self.replicas: WatchedReplicas | None = None
        self.serving = False
        self.ended = ""
        """Why the process ended by itself."""
        self.was_superseded = False
        """Whether it ended because its registration was replaced. The product then begins a new
        incarnation within its process, for which the world starts a new one."""
        self._stop: asyncio.Event
        self._listening = False

    def start(self, process: Process) -> asyncio.Task[Any]:
        """Its end: told to stop, or by a failure that `ended` names."""
        self.process = process
        self.replicas = None
        self.serving = False
        self.ended = ""
        self._waits_for_id, self.was_superseded = self.was_superseded, False
        self.host.process = process
        self.host.listener = None
        self.disk.timestamp_ms = process.machine.timestamp_ms
        process.disk_delay = self.disk.job_delay
        return process.spawn(self._main())

    @property
    def expected_end(self) -> bool:
        """Told to stop; its disk failed; or a late request of the process before it has registered
        that one again. Everything else is a bug."""
        return (
            self.ended == "stopped"
            or self.was_superseded
            or any(known in self.ended for known in EXPECTED_ENDS)
        )

    def stop(self) -> None:
        """SIGTERM."""
        self._stop.set()

    async def _main(self) -> None:
        """broker/node/node.py, from the folders to the clients."""
        self._stop = asyncio.Event()
        try:
            logs = await asyncio.to_thread(self._open_logs)
            try:
                async with asyncio.TaskGroup() as group:
                    tasks = group.create_task(self._serve(group, logs))
                    tasks.add_done_callback(lambda _: None)
            except* _Stopped:
                pass
            finally:
                self.host.listener = None
                await asyncio.to_thread(logs.close)
            self.ended = "stopped"
        except* (ConfigError, OSError) as errors:
            self.ended = "; ".join(str(error) for error in _leaves(errors))
            self.was_superseded = errors.subgroup(RegistrationSuperseded) is not None

    def _open_logs(self) -> LogManager:
        return LogManager.open(
            self.folders,
            cluster_id=self.cluster_id,
            node_id=self.broker_id,
            clock=self.process,
            vfs=self.disk,
            checkpoints=Checkpoints(self.disk.store),
            retention_interval_ms=self.retention_interval_ms,
            producer_check_interval_ms=self.retention_interval_ms,
            min_free_bytes=self.min_free_bytes,
            has_write_caching=self.has_write_caching,
        )

    async def _serve(self, group: asyncio.TaskGroup, logs: LogManager) -> None:
        chance, times, process = self._chance, self._times, self.process
        ready, replicas_changed = asyncio.Event(), asyncio.Event()
        cache = self.new_cache(logs)
        client = ControllerClient(
            self._identity(logs),
            cache,
            ControlSettings(
                self._controllers,
                heartbeat_ms=times.heartbeat,
                silence_ms=times.silence,
                alter_partitions_timeout_ms=times.alter_partitions,
            ),
            process,
            ready=ready,
            log_positions=lambda keys: self.replicas.log_positions(keys),
            replica_states=self.replica_states,
            replicas_changed=replicas_changed,
            rng=random.Random(chance.getrandbits(64)),
            channels=lambda address: Channel(  # type: ignore[arg-type,return-value]
                self._network, address
            ),
        )
        replicas = WatchedReplicas(
            logs,
            cache,
            client,
            ReplicationSettings(
                self.broker_id,
                self.cluster_id,
                replica_lag_ms_max=times.replica_lag_max,
                keepalive_ms=times.keepalive,
                handshake_ms_max=times.handshake_max,
                topic_defaults=dict(self.topic_defaults),
            ),
            process,
            dial=replica_dial(self._network),
            replicas_changed=replicas_changed,
            rng=random.Random(chance.getrandbits(64)),
        )
        self.cache, self.client, self.replicas = cache, client, replicas
        self._unproven = UnprovenReplicas(
            self.broker_id,
            cache,
            lambda: client.broker_epoch,
            replicas.maybe_partition,
            replicas_changed,
        )
        client.unreachable_brokers = replicas.unreachable_brokers
        confirmation = self.confirmation = client.confirmation = WatchedConfirmation(
            self.broker_id,
            cache,
            client,
            SimpleNamespace(call=self._ask_role),
            refuses=lambda host, port: self._network.refuses(host),
            now_ms=process.now_ms,
            heartbeat_ms=times.heartbeat,
            patience_ms=times.patience,
        )
        self._services: Any = SimpleNamespace(
            node_id=self.broker_id,
            cluster_id=self.cluster_id,
            confirmation=confirmation,
            replicas=replicas,
            metadata=cache,
            controller=client,
            clock=process,
            settings=SimpleNamespace(
                fetching=FetchSettings(bytes_max=1 << 20),
                control=SimpleNamespace(auto_create_topics=False),
            ),
            departures=DepartedBrokerTracker(),
            metadata_response_cache=MetadataResponseCache(),
            errors=ErrorCounts(),
            deadlines=RequestDeadlines(),
            refused_batches=RefusedBatches(),
            authorizer=AllowAll(),
            peers=None,
            quotas=None,
            producer_limit=None,
            fetch_sessions=FetchSessionCache(random.Random(chance.getrandbits(64))),
        )
        self.add_services(group)
        self.repair = RepairService(
            self.broker_id,
            replicas,
            cache,
            SimpleNamespace(call=self.call_repair),
            process,
            client.reports.release_replicas,
            self.archive and self.archive.view,
        )
        client.measure_disks = partial(
            measure_disks, self.broker_id, logs, cache, self.repair.needed
        )
        self.host.listener = self
        group.create_task(client.run(waits_for_id=self._waits_for_id))
        await self._until(client.registered)
        await asyncio.to_thread(logs.mark_running, client.broker_epoch or 0)
        group.create_task(logs.run_writers(lambda name: DiskWorker(self.disk, name)))
        logs.housekeeping.delay_syncs_until_logs_open(replicas.opened)
        group.create_task(logs.housekeeping.run())
        if len(logs.directories) > 1:
            reports = ReplicaDirectoryReporter(
                self.broker_id, logs, cache, client.reports.report_directories
            )
            group.create_task(reports.run())
        self.add_log_work(group, logs)
        group.create_task(self.repair.run())
        group.create_task(replicas.run())
        await self._until(replicas.opened)
        ready.set()
        await self._until(client.unfenced)
        group.create_task(confirmation.run())
        self.serving = True
        await self._stop.wait()
        await client.controlled_shutdown(2_000)
        self.serving = False
        raise _Stopped

    async def call_repair(self, broker_id: int, request: bytes, on_transit=None) -> bytes:
        return await run_on(self._network, broker_id, lambda node: node.repair.serve(request), 2.0)

    async def _ask_role(self, broker_id: int, question: bytes, on_transit=None) -> bytes:
        def respond(node: BrokerNode) -> Awaitable[bytes]:
            if (node.cluster_id, node.broker_id) != (self.cluster_id, broker_id):
                raise ProtocolError(ErrorCode.INCONSISTENT_CLUSTER_ID)
            return questions.respond(node.cache, question)

        return await run_on(self._network, broker_id, respond, ROLE_CALL_S)

    def new_cache(self, logs: LogManager) -> MetadataCache:
        return MetadataCache()

    def replica_states(self) -> Mapping[PartitionKey, ReplicaState]:
        assert self.replicas is not None
        return {**self.replicas.replica_states(), **self._unproven.states()}

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        """A subclass adds further services of the broker here, in each new process."""

    def add_log_work(self, tasks: asyncio.TaskGroup, logs: LogManager) -> None:
        """A subclass starts further work on the logs here, once they may be written."""

    async def _until(self, event: asyncio.Event) -> None:
        waits = [asyncio.ensure_future(event.wait()), asyncio.ensure_future(self._stop.wait())]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()
        if self._stop.is_set():
            raise _Stopped

    def _identity(self, logs: LogManager) -> BrokerIdentity:
        name = self.host.name
        return BrokerIdentity(
            cluster_id=self.cluster_id,
            broker_id=self.broker_id,
            incarnation_id=random_uuid(self._chance),
            endpoints=(Endpoint("PLAINTEXT", name, 1, "PLAINTEXT"),),
            internal_host=name,
            internal_port=1,
            rack=self.rack,
            directories=tuple(
                DirectoryStopReport(
                    directory.directory_id,
                    directory.reported_stop_state,
                    directory.last_broker_epoch,
                )
                for directory in logs.directories
                if not directory.offline
            ),
            topic_ids=logs.sampled_topic_ids,
        )

    # ---- Listener

    def accept(self, kind: str, end: End) -> None:
        assert kind == "replication", kind
        self.process.spawn(self._serve_follower(end))

    async def _serve_follower(self, end: End) -> None:
        assert self.replicas is not None
        try:
            await self.replicas.service.serve(ReplicaEnd(end), PlaintextCaller())
        except HandshakeRefused, StreamClosed:
            pass
        finally:
            end.close()

    async def serve(self, kind: str, request: Any) -> Any:
        """A client's request; None while this broker serves no clients."""
        if kind == "run":
            try:
                return await request(self)
            except ProtocolError as error:
                return error
        if not self.serving:
            return None
        match kind:
            case "metadata":
                return self._topics()
            case "create topic":
                return await self._create_topic(request)
            case "delete topic":
                return await self._delete_topic(request)
            case "reassign":
                return await self._reassign(*request)
            case "administer":
                return await self._administer(request)
            case _:
                return await self._serve_kafka(kind, request)

    async def handle(self, spec: HandlerSpec, version: int, session: Session, request: Any) -> Any:
        """Pass the gate and call the handler, as the dispatcher does. None: it disconnects."""
        context = RequestContext(spec.api_key, version, 0, None, session)

        def admit_and_handle() -> list[Any]:
            try:
                services = gate.admit(self._services, context, request)
            except ProtocolError as error:
                return [spec.fail(request, version, error.code, None)]
            return [spec.handle(services, context, request)]

        try:
            if gate.must_wait(self._services, context, request):
                handled = start(admit_and_handle)
                (reply,) = await handled if isinstance(handled, Coroutine) else handled
            else:
                reply = spec.handle(self._services, context, request)
            return await reply if isinstance(reply, Awaitable) else reply
        except CloseConnection:
            return None

    async def _serve_kafka(self, kind: str, request: Any) -> Any:
        spec, version = KAFKA_CALLS[kind]
        response = await self.handle(spec, version, Session("", "PLAINTEXT"), request)
        if response is None:
            return None
        if kind == "describe topics" and isinstance(response, EncodedResponse):
            return MetadataResponse.decode(response.body, version)
        if kind == "produce" and request.acks == 1:
            self._check_written(response)
        if kind == "fetch":
            for topic in response.responses:
                for data in topic.partitions:
                    data.records = as_sent(data.records)
        return response

    def _check_written(self, response: Any) -> None:
        """With acks=1, a batch must be in the leader's file before its response."""
        assert self.replicas is not None
        for topic in response.responses:
            for result in topic.partition_responses:
                partition = self.replicas._partitions.get((topic.topic_id, result.index))
                if result.error_code or partition is None or not partition.is_leader:
                    continue
                log = partition.log
                if log.written_end_offset <= result.base_offset < log.log_end_offset:
                    log.ledger.fail(f"{partition!r} acknowledges {result.base_offset} unwritten")

    def _topics(self) -> Topics:
        topics = Topics()
        for topic in self.cache.state.topics.values():
            topics.ids[topic.name] = topic.topic_id
            for partition in topic.partitions:
                topics.partitions[topic.topic_id, partition.index] = Known(
                    partition.leader_id, partition.leader_epoch
                )
        return topics

    async def _create_topic(self, topic: NewTopic) -> ErrorCode:
        try:
            (result,) = await self.client.create_topics([topic], timeout_ms=5_000)
        except ProtocolError as error:
            return error.code
        return ErrorCode(result.code)

    async def _reassign(self, topic: str, index: int, target: list[int] | None) -> ErrorCode:
        try:
            (result,) = await self.client.partitions.reassign(
                {(topic, index): target}, replication_factor_may_change=True, timeout_ms=5_000
            )
        except ProtocolError as error:
            return error.code
        return result.code

    async def _administer(
        self, change: Callable[[ControllerClient], Awaitable[ErrorCode]]
    ) -> ErrorCode:
        try:
            return await change(self.client)
        except ProtocolError as error:
            return error.code

    async def _delete_topic(self, name: str) -> ErrorCode:
        try:
            (result,) = await self.client.delete_topics([name], 5_000)
        except ProtocolError as error:
            return error.code
        return ErrorCode(result.code)


class _Stopped(Exception):
    """SIGTERM came."""


def as_sent(records: Any) -> bytes:
    """The bytes that a connection sends. Like sendfile, this checks nothing."""
    if isinstance(records, LogSlice):
        return records.file.pread(records.size, records.position)
    return bytes(records or b"")


def _leaves(group: BaseExceptionGroup[BaseException]) -> list[BaseException]:
    found: list[BaseException] = []
    for error in group.exceptions:
        found += _leaves(error) if isinstance(error, BaseExceptionGroup) else [error]
    return found


__all__ = ["BrokerNode", "BrokerTimes", "FetchRequest", "Known", "ProduceRequest", "Topics"]
