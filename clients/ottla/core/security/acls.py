"""Access control entries (ACLs, here also called *entries*), and the resources and operations that
they name.

The numbers are those of Java's `ResourceType`, `PatternType`, `AclOperation` and
`AclPermissionType`: clients send and receive them.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

CLUSTER_NAME: Final = "kafka-cluster"
"""The only resource of type CLUSTER."""
WILDCARD: Final = "*"
"""Matches every resource of the type if it is the name of a literal pattern, and every address if
it is the host.
"""
GROUP_PREFIX: Final = "Group:"
"""The prefix of a group principal. ``Group:NAME`` matches all members of the user group NAME."""


class ResourceType(IntEnum):
    """What an entry can protect. ANY is only for filters."""

    ANY = 1
    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7
    SUBJECT = 100
    """A subject of the schema registry.

    Kafka has no such type. The number is high so that it does not collide with types that Kafka
    adds.
    """


class PatternType(IntEnum):
    """How an entry names resources. ANY and MATCH are only for filters."""

    ANY = 1
    MATCH = 2
    LITERAL = 3
    PREFIXED = 4


class Operation(IntEnum):
    """What is done to a resource. ANY is only for filters, ALL only for entries and filters."""

    ANY = 1
    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


class AclPermission(IntEnum):
    """Whether an entry allows or denies. ANY is only for filters."""

    ANY = 1
    DENY = 2
    ALLOW = 3


@dataclass(frozen=True, slots=True)
class Acl:
    """One entry: `principal`, from `host`, may or may not do `operation` to these resources."""

    resource: ResourceType
    pattern: PatternType
    name: str
    principal: str
    """``type:name``; ``User:*`` is everyone, and ``Group:name`` every member of a group."""
    host: str
    """An address, a range of addresses such as ``10.0.0.0/8``, or `WILDCARD`."""
    operation: Operation
    permission: AclPermission

    def __str__(self) -> str:
        return (
            f"{self.permission.name} {self.operation.name} on {self.resource.name} "
            f"{self.pattern.name} '{self.name}' for {self.principal} from {self.host}"
        )


@dataclass(frozen=True, slots=True)
class AclFilter:
    """Selects entries. None matches every name, principal or host."""

    resource: ResourceType = ResourceType.ANY
    pattern: PatternType = PatternType.ANY
    name: str | None = None
    principal: str | None = None
    host: str | None = None
    operation: Operation = Operation.ANY
    permission: AclPermission = AclPermission.ANY

    def as_exact_acl(self) -> Acl | None:
        """Return the only entry that the filter can select, or None if it can select several."""
        if (
            self.resource is ResourceType.ANY
            or self.pattern in (PatternType.ANY, PatternType.MATCH)
            or self.name is None
            or self.principal is None
            or self.host is None
            or self.operation is Operation.ANY
            or self.permission is AclPermission.ANY
        ):
            return None
        return Acl(
            self.resource,
            self.pattern,
            self.name,
            self.principal,
            self.host,
            self.operation,
            self.permission,
        )

    def candidates(self, acls: Collection[Acl]) -> list[Acl]:
        """Return a part of `acls`, in their order, that includes every entry that matches.

        A filter for one exact entry is a look-up. A filter with a name or a principal compares only
        that field, which is much faster than `matches`.
        """
        if (exact := self.as_exact_acl()) is not None:
            return [exact] if exact in acls else []
        name, principal = self.name, self.principal
        if name is not None and self.pattern is not PatternType.MATCH:
            return [acl for acl in acls if acl.name == name]
        if principal is not None:
            return [acl for acl in acls if acl.principal == principal]
        return [*acls]

    def matches(self, acl: Acl) -> bool:
        """Return whether the filter selects `acl`."""
        return (
            self.resource in (ResourceType.ANY, acl.resource)
            and self._matches_name(acl)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (Operation.ANY, acl.operation)
            and self.permission in (AclPermission.ANY, acl.permission)
        )

    def _matches_name(self, acl: Acl) -> bool:
        if self.pattern not in (PatternType.ANY, PatternType.MATCH, acl.pattern):
            return False
        if self.name is None or self.name == acl.name:
            return True
        if self.pattern is not PatternType.MATCH:
            return False
        if acl.pattern is PatternType.PREFIXED:
            return self.name.startswith(acl.name)
        return acl.name == WILDCARD


SUPPORTED_OPERATIONS: Final = {
    ResourceType.TOPIC: (
        Operation.READ,
        Operation.WRITE,
        Operation.CREATE,
        Operation.DELETE,
        Operation.ALTER,
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
    ),
    ResourceType.GROUP: (
        Operation.READ,
        Operation.DELETE,
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
    ),
    ResourceType.CLUSTER: (
        Operation.CREATE,
        Operation.ALTER,
        Operation.DESCRIBE,
        Operation.CLUSTER_ACTION,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
        Operation.IDEMPOTENT_WRITE,
    ),
    ResourceType.TRANSACTIONAL_ID: (
        Operation.WRITE,
        Operation.DESCRIBE,
        Operation.TWO_PHASE_COMMIT,
    ),
    ResourceType.DELEGATION_TOKEN: (Operation.DESCRIBE,),
    ResourceType.USER: (Operation.CREATE_TOKENS, Operation.DESCRIBE_TOKENS),
    ResourceType.SUBJECT: (
        Operation.READ,
        Operation.WRITE,
        Operation.DELETE,
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
    ),
}
"""The operations that clients can need for each type of resource, as Kafka's AclEntry lists them.
An entry for another operation never applies to a request."""
