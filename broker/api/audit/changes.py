"""Lists the APIs that change something, and extracts the changed resources for the audit log.

A `ChangeSpec` describes where the request lists the changed resources, and where the response has
their results. Each resource becomes one entry of the audit log, or one for each result of its
partitions.

A *part* is one item of a list in a request or a response, such as one topic of CreateTopics. If the
message has no such list, the whole message is the only part.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from broker.api.audit.entry import ACCESS_DENIED_CODES
from broker.api.audit.partitions import (
    LeafPartition,
    MessageLeaf,
    ResponseCodes,
    group_leaves_by_error,
    message_leaves,
)
from broker.api.audit.refusals import first_error, resource_name_of
from broker.api.audit.summary import call_resource_name, enum_name, redacted_call_arguments, summary
from broker.api.configs.resources import BROKER_TYPE, KINDS_BY_TYPE
from controller.metadata.state import ClusterState
from ottla.core.security.accounts import USERS
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey
from storage.process.slicing import paced
lazy from ottla.protocol.calls.table import CALLS, family_of


@dataclass(frozen=True, slots=True)
class ChangeSpec:
    """Describes what one API changes. A *part* is an entry of a list, or the whole request or
    response.
    """

    resource: str | Callable[[Any], str]
    """The type of the changed resources, or a function that finds it in a part."""
    lists: tuple[str, ...] = ()
    """The names of the request's list fields that have a part for each changed resource.

    If empty, the request changes one resource.
    """
    results: str = ""
    """The name of the response's list field that has an error code for each part.

    If empty, one code applies to all parts.
    """
    name: Callable[[Any], Any] = resource_name_of
    """Returns the name of the resource in a part."""
    is_in_order: bool = False
    """Whether the results have the order of the request. Otherwise, they are found by their names.
    """
    reads_changes_from_response: bool = False
    """Whether the changes are read from the response, since the request has only ids."""
    details: str = ""
    """The name of a list in the result, such as the ACLs that a filter deleted.

    If it is set, the summary of the change also includes the result.
    """
    has_partition_results: bool = False
    """Whether each partition of a part has its own result (partitions.py)."""
    reports_duplicates_first: bool = False
    """Whether, for a partition that the request lists several times, the response has the results
    of the repeated entries before the result of the first entry.
    """
    parts: Callable[[Any], Iterable[Any]] | None = None
    """Finds the parts of a request, if no list has them."""
    applies: Callable[[Any], bool] | None = None
    """Returns whether a request is an administrative change, and so is audited.

    If this field is None, all requests of the API are audited.
    """
    fill_request_from_response: Callable[[Any, Any], Any] | None = None
    """Returns the request, completed with values that only its response has."""
    is_frequent: bool = False
    """Whether ordinary clients may send such requests all the time, so that equal changes may share
    one line of the log (series.py).
    """
    describe: Callable[[Any, int], Iterator[ChangedResource]] | None = None
    """Finds the changes from a request and its error code, in place of the fields above."""
    additions: Callable[[ChangedResource], dict[str, Any]] | None = None
    """Returns further fields of a change, which neither the request nor the response has."""
    add_previous_values: Callable[[Iterator[ChangedResource]], Iterator[ChangedResource]] = iter
    """Adds the values that the changes have replaced (previous.py)."""


@dataclass(frozen=True, slots=True)
class ChangedResource:
    """A resource that a request changed, or could not change."""

    resource_type: str
    name: Any
    error: int
    change: dict[str, Any]
    places: tuple[LeafPartition, ...] = ()
    """The (topic, partition) pairs to which the change applies, if the API has a result for each
    partition.
    """
    operation: str | None = None
    """The name of the ACL operation that the change needs, if it differs from the first operation
    that the API declares.
    """


def changed_resources(
    spec: ChangeSpec, request: Any, response: Any, error: int
) -> Iterator[ChangedResource]:
    """Yield the resources that `request` changed.

    `response` is None if the handler failed as a whole, with the code `error`.
    """
    error = error or getattr(response, "error_code", 0)
    results = getattr(response, spec.results, None) or []
    if spec.describe is not None:
        yield from spec.describe(request, error)
    elif spec.reads_changes_from_response and response is not None:
        request_summary = summary(request, _OMITTED_FIELDS) if spec.has_partition_results else {}
        request_summary.pop("topic_partitions", None)
        if spec.has_partition_results and not results and not error:
            return  # no partition needed an election
        for part in results or [response]:
            if spec.has_partition_results and results:
                yield from _changes_by_partition(
                    spec, part, [*message_leaves(part, error=error)], request_summary
                )
            else:
                details = request_summary | summary(part, _OMITTED_FIELDS)
                yield _changed_resource(spec, part, first_error(part) or error, details)
    elif spec.has_partition_results and not error:
        request = (
            request
            if spec.fill_request_from_response is None
            else spec.fill_request_from_response(request, response)
        )
        codes = ResponseCodes(
            response,
            is_in_order=spec.is_in_order,
            reports_duplicates_first=spec.reports_duplicates_first,
        )
        for _, part in _request_parts(spec, request):
            part_leaves = [
                leaf._replace(error=code)
                for leaf in message_leaves(part)
                if (code := codes.pop_code(leaf)) is not None
            ]
            yield from _changes_by_partition(spec, part, part_leaves, {})
    else:
        yield from _changes_by_resource(spec, request, results, error)


def _changes_by_partition(
    spec: ChangeSpec, part: Any, part_leaves: list[MessageLeaf], request_summary: dict[str, Any]
) -> Iterator[ChangedResource]:
    """Yield the changes of one part, grouped by error code.

    `part_leaves` are the part's innermost entries, usually partitions.
    """
    for error, subset, places in group_leaves_by_error(part, part_leaves):
        yield replace(
            _changed_resource(
                spec, subset, error, request_summary | summary(subset, _OMITTED_FIELDS)
            ),
            places=places,
        )


def _changes_by_resource(
    spec: ChangeSpec, request: Any, results: list[Any], error: int
) -> Iterator[ChangedResource]:
    """Yield one change for each part of the request, with the error code of its result."""
    by_key: defaultdict[Any, deque[Any]] = defaultdict(deque)
    for index, result in enumerate(paced(results)):
        by_key[index if spec.is_in_order else spec.name(result)].append(result)
    for index, (field, part) in enumerate(_request_parts(spec, request)):
        # If the request repeats a name, the response has one result for it, or one for each time.
        matching = by_key.get(index if spec.is_in_order else spec.name(part))
        if matching is None:
            result = None
        else:
            result = matching.popleft() if len(matching) > 1 else matching[0]
        details = {} if isinstance(part, str) else summary(part, _OMITTED_FIELDS)
        if spec.details and result is not None:
            details |= summary(result, _OMITTED_FIELDS)
        if len(spec.lists) > 1:
            details = {field: details}
        yield _changed_resource(
            spec, part, error if result is None else first_error(result), details
        )


def users_given_passwords(api_key: ApiKey, request: Any) -> list[str | None]:
    """Return the names of the users whose password a request sets, whether they exist or not."""
    if api_key is ApiKey.ALTER_USER_SCRAM_CREDENTIALS:
        return [upsertion.name for upsertion in paced(request.upsertions)]
    if api_key is ApiKey.OTTLA_CALL and request.name == "/user/set-password":
        return [call_resource_name(request.arguments, "name")]
    return []


def has_password(state: ClusterState, user: str | None) -> bool:
    return user is not None and any(
        (user, mechanism) in state.scram_credentials for mechanism in ScramMechanism
    )


def password_additions(
    current_state: Callable[[], ClusterState],
    is_new_by_user: Mapping[str | None, bool],
    changed: ChangedResource,
) -> dict[str, Any]:
    """Return the fields that report whether a change of a password created or deleted its user.

    Kafka has no request for either: a user exists as long as it has a password. `is_new_by_user`
    is from before the change.
    """
    if "deletions" in changed.change:
        removed = changed.change["deletions"]["mechanism"]
        credentials = current_state().scram_credentials
        others = (mechanism for mechanism in ScramMechanism if mechanism.name != removed)
        return {"is_last_password": all((changed.name, kind) not in credentials for kind in others)}
    if changed.name in is_new_by_user:
        return {"is_new_user": is_new_by_user[changed.name]}
    return {}


def _request_parts(spec: ChangeSpec, request: Any) -> Iterator[tuple[str, Any]]:
    """Yield the parts of the request, each with the name of its list."""
    if not spec.lists:
        for part in [request] if spec.parts is None else spec.parts(request):
            yield "", part
    for field in spec.lists:
        for part in getattr(request, field):
            yield field, part


def _changed_resource(
    spec: ChangeSpec, part: Any, error: int, details: dict[str, Any]
) -> ChangedResource:
    resource = spec.resource if isinstance(spec.resource, str) else spec.resource(part)
    return ChangedResource(resource, spec.name(part), error, details)


def _with_resolved_offsets(request: Any, response: Any) -> Any:
    """Return a DeleteRecords request with the new log start offset in place of -1, which means the
    high watermark.
    """
    topics = []
    for topic, results in zip(request.topics, response.topics, strict=True):
        partitions = [
            replace(partition, offset=result.low_watermark) if partition.offset < 0 else partition
            for partition, result in zip(topic.partitions, paced(results.partitions), strict=True)
        ]
        topics.append(replace(topic, partitions=partitions))
    return replace(request, topics=topics)


def _markers_by_topic(request: Any) -> Iterator[Any]:
    """Yield each marker of WriteTxnMarkers, once for each of its topics."""
    for marker in request.markers:
        for topic in marker.topics:
            yield replace(marker, topics=[topic])


def _is_admin_member_removal(request: Any) -> bool:
    """Return whether a LeaveGroup request comes from an administrator who removes members.

    A member that leaves by itself lists only its own member id. So the request is administrative if
    it lists several members, lacks a member id, or has the reason that Kafka's admin tools send.
    """
    members = request.members
    if len(members) > 1:
        return True
    return any(not member.member_id or "by an admin" in (member.reason or "") for member in members)


def _quota_entity_name(part: Any) -> str:
    """Return the name of a quota entity, such as ``user=alice,client-id=billing``.

    The name of a default is empty.
    """
    return ",".join(
        f"{entity.entity_type}={entity.entity_name or ''}" for entity in paced(part.entity)
    )


def _ottla_call_changes(request: Any, error: int) -> Iterator[ChangedResource]:
    """Yield the change of an OttlaCall, which is an administrative request that only Ottla has.

    A call that changes nothing is audited only if it is refused.
    """
    call = CALLS.get(request.name)
    if call is not None and (call.changes or error in ACCESS_DENIED_CODES):
        arguments = redacted_call_arguments(request.arguments, has_secrets=call.has_secrets)
        right = call.right_for(validate_only=request.validate_only)
        name = call_resource_name(request.arguments, call.subject) if call.subject else call.name
        operation = (right or (Operation.ALTER if call.changes else Operation.DESCRIBE)).name
        change = {"call": call.name, "arguments": arguments}
        yield ChangedResource(call.family.upper(), name, error, change, operation=operation)


def _config_resource_type(part: Any) -> str:
    """Return the resource type that the audit log shows for one resource of AlterConfigs."""
    if part.resource_type == BROKER_TYPE and (family := family_of(part.resource_name)):
        return family.upper()
    if _is_user_account_resource(part):
        return "USER"
    return KINDS_BY_TYPE.get(part.resource_type, str(part.resource_type)).upper().replace("-", "_")


def _config_resource_name(part: Any) -> Any:
    return (
        part.resource_name.removeprefix(USERS)
        if _is_user_account_resource(part)
        else resource_name_of(part)
    )


def _is_user_account_resource(part: Any) -> bool:
    """Return whether the part addresses a user account, which is sent as a broker resource whose
    name begins with the prefix USERS.
    """
    return bool(part.resource_type == BROKER_TYPE and part.resource_name.startswith(USERS))


_ALTER_CONFIGS_SPEC: Final = ChangeSpec(
    _config_resource_type, ("resources",), "responses", _config_resource_name, is_in_order=True
)

CHANGE_SPECS: Final[Mapping[ApiKey, ChangeSpec]] = {
    ApiKey.CREATE_TOPICS: ChangeSpec("TOPIC", ("topics",), "topics"),
    ApiKey.DELETE_TOPICS: ChangeSpec(
        "TOPIC",
        results="responses",
        reads_changes_from_response=True,
        parts=lambda request: [*request.topic_names, *request.topics],
    ),
    ApiKey.CREATE_PARTITIONS: ChangeSpec("TOPIC", ("topics",), "results"),
    ApiKey.DELETE_RECORDS: ChangeSpec(
        "TOPIC",
        ("topics",),
        has_partition_results=True,
        fill_request_from_response=_with_resolved_offsets,
    ),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: ChangeSpec(
        "TOPIC", ("topics",), has_partition_results=True, reports_duplicates_first=True
    ),
    ApiKey.ELECT_LEADERS: ChangeSpec(
        "TOPIC",
        results="replica_election_results",
        reads_changes_from_response=True,
        has_partition_results=True,
    ),
    ApiKey.ALTER_REPLICA_LOG_DIRS: ChangeSpec(
        "LOG_DIRECTORY", ("dirs",), name=lambda part: part.path, has_partition_results=True
    ),
    ApiKey.WRITE_TXN_MARKERS: ChangeSpec(
        "TOPIC",
        name=lambda part: part.topics[0].name,
        has_partition_results=True,
        parts=_markers_by_topic,
    ),
    ApiKey.OTTLA_CALL: ChangeSpec("", describe=_ottla_call_changes),
    ApiKey.ALTER_CONFIGS: _ALTER_CONFIGS_SPEC,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: _ALTER_CONFIGS_SPEC,
    ApiKey.ALTER_CLIENT_QUOTAS: ChangeSpec("QUOTA", ("entries",), "entries", _quota_entity_name),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: ChangeSpec("USER", ("deletions", "upsertions"), "results"),
    ApiKey.CREATE_ACLS: ChangeSpec(
        lambda part: enum_name(ResourceType, part.resource_type),
        ("creations",),
        "results",
        is_in_order=True,
    ),
    ApiKey.DELETE_ACLS: ChangeSpec(
        lambda part: enum_name(ResourceType, part.resource_type_filter),
        ("filters",),
        "filter_results",
        lambda part: part.resource_name_filter,
        is_in_order=True,
        details="matching_acls",
    ),
    ApiKey.CREATE_DELEGATION_TOKEN: ChangeSpec(
        "DELEGATION_TOKEN", reads_changes_from_response=True
    ),
    ApiKey.RENEW_DELEGATION_TOKEN: ChangeSpec("DELEGATION_TOKEN"),
    ApiKey.EXPIRE_DELEGATION_TOKEN: ChangeSpec("DELEGATION_TOKEN"),
    ApiKey.DELETE_GROUPS: ChangeSpec("GROUP", ("groups_names",), "results"),
    # An administrator resets offsets with a commit from outside the group, which has a negative
    # generation. A consumer that assigns partitions to itself commits in the same way, so such
    # requests can be frequent.
    ApiKey.OFFSET_COMMIT: ChangeSpec(
        "GROUP",
        is_in_order=True,
        has_partition_results=True,
        applies=lambda request: request.generation_id_or_member_epoch < 0,
        is_frequent=True,
    ),
    ApiKey.LEAVE_GROUP: ChangeSpec(
        "GROUP", is_in_order=True, has_partition_results=True, applies=_is_admin_member_removal
    ),
    ApiKey.OFFSET_DELETE: ChangeSpec("GROUP", has_partition_results=True),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: ChangeSpec("GROUP", has_partition_results=True),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: ChangeSpec("GROUP", has_partition_results=True),
    ApiKey.UNREGISTER_BROKER: ChangeSpec("BROKER", name=lambda part: part.broker_id),
    ApiKey.UPDATE_FEATURES: ChangeSpec(
        "FEATURE", ("feature_updates",), "results", lambda part: part.feature
    ),
    ApiKey.UNREGISTER_CONTROLLER: ChangeSpec("CONTROLLER", name=lambda part: part.controller_id),
    ApiKey.ADD_RAFT_VOTER: ChangeSpec("CONTROLLER", name=lambda part: part.voter_id),
    ApiKey.REMOVE_RAFT_VOTER: ChangeSpec("CONTROLLER", name=lambda part: part.voter_id),
}

_OMITTED_FIELDS: Final = frozenset(
    {
        *("name", "topic", "topic_name", "group_id", "user", "resource_name", "resource_type"),
        *("resource_name_filter", "resource_type_filter", "entity", "feature", "path", "token_id"),
        *("broker_id", "voter_id", "controller_id", "timeout_ms", "throttle_time_ms"),
        *("validate_only", "error_code", "error_message"),
        *("generation_id_or_member_epoch", "retention_time_ms"),
    }
)
"""Fields that the summary of a change omits, because other keys of the audit line already contain
them, or because they change nothing.
"""
