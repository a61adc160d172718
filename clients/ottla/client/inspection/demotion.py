"""Demotes brokers, and reads and sets other flags in the brokers' run-time settings.

A *demoted* broker keeps its replicas, but leads a partition only if no other in-sync replica can.
A *flag* is a boolean dynamic setting of a broker, and demotion is one such flag.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.core.configs.broker_configs import DEMOTED
from ottla.core.configs.config_spec import ConfigSpec
from ottla.core.errors import OttlaError
lazy from ottla.client.admin import Admin


def set_demoted(
    admin: Admin, broker_id: int, *, demoted: bool, validate_only: bool = False
) -> None:
    """Demote a broker, or undo its demotion. The broker need not be running. The controller moves
    the partition leaderships in the same metadata change.

    Raises ProtocolError BROKER_ID_NOT_REGISTERED, or INVALID_REQUEST below metadata.version 27.
    """
    set_flag(admin, broker_id, DEMOTED, is_set=demoted, validate_only=validate_only)


def demoted_brokers(admin: Admin, live_ids: Iterable[int]) -> set[int]:
    return brokers_with_flag(admin, live_ids, DEMOTED)


def set_flag(
    admin: Admin,
    broker_id: int | None,
    flag: ConfigSpec,
    *,
    is_set: bool,
    validate_only: bool = False,
) -> None:
    """Set or clear a flag of one broker, or of the whole cluster if `broker_id` is None."""
    change = (
        ConfigChange(flag.name, ConfigOperation.SET, "true")
        if is_set
        else ConfigChange(flag.name, ConfigOperation.DELETE, None)
    )
    admin.alter_configs(_resource(broker_id), [change], validate_only=validate_only)


def brokers_with_flag(admin: Admin, live_ids: Iterable[int], flag: ConfigSpec) -> set[int]:
    """Return the brokers that have the flag, except those whose settings cannot be read."""
    flagged = set()
    for broker_id in live_ids:
        with contextlib.suppress(OttlaError):
            values = {
                entry.name: entry.value for entry in admin.describe_configs(_resource(broker_id))
            }
            if (values.get(flag.name) or "").strip().lower() == "true":
                flagged.add(broker_id)
    return flagged


def _resource(broker_id: int | None) -> ConfigResource:
    return ConfigResource(ResourceKind.BROKER, "" if broker_id is None else str(broker_id))
