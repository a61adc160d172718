"""DescribeAcls, CreateAcls, DeleteAcls (keys 29–31), versions 1–3: access control (KIP-140).

Version 1 has prefixed patterns (KIP-290), version 3 the resource type USER (KIP-373).

Without an authorizer the code is SECURITY_DISABLED. From this code, a web console or a Kubernetes
operator learns that the cluster has no ACLs, and hides its ACL page or skips its work. Kafka
reports the error once in DescribeAcls, but for each ACL in CreateAcls and for each filter in
DeleteAcls.

Ottla adds the resource type SUBJECT, for the subjects of its schema registry. Kafka's clients fail
on a response with an unknown type. A filter for any type therefore selects subjects only for
Ottla's own clients.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import no_authorizer_error
from broker.control.commands import await_controller
from broker.control.security_admin import AclResult
from controller.decisions.bounds import check_item_count
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Acl, AclFilter, AclPermission, PatternType
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.protocol.messages.create_acls_response import AclCreationResult, CreateAclsResponse
from ottla.protocol.messages.delete_acls_request import DeleteAclsFilter, DeleteAclsRequest
from ottla.protocol.messages.delete_acls_response import (
    DeleteAclsFilterResult,
    DeleteAclsMatchingAcl,
    DeleteAclsResponse,
)
from ottla.protocol.messages.describe_acls_request import DescribeAclsRequest
from ottla.protocol.messages.describe_acls_response import (
    AclDescription,
    DescribeAclsResource,
    DescribeAclsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session

CONTROLLER_TIMEOUT_MS: Final = 30_000
"""How long a response waits for the controller. The requests have no time-out of their own."""


def describe(
    services: BrokerServices, context: RequestContext, request: DescribeAclsRequest
) -> DescribeAclsResponse:
    """Return the ACLs that match the request's filter, grouped by resource."""
    if services.authorizer.allows_all:
        raise no_authorizer_error("No Authorizer is configured on the broker")
    acl_filter = _parse_filter(
        request.resource_type_filter,
        request.pattern_type_filter,
        request.resource_name_filter,
        request.principal_filter,
        request.host_filter,
        request.operation,
        request.permission_type,
    )
    resources: dict[tuple[ResourceType, PatternType, str], DescribeAclsResource] = {}
    has_subjects = acl_filter.resource is ResourceType.SUBJECT or _supports_subject_acls(
        context.session
    )
    candidates = acl_filter.candidates(services.metadata.state.acls)
    for acl in filter(acl_filter.matches, paced(candidates)):
        if acl.resource is ResourceType.SUBJECT and not has_subjects:
            continue
        key = (acl.resource, acl.pattern, acl.name)
        if key not in resources:
            resources[key] = DescribeAclsResource(acl.resource, acl.name, acl.pattern)
        resources[key].acls.append(
            AclDescription(acl.principal, acl.host, acl.operation, acl.permission)
        )
    return DescribeAclsResponse(error_message=None, resources=[*resources.values()])


async def create(
    services: BrokerServices, context: RequestContext, request: CreateAclsRequest
) -> CreateAclsResponse:
    """Send the valid ACLs to the controller, and return a result for each requested ACL."""
    if services.authorizer.allows_all:
        raise no_authorizer_error()
    check_item_count(request.creations, "access control entries")
    acls = [_parse_creation(creation) for creation in paced(request.creations)]
    call = services.controller.acls.create(
        [acl for acl in acls if isinstance(acl, Acl)], CONTROLLER_TIMEOUT_MS
    )
    controller_results = iter(await await_controller(call, CONTROLLER_TIMEOUT_MS))
    results = [next(controller_results) if isinstance(acl, Acl) else acl for acl in acls]
    return CreateAclsResponse(
        results=[AclCreationResult(int(result.code), result.message) for result in results]
    )


def create_error_response(
    request: CreateAclsRequest, version: int, code: ErrorCode, message: str | None
) -> CreateAclsResponse:
    """Return a response with the same error for every ACL."""
    return CreateAclsResponse(
        results=[AclCreationResult(int(code), message)] * len(request.creations)
    )


