"""Creates topics when a client first uses them (`auto.create.topics.enable`, streams groups).

Many clients may request a new topic at once. One creation runs per name, and all requests wait for
it for a short time. If the topic does not exist by then, they get LEADER_NOT_AVAILABLE and retry.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Final

from broker.control.requests import NewTopic
from ottla.core.dead_letter_topics import automatic_topic_settings
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import collides_with_audit_topic, topic_name_fault
from ottla.core.rate_limited_log import RateLimitedLogger
lazy from broker.control.client import ControllerClient

logger = logging.getLogger(__name__)

CREATION_WAIT_MS: Final = 2_000
CONCURRENT_CREATIONS_MAX: Final = 1_000
"""How many topics are created at once. Requests for more get LEADER_NOT_AVAILABLE."""

FindReservedTopicNames = Callable[[Collection[str]], Awaitable[Collection[str]]]
"""Takes topic names, and returns those that must not be created automatically.

For example, a name is reserved while a backup of the topic may be restored
(broker/archive/restore/reservations.py).
"""


class AutoTopicCreator:
    """Creates topics on first use, with at most one creation under way for each name."""

    __slots__ = ("_running", "declared", "mirrored", "reserved", "size")

    def __init__(self) -> None:
        self.reserved: FindReservedTopicNames | None = None
        self.mirrored: FindReservedTopicNames | None = None
        """Returns those of the given names that a mirror will create as copies of another cluster's
        topics.
        """
        self.size = (-1, -1)
        """The partition count and replication factor that `create` uses.

        -1 selects the controller's default.
        """
        self.declared: dict[str, NewTopic] = {}
        """The definitions, by name, of topics that the node itself is about to create.

        If a client requests one of them first, `create` uses its definition instead of `size`.
        """
        self._running: dict[str, asyncio.Future[None]] = {}

    async def create(
        self,
        controller: ControllerClient,
        names: Iterable[str],
        client: str = "a client",
        factor_min: int = 1,
    ) -> dict[str, ErrorCode]:
        """Create topics with default settings; return the error codes of those that failed.

        The codes are INVALID_TOPIC_EXCEPTION, INVALID_REPLICATION_FACTOR (fewer brokers than
        replicas) and others from the controller, or LEADER_NOT_AVAILABLE if it does not respond in
        time. For a topic that another request is creating, the call only waits and returns no code.
        `client` is the name of the client in the log. `factor_min` is the topic policy's minimum.
        """
        count, factor = self.size
        if factor != -1:  # the controller raises its own default
            factor = max(factor, factor_min)
        topics = (
            self.declared.get(name)
            or NewTopic(name, count, factor, configs=automatic_topic_settings(name))
            for name in names
        )
        errors = await self.create_topics(controller, topics, client)
        exists = ErrorCode.TOPIC_ALREADY_EXISTS
        return {name: error.code for name, error in errors.items() if error.code is not exists}

    async def create_topics(
        self, controller: ControllerClient, topics: Iterable[NewTopic], client: str
    ) -> dict[str, ProtocolError]:
        """Create the topics, and return an error for every topic that this call did not create.

        The error is TOPIC_ALREADY_EXISTS also if another request was creating the topic.
        """
        errors: dict[str, ProtocolError] = {}
        to_create: list[NewTopic] = []
        in_progress: list[asyncio.Future[None]] = []
        loop = asyncio.get_running_loop()
        reserved: Collection[str] = ()
        if self.reserved is not None:
            topics = [*topics]
            reserved = await self.reserved({topic.name for topic in topics})
        mirrored: Collection[str] = ()
        if self.mirrored is not None:
            topics = [*topics]
            mirrored = await self.mirrored({topic.name for topic in topics})
        for topic in topics:
            name = topic.name
            if topic_name_fault(name) is not None:
                errors[name] = ProtocolError(ErrorCode.INVALID_TOPIC_EXCEPTION)
            elif collides_with_audit_topic(name):  # the audit log creates its topic itself
                errors[name] = ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            elif name in reserved:
                errors[name] = reserved_topic_name_error()
            elif name in mirrored:
                errors[name] = ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE, "a mirror creates it")
            elif (running := self._running.get(name)) is not None:
                in_progress.append(running)
                errors[name] = ProtocolError(ErrorCode.TOPIC_ALREADY_EXISTS)
            elif len(self._running) >= CONCURRENT_CREATIONS_MAX:
                errors[name] = _controller_timeout_error()
            else:
                to_create.append(topic)
                self._running[name] = loop.create_future()
        try:
            if to_create:
                errors |= await self._create(controller, to_create, client)
        finally:
            for topic in to_create:
                self._running.pop(topic.name).set_result(None)
        if in_progress:
            await asyncio.wait(in_progress, timeout=CREATION_WAIT_MS / 1000)
        return errors

    async def _create(
        self, controller: ControllerClient, topics: list[NewTopic], client: str
    ) -> dict[str, ProtocolError]:
        names = [topic.name for topic in topics]
        try:
            async with asyncio.timeout(2 * CREATION_WAIT_MS / 1000):
                results = await controller.create_topics(
                    topics,
                    validate_only=False,
                    timeout_ms=CREATION_WAIT_MS,
                )
        except (ProtocolError, TimeoutError) as error:
            logger.info("topics %s, requested by %s, were not created: %s", names, client, error)
            return dict.fromkeys(names, _controller_timeout_error())
        for result in results:
            if result.code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
                logger.info(
                    "topic %s, requested by %s, was not created: %s",
                    result.name,
                    client,
                    result.message,
                )
        return {
            result.name: ProtocolError(ErrorCode(result.code), result.message)
            for result in results
            if result.code
        }


class CreationFailureLog:
    """Logs why one internal topic cannot be created, at most once a minute.

    Clients retry many times a second, and most of them never report the error.
    """

    def __init__(self) -> None:
        self._log = RateLimitedLogger(logger)

    def log(self, cause_and_remedy: str) -> None:
        self._log.warning("clients wait for an internal topic: %s", cause_and_remedy)


def too_few_brokers_text(topic: str, needed: int, registered: int, setting: str) -> str:
    return (
        f"{topic} needs {needed} brokers, but {registered} are registered: start more, or set "
        f"{setting}"
    )


def not_created_text(topic: str, cause: object) -> str:
    return f"{topic} could not be created: {cause}; run 'ottla doctor'"


def reserved_topic_name_error() -> ProtocolError:
    """Return the error for a name that is reserved for a restore from a backup."""
    return ProtocolError(
        ErrorCode.LEADER_NOT_AVAILABLE,
        "it is not created automatically while the archive may have a backup of it",
    )


def _controller_timeout_error() -> ProtocolError:
    return ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE, "the controller did not respond in time")
