"""The levels of this node's loggers, as settings of the resource BROKER_LOGGER (KIP-412).

Python's loggers are the only state, so a level lasts until the process ends. A logger has the name
of its package or module, and without a level of its own it inherits its parent's level:

    root  →  kafka  →  broker, controller, storage  →  broker.replication, …

`kafka` is the parent of all of Ottla's loggers, as it is in Kafka. `KAFKA_LOGGER_ALIASES` maps some
more of Kafka's logger names to the Ottla logger that reports the same events.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from broker.api import resolved
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.config_spec import ConfigType, shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResourceResult

logger = logging.getLogger(__name__)

ROOT_LOGGER_NAME: Final = "root"
KAFKA_LOGGER_NAME: Final = "kafka"
LOGGER_PACKAGES: Final = ("broker", "controller", "storage")
KAFKA_LOGGER_ALIASES: Final[Mapping[str, str]] = {
    "kafka.cluster.Replica": "broker.replication.leader",
    "kafka.controller": "controller",
    "kafka.coordinator": "broker.coordinators",
    "kafka.coordinator.transaction": "broker.coordinators.transactions",
    "kafka.log": "storage",
    "kafka.log.LogCleaner": "storage.compaction",
    "kafka.network.SocketServer": "broker.api.network",
    "kafka.request.logger": "broker.api.network.dispatch",
    "kafka.server.ControllerServer": "controller",
    "kafka.server.KafkaRequestHandler": "broker.api.network.dispatch",
    "kafka.server.ReplicaFetcherThread": "broker.replication.follower",
    "kafka.server.ReplicaManager": "broker.replication",
    "org.apache.kafka.controller": "controller",
    "org.apache.kafka.raft": "controller.quorum",
    "org.apache.kafka.storage.internals.log.LogCleaner": "storage.compaction",
}
LEVELS: Final[Mapping[str, int]] = {
    "FATAL": logging.CRITICAL,
    "ERROR": logging.ERROR,
    "WARN": logging.WARNING,
    "INFO": logging.INFO,
    "DEBUG": logging.DEBUG,
    "TRACE": 5,
}
"""Kafka's levels, the highest first. Ottla logs nothing below DEBUG."""
_SOURCE_DYNAMIC_LOGGER: Final = 6  # ConfigEntry's source DYNAMIC_BROKER_LOGGER_CONFIG


def describe_loggers(
    node_id: int, resource_name: str, names: Iterable[str] | None
) -> list[DescribeConfigsResourceResult]:
    """Return the level that applies to each logger, or to those of `names` that exist."""
    _check_names_this_node(node_id, resource_name)
    loggers = _loggers()
    return [
        DescribeConfigsResourceResult(
            name=name,
            value=_level_name(loggers[name].getEffectiveLevel()),
            config_source=_SOURCE_DYNAMIC_LOGGER,
            config_type=ConfigType.STRING.value,
        )
        for name in sorted(loggers.keys() if names is None else loggers.keys() & names)
    ]


def alter_loggers(
    node_id: int, resource_name: str, changes: Sequence[ConfigChange], *, validate_only: bool
) -> None:
    """Apply all changes, or none. A logger whose level is deleted inherits its parent's level
    again.

    Raises INVALID_CONFIG for an unknown logger or level. Raises INVALID_REQUEST if the request
    names another node, uses APPEND or SUBTRACT, or deletes the root's level.
    """
    _check_names_this_node(node_id, resource_name)
    loggers = _loggers()
    levels = {change.key: _requested_level(change, loggers) for change in changes}
    if validate_only:
        return
    for name, level in levels.items():
        # Log first, because the new level may silence this line.
        logger.warning(
            "the level of logger %s is now %s",
            name,
            "that of its parent" if level == logging.NOTSET else _level_name(level),
        )
        loggers[name].setLevel(level)
    # Connections cache whether they log requests. Make them decide again.
    resolved.invalidate()


def _loggers() -> dict[str, logging.Logger]:
    """Return the loggers by name. A module's logger appears when the node first uses the module."""
    names = {
        name: name
        for name in [*logging.root.manager.loggerDict, *LOGGER_PACKAGES]
        if name.partition(".")[0] in LOGGER_PACKAGES
    }
    names |= {KAFKA_LOGGER_NAME: KAFKA_LOGGER_NAME, **KAFKA_LOGGER_ALIASES}
    loggers = {name: logging.getLogger(target) for name, target in names.items()}
    for package in LOGGER_PACKAGES:
        loggers[package].parent = loggers[KAFKA_LOGGER_NAME]
    return {ROOT_LOGGER_NAME: logging.getLogger(), **loggers}


def _level_name(level: int) -> str:
    return next((name for name, number in LEVELS.items() if number <= level), "TRACE")


def _check_names_this_node(node_id: int, resource_name: str) -> None:
    if resource_name != str(node_id):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"this is broker {node_id}, and the request names the loggers of "
            f"'{shown(resource_name)}'; name one broker, and send the request to that broker",
        )


def _requested_level(change: ConfigChange, loggers: Mapping[str, logging.Logger]) -> int:
    """Return the Python log level that a change sets. NOTSET means the parent's level."""
    if change.operation not in (ConfigOperation.SET, ConfigOperation.DELETE):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"{change.operation.name} operation is not allowed for loggers; use SET or DELETE",
        )
    if change.key not in loggers:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            f"Logger {shown(change.key)} does not exist! Describe the broker's loggers to see "
            "their names",
        )
    if change.operation is ConfigOperation.DELETE:
        if change.key == ROOT_LOGGER_NAME:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, "the root logger needs a level; set another one"
            )
        return logging.NOTSET
    level = change.value or ""
    if level not in LEVELS:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            f"Cannot set the log level of {change.key} to {shown(level)}; use one of "
            f"{', '.join(LEVELS)}",
        )
    return LEVELS[level]
