"""Determines which operations and Kafka requests the setting `http.read.only` rejects.

The node applies these checks to every call of the console and the HTTP API, so that no single page
can omit them. An *Ottla call* (`OttlaCallRequest`) is an administrative request that Kafka's
protocol lacks. This module does no I/O.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.calls.old_form import embedded_call
from broker.http.site.problems import Problem
from ottla.core.security.acls import Operation, ResourceType
from ottla.protocol.api import ApiKey, request_header_version
from ottla.protocol.calls.call import PROBE
from ottla.protocol.calls.table import CALLS
from ottla.protocol.extensions.archive_names import MIRROR
from ottla.protocol.messages.incremental_alter_configs_request import IncrementalAlterConfigsRequest
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest

_READING_APIS: Final = frozenset(
    key
    for key in ApiKey
    if {"DESCRIBE", "LIST"} & {*key.name.split("_")}
    or key.name in ("API_VERSIONS", "FETCH", "FIND_COORDINATOR", "OFFSET_FETCH")
)
_CLIENT_ID_POSITION: Final = 8
"""The position of the client id in a request, after the API key, version and correlation id."""


def is_mutating_operation(operation: Operation, resource: ResourceType) -> bool:
    """Whether the operation can change the cluster.

    Reading a group counts as a change, because that right allows joining it and committing its
    offsets.
    """
    if operation is Operation.READ:
        return resource not in (ResourceType.TOPIC, ResourceType.SUBJECT)
    return operation not in (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)


def is_read_only_request(frame: bytes) -> bool:
    """Whether a Kafka request changes nothing in the cluster. `frame` has no length prefix."""
    key = int.from_bytes(frame[:2])
    version = int.from_bytes(frame[2:4])
    if key == ApiKey.OTTLA_CALL:
        position = _body_position(frame, key, version)
        return _is_read_only_call(OttlaCallRequest.decode(frame, version, position))
    # A call about mirror links may be embedded in a request that alters settings.
    if key == ApiKey.INCREMENTAL_ALTER_CONFIGS and MIRROR.encode() in frame:
        position = _body_position(frame, key, version)
        call = embedded_call(IncrementalAlterConfigsRequest.decode(frame, version, position))
        return call is not None and _is_read_only_call(call)
    if key != ApiKey.METADATA:
        return key in _READING_APIS
    position = _body_position(frame, key, version)
    request = MetadataRequest.decode(frame, version, position)
    return not (request.topics and request.allow_auto_topic_creation)


def _is_read_only_call(request: OttlaCallRequest) -> bool:
    """Whether the call changes nothing, and needs no right to alter the cluster."""
    call = CALLS.get(request.name)
    is_report = call is not None and not call.changes and call.right is not Operation.ALTER
    return request.validate_only and (is_report or request.name == PROBE)


def _body_position(frame: bytes, key: int, version: int) -> int:
    """Return the position at which the request's header ends, if it has no tagged fields."""
    client_id_start = _CLIENT_ID_POSITION + 2
    client_id_length = int.from_bytes(frame[_CLIENT_ID_POSITION:client_id_start], signed=True)
    position = client_id_start + max(0, client_id_length)  # null has the length -1
    if request_header_version(key, version) >= 2:
        position += 1  # the number of tagged fields
    return position


def read_only_mode_problem() -> Problem:
    return Problem(
        403,
        "this broker's console and HTTP API change nothing, because http.read.only is true; "
        "use the command line or a Kafka client",
    )
