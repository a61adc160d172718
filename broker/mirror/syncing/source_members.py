"""Reads the members of the groups in a mirrored cluster, to find consumers that still run there.

Each type of group has its own describe API. The APIs are tried in turn, with one round trip each.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from broker.mirror.syncing.source_groups import split_into_requests
from ottla.client.connections.connection import Connection
from ottla.client.consuming.groups import PROTOCOL_TYPE, decode_assignment
from ottla.client.errors import UnsupportedApiError, protocol_error
from ottla.client.model import IDLE_GROUP_STATES
from ottla.core.errors import DecodeError, ErrorCode
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.list_groups_response import ListedGroup

_DESCRIBE_APIS: Final = (
    ApiKey.DESCRIBE_GROUPS,
    ApiKey.CONSUMER_GROUP_DESCRIBE,
    ApiKey.SHARE_GROUP_DESCRIBE,
    ApiKey.STREAMS_GROUP_DESCRIBE,
)
_WRONG_GROUP_TYPE_CODES: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)


@dataclass(frozen=True, slots=True)
class ActiveGroup:
    group_id: str
    is_stable: bool
    members: frozenset[str]
    """Client ids with their hosts."""
    topics: frozenset[str]
    """The topics that are assigned to a member."""


def read_active_groups(connection: Connection, listed: Sequence[ListedGroup]) -> list[ActiveGroup]:
    """Return the groups of one coordinator that have members, except forbidden groups."""
    undescribed_ids = [
        group.group_id for group in listed if group.group_state not in IDLE_GROUP_STATES
    ]
    active = []
    for key in _DESCRIBE_APIS:
        try:
            described = _describe(connection, key, undescribed_ids)
        except UnsupportedApiError:
            continue
        undescribed_ids = []
        for group in described:
            if group.error_code in _WRONG_GROUP_TYPE_CODES or group.group_state == "Dead":
                undescribed_ids.append(group.group_id)
            elif group.error_code:
                error = protocol_error(group.error_code, f"group '{group.group_id}'")
                if error.retriable:
                    raise error
            elif group.members:
                active.append(_to_active_group(key, group))
        if not undescribed_ids:
            break
    return active


def _describe(connection: Connection, key: ApiKey, group_ids: Sequence[str]) -> list[Any]:
    """Describe groups with one of the four APIs, which have the same shape but different
    classes.
    """
    spec: Any = api_spec(key)
    requests = [spec.request_type(chunk) for chunk in split_into_requests(group_ids)]
    responses = connection.request_all(key, requests, spec.response_type)
    return [group for response in responses for group in response.groups]


def _to_active_group(key: ApiKey, group: Any) -> ActiveGroup:
    try:
        topics = frozenset(_assigned_topics(key, group))
    except DecodeError:  # a client wrote the assignment, so it may be malformed
        topics = frozenset()
    members = (
        f"{member.client_id} at {member.client_host.lstrip('/')}" for member in group.members
    )
    return ActiveGroup(group.group_id, group.group_state == "Stable", frozenset(members), topics)


def _assigned_topics(key: ApiKey, group: Any) -> Iterator[str]:
    if key is ApiKey.STREAMS_GROUP_DESCRIBE:
        for part in (group.topology and group.topology.subtopologies) or ():
            yield from part.source_topics
            yield from (topic.name for topic in part.repartition_source_topics)
    elif key is not ApiKey.DESCRIBE_GROUPS:
        for member in group.members:
            yield from (topic.topic_name for topic in member.assignment.topic_partitions)
    elif group.protocol_type == PROTOCOL_TYPE:
        for member in group.members:
            yield from (name for name, _ in decode_assignment(member.member_assignment))
