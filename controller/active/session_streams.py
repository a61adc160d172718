"""Reads and writes the gRPC streams of the brokers' sessions (sessions.py).

A *session* is one broker's stream to the active controller. The broker sends heartbeats on it, and
receives metadata changes and confirmations. A *confirmation* guarantees for a short time that no
other broker leads the broker's partitions. A *handover* is a change that moves a leadership away
from a confirmed broker; it holds back the metadata until that confirmation has ended
(confirmations.py).
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final, TypeAlias, cast

import grpc.aio

from controller.active.active_controller import ActiveController
from controller.active.registrations import (
    check_metadata_version,
    check_no_metadata_lost,
)
from controller.active.sessions import BrokerSession, Connection, Sessions
from controller.active.time_service import TimeService
from controller.callers import Caller, check_may_open_session
from controller.decisions.upgrades import NodeRelease
from controller.generated import control_pb2 as pb
from controller.image import MetadataImage, Signal
from controller.quorum.metadata_log import MetadataLog
from controller.state_machine import EVENTS_PER_LOOP_ITERATION
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError

SessionContext: TypeAlias = grpc.aio.ServicerContext[pb.SessionRequest, pb.SessionResponse]

CATCH_UP_WAIT_MS_MAX: Final = 10_000
"""How long a broker that is ahead of this controller waits until the controller has caught up."""
CONFIRMATION_RECHECK_MS: Final = 20
"""How often a wait checks whether a confirmation has expired, or can be granted."""


class SessionStreams:
    """The part of the service `Control` that serves sessions.

    It adds a session to `sessions` when a stream begins, and removes it when the stream ends. It
    also waits until the brokers report that they have applied a change.

    `voter_addresses` returns the voters' internal listeners. Each broker receives them, so that it
    finds the next active controller even if all voters are replaced during its session.
    """

    def __init__(
        self,
        log: MetadataLog,
        active: ActiveController,
        image: MetadataImage,
        sessions: Sessions,
        time: TimeService,
        clock: Clock,
        voter_addresses: Callable[[], list[str]],
    ) -> None:
        self._log = log
        self._active = active
        self._image = image
        self._sessions = sessions
        self._time = time
        self._clock = clock
        self._voter_addresses = voter_addresses
        self._send_lock = asyncio.Lock()
        """Limits large sends to one session per iteration of the event loop."""

    async def run(self) -> None:
        """Wake every stream whenever the metadata changes, until cancelled."""
        while True:
            await self._image.changed.wait()
            self._sessions.wake_all()

    async def wait_applied(self, offset: int, timeout_ms: int) -> None:
        """Wait until every live broker has applied everything up to `offset`, or the time is up.

        A broker that is fenced or has no session may still serve clients from old metadata while
        its confirmation lasts. The wait therefore also covers such a broker, until its confirmation
        expires.
        """
        confirmations = self._active.confirmations
        until_ms = {
            broker_id: confirmations.until_ms(broker_id) for broker_id in self._image.state.brokers
        }

        def must_wait(broker_id: int) -> bool:
            session = self._sessions.get(broker_id)
            if session is not None and session.applied_offset >= offset:
                return False
            if session is not None and self._image.state.is_active(broker_id):
                return True
            return self._clock.now_ms() < min(
                until_ms[broker_id], confirmations.until_ms(broker_id)
            )

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_ms / 1000):
                while any(map(must_wait, until_ms)):
                    await _wait_or_recheck(self._sessions.changed)

    def unconfirmed_broker_ids(self, offset: int) -> list[int]:
        """Return the brokers that may not have applied the metadata up to `offset`.

        A broker without a session is among them, because it may still serve its clients.

        "Unconfirmed" means here that the broker has not reported this offset. It does not refer to
        the confirmations that the controller sends.
        """
        return [
            broker_id
            for broker_id in sorted(self._image.state.brokers)
            if (session := self._sessions.get(broker_id)) is None or session.applied_offset < offset
        ]

    async def serve(self, context: SessionContext) -> None:
        """Serve one stream until the broker or this controller ends it."""
        hello = await context.read()
        if not isinstance(hello, pb.SessionRequest):
            return  # the stream ended before it began
        try:
            # Check that the caller's certificate allows it to act as this broker.
            check_may_open_session(hello.broker_id, cast(Caller, context))
            session = await self._begin_session(hello)
        except ProtocolError as error:
            await context.write(self._error_response(error))
            return
        session.connection = cast(Connection, context)
        try:
            async with asyncio.TaskGroup() as group:
                reader = group.create_task(self._read_broker_messages(session, context))
                await self._write_broker_messages(session, context)
                reader.cancel()
        finally:
            if self._sessions.remove(session):
                self._active.on_session_lost(session)

    async def _begin_session(self, hello: pb.SessionRequest) -> BrokerSession:
        """Check a broker's first message, and begin its session.

        Raises NOT_CONTROLLER, INCONSISTENT_CLUSTER_ID, LOG_DIR_NOT_FOUND, STALE_BROKER_EPOCH or
        INVALID_REGISTRATION.
        """
        controller_epoch = self._active.check_caller(hello.cluster_id, hello.controller_epoch)
        check_no_metadata_lost(self._image, hello.broker_id, hello.seen)
        try:
            async with asyncio.timeout(CATCH_UP_WAIT_MS_MAX / 1000):
                await self._image.wait_offset(hello.applied_offset)
        except TimeoutError:
            raise self._active.not_controller_error() from None
        if self._active.controller_epoch != controller_epoch:
            raise self._active.not_controller_error()
        broker = self._image.state.brokers.get(hello.broker_id)
        if broker is None or broker.broker_epoch != hello.broker_epoch:
            raise ProtocolError(
                ErrorCode.STALE_BROKER_EPOCH,
                f"another process has registered as broker {hello.broker_id}",
            )
        session = BrokerSession(hello.broker_id, hello.broker_epoch, hello.applied_offset)
        session.software = NodeRelease.of(hello.software)
        check_metadata_version(self._image.state, session.software)
        replaced = ProtocolError(ErrorCode.NETWORK_EXCEPTION, "the broker has begun a new session")
        self._sessions.begin(session, replaced)
        session.heard(hello, self._clock.now_ms())
        self._active.on_session_message(session)
        return session

    async def _read_broker_messages(self, session: BrokerSession, context: SessionContext) -> None:
        """Record the broker's heartbeats until the broker ends the stream."""
        while isinstance(request := await context.read(), pb.SessionRequest):
            session.heard(request, self._clock.now_ms())
            if request.HasField("disks"):
                session.disks, session.disks_ms = request.disks, session.heard_ms
            self._active.on_session_message(session)
            self._sessions.changed.fire()
        session.end(ProtocolError(ErrorCode.NETWORK_EXCEPTION, "the broker ended the session"))

    async def _write_broker_messages(self, session: BrokerSession, context: SessionContext) -> None:
        """Send metadata and confirmations until the session ends, and then send the reason for its
        end.
        """
        # Whether a handover or an unconfirmed heartbeat is waiting. The loop then polls.
        is_delayed = False
        sent_addresses: list[str] = []
        while session.ended is None:
            await (_wait_or_recheck(session.wake) if is_delayed else session.wake.wait())
            session.wake.clear()
            controller_epoch = self._active.controller_epoch
            if controller_epoch is None or session.ended is not None:
                continue
            try:
                # `metadata.version` may have been raised since the session began.
                check_metadata_version(self._image.state, session.software)
            except ProtocolError as error:
                session.end(error)
                continue
            if handovers := self._active.confirmations.waiting_handovers(self._clock.now_ms()):
                messages = session.announce(handovers.get(session.broker_id, 0), controller_epoch)
            else:
                confirmation = self._confirm(session, controller_epoch)
                messages = session.next_messages(self._image, controller_epoch, confirmation)
            for number, message in enumerate(messages, 1):
                if number == 1 and not handovers:
                    message.time.CopyFrom(self._time.message())
                    message.wants_disks, session.wants_disks = session.wants_disks, False
                    if (addresses := self._voter_addresses()) != sent_addresses:
                        message.controllers.extend(addresses)
                        sent_addresses = addresses
                await context.write(message)
                if message.more or not number % EVENTS_PER_LOOP_ITERATION:
                    async with self._send_lock:
                        await asyncio.sleep(0)
            is_delayed = bool(handovers or session.unconfirmed)
        await context.write(self._error_response(session.ended))

    def _confirm(self, session: BrokerSession, controller_epoch: int) -> pb.Confirmation | None:
        """Return a confirmation for one of the session's heartbeats, or None if none can be
        granted.
        """
        # Read the time first. If the process pauses before the next line, the contact with the
        # majority then seems older than it is, which is safe.
        now_ms = self._clock.now_ms()
        silence_ms = self._log.majority_silence_ms(controller_epoch)
        if silence_ms is None:
            return None
        return self._active.confirmations.confirm(
            session.broker_id, session.unconfirmed, self._image.offset, now_ms - silence_ms
        )

    def _error_response(self, error: ProtocolError) -> pb.SessionResponse:
        return pb.SessionResponse(
            error_code=error.code,
            message=error.message or "",
            leader_id=self._active.leader_id,
            controller_epoch=self._active.controller_epoch or 0,
        )


async def _wait_or_recheck(event: asyncio.Event | Signal) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(CONFIRMATION_RECHECK_MS / 1000):
            await event.wait()
