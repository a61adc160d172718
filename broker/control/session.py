"""Runs the stream on which a broker sends heartbeats to the controller and receives metadata.

The *cache* is the broker's copy of the metadata. A *successor* is a controller that has become
active with a higher epoch than the controller of this session.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import grpc.aio

from broker.control.locator import KnownController
from broker.control.metadata_cache import MetadataCache
from controller import distance
from controller.active.leases import TIMEOUT_TO_LEASE_RATIO_MAX
from controller.channels import HEARTBEAT_PADDING
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import control_pb2 as pb
from controller.metadata.codec import decode_records
from controller.metadata.rules import finalized_level
from controller.metadata.staging import replay
from controller.metadata.state import ClusterState, Record
from controller.timeouts import PeerDelayEstimator
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from storage.process.slicing import Steps, run_one_step_per_loop_turn
from storage.process.tasks import seconds_until_tick

logger = logging.getLogger(__name__)

SessionCall = grpc.aio.StreamStreamCall[pb.SessionRequest, pb.SessionResponse]
METADATA_RECORDS_PER_UPDATE_MAX: Final = 10_000_000
"""The most records in one change or snapshot. If a controller sends more, the session ends."""
HEARTBEAT_OVERDUE_MS: Final = 250
"""The response to a heartbeat is overdue if it is this late."""
LARGE_MESSAGE_WAIT_MS_MAX: Final = 600_000
"""How long the broker waits for a message that the controller has announced as large.

A dead connection is still detected early: if no bytes arrive, gRPC closes it far sooner
(locator.PING_TIMEOUT_MS).
"""


def low_level_reason(level: int) -> str:
    """Return why a broker serves nobody at this `metadata.version`, and what to do."""
    return (
        f"the cluster has metadata.version {level}, and this broker needs {Level.SERVING_MIN}: "
        "start this node with release 0.8.0 and run 'ottla upgrade finalize', or upgrade all "
        "controllers"
    )


class MetadataReceiver:
    """Collects the messages of one session and applies each change as a whole.

    Metadata below `Level.SERVING_MIN` is withheld from the cache, so the broker opens no log and
    serves no client. The session continues, because finalizing a level needs that of every broker.
    """

    def __init__(self, cache: MetadataCache) -> None:
        self._cache = cache
        self._records: list[Record] = []
        self._snapshot = False
        self._withheld: ClusterState | None = None

    @property
    def withheld_level(self) -> int | None:
        """The cluster's `metadata.version` if it is too low for this broker, and otherwise None."""
        return None if self._withheld is None else finalized_level(self._withheld)

    def receive(self, message: pb.SessionResponse) -> Steps[bool]:
        """Process one message and return whether the cache has a new offset.

        Raises STALE_CONTROLLER_EPOCH if the message is older than the cache. Raises
        INVALID_REGISTRATION if the cluster has a `metadata.version` that this release does not
        support.
        """
        if message.snapshot_start:
            self._records.clear()
            self._snapshot = True
        yield from decode_records(message.records, self._records)
        if len(self._records) > METADATA_RECORDS_PER_UPDATE_MAX:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"the controller sent more than {METADATA_RECORDS_PER_UPDATE_MAX} records in one "
                "change",
            )
        if message.more:
            return False
        records, self._records = self._records, []
        snapshot, self._snapshot = self._snapshot, False
        cache = self._cache
        if (state := ClusterState() if snapshot else self._withheld) is not None:
            yield from replay(state, records)
            if finalized_level(state) < Level.SERVING_MIN:
                if self._withheld is None:
                    logger.warning("%s", low_level_reason(finalized_level(state)))
                self._withheld = state
                return False
            self._withheld = None
            yield from cache.install_snapshot_in_steps(
                state, message.offset, message.controller_epoch
            )
        elif records:
            yield from cache.apply_in_steps(records, message.offset, message.controller_epoch)
        else:
            cache.check_controller_epoch(message.controller_epoch, message.offset)
            return False
        if (fault := THIS_RELEASE.level_support_fault(finalized_level(cache.state))) is not None:
            raise ProtocolError(ErrorCode.INVALID_REGISTRATION, fault)
        return True


