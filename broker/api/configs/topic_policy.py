"""Applies the topic policy (controller/metadata/topic_policy.py) to the requests of clients.

An *administrator* is a client with AlterConfigs on the cluster, since it could change the policy.
A setting *changes* if another value applies afterwards. Tools such as Terraform send all of a
topic's settings with each request, so a value that is only repeated must pass.

The topics that a broker creates for itself do not pass through this module.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from broker.api.security.access import CLUSTER_NAME, Operation, ResourceType
from controller.decisions.topic_commands import TopicNames
from controller.metadata.state import MIN_INSYNC_REPLICAS, TOPIC
from controller.metadata.topic_policy import (
    admin_only_settings,
    check_replica_count,
    replication_factor_min,
)
from ottla.core.configs.broker_configs import POLICY_ADMIN_SETTINGS
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.config_spec import ConfigType, length_fault, split_list
from ottla.core.configs.topic_configs import TOPIC_CONFIGS, effective_topic_configs, topic_defaults
from ottla.core.dead_letter_topics import UNLIMITED_RETENTION, automatic_topic_settings
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.definitions import default_min_isr
lazy from broker.api.security.authorizer import Authorizer
lazy from broker.api.security.session import Session
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.control.requests import NewTopic
lazy from broker.control.settings import ControlSettings
lazy from controller.metadata.state import ClusterState


class _Settings(Protocol):
    @property
    def control(self) -> ControlSettings: ...
    def default_replication_factor(self, state: ClusterState) -> int: ...


class _Services(Protocol):
    """The part of `BrokerServices` (broker/api/handlers/services.py) that the policy needs."""

    @property
    def node_id(self) -> int: ...
    @property
    def settings(self) -> _Settings: ...
    @property
    def metadata(self) -> MetadataCache: ...
    @property
    def authorizer(self) -> Authorizer: ...


class TopicPolicy:
    """Judges the requests of one client."""

    def __init__(self, services: _Services, session: Session) -> None:
        self._services = services
        self._session = session

    def check_new_topic(self, topic: NewTopic) -> None:
        """Raise POLICY_VIOLATION if the client may not create this topic.

        If such a topic exists already, the error is TOPIC_ALREADY_EXISTS. Many applications create
        their topics at every start, and continue only after that error.
        """
        try:
            self._check_new_topic(topic)
        except ProtocolError:
            if topic.name in self._services.metadata.state.topic_ids:
                TopicNames([topic.name]).check_new(topic.name)
            raise

    def _check_new_topic(self, topic: NewTopic) -> None:
        state = self._services.metadata.state
        # The controller refuses an assignment whose partitions differ in their replica counts.
        first_replicas = next(iter((topic.assignments or {}).values()), None)
        factor = topic.replication_factor if first_replicas is None else len(first_replicas)
        if factor > 0:  # the controller raises the default (-1), and refuses other numbers
            check_replica_count(state, factor)
        if not (names := admin_only_settings(state) & topic.configs.keys()):
            return
        if factor == -1:
            default_factor = self._services.settings.default_replication_factor(state)
            factor = max(default_factor, replication_factor_min(state))
        defaults = self._defaults(factor)
        # A dead letter topic may keep its letters, and have the values of an automatic creation.
        if automatic := automatic_topic_settings(topic.name):
            automatic |= UNLIMITED_RETENTION
        changed = [
            name
            for name in names
            if (value := topic.configs[name]) is not None
            and not _is_same(name, value, defaults[name])
            and not _is_same(name, value, automatic.get(name, defaults[name]))
        ]
        if changed and not self._is_administrator():
            raise _admin_only_error(changed)

    def permitted_changes(
        self, topic_name: str, changes: Sequence[ConfigChange], *, replace_all: bool
    ) -> tuple[Sequence[ConfigChange], bool]:
        """Return the changes to send to the controller, and whether they replace all settings.

        The result omits each restricted setting that the client only repeats. Otherwise the request
        could undo a change that an administrator makes at the same time. Raises POLICY_VIOLATION.
        """
        state = self._services.metadata.state
        restricted = admin_only_settings(state)
        if not restricted or self._is_administrator():
            return changes, replace_all
        if (topic := state.topic_named(topic_name)) is None:
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"no topic '{topic_name}'")
        if replace_all:
            omitted = sorted(TOPIC_CONFIGS.keys() - {change.key for change in changes})
            changes = [*changes, *(ConfigChange(name, ConfigOperation.DELETE) for name in omitted)]
        own = state.configs.get((TOPIC, topic_name), {})
        defaults = self._defaults(topic.replication_factor)
        permitted, refused = [], []
        for change in changes:
            name = change.key
            if name not in restricted:
                permitted.append(change)
                continue
            before = own.get(name, defaults[name])
            after = _own_value_after(change, before)
            if not _is_same(name, defaults[name] if after is None else after, before):
                refused.append(name)
            elif (after is not None) != (name in own):
                permitted.append(change)  # the same value becomes the topic's own, or is inherited
        if refused:
            raise _admin_only_error(refused)
        return permitted, False

    def _is_administrator(self) -> bool:
        return self._services.authorizer.allows(
            self._session, Operation.ALTER_CONFIGS, ResourceType.CLUSTER, CLUSTER_NAME
        )

    def _defaults(self, replica_count: int) -> dict[str, str]:
        """Return the values that apply to a topic with this many replicas if it sets none."""
        services, state = self._services, self._services.metadata.state
        return effective_topic_configs(
            topic_defaults(state.dynamic_broker_configs(services.node_id)),
            state.election_defaults(),
            {MIN_INSYNC_REPLICAS: str(default_min_isr(replica_count))},
            services.settings.control.topic_defaults,
        )


def _own_value_after(change: ConfigChange, before: str) -> str | None:
    """Return the topic's own value after the change, or None if the change removes it."""
    value = change.value or ""
    match change.operation:
        case ConfigOperation.DELETE:
            return None
        case ConfigOperation.SET:
            return value
        case ConfigOperation.APPEND:
            return f"{before},{value}"
        case ConfigOperation.SUBTRACT:
            unwanted = set(split_list(value))
            return ",".join(entry for entry in split_list(before) if entry not in unwanted)


def _is_same(name: str, value: str, other: str) -> bool:
    """Return whether two values of a setting differ at most in their spelling or order."""
    spec = TOPIC_CONFIGS[name]
    if length_fault(name, value) is not None:  # a long value takes long to parse
        return False
    if spec.config_type is ConfigType.LIST:
        return set(split_list(value)) == set(split_list(other))
    return spec.canonical(value) == spec.canonical(other)


def _admin_only_error(names: Sequence[str]) -> ProtocolError:
    """Return the refusal. It omits the values, because the client may lack DescribeConfigs."""
    return ProtocolError(
        ErrorCode.POLICY_VIOLATION,
        "only a user with AlterConfigs on the cluster may change "
        f"{', '.join(sorted(names))} ({POLICY_ADMIN_SETTINGS.name}): keep the value that "
        "applies, or ask an administrator",
    )
