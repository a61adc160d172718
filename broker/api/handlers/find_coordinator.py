"""FindCoordinator (key 10), versions 0–6.

1   key types: groups, transactions
4   many keys at once (KIP-699)
6   the key type of share partitions (KIP-932)

The first permitted request for a key type creates the internal topic of that type:
__consumer_offsets, __transaction_state or __share_group_state. The coordinator is the leader of the
partition to which the key hashes. The response has that leader's address on the listener that
received the request.
"""

from __future__ import annotations

from typing import Final

from broker.api.discovery.endpoints import live_endpoint
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from controller.decisions.bounds import RESOURCE_NAME_BYTES_MAX
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.find_coordinator_response import (
    Coordinator,
    FindCoordinatorResponse,
)
from storage.process.slicing import paced, pause
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.coordinators.groups.group_coordinator import GroupCoordinator
lazy from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator
lazy from broker.shares.state.share_coordinator import ShareCoordinator

_GROUP_KEY_TYPE: Final = 0
_TRANSACTION_KEY_TYPE: Final = 1
_SHARE_KEY_TYPE: Final = 2
_DESCRIBE_GROUP_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE, ResourceType.GROUP, checked_by_handler=True, note="Coordinators of groups."
)
_DESCRIBE_TRANSACTION_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TRANSACTIONAL_ID,
    checked_by_handler=True,
    note="Coordinators of transactions.",
)
_CLUSTER_ACTION_ACCESS: Final = RequiredAccess(
    Operation.CLUSTER_ACTION,
    ResourceType.CLUSTER,
    checked_by_handler=True,
    note="Coordinators of share partitions.",
)
_ACCESS_BY_KEY_TYPE: Final = {
    _GROUP_KEY_TYPE: _DESCRIBE_GROUP_ACCESS,
    _TRANSACTION_KEY_TYPE: _DESCRIBE_TRANSACTION_ACCESS,
    _SHARE_KEY_TYPE: _CLUSTER_ACTION_ACCESS,
}
_KEY_CHARACTERS_PER_WORK_STEP: Final = 64
"""How many characters of a key count as one step of work for `pause`, which lets other tasks run
after enough steps. A long key is slow, because it is hashed character by character.
"""


def handle(
    services: BrokerServices, context: RequestContext, request: FindCoordinatorRequest
) -> Reply[FindCoordinatorResponse]:
    coordinator = _coordinator_for_key_type(services, request.key_type, context.api_version)
    if (
        coordinator is not None
        and coordinator.topic.metadata is None
        and any(
            _permission(services, context, request).covers(_resource_name(request, key))
            for key in paced(_keys(request, context.api_version))
        )
    ):
        return _create_topic_then_find(services, context, request, coordinator)
    return _find_coordinators(services, context, request)


def _coordinator_for_key_type(
    services: BrokerServices, key_type: int, version: int
) -> GroupCoordinator | TransactionCoordinator | ShareCoordinator | None:
    if key_type == _GROUP_KEY_TYPE:
        return services.groups
    if key_type == _SHARE_KEY_TYPE and version >= 6:
        return services.share_coordinator
    return services.transactions if key_type == _TRANSACTION_KEY_TYPE else None


async def _create_topic_then_find(
    services: BrokerServices,
    context: RequestContext,
    request: FindCoordinatorRequest,
    coordinator: GroupCoordinator | TransactionCoordinator | ShareCoordinator,
) -> FindCoordinatorResponse:
    """Create the coordinator's internal topic, and then find the coordinators."""
    try:
        await coordinator.topic.ensure()
    except ProtocolError as error:
        return fail(request, context.api_version, error.code, error.message)
    return _find_coordinators(services, context, request)


def _find_coordinators(
    services: BrokerServices, context: RequestContext, request: FindCoordinatorRequest
) -> FindCoordinatorResponse:
    coordinators = []
    for key in _keys(request, context.api_version):
        pause(1 + len(key) // _KEY_CHARACTERS_PER_WORK_STEP)
        try:
            coordinators.append(_coordinator_entry(services, context, request, key))
        except ProtocolError as error:
            coordinators.append(_error_entry(key, error.code, error.message))
    return _response(context.api_version, coordinators)


def _permission(
    services: BrokerServices, context: RequestContext, request: FindCoordinatorRequest
) -> PermissionChecker:
    return PermissionChecker(
        services.authorizer, context.session, _ACCESS_BY_KEY_TYPE[request.key_type]
    )


def _resource_name(request: FindCoordinatorRequest, key: str) -> str:
    """Return the name of the resource on which the client needs a right for this key."""
    return CLUSTER_NAME if request.key_type == _SHARE_KEY_TYPE else key


def _coordinator_entry(
    services: BrokerServices, context: RequestContext, request: FindCoordinatorRequest, key: str
) -> Coordinator:
    coordinator = _coordinator_for_key_type(services, request.key_type, context.api_version)
    if coordinator is None:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"coordinator key type {request.key_type} is not supported"
        )
    _permission(services, context, request).check(_resource_name(request, key))
    if len(key) > RESOURCE_NAME_BYTES_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"a key has at most {RESOURCE_NAME_BYTES_MAX} characters"
        )
    partition = coordinator.partition_of(key)
    if partition is None or partition.leader_id is None:
        raise ProtocolError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE, "the coordinator's partition has no leader"
        )
    state = services.metadata.state
    listener = context.session.listener_name
    endpoint = live_endpoint(state, partition.leader_id, listener)
    if endpoint is None:
        raise ProtocolError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE,
            f"broker {partition.leader_id} is not alive or not on listener {listener}",
        )
    return Coordinator(key, partition.leader_id, endpoint.host, endpoint.port, error_message=None)


def _keys(request: FindCoordinatorRequest, version: int) -> list[str]:
    return request.coordinator_keys if version >= 4 else [request.key]


def _error_entry(key: str, code: ErrorCode, message: str | None) -> Coordinator:
    return Coordinator(key, -1, "", -1, int(code), message)


def _response(version: int, coordinators: list[Coordinator]) -> FindCoordinatorResponse:
    if version >= 4:
        return FindCoordinatorResponse(coordinators=coordinators)
    coordinator = coordinators[0]
    return FindCoordinatorResponse(
        error_code=coordinator.error_code,
        error_message=coordinator.error_message,
        node_id=coordinator.node_id,
        host=coordinator.host,
        port=coordinator.port,
    )


def fail(
    request: FindCoordinatorRequest, version: int, code: ErrorCode, message: str | None
) -> FindCoordinatorResponse:
    """Return a response with the same error for every key."""
    return _response(
        version, [_error_entry(key, code, message) for key in paced(_keys(request, version))]
    )


HANDLER = HandlerSpec(
    ApiKey.FIND_COORDINATOR,
    0,
    6,
    handle,
    fail,
    access=tuple(_ACCESS_BY_KEY_TYPE.values()),
)