class ConfirmationListener(Protocol):
    """The methods of broker.confirmation.confirmation.Confirmation that a session calls.

    That class tracks the controller's promise that no other process has replaced this broker.
    `on_heartbeat` returns the sequence number for a heartbeat that is about to be sent.
    `on_applied` receives each response after its metadata is applied.
    """

    def on_heartbeat(self) -> int: ...
    def on_applied(self, response: pb.SessionResponse) -> None: ...


class ControlSession:
    """A session with the active controller: the broker sends heartbeats and receives metadata.

    The messages are described in proto/control.proto.

    A controller whose machine falls silent cannot report that the quorum has replaced it. While a
    response is overdue, the broker therefore looks for a successor. It keeps the session until it
    finds one, because the controller may only be slow.

    `run` returns when the stream ends. `has_successor` returns True once a controller with a higher
    controller epoch is active. `delay` records how late responses usually are, across sessions, and
    extends the timeout accordingly. `on_response` is called with each response before its metadata
    is applied.
    """

    def __init__(
        self,
        controller: KnownController,
        cache: MetadataCache,
        *,
        cluster_id: str,
        broker_id: int,
        broker_epoch: int,
        heartbeat_ms: int,
        silence_ms: int,
        delay: PeerDelayEstimator,
        is_ready: Callable[[], bool],
        has_successor: Callable[[], Awaitable[bool]],
        on_response: Callable[[pb.SessionResponse], None] = lambda response: None,
        confirmation: ConfirmationListener | None = None,
        is_full: Callable[[], bool] = lambda: False,
        unreachable_brokers: Callable[[], frozenset[int]] = frozenset,
    ) -> None:
        self._controller = controller
        self._cache = cache
        self.receiver = MetadataReceiver(cache)
        self._cluster_id = cluster_id
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._heartbeat_ms = heartbeat_ms
        self._silence_ms = silence_ms
        self._delay = delay
        self._is_ready = is_ready
        self._is_full = is_full
        self._unreachable_brokers = unreachable_brokers
        self._has_successor = has_successor
        self._on_response = on_response
        self._confirmation = confirmation
        # The latest handover offset from the controller, which each heartbeat repeats.
        self._handover_offset = 0
        self._is_replaced = False
        self._disks: pb.DiskReport | None = None
        self._heartbeat_due = asyncio.Event()
        self.caught_up = False
        """Whether the cache has everything that the controller had when the session began."""

    def beat(self) -> None:
        """Send a heartbeat at once, because a value that it reports has changed."""
        self._heartbeat_due.set()

    def report(self, disks: pb.DiskReport) -> None:
        """Send the disk measurements with a heartbeat, at once."""
        self._disks = disks
        self.beat()

    async def run(self) -> ProtocolError:
        """Run the session and return the reason why it ended.

        The error code is NETWORK_EXCEPTION (the stream was reset or silent), NOT_CONTROLLER,
        STALE_CONTROLLER_EPOCH, STALE_BROKER_EPOCH, INCONSISTENT_CLUSTER_ID, INVALID_REGISTRATION or
        INVALID_REQUEST.
        """
        call: SessionCall = self._controller.stub.Session()
        async with asyncio.TaskGroup() as group:
            writer = group.create_task(self._send_heartbeats(call))
            try:
                return await self._receive_responses(call, group)
            finally:
                writer.cancel()
                call.cancel()

    async def _send_heartbeats(self, call: SessionCall) -> None:
        """Send heartbeats until the stream ends. `_receive_responses` returns why it ended."""
        software: pb.Software | None = THIS_RELEASE.message()
        metadata_position: pb.MetadataPosition | None = pb.MetadataPosition(
            controller_epoch=self._cache.state.controller_epoch, offset=self._cache.offset
        )
        with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            while True:
                padding = b"" if self._heartbeat_due.is_set() else self._heartbeat_padding()
                self._heartbeat_due.clear()
                disks, self._disks = self._disks, None
                await call.write(
                    pb.SessionRequest(
                        cluster_id=self._cluster_id,
                        broker_id=self._broker_id,
                        broker_epoch=self._broker_epoch,
                        controller_epoch=self._cache.controller_epoch,
                        applied_offset=self._cache.applied_offset,
                        ready=self._is_ready(),
                        is_full=self._is_full(),
                        unreachable_broker_ids=sorted(self._unreachable_brokers()),
                        software=software,
                        seen=metadata_position,
                        disks=disks,
                        number=self._confirmation.on_heartbeat() if self._confirmation else 0,
                        handover_offset=self._handover_offset,
                        padding=padding,
                    )
                )
                software = metadata_position = None
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(seconds_until_tick(self._heartbeat_ms / 1000)):
                        await self._heartbeat_due.wait()

    def _heartbeat_padding(self) -> bytes:
        """Return the padding for a heartbeat.

        The padding is empty if this node has a distant peer. On a long-distance network link, every
        extra packet may be lost, and its retransmission stalls the stream for a long time.
        """
        return b"" if distance.has_distant_peer() else HEARTBEAT_PADDING

    async def _receive_responses(
        self, call: SessionCall, group: asyncio.TaskGroup
    ) -> ProtocolError:
        """Apply the controller's responses until the session ends. Return the reason."""
        expects_large_message = False
        while True:
            began_ms = _now_ms()
            wait_ms = self._delay.timeout_ms(
                began_ms, self._silence_ms, TIMEOUT_TO_LEASE_RATIO_MAX * self._silence_ms
            )
            wait_ms = max(
                wait_ms,
                LARGE_MESSAGE_WAIT_MS_MAX
                if expects_large_message
                else distance.peer_timeout_ms_min(),
            )
            try:
                async with asyncio.timeout(wait_ms / 1000) as waiting:
                    search = group.create_task(self._end_if_controller_replaced(waiting))
                    try:
                        message = await call.read()
                    finally:
                        search.cancel()
            except TimeoutError:
                if self._is_replaced:
                    return ProtocolError(ErrorCode.NOT_CONTROLLER, "another controller is active")
                return _session_lost_error(f"the controller was silent for {wait_ms:.0f} ms")
            except grpc.aio.AioRpcError as error:
                return _session_lost_error(f"{error.code().name}: {error.details()}")
            if not isinstance(message, pb.SessionResponse):
                return _session_lost_error("the controller closed the stream")
            self._delay.note(_now_ms() - began_ms - self._heartbeat_ms, _now_ms())
            # A message that has no records and promises more announces a large one.
            expects_large_message = message.more and not message.records
            if message.error_code:
                return ProtocolError(ErrorCode(message.error_code), message.message)
            try:
                await self._apply(message)
            except ProtocolError as error:
                return error

    async def _apply(self, message: pb.SessionResponse) -> None:
        if message.handover_offset:
            self._handover_offset = message.handover_offset
            self.beat()
        else:
            self._on_response(message)
            if await run_one_step_per_loop_turn(self.receiver.receive(message)):
                self.beat()
            if self.receiver.withheld_level is not None:
                return
            self.caught_up = self.caught_up or not message.more
        if self._confirmation is not None:
            self._confirmation.on_applied(message)

    async def _end_if_controller_replaced(self, waiting: asyncio.Timeout) -> None:
        """End the wait for a message if the message is overdue and the controller is replaced."""
        await asyncio.sleep((self._heartbeat_ms + HEARTBEAT_OVERDUE_MS) / 1000)
        if await self._has_successor() and not waiting.expired():
            self._is_replaced = True
            waiting.reschedule(0)


def _now_ms() -> float:
    return 1000 * asyncio.get_running_loop().time()


def _session_lost_error(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.NETWORK_EXCEPTION, message)
