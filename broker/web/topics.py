"""Changes of topics. A broker responds once it knows the change, so the next request sees it."""

from __future__ import annotations

from collections.abc import Mapping

from broker.security.access import Operation, ResourceType
from broker.web.problems import Problem
from broker.web.visit import Visit
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.model import ConfigEntry
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import topic_name_fault


def create_topic(
    visit: Visit,
    name: str,
    partitions: int | None,
    replication_factor: int | None,
    settings: Mapping[str, str],
) -> None:
    """None stands for the cluster's default."""
    if (fault := topic_name_fault(name)) is not None:
        raise Problem(422, fault, ErrorCode.INVALID_TOPIC_EXCEPTION.name)
    visit.admin.create_topic(name, partitions or -1, replication_factor or -1, settings)


def delete_topic(visit: Visit, name: str) -> None:
    visit.admin.delete_topic(name)


def add_partitions(visit: Visit, name: str, total: int) -> None:
    topic = visit.topic(name)
    if total != len(topic.partitions):
        visit.admin.create_partitions(name, total)


def change_settings(visit: Visit, name: str, values: Mapping[str, str | None]) -> None:
    """None restores a setting's default."""
    visit.topic(name)
    changes = [
        ConfigChange(key, ConfigOperation.DELETE if value is None else ConfigOperation.SET, value)
        for key, value in values.items()
    ]
    visit.admin.alter_configs(ConfigResource(ResourceKind.TOPIC, name), changes)


def settings_of(visit: Visit, name: str) -> list[ConfigEntry] | None:
    """None: the user may not see them."""
    if not visit.may(Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC, name):
        return None
    return visit.admin.describe_configs(ConfigResource(ResourceKind.TOPIC, name))
