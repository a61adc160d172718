"""Accepts replication streams on the leader, and runs a LeaderSession for each.

A *stream* is a connection that a follower opens, and on which the leader pushes the batches of many
partitions. Within 5 s of opening a stream, the follower must send a handshake message with this
cluster's id and this leader's broker id. Otherwise the stream is refused before any data is sent or
state is kept.

A follower opens at most one stream of each *kind*. The *catch-up stream* carries the partitions
that are far behind or throttled, and the *in-sync stream* carries all others.

The follower's handshake message is the *hello*, and the leader's response is the *welcome*.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial

import grpc
import grpc.aio
from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.generated.replication_pb2 import (
    STREAM_KIND_CATCH_UP,
    STREAM_KIND_IN_SYNC,
    StreamHello,
    StreamWelcome,
)
from broker.replication.leader.cold_reads import ThreadedSliceReader
from broker.replication.leader.leader_session import LeaderSession
from broker.replication.leader.send_queue import LINGER_MS_MAX
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.stream.sender import Sender, run_ticks
from broker.replication.stream.transport import (
    METHOD,
    PROTOCOL_VERSION,
    SERVICE,
    ReplicaStream,
)
from broker.replication.throttle import Throttle
from broker.rpc.server import CallContext, GrpcServer
from broker.rpc.stream import StreamClosed
from controller.callers import Caller
from controller.channels import MTU_PROBE_PADDING
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid

logger = logging.getLogger(__name__)

HELLO_BYTES_MAX = 1_024


class HandshakeRefused(Exception):
    """The leader rejects the handshake. The peer receives the error text."""


class ReplicationService:
    """Accepts and serves the replication streams that followers open to this broker.

    `find(topic_id, index)` returns this broker's replica of a partition, or raises ProtocolError.
    `level` returns the cluster's finalized metadata.version.
    """

    def __init__(
        self,
        find: Callable[[Uuid, int], Partition],
        settings: ReplicationSettings,
        clock: Clock,
    ) -> None:
        self._find = find
        self._settings = settings
        self._clock = clock
        self._reads = ThreadedSliceReader()
        self.throttle = Throttle(settings.throttled_rate_out)
        """Limits the bytes sent to throttled replicas, across all streams."""
        self._sessions: dict[tuple[int, int], LeaderSession] = {}
        """The sessions, by (follower id, STREAM_KIND_IN_SYNC or STREAM_KIND_CATCH_UP)."""
        self._epochs: dict[int, int] = {}
        """Broker epochs of the followers in `_sessions`."""
        self._heard: set[int] = set()

    @property
    def streams(self) -> tuple[tuple[int, int], ...]:
        """The (follower id, kind) of each open stream. The kind is in-sync or catch-up."""
        return tuple(self._sessions)

    def pop_heard_followers(self) -> set[int]:
        """Return the followers that sent a message on their in-sync stream since the last call."""
        for session in self._sessions.values():
            self._record_follower_activity(session)
        heard, self._heard = self._heard, set()
        return heard

    def _record_follower_activity(self, session: LeaderSession) -> None:
        if session.is_heard and not session.catch_up:
            self._heard.add(session.follower_id)
        session.is_heard = False

    def close_stream(self, follower_id: int) -> bool:
        """End the follower's in-sync stream. Returns whether it had one."""
        session = self._sessions.get((follower_id, STREAM_KIND_IN_SYNC))
        if session is not None:
            session.close()
        return session is not None

    def close(self) -> None:
        self._reads.close()

    def add_to_server(self, server: GrpcServer) -> None:
        """Register the replication RPC on the internal listener, before `server` starts."""
        handler: grpc.RpcMethodHandler[bytes, bytes] = grpc.stream_stream_rpc_method_handler(
            self._call
        )
        server.add_generic_rpc_handlers(
            (grpc.method_handlers_generic_handler(SERVICE, {METHOD: handler}),)
        )

    async def _call(self, _requests: object, context: CallContext) -> None:
        try:
            await self.serve(context.open_stream(), context)
        except HandshakeRefused as refusal:
            logger.warning("refused a replication stream from %s: %s", context.peer(), refusal)
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, str(refusal))
        except StreamClosed:
            pass

    async def serve(self, stream: ReplicaStream, caller: Caller) -> None:
        """Serve one stream until it ends. A failed handshake raises HandshakeRefused or
        StreamClosed.
        """
        hello = await self._handshake(stream, caller)
        settings = self._settings
        sender, is_closed = Sender(stream), asyncio.Event()
        session = LeaderSession(
            hello.follower_id,
            find=self._find,
            clock=self._clock,
            wake=sender.wake,
            wake_later=partial(sender.wake_within, LINGER_MS_MAX),
            on_closed=is_closed.set,
            credit_bytes=hello.credit_bytes,
            partition_credit_bytes=hello.partition_credit_bytes,
            message_bytes=settings.message_bytes,
            keepalive_ms=settings.keepalive_ms,
            subscriptions_max=settings.subscriptions_max,
            reader=self._reads,
            catch_up=hello.kind == STREAM_KIND_CATCH_UP,
            throttle=self.throttle,
        )
        self._register_session(hello, session)
        # Called when a part of a message arrives, which shows that the follower is alive.
        stream.on_transit = session.on_transit
        logger.info(
            "broker %d %s from here on",
            hello.follower_id,
            "catches up" if session.catch_up else "follows",
        )
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(sender.run(session.next_message))
                group.create_task(_raise_when_closed(is_closed))
                group.create_task(run_ticks(partial(self._tick, session), settings.heartbeat_ms))
                await stream.read_with_callback(session.receive)
        except* StreamClosed as closed:
            logger.info(
                "the stream of broker %d ended: %s", hello.follower_id, _first_exception(closed)
            )
        except* DecodeError as broken:
            logger.warning(
                "closing broker %d's stream: %s", hello.follower_id, _first_exception(broken)
            )
        finally:
            session.close()
            self._record_follower_activity(session)
            self._unregister_session(hello, session)

    def _register_session(self, hello: StreamHello, session: LeaderSession) -> None:
        """Register a session, and close the follower's previous session of the same stream kind.

        If the follower has restarted, close both of its previous sessions.
        """
        follower_id = hello.follower_id
        self._check_not_replaced(hello)  # a newer process may have connected during the handshake
        replaced = self._epochs.get(follower_id) != hello.follower_broker_epoch
        self._epochs[follower_id] = hello.follower_broker_epoch
        for kind in (STREAM_KIND_IN_SYNC, STREAM_KIND_CATCH_UP):
            if replaced or kind == hello.kind:
                earlier = self._sessions.pop((follower_id, kind), None)
                if earlier is not None:
                    earlier.close()
        self._sessions[follower_id, hello.kind] = session

    def _check_not_replaced(self, hello: StreamHello) -> None:
        if hello.follower_broker_epoch < self._epochs.get(hello.follower_id, -1):
            # Otherwise the old process's acknowledgements would count for the new one.
            raise HandshakeRefused(f"another process has registered as broker {hello.follower_id}")

    def _unregister_session(self, hello: StreamHello, session: LeaderSession) -> None:
        follower_id = hello.follower_id
        if self._sessions.get((follower_id, hello.kind)) is session:
            del self._sessions[follower_id, hello.kind]
        if all(follower != follower_id for follower, _ in self._sessions):
            self._epochs.pop(follower_id, None)

    async def _handshake(self, stream: ReplicaStream, caller: Caller) -> StreamHello:
        settings = self._settings
        try:
            async with asyncio.timeout(settings.handshake_ms_max / 1000):
                first = await stream.read()
        except TimeoutError as error:
            raise HandshakeRefused("no hello came in time") from error
        hello = StreamHello()
        try:
            if len(first) > HELLO_BYTES_MAX:
                raise HandshakeRefused("the hello is too large")
            hello.ParseFromString(bytes(first))
        except ProtobufDecodeError as error:
            raise HandshakeRefused("the first message is no hello") from error
        if hello.cluster_id != settings.cluster_id:
            raise HandshakeRefused("this node belongs to another cluster")
        if hello.protocol_version != PROTOCOL_VERSION:
            raise HandshakeRefused(f"protocol version {PROTOCOL_VERSION} is spoken here")
        if hello.leader_id != settings.node_id:
            raise HandshakeRefused(f"this is node {settings.node_id}, not {hello.leader_id}")
        if hello.follower_id == settings.node_id:
            raise HandshakeRefused(f"node {settings.node_id} does not follow itself")
        if (fault := caller.identity_fault(hello.follower_id)) is not None:
            raise HandshakeRefused(fault)
        if hello.kind not in (STREAM_KIND_IN_SYNC, STREAM_KIND_CATCH_UP):
            raise HandshakeRefused(f"no stream of kind {hello.kind} is known")
        self._check_not_replaced(hello)
        welcome = StreamWelcome(
            protocol_version=PROTOCOL_VERSION,
            leader_id=settings.node_id,
            heartbeat_interval_ms=settings.keepalive_ms,
            padding=MTU_PROBE_PADDING,
        )
        await stream.write(welcome.SerializeToString())
        return hello

    def _tick(self, session: LeaderSession) -> int:
        session.on_tick(self._clock.now_ms())
        return self._settings.heartbeat_ms


async def _raise_when_closed(is_closed: asyncio.Event) -> None:
    await is_closed.wait()
    raise StreamClosed("it was silent, or a newer stream took its place")


def _first_exception(group: BaseExceptionGroup[BaseException]) -> BaseException:
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
