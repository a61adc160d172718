"""Translates the records of a schema registry change into actions to authorize and audit.

A change arrives as records for the schemas topic. Each action has the ACL operation and resource
for which the user needs permission (a *right*), and the details for the audit log.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from ottla.core.security.acls import CLUSTER_NAME, Operation, ResourceType
from ottla.schemas.state import Change, InvalidRecord, parse_record


class RegistryAction(NamedTuple):
    operation: Operation
    resource: ResourceType
    name: str
    details: dict[str, str | int | bool | None]


def actions_of(records: Iterable[tuple[bytes | None, bytes | None]]) -> list[RegistryAction]:
    """Return the actions that the records perform. There is always at least one.

    Raises InvalidRecord if the registry does not write such records.
    """
    changes = [parse_record(key, value) for key, value in records]
    deleted = {change.subject for change in changes if _is_deletion(change)}
    actions: list[RegistryAction] = []
    for change in changes:
        # Deleting a subject also deletes its config and mode, which needs no other right.
        if change.keytype == "NOOP" or (
            change.keytype in ("CONFIG", "MODE") and not change.value and change.subject in deleted
        ):
            continue
        # Consecutive records may spell one key in several ways. They count as one action.
        if (action := _action_of(change)) not in actions[-1:]:
            actions.append(action)
    if not actions:
        raise InvalidRecord("the records change nothing")
    return actions


def _is_deletion(change: Change) -> bool:
    if change.keytype == "SCHEMA":
        return change.value is None or bool(change.value.get("deleted"))
    return change.keytype == "DELETE_SUBJECT"


def _action_of(change: Change) -> RegistryAction:
    value = change.value or {}
    operation = Operation.DELETE if _is_deletion(change) else Operation.ALTER_CONFIGS
    details: dict[str, str | int | bool | None]
    match change.keytype:
        case "SCHEMA" if operation is Operation.DELETE:
            details = {"action": "delete", "version": change.version, "permanent": not value}
        case "SCHEMA":
            operation = Operation.WRITE
            details = {"action": "register", "version": change.version, "id": value.get("id")}
        case "DELETE_SUBJECT":
            details = {"action": "delete", "permanent": False}
        case "CONFIG":
            details = {"action": "config", "compatibility": value.get("compatibilityLevel")}
            details |= {"alias": value["alias"]} if value.get("alias") else {}
        case "MODE":
            details = {"action": "mode", "mode": value.get("mode")}
        case _:
            raise InvalidRecord(f"the keytype {change.keytype!r} is not written")
    if change.subject is None:
        return RegistryAction(operation, ResourceType.CLUSTER, CLUSTER_NAME, details)
    return RegistryAction(operation, ResourceType.SUBJECT, change.subject, details)
