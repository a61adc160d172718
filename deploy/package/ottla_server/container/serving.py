"""Creates the declared topics once the node serves, and prints the lines that scripts wait for."""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.system.logs import JsonFormatter, TextFormatter

if TYPE_CHECKING:
    from broker.api.handlers.services import BrokerServices
    from broker.control.requests import NewTopic
    from broker.node.roles.parts import RunningBroker, SharedNodeComponents
    from broker.server.settings import NodeSettings

logger = logging.getLogger(__name__)

RETRY_SECONDS: Final = 3
RETRIES_MAX: Final = 200
"""A topic waits ten minutes for further brokers."""
_RETRIABLE_ERRORS: Final = (ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.LEADER_NOT_AVAILABLE)
_TOPICS_VARIABLE: Final = "KAFKA_CREATE_TOPICS"


async def announce_and_create_topics(
    parts: SharedNodeComponents, topics: Sequence[NewTopic]
) -> None:
    """Create `topics`, and announce the node's start after the first attempt to create them."""
    services: BrokerServices | None = None

    def declare(running: RunningBroker) -> None:
        """Declare the topics, so that a faster client does not create one with one partition."""
        nonlocal services
        services = running.broker.services
        services.topic_creation.declared = {topic.name: topic for topic in topics}

    parts.on_broker_running = declare
    while not parts.has_joined_cluster():  # noqa: ASYNC110  (readiness has no event)
        await asyncio.sleep(0.05)
    if services is None:  # the node is only a controller
        _print_startup_lines(parts.settings)
        return
    waiting = await _create(services, topics, parts.settings)
    # Many single brokers declare three replicas, and rely on clients to create the topic.
    services.topic_creation.declared = {}
    for topic, error in waiting:
        logger.warning(
            "%s: the topic %s is not created yet: %s", _TOPICS_VARIABLE, topic.name, error
        )
    _print_startup_lines(parts.settings)
    for _ in range(RETRIES_MAX):
        if not waiting:
            return
        await asyncio.sleep(RETRY_SECONDS)
        waiting = await _create(services, [topic for topic, _ in waiting], parts.settings)
    for topic, error in waiting:
        logger.error("%s: the topic %s is not created: %s", _TOPICS_VARIABLE, topic.name, error)


async def _create(
    services: BrokerServices, topics: Sequence[NewTopic], settings: NodeSettings
) -> list[tuple[NewTopic, ProtocolError]]:
    """Try each topic once. Return those for which a retry may succeed, with the cause."""
    waiting = []
    for topic in topics:
        errors = await services.topic_creation.create_topics(
            services.controller, [topic], _TOPICS_VARIABLE
        )
        if (error := errors.get(topic.name)) is None:
            _print(f"Created topic {topic.name}.", settings)
        elif error.code in _RETRIABLE_ERRORS:
            waiting.append((topic, error))
        elif error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            logger.error("%s: the topic %s is not created: %s", _TOPICS_VARIABLE, topic.name, error)
    return waiting


def _print_startup_lines(settings: NodeSettings) -> None:
    """Print Kafka's startup lines. Each phrase ends its line, because patterns rely on that."""
    node_id = settings.node_id
    for line in (
        "ready; the next lines are for tools that wait for Kafka's log",
        f"[BrokerLifecycleManager id={node_id}] Transitioning from RECOVERY to RUNNING",
        f"[BrokerServer id={node_id}] Transition from STARTING to STARTED",
        f"[KafkaServer id={node_id}] started (kafka.server.KafkaServer)",
        f"[KafkaRaftServer nodeId={node_id}] Kafka Server started (kafka.server.KafkaRaftServer)",
    ):
        _print(line, settings)


def _print(line: str, settings: NodeSettings) -> None:
    """Print a log line at any log level to standard output, where Kafka's images log."""
    handler = logging.StreamHandler(sys.stdout)
    is_json = settings.process_log.line_format == "json"
    constants = {"node_id": settings.node_id}
    handler.setFormatter(JsonFormatter(constants) if is_json else TextFormatter())
    handler.emit(logging.LogRecord(__name__, logging.INFO, "", 0, line, None, None))
