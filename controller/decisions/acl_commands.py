"""Decisions about access control entries, as in Kafka's AclControlManager.

An *entry* is one ACL. Each decision returns the command's result, and the records that change the
metadata.
"""

from __future__ import annotations

from typing import Final

from controller.decisions.decision import Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import acl_filter_from_message, acl_from_message, acl_message
from controller.metadata.rules import check_level_for_access_control, level_too_low_message
from controller.metadata.state import AclAdded, AclRemoved, ClusterState, Record
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.core.security.acls import (
    CLUSTER_NAME,
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.core.security.authorization import host_fault

ACLS_MAX: Final = 100_000
"""Limit for the entries of a cluster. Every controller and every broker stores all of them."""
ACL_TEXT_CHARACTERS_MAX: Final = 2_000
"""Limit for the name, the principal and the host of an entry together."""
REMOVED_MAX: Final = 10_000
"""Limit for the entries that the filters of one command select together, as in Kafka."""


def create_acls(state: ClusterState, command: pb.CreateAcls) -> Decision:
    """Add entries, with a result for each. An entry that exists already is a success.

    An entry can fail with INVALID_REQUEST, POLICY_VIOLATION or UNSUPPORTED_VERSION. The whole
    command can fail with UNSUPPORTED_VERSION.
    """
    check_level_for_access_control(state)
    result = pb.Result()
    added: dict[Acl, None] = {}
    for message in command.acls:
        response = result.items.add()
        try:
            acl = _validated_acl(message)
            if acl.resource is ResourceType.SUBJECT and (
                fault := level_too_low_message(state, Level.SCHEMAS, "entries for subjects need")
            ):
                raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)
            if acl in state.acls or acl in added:
                continue
            if len(state.acls) + len(added) >= ACLS_MAX:
                raise ProtocolError(
                    ErrorCode.POLICY_VIOLATION,
                    f"the cluster has {ACLS_MAX} access control entries, which is the limit",
                )
            added[acl] = None
        except ProtocolError as error:
            response.error_code, response.message = error.code, error.message or ""
    return Decision(result, [AclAdded(acl) for acl in added])


def delete_acls(state: ClusterState, command: pb.DeleteAcls) -> Decision:
    """Remove the entries that the filters select, with a result for each filter.

    A filter can fail with INVALID_REQUEST. The whole command can fail with UNSUPPORTED_VERSION, or
    with INVALID_REQUEST if the filters select more than REMOVED_MAX entries. The command then
    removes nothing.
    """
    check_level_for_access_control(state)
    result = pb.Result()
    selected_count = 0
    removed: dict[Acl, None] = {}
    for message in command.filters:
        response = result.items.add()
        try:
            acl_filter = acl_filter_from_message(message)
        except ValueError:
            response.error_code = ErrorCode.INVALID_REQUEST
            response.message = "the filter has an unknown type, operation or permission"
            continue
        matching = _matching_acls(state, acl_filter)
        selected_count += len(matching)
        if selected_count > REMOVED_MAX:
            raise _invalid_request(
                f"the filters select more than {REMOVED_MAX} access control entries: remove them "
                "in several requests"
            )
        response.acls.extend(acl_message(acl) for acl in matching)
        removed.update(dict.fromkeys(matching))
    records: list[Record] = [AclRemoved(acl) for acl in removed]
    return Decision(result, records)


def _matching_acls(state: ClusterState, acl_filter: AclFilter) -> list[Acl]:
    """Return the entries that the filter selects.

    A filter that names one exact entry is looked up without a scan. Entries for schema subjects
    match only a filter that explicitly asks for the resource type SUBJECT. Kafka's tools cannot
    display these entries, so their wildcard filters must not remove them.
    """
    hidden_type = None if acl_filter.resource is ResourceType.SUBJECT else ResourceType.SUBJECT
    return [
        acl
        for acl in acl_filter.candidates(state.acls)
        if acl.resource is not hidden_type and acl_filter.matches(acl)
    ]


def _validated_acl(message: pb.Acl) -> Acl:
    """Return the entry in the message. Raises INVALID_REQUEST if the entry is invalid."""
    try:
        acl = acl_from_message(message)
    except ValueError:
        raise _invalid_request("the entry has an unknown type, operation or permission") from None
    if acl.pattern not in (PatternType.LITERAL, PatternType.PREFIXED):
        raise _invalid_request(f"an entry cannot have the pattern type {acl.pattern.name}")
    if ResourceType.ANY is acl.resource:
        raise _invalid_request("an entry cannot have the resource type ANY")
    if Operation.ANY is acl.operation:
        raise _invalid_request("an entry cannot have the operation ANY")
    if AclPermission.ANY is acl.permission:
        raise _invalid_request("an entry cannot have the permission ANY")
    if not acl.name:
        raise _invalid_request("an entry needs the name of a resource")
    if acl.resource is ResourceType.CLUSTER and acl.name != CLUSTER_NAME:
        raise _invalid_request(f"the only resource of type CLUSTER is '{CLUSTER_NAME}'")
    if (length := len(acl.name) + len(acl.principal) + len(acl.host)) > ACL_TEXT_CHARACTERS_MAX:
        raise _invalid_request(
            f"the name, the principal and the host have {length} characters together; at most "
            f"{ACL_TEXT_CHARACTERS_MAX} are allowed"
        )
    if (fault := host_fault(acl.host)) is not None:
        raise _invalid_request(fault)
    # A principal needs a type, a colon and a name.
    if not all(acl.principal.partition(":")):
        raise _invalid_request(f"'{acl.principal[:80]}' is no principal; write it as User:name")
    return acl


def _invalid_request(why: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, why)