async def delete(
    services: BrokerServices, context: RequestContext, request: DeleteAclsRequest
) -> DeleteAclsResponse:
    """Delete the ACLs that match each filter, and return them for each filter."""
    if services.authorizer.allows_all:
        raise no_authorizer_error()
    check_item_count(request.filters, "filters")
    filters = [_parse_deletion_filter(requested) for requested in paced(request.filters)]
    valid_filters = [acl_filter for acl_filter in filters if isinstance(acl_filter, AclFilter)]
    # The controller needs a second filter to match subjects. Add one for each filter of any type,
    # and merge its result into that of the original below.
    subject_filters = {}
    if _supports_subject_acls(context.session):
        subject_filters = {
            index: replace(acl_filter, resource=ResourceType.SUBJECT)
            for index, acl_filter in enumerate(paced(valid_filters))
            if acl_filter.resource is ResourceType.ANY
        }
    call = services.controller.acls.delete(
        [*valid_filters, *subject_filters.values()], CONTROLLER_TIMEOUT_MS
    )
    outcomes = list(await await_controller(call, CONTROLLER_TIMEOUT_MS))
    for index, subject_result in zip(subject_filters, outcomes[len(valid_filters) :], strict=True):
        reported_result = subject_result if subject_result.code else outcomes[index]
        outcomes[index] = reported_result._replace(
            removed=(*outcomes[index].removed, *subject_result.removed)
        )
    controller_results = iter(outcomes)
    results = [
        next(controller_results) if isinstance(acl_filter, AclFilter) else acl_filter
        for acl_filter in filters
    ]
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsFilterResult(int(result.code), result.message, _matching_acls(result.removed))
            for result in results
        ]
    )


def delete_error_response(
    request: DeleteAclsRequest, version: int, code: ErrorCode, message: str | None
) -> DeleteAclsResponse:
    """Return a response with the same error for every filter."""
    return DeleteAclsResponse(
        filter_results=[DeleteAclsFilterResult(int(code), message)] * len(request.filters)
    )


def _supports_subject_acls(session: Session) -> bool:
    """Whether the client can read SUBJECT: Ottla's web console, or its client from version 0.3."""
    if session.mechanism == "HTTP":
        return True
    match = re.match(r"ottla-python/([0-9]{1,4})\.([0-9]{1,4})", session.client_software)
    if match is None:
        return False
    major, minor = map(int, match.groups())
    return (major, minor) >= (0, 3)


def _parse_creation(creation: AclCreation) -> Acl | AclResult:
    """Return the ACL entry, or its error if a type is unknown. The controller checks the rest."""
    try:
        return Acl(
            ResourceType(creation.resource_type),
            PatternType(creation.resource_pattern_type),
            creation.resource_name,
            creation.principal,
            creation.host,
            Operation(creation.operation),
            AclPermission(creation.permission_type),
        )
    except ValueError as error:
        return AclResult(ErrorCode.INVALID_REQUEST, f"the entry has an unknown type: {error}")


def _parse_deletion_filter(requested: DeleteAclsFilter) -> AclFilter | AclResult:
    """Return the filter, or its error if a type is unknown."""
    try:
        return _parse_filter(
            requested.resource_type_filter,
            requested.pattern_type_filter,
            requested.resource_name_filter,
            requested.principal_filter,
            requested.host_filter,
            requested.operation,
            requested.permission_type,
        )
    except ProtocolError as error:
        return AclResult(error.code, error.message)


def _parse_filter(
    resource: int,
    pattern: int,
    name: str | None,
    principal: str | None,
    host: str | None,
    operation: int,
    permission: int,
) -> AclFilter:
    """Return the ACL filter. Raises INVALID_REQUEST if a type is unknown."""
    try:
        return AclFilter(
            ResourceType(resource),
            PatternType(pattern),
            name,
            principal,
            host,
            Operation(operation),
            AclPermission(permission),
        )
    except ValueError as error:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"the filter has an unknown type: {error}"
        ) from None


def _matching_acls(acls: Iterable[Acl]) -> list[DeleteAclsMatchingAcl]:
    return [
        DeleteAclsMatchingAcl(
            error_message=None,
            resource_type=acl.resource,
            resource_name=acl.name,
            pattern_type=acl.pattern,
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission_type=acl.permission,
        )
        for acl in paced(acls)
    ]


HANDLERS = (
    HandlerSpec(
        ApiKey.DESCRIBE_ACLS,
        1,
        3,
        describe,
        access=(RequiredAccess(Operation.DESCRIBE, ResourceType.CLUSTER),),
        always_runs_in_time_slices=True,
    ),
    HandlerSpec(
        ApiKey.CREATE_ACLS,
        1,
        3,
        create,
        create_error_response,
        access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
    ),
    HandlerSpec(
        ApiKey.DELETE_ACLS,
        1,
        3,
        delete,
        delete_error_response,
        access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
        always_runs_in_time_slices=True,
    ),
)
