"""Creates, changes and deletes topics for the console and the HTTP API.

A broker responds once it has applied the change, so the next request sees it.
"""

from __future__ import annotations

from collections.abc import Mapping

from broker.http.site.problems import Problem
from broker.web.user_request import UserRequest
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.model import ConfigEntry, CreatedTopic
from ottla.core.configs.repartition import repartition_risk
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import topic_name_fault
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.units import setting_value


def create_topic(
    user: UserRequest,
    name: str,
    partitions: int | None,
    replication_factor: int | None,
    settings: Mapping[str, str],
) -> CreatedTopic:
    """Create a topic. If `partitions` or `replication_factor` is None, the cluster's default
    applies.
    """
    if (fault := topic_name_fault(name)) is not None:
        raise Problem(422, fault, ErrorCode.INVALID_TOPIC_EXCEPTION.name)
    values = {key: setting_value(key, text) for key, text in settings.items()}
    return user.admin.create_topic(name, partitions or -1, replication_factor or -1, values)


def delete_topic(user: UserRequest, name: str) -> None:
    user.admin.delete_topic(name)


def refuse_repartition(
    user: UserRequest, name: str, total: int, remedy: str, changes: Mapping[str, str | None]
) -> None:
    """Raise a Problem if a compacted topic would grow to `total` partitions.

    `changes` are the settings that change first. `remedy` says how to accept the risk.
    """
    if total <= len(user.topic(name).partitions):
        return
    policy = changes.get("cleanup.policy")
    if policy is None and (entries := settings_of(user, name)) is not None:
        policy = next(entry.value or "" for entry in entries if entry.name == "cleanup.policy")
    if risk := repartition_risk(name, policy):
        raise Problem(422, f"{risk}; to accept that, {remedy}", ErrorCode.POLICY_VIOLATION.name)


def add_partitions(user: UserRequest, name: str, total: int) -> None:
    topic = user.topic(name)
    if total != len(topic.partitions):
        user.admin.create_partitions(name, total)


def change_settings(
    user: UserRequest, name: str, values: Mapping[str, str | None], *, validate_only: bool = False
) -> None:
    """Change a topic's settings. A value of None restores the setting's default."""
    user.topic(name)
    changes = [
        ConfigChange(key, ConfigOperation.DELETE, None)
        if value is None
        else ConfigChange(key, ConfigOperation.SET, setting_value(key, value))
        for key, value in values.items()
    ]
    user.admin.alter_configs(
        ConfigResource(ResourceKind.TOPIC, name), changes, validate_only=validate_only
    )


def settings_of(user: UserRequest, name: str) -> list[ConfigEntry] | None:
    """Return a topic's settings, or None if the user may not see them."""
    if not user.may(Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC, name):
        return None
    return user.admin.describe_configs(ConfigResource(ResourceKind.TOPIC, name))
