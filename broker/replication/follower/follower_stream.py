"""Connects a follower to its leaders, and reconnects after failures.

A *stream* is a connection on which a leader pushes the batches of the partitions to which a
follower has *subscribed*. A follower has two streams to a leader. The *catch-up stream* carries the
partitions that are far behind or throttled, and the *in-sync stream* carries all others.

A stream begins with a handshake. The follower sends a *hello* with its *credit*, the limit on
unacknowledged bytes, and the leader responds with a *welcome*.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from typing import NoReturn

from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.generated.replication_pb2 import (
    STREAM_KIND_CATCH_UP,
    STREAM_KIND_IN_SYNC,
    StreamHello,
    StreamWelcome,
)
from broker.replication.follower.follower_session import FollowerSession, PartitionKey
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.stream import frames
from broker.replication.stream.sender import Sender, run_ticks
from broker.replication.stream.transport import PROTOCOL_VERSION, ReplicaStream, StreamConnector
from broker.replication.throttle import Throttle
from broker.rpc.stream import StreamClosed
from controller import distance
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError

logger = logging.getLogger(__name__)

YIELD_TO_CLIENTS_MS = 1_000
"""For this long after an append to another log, a catch-up stream pauses between messages, so that
the broker has time for client requests.
"""
PAUSE_MS_MAX = 100
SILENT_KEEPALIVES_MAX = 10
"""The follower reconnects after this many keep-alive intervals without a byte."""


class FollowerStream:
    """Maintains one stream to a leader, and subscribes to its partitions on each new connection.

    `address` returns the leader's address, and `broker_epoch` this broker's epoch. Each returns
    None while its value is unknown. `dial` opens the connection. `requests` yields the numbers of
    SUBSCRIBE requests. `elsewhere` moves a partition to the other stream. `throttle` limits the
    rate of throttled replicas.
    """

    def __init__(
        self,
        leader_id: int,
        *,
        address: Callable[[], tuple[str, int] | None],
        broker_epoch: Callable[[], int | None],
        dial: StreamConnector,
        settings: ReplicationSettings,
        clock: Clock,
        rng: random.Random,
        requests: Iterator[int],
        elsewhere: Callable[[Partition], None],
        throttle: Throttle,
        catch_up: bool = False,
        append_count: Callable[[], int] = lambda: 0,
    ) -> None:
        """`append_count` returns how many appends all logs of this broker have had."""
        self.leader_id = leader_id
        self._append_count = append_count
        self._requests = requests
        self._switch_stream = elsewhere
        self._catch_up = catch_up
        self._throttle = throttle
        self._address = address
        self._broker_epoch = broker_epoch
        self._dial = dial
        self._settings = settings
        self._clock = clock
        self._rng = rng
        self._partitions: dict[PartitionKey, Partition] = {}
        self._session: FollowerSession | None = None
        self._is_needed = asyncio.Event()
        self._redial = asyncio.Event()
        self._is_heard = False
        self._used_ms = clock.now_ms()

    @property
    def partition_count(self) -> int:
        return len(self._partitions)

    def follow(self, partition: Partition) -> None:
        """Subscribe to a partition, now or once connected."""
        self._partitions[partition.topic_id, partition.index] = partition
        self._is_needed.set()
        if self._session is not None:
            self._session.follow(partition)

    def unfollow(self, key: PartitionKey) -> None:
        self._partitions.pop(key, None)
        if self._session is not None:
            self._session.unfollow(key)
        if not self._partitions:
            self._is_needed.clear()

    def keep_open(self) -> None:
        """Connect even without partitions to follow, so that both brokers can see that the other
        responds. An unused stream closes `idle_ms_max` after the last call."""
        self._used_ms = self._clock.now_ms()
        self._is_needed.set()

    def poll_silence(self) -> bool:
        """Return whether the leader has sent nothing since the last call. Always False if the
        stream is neither connected nor trying to connect."""
        self._note_leader_activity()
        is_heard, self._is_heard = self._is_heard, False
        return not is_heard and (self._is_needed.is_set() or self._session is not None)

    def _note_leader_activity(self) -> None:
        if self._session is not None and self._session.is_heard:
            self._is_heard, self._session.is_heard = True, False

    def report_disk_delay(self, partition: Partition) -> None:
        if self._session is not None:
            self._session.report_disk_delay(partition)

    def pause_full_partitions(self) -> None:
        if self._session is not None:
            self._session.pause_full_partitions()

    def report_saved_log_start(self, partition: Partition) -> None:
        if self._session is not None:
            self._session.report_saved_log_start(partition)

    def redial(self) -> None:
        """Skip the reconnect back-off, because the leader's broker registration changed."""
        self._redial.set()

    async def run(self) -> None:
        """Stay connected while there are partitions to follow, until cancelled."""
        settings = self._settings
        backoff = Backoff(settings.reconnect_ms_min, settings.reconnect_ms_max, jitter=self._rng)
        logged_reason = ""
        while True:
            await self._is_needed.wait()
            self._redial.clear()
            try:
                connected_ms = self._clock.now_ms()
                await self._connect_and_follow()
            except StreamClosed as closed:
                task = asyncio.current_task()
                if task is not None and task.cancelling():
                    # Cancelling this task can surface as StreamClosed.
                    raise asyncio.CancelledError from closed
                if str(closed) != logged_reason:
                    logged_reason = str(closed)
                    logger.info("no stream to broker %d: %s", self.leader_id, logged_reason)
            if not self._partitions and self._clock.now_ms() - self._used_ms > settings.idle_ms_max:
                self._is_needed.clear()
            if self._clock.now_ms() - connected_ms > settings.reconnect_ms_max:
                backoff.reset()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(backoff.next_delay_seconds()):
                    await self._redial.wait()
                backoff.reset()

    async def _connect_and_follow(self) -> None:
        address = self._address()
        broker_epoch = self._broker_epoch()
        if address is None or broker_epoch is None:
            raise StreamClosed("its address is not known" if address is None else "not registered")
        async with self._dial(*address) as stream:
            await self._handshake(stream, broker_epoch)
            sender = Sender(stream)
            session = FollowerSession(
                self.leader_id,
                broker_epoch=self._broker_epoch,
                settings=self._settings,
                clock=self._clock,
                wake=sender.wake,
                requests=self._requests,
                elsewhere=self._switch_stream,
                throttle=self._throttle,
                catch_up=self._catch_up,
            )
            self._session = session
            # Called when a part of a message arrives.
            stream.on_transit = session.on_transit
            activity = "catching up with" if self._catch_up else "following"
            logger.info("%s broker %d at %s:%d", activity, self.leader_id, *address)
            try:
                for partition in [*self._partitions.values()]:
                    session.follow(partition)
                await self._run_session(session, stream, sender)
            finally:
                self._note_leader_activity()
                session.close()
                self._session = None

    async def _handshake(self, stream: ReplicaStream, broker_epoch: int) -> None:
        settings = self._settings
        if self._catch_up:
            credit_bytes = settings.catch_up_credit_bytes
            partition_credit_bytes = settings.catch_up_partition_credit_bytes
        else:
            credit_bytes = settings.credit_bytes
            partition_credit_bytes = settings.partition_credit_bytes
        hello = StreamHello(
            protocol_version=PROTOCOL_VERSION,
            cluster_id=settings.cluster_id,
            follower_id=settings.node_id,
            follower_broker_epoch=broker_epoch,
            leader_id=self.leader_id,
            kind=STREAM_KIND_CATCH_UP if self._catch_up else STREAM_KIND_IN_SYNC,
            credit_bytes=credit_bytes,
            partition_credit_bytes=partition_credit_bytes,
        )
        try:
            async with asyncio.timeout(settings.handshake_ms_max / 1000) as handshake_timeout:
                stream.on_transit = partial(
                    self._on_welcome_part, stream, handshake_timeout, count()
                )
                await stream.write(hello.SerializeToString())
                welcome = await stream.read()
        except TimeoutError as error:
            raise StreamClosed("no answer in time") from error
        finally:
            stream.on_transit = None
        try:
            StreamWelcome.FromString(bytes(welcome))
        except ProtobufDecodeError as error:
            raise StreamClosed("the answer is no welcome") from error

    def _on_welcome_part(
        self, stream: ReplicaStream, waiting: asyncio.Timeout, parts: Iterator[int]
    ) -> None:
        """Extend the handshake's time-outs while the leader's StreamWelcome is arriving (SAFETY
        rule 52).

        That message is padded to several packets, to detect a network that drops large packets. The
        first part is ignored, since it may be the only packet that is small enough to get through.
        """
        if not next(parts) or waiting.expired():
            return
        self._is_heard = True
        now = asyncio.get_running_loop().time()
        waiting.reschedule(now + self._settings.handshake_ms_max / 1000)
        stream.try_write([frames.frame(frames.HEARTBEAT, 0)])

    async def _run_session(
        self, session: FollowerSession, stream: ReplicaStream, sender: Sender
    ) -> None:
        """Run the session until the stream ends, then raise StreamClosed."""
        reason = ""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(sender.run(session.next_message))
                self._used_ms = self._clock.now_ms()
                group.create_task(run_ticks(partial(self._tick, session), self._tick_ms(session)))
                if self._catch_up:
                    await self._read_with_pauses(session, stream)
                await stream.read_with_callback(session.receive)
        except* (StreamClosed, DecodeError) as ended:
            reason = "; ".join(str(error) for error in ended.exceptions)
        raise StreamClosed(reason)

    async def _read_with_pauses(self, session: FollowerSession, stream: ReplicaStream) -> NoReturn:
        """Handle one message per turn of the event loop. While other logs of this broker receive
        appends, pause for twice the handling time, so that clients are not delayed."""
        append_count, pause_until_ms = self._append_count(), 0
        while True:
            message = await stream.read()
            began_ms = self._clock.now_ms()
            if self._append_count() != append_count:
                pause_until_ms = began_ms + YIELD_TO_CLIENTS_MS
            session.receive(message)
            append_count, now_ms = self._append_count(), self._clock.now_ms()
            pause_ms = 2 * (now_ms - began_ms) if now_ms < pause_until_ms else 0
            await asyncio.sleep(min(pause_ms, PAUSE_MS_MAX) / 1000)

    def _tick(self, session: FollowerSession) -> int:
        """Run the session's timers, and end a silent or unused stream.

        Returns the milliseconds until the next call.
        """
        now_ms = self._clock.now_ms()
        session.on_tick(now_ms)
        silent_ms = now_ms - session.heard_ms
        is_overdue = silent_ms > SILENT_KEEPALIVES_MAX * self._settings.keepalive_ms
        if is_overdue and silent_ms > distance.peer_timeout_ms_min():
            raise StreamClosed("the leader is silent")
        if self._partitions:
            self._used_ms = now_ms
        elif now_ms - self._used_ms > self._settings.idle_ms_max:
            raise StreamClosed("nothing is to be followed")
        return self._tick_ms(session)

    def _tick_ms(self, session: FollowerSession) -> int:
        return self._settings.retry_ms if session.paused else 100


