"""Describes, adds and removes access control entries (KIP-140)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ottla.client.connections.cluster import Cluster
from ottla.client.errors import check_code
from ottla.core.errors import DecodeError
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.protocol.messages.create_acls_response import CreateAclsResponse
from ottla.protocol.messages.delete_acls_request import DeleteAclsFilter, DeleteAclsRequest
from ottla.protocol.messages.delete_acls_response import DeleteAclsResponse
from ottla.protocol.messages.describe_acls_request import DescribeAclsRequest
from ottla.protocol.messages.describe_acls_response import DescribeAclsResponse

_ERROR_SUBJECT = "access control entries"


def describe_acls(cluster: Cluster, wanted: AclFilter) -> list[Acl]:
    """Return the entries that a filter selects.

    Raises ProtocolError SECURITY_DISABLED if there is no authorizer. Every client may then do
    everything.
    """
    request = DescribeAclsRequest(
        resource_type_filter=wanted.resource,
        resource_name_filter=wanted.name,
        pattern_type_filter=wanted.pattern,
        principal_filter=wanted.principal,
        host_filter=wanted.host,
        operation=wanted.operation,
        permission_type=wanted.permission,
    )

    def attempt() -> list[Acl]:
        response = cluster.ask(ApiKey.DESCRIBE_ACLS, request, DescribeAclsResponse)
        check_code(response.error_code, _ERROR_SUBJECT, response.error_message)
        return [
            _to_acl(resource, entry) for resource in response.resources for entry in resource.acls
        ]

    return cluster.retry(f"describing {_ERROR_SUBJECT}", attempt)


def create_acls(cluster: Cluster, acls: Sequence[Acl]) -> None:
    """Add entries. An entry that exists already is no error.

    After trying all entries, this raises the ProtocolError of the first that was refused.
    """
    request = CreateAclsRequest(
        [
            AclCreation(
                resource_type=acl.resource,
                resource_name=acl.name,
                resource_pattern_type=acl.pattern,
                principal=acl.principal,
                host=acl.host,
                operation=acl.operation,
                permission_type=acl.permission,
            )
            for acl in acls
        ]
    )

    def attempt() -> None:
        response = cluster.ask(ApiKey.CREATE_ACLS, request, CreateAclsResponse)
        for result in response.results:
            check_code(result.error_code, _ERROR_SUBJECT, result.error_message)

    cluster.retry(f"adding {_ERROR_SUBJECT}", attempt)


def delete_acls(cluster: Cluster, filters: Sequence[AclFilter]) -> list[Acl]:
    """Remove the entries that any of the filters selects, and return them.

    If a response is lost, the entries that the first attempt removed are missing in the result.
    """
    request = DeleteAclsRequest(
        [
            DeleteAclsFilter(
                resource_type_filter=acl_filter.resource,
                resource_name_filter=acl_filter.name,
                pattern_type_filter=acl_filter.pattern,
                principal_filter=acl_filter.principal,
                host_filter=acl_filter.host,
                operation=acl_filter.operation,
                permission_type=acl_filter.permission,
            )
            for acl_filter in filters
        ]
    )

    def attempt() -> list[Acl]:
        response = cluster.ask(ApiKey.DELETE_ACLS, request, DeleteAclsResponse)
        removed: dict[Acl, None] = {}
        for result in response.filter_results:
            check_code(result.error_code, _ERROR_SUBJECT, result.error_message)
            for entry in result.matching_acls:
                check_code(entry.error_code, _ERROR_SUBJECT, entry.error_message)
                # In this response, each entry also has the fields of its resource.
                removed[_to_acl(entry, entry)] = None
        return list(removed)

    return cluster.retry(f"removing {_ERROR_SUBJECT}", attempt)


def _to_acl(resource: Any, entry: Any) -> Acl:
    try:
        return Acl(
            ResourceType(resource.resource_type),
            PatternType(resource.pattern_type),
            resource.resource_name,
            entry.principal,
            entry.host,
            Operation(entry.operation),
            AclPermission(entry.permission_type),
        )
    except ValueError as error:
        raise DecodeError(
            f"the cluster has an entry that this client does not know: {error}"
        ) from None
