"""Keeps a listener in its consumer group, and replaces its `Session` after a failure.

A *listener* consumes topics and calls a user's function for each record. A *session* is one
membership in the group, with its own consumer and producers. A *problem* is a text that the app's
health check reports.
"""

from __future__ import annotations

import asyncio
import logging
import time
import uuid
from typing import Final

from confluent_kafka import KafkaException

from ottla.app.calls import Caller
from ottla.app.engine.member import BrokersMoved, DamagedBatch
from ottla.app.engine.origin import StartPositions
from ottla.app.engine.session import STUCK_SECONDS, Session
from ottla.app.error_texts import error_message
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.stalls import NeedsRestart
from ottla.core.backoff import Backoff
from ottla.core.errors import OttlaError

logger = logging.getLogger("ottla.app")

_JOIN_REJECTION_WAIT_SECONDS: Final = 1.0
"""How long a start waits to see whether the group rejects the member.

A rebalance can take much longer, and is no failure.
"""
_END_OFFSETS_WAIT_SECONDS: Final = 10.0
"""How long `start` waits for the end offsets of the topics.

With `auto.offset.reset=latest`, a record that is sent before these offsets are known would be
skipped.
"""
_BACKOFF_MS_MAX: Final = 10_000
_REPORT_RECURRING_ERROR_SECONDS: Final = 30.0
"""How long the health check keeps reporting an error that tends to recur.

A damaged batch, or a second instance with the same id, can end each new session too.
"""
_DUPLICATE_INSTANCE_ID_ADVICE: Final = (
    "another running process has the same group.instance.id; set a different one in each process, "
    "such as the name of its host or pod, or remove the setting"
)
_PROTOCOL_MISMATCH_ADVICE: Final = (
    "a queue (share group) or consumers with another partition.assignment.strategy use this "
    "group's name; choose another name with group=, stop those consumers, or set their strategy "
    "in config (the app's default is cooperative-sticky)"
)
_ADVICE_BY_ERROR_TEXT: Final = {
    "group.instance.id": _DUPLICATE_INSTANCE_ID_ADVICE,
    "instance id": _DUPLICATE_INSTANCE_ID_ADVICE,
    "inconsistent group protocol": _PROTOCOL_MISMATCH_ADVICE,
    "group id does not exist": _PROTOCOL_MISMATCH_ADVICE,
}
"""The advice for an error, keyed by a part of its text.

The error code cannot be the key, since all fatal errors of librdkafka have the same code.
"""


class GroupRunner:
    """The `Runner` of a listener in a consumer group."""

    def __init__(self, listener: Listener, services: Services) -> None:
        self._listener = listener
        self._services = services
        self._caller = Caller(listener, services)
        # All sessions share the id, so that each session ends its predecessor's open transaction.
        self._transactional_id = f"{listener.group}-{uuid.uuid4().hex}"
        self._start_positions = StartPositions(
            services.connection.consumer(listener.group), listener.topics, services.start_offsets
        )
        self._recurring_problem: str | None = None
        self._recurring_until = 0.0
        self._session: Session | None = None
        self._task: asyncio.Task[None] | None = None
        self._last_failure: str | None = None

    async def start(self) -> None:
        """Open the first session, and wait briefly for it to join.

        Raises OttlaError if it fails.
        """
        await self._caller.register_answer_schemas()
        session = await self._open()
        opened_at = prepared_at = time.monotonic()
        while (
            not session.has_joined and time.monotonic() < prepared_at + _JOIN_REJECTION_WAIT_SECONDS
        ):
            if session.is_preparing and time.monotonic() < opened_at + _END_OFFSETS_WAIT_SECONDS:
                prepared_at = time.monotonic()
            await asyncio.wait([session.failure], timeout=0.01)
            if session.failure.done():
                # A damaged batch does not fail the start. `_supervise` opens a new session.
                if isinstance(error := session.failure.result(), DamagedBatch):
                    break
                raise OttlaError(
                    f"listener {self._listener.name} (group {self._listener.group!r}) cannot "
                    f"start: {_describe_failure(error)}"
                ) from error
        self._task = asyncio.create_task(self._supervise(session))

    async def stop(self, timeout: float) -> bool:
        task, self._task = self._task, None
        try:
            if task is not None:
                task.cancel()
                await asyncio.wait([task])
            return self._session is None or await self._session.finish(timeout)
        finally:
            await self._close()

    def problem(self) -> str | None:
        task, session = self._task, self._session
        if task is None or task.done():
            # `NeedsRestart` is a text that marks a problem which only a restart solves.
            return NeedsRestart("it does not run")
        if time.monotonic() < self._recurring_until:
            return self._recurring_problem
        if session is None:
            return self._last_failure
        return session.problem() or (None if session.has_joined else self._last_failure)

    async def _open(self) -> Session:
        """Return a new session. An error while it opens is stored in `session.failure`."""
        session = Session(self._listener, self._services, self._caller, self._transactional_id)
        self._session = session
        try:
            await session.open(self._start_positions)
        except Exception as error:
            session.on_failure(error)
        return session

    async def _close(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            await session.close()

    async def _supervise(self, session: Session) -> None:
        """Replace the session each time it fails, until the task is cancelled."""
        backoff = Backoff(first_ms=100, max_ms=_BACKOFF_MS_MAX)
        try:
            while True:
                opened_at = time.monotonic()
                self._report_failure(error := await asyncio.shield(session.failure))
                if time.monotonic() - opened_at > _BACKOFF_MS_MAX / 1000:
                    backoff.reset()
                # Let the calls in progress end, for at most `STUCK_SECONDS`.
                await session.finish(STUCK_SECONDS)
                await self._close()
                if isinstance(error, BrokersMoved):
                    await session.leave_through_bootstrap()
                await asyncio.sleep(backoff.next_delay_seconds())
                session = await self._open()
        finally:
            if self._task is not None:  # the loop ends without `stop`
                await self._close()

    def _report_failure(self, error: BaseException) -> None:
        self._last_failure = _describe_failure(error)
        if _DUPLICATE_INSTANCE_ID_ADVICE in self._last_failure or isinstance(error, DamagedBatch):
            self._recurring_problem = self._last_failure
            self._recurring_until = time.monotonic() + _REPORT_RECURRING_ERROR_SECONDS
        logger.warning(
            "listener %s joins its group again, and continues at the committed offsets: %s",
            self._listener.name,
            self._last_failure,
            exc_info=None if isinstance(error, OttlaError | KafkaException) else error,
        )


def _describe_failure(error: BaseException) -> str:
    if not isinstance(error, KafkaException):
        return error_message(error)
    text = str(error.args[0].str())
    return next(
        (f"{text}: {tip}" for part, tip in _ADVICE_BY_ERROR_TEXT.items() if part in text.lower()),
        text,
    )
