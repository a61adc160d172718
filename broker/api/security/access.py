"""Declares the rights that an API needs, as operations on the resources of Kafka's ACLs.

A *right* is a permission that ACLs grant. Each request handler lists its rights as `RequiredAccess`
values, which permissions.py enforces.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ottla.core.security.acls import CLUSTER_NAME as CLUSTER_NAME
from ottla.core.security.acls import Operation as Operation
from ottla.core.security.acls import ResourceType as ResourceType


@dataclass(frozen=True, slots=True)
class RequiredAccess:
    """An operation that a client needs for a request, on the resources that the request names.

    docs/reference/rights.md lists all of them.
    """

    operation: Operation
    resource: ResourceType
    or_cluster_operation: Operation | None = None
    """An operation on the cluster that also grants the access."""
    or_any_topic_operation: Operation | None = None
    """An operation that also grants the access if the client may apply it to some topic, whether
    that topic exists or not. Only `PermissionChecker` honours it.
    """
    checked_by_handler: bool = False
    """Whether the handler checks this access itself, because the dispatcher cannot find the
    resources in the request.

    This applies if the request asks for all resources, continues a fetch session, or has the
    resource type as a field.
    """
    omits_unauthorized: bool = False
    """Whether the response omits what the client may not see, instead of reporting an error."""
    note: str = ""
    """Documentation for users: when the access is needed, if not for every request, and how the
    response differs without it.
    """


DESCRIBE_CLUSTER_OPERATIONS_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.CLUSTER,
    checked_by_handler=True,
    omits_unauthorized=True,
    note="What the client may do to the cluster.",
)
"""The access to see the client's operations on the cluster. `authorized_operations` checks it."""
