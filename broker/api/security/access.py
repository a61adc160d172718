"""What an API does to which resources, in the terms of Kafka's ACLs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ottla.core.security.acls import CLUSTER_NAME as CLUSTER_NAME
from ottla.core.security.acls import Operation as Operation
from ottla.core.security.acls import ResourceType as ResourceType


@dataclass(frozen=True, slots=True)
class Access:
    """An operation that a client needs for a request, on the resources that the request names.

    docs/reference/rights.md lists all of them.
    """

    operation: Operation
    resource: ResourceType
    or_cluster: Operation | None = None
    """A client that may do this to the cluster needs no more."""
    or_any_topic: Operation | None = None
    """A client that may do this to some topic, whether it exists or not, needs no more. Only
    `Permission` obeys it."""
    by_handler: bool = False
    """The handler checks it, since the request alone does not name the resources: it lists all of
    them, continues a session, or has their type among its data."""
    hides: bool = False
    """Without this right, the response has no error. It omits what the client may not see."""
    note: str = ""
    """For what a client needs it, if not for every request, and what differs without it."""


SEE_CLUSTER_OPERATIONS: Final = Access(
    Operation.DESCRIBE,
    ResourceType.CLUSTER,
    by_handler=True,
    hides=True,
    note="What the client may do to the cluster.",
)
"""`authorized_operations` checks it."""