class FollowerStreams:
    """Assigns each followed partition to its leader's in-sync or catch-up stream (SAFETY rule 11).

    In each leader epoch a partition starts on the in-sync stream. The leader decides from the
    follower's lag when the partition switches streams. `open_stream(leader_id, catch_up)` starts a
    stream on first use.
    """

    __slots__ = ("_followed", "_is_on_catch_up", "_open_stream", "_streams")

    def __init__(self, open_stream: Callable[[int, bool], FollowerStream]) -> None:
        self._open_stream = open_stream
        self._streams: dict[tuple[int, bool], FollowerStream] = {}
        """The streams, by (leader id, whether it is the catch-up stream)."""
        self._followed: dict[PartitionKey, tuple[int, int]] = {}
        """The (leader id, leader epoch) that each partition follows."""
        self._is_on_catch_up: dict[PartitionKey, bool] = {}
        """Whether each partition is on the catch-up stream."""

    def follow(self, partition: Partition) -> None:
        """Replicate the partition from its current leader, or stop if it has none."""
        key = (partition.topic_id, partition.index)
        leader_id = partition.leader_id
        if leader_id is None:
            self.unfollow(key)
            return
        leader_and_epoch = (leader_id, partition.leader_epoch)
        if self._followed.get(key) == leader_and_epoch:
            return
        self.unfollow(key)
        self._followed[key] = leader_and_epoch
        self._assign_to_stream(partition, leader_id, catch_up=False)

    def switch(self, partition: Partition) -> None:
        """Move a partition between the in-sync and catch-up streams, as its leader requests."""
        key = (partition.topic_id, partition.index)
        leader_and_epoch = self._followed.get(key)
        if leader_and_epoch is None:
            return
        catching_up = self._is_on_catch_up[key]
        self._streams[leader_and_epoch[0], catching_up].unfollow(key)
        self._assign_to_stream(partition, leader_and_epoch[0], catch_up=not catching_up)

    def _assign_to_stream(self, partition: Partition, leader_id: int, *, catch_up: bool) -> None:
        self._is_on_catch_up[partition.topic_id, partition.index] = catch_up
        self._stream_to(leader_id, catch_up=catch_up).follow(partition)

    def _stream_to(self, leader_id: int, *, catch_up: bool) -> FollowerStream:
        stream = self._streams.get((leader_id, catch_up))
        if stream is None:
            stream = self._open_stream(leader_id, catch_up)
            self._streams[leader_id, catch_up] = stream
        return stream

    def keep_open(self, leader_id: int) -> None:
        """Keep the in-sync stream to `leader_id` open for another `idle_ms_max`, even without
        partitions to follow, so that both brokers can see that the other responds."""
        self._stream_to(leader_id, catch_up=False).keep_open()

    def poll_silence(self, leader_id: int) -> bool:
        """Whether the in-sync stream to `leader_id` has received nothing since the last call."""
        stream = self._streams.get((leader_id, False))
        return stream is not None and stream.poll_silence()

    def unfollow(self, key: PartitionKey) -> None:
        leader_and_epoch = self._followed.pop(key, None)
        if leader_and_epoch is not None:
            self._streams[leader_and_epoch[0], self._is_on_catch_up.pop(key)].unfollow(key)

    def redial(self, leader_id: int) -> None:
        for (leader, _), stream in self._streams.items():
            if leader == leader_id:
                stream.redial()

    def pause_full_partitions(self) -> None:
        for stream in self._streams.values():
            stream.pause_full_partitions()

    def report_disk_delay(self, partition: Partition) -> None:
        if (stream := self._stream_of(partition)) is not None:
            stream.report_disk_delay(partition)

    def report_saved_log_start(self, partition: Partition) -> None:
        if (stream := self._stream_of(partition)) is not None:
            stream.report_saved_log_start(partition)

    def _stream_of(self, partition: Partition) -> FollowerStream | None:
        key = (partition.topic_id, partition.index)
        leader_and_epoch = self._followed.get(key)
        return (
            None
            if leader_and_epoch is None
            else self._streams[leader_and_epoch[0], self._is_on_catch_up[key]]
        )
