"""Parses and formats ACLs in the syntax of the command line and the console. Pure.

    User:alice  read,write  topic:orders
    principal   operations  resources

A name without a type is a user: ``alice`` is ``User:alice``. The principal ``Group:payments`` is a
group of users, and the resource ``group:billing`` a consumer group. ``produce`` and ``consume``
stand for what a producer or a consumer needs, as `kafka-acls --producer` and `--consumer` do.

An *entry* is one ACL.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import replace
from ipaddress import ip_network
from typing import Any, Final, NamedTuple

from ottla.core.security.acls import (
    CLUSTER_NAME,
    SUPPORTED_OPERATIONS,
    WILDCARD,
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)

ANY: Final = "any"
PRODUCE: Final = "produce"
CONSUME: Final = "consume"

_ROLE_OPERATIONS: Final = {
    PRODUCE: {
        ResourceType.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
        ResourceType.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
        ResourceType.SUBJECT: (Operation.READ, Operation.WRITE),
    },
    CONSUME: {
        ResourceType.TOPIC: (Operation.READ, Operation.DESCRIBE),
        ResourceType.GROUP: (Operation.READ,),
        ResourceType.SUBJECT: (Operation.READ,),
    },
}
"""The operations that the words `produce` and `consume` stand for, by type of resource."""
_PLURALS: Final = {
    ResourceType.TOPIC: "topics",
    ResourceType.GROUP: "groups",
    ResourceType.TRANSACTIONAL_ID: "transactional ids",
    ResourceType.DELEGATION_TOKEN: "delegation tokens",
    ResourceType.USER: "users",
    ResourceType.SUBJECT: "subjects",
}


class Resource(NamedTuple):
    """The type and the name of a resource."""

    type: ResourceType
    name: str

    def __str__(self) -> str:
        kind = _cli_name(self.type)
        return kind if self.type is ResourceType.CLUSTER else f"{kind}:{self.name}"


def parse_principal(text: str) -> str:
    """Parse a principal such as ``User:alice``. Raises ValueError if it has no name."""
    kind, colon, name = text.partition(":")
    if not colon:
        kind, name = "User", text
    if not kind or not name:
        raise ValueError(f"expected a principal such as User:alice, not '{text}'")
    return f"{kind}:{name}"


def several_principals_fault(principal: str) -> str | None:
    """Return an error message if the text is a list such as ``User:alice,User:bob``, or else None.

    A comma alone proves no list, because a certificate's name has commas: ``User:CN=a,OU=b``.
    """
    separators = ",;" if "=" in principal else r",;\s"
    if re.search(rf"[{separators}]\s*(user|group):", principal, re.IGNORECASE):
        return f"'{principal}' names several principals; add an entry for each of them"
    return None


def parse_resource(text: str) -> Resource:
    """Parse a resource such as ``topic:orders``, ``group:billing`` or ``cluster``.

    Raises a ValueError that lists the possible forms.
    """
    word, _, name = text.partition(":")
    kind = next(
        (
            resource_type
            for resource_type in SUPPORTED_OPERATIONS
            if _cli_name(resource_type) == word
        ),
        None,
    )
    if kind is ResourceType.CLUSTER and name in ("", CLUSTER_NAME):
        return Resource(kind, CLUSTER_NAME)
    if kind is None or kind is ResourceType.CLUSTER or not name:
        forms = ", ".join(f"{_cli_name(resource_type)}:NAME" for resource_type in _PLURALS)
        raise ValueError(f"expected {forms} or cluster, not '{text}'")
    return Resource(kind, parse_principal(name) if kind is ResourceType.USER else name)


def operations_on(text: str, resource: ResourceType) -> Sequence[Operation]:
    """Return the operations that a word such as ``read,write`` or ``consume`` means for a resource.

    Raises ValueError if the word is unknown, or if no request needs it for this type of resource.
    """
    if text in _ROLE_OPERATIONS:
        if resource not in _ROLE_OPERATIONS[text]:
            first, second, third = (
                _PLURALS[resource_type] for resource_type in _ROLE_OPERATIONS[text]
            )
            raise ValueError(f"'{text}' is for {first} and {second}, and for {third}")
        return _ROLE_OPERATIONS[text][resource]
    operation_by_word = {
        _cli_name(operation): operation
        for operation in (*SUPPORTED_OPERATIONS[resource], Operation.ALL)
    }
    words = [word.strip().lower().replace("_", "-") for word in text.split(",")]
    for word in words:
        if word not in operation_by_word:
            raise ValueError(
                f"'{word}' is no operation on a {_cli_name(resource).replace('-', ' ')}; choose "
                f"from {', '.join(operation_by_word)}"
            )
    return [operation_by_word[word] for word in dict.fromkeys(words)]


def entries(
    permission: AclPermission,
    principal: str,
    operations: str,
    resources: Iterable[Resource],
    hosts: Sequence[str],
    *,
    prefix: bool,
) -> list[Acl]:
    """Return an entry for each operation, resource and host.

    Raises ValueError like `operations_on`.
    """
    return [
        Acl(
            resource.type,
            pattern_of(resource, prefix=prefix),
            resource.name,
            principal,
            host,
            operation,
            permission,
        )
        for resource in resources
        for operation in operations_on(operations, resource.type)
        for host in hosts
    ]


def never_matches(acl: Acl) -> str | None:
    """Return why the entry does not apply to what its author probably means, or None.

    Brokers store such an entry anyway.
    """
    if fault := several_principals_fault(acl.principal):
        return fault
    kind, _, user = acl.principal.partition(":")
    if kind.strip().lower() in ("group", "groups", "role") and kind != "Group":
        return f"'{acl.principal}' matches no group of users; write Group:{user.strip()}"
    if kind not in ("User", "Group"):
        return f"'{acl.principal}' matches no user; write User:{user.strip()}, with a capital U"
    if user != user.strip():
        return f"the spaces in '{acl.principal}' count as part of the name; leave them out"
    if re.fullmatch(r"[^=,]+(,[^=,]+)+", user):
        return f"the commas in '{acl.principal}' count as part of the name; add an entry for each"
    if acl.principal != "User:*" and user.endswith(WILDCARD):
        noun = kind.lower()
        return f"only User:* is a wildcard, not '{acl.principal}'; add an entry for each {noun}"
    if acl.name != WILDCARD and WILDCARD in (acl.name[:1], acl.name[-1:]):
        return (
            f"only * alone is a wildcard, not '{acl.name}'; for names with the same beginning, "
            "leave it out and add the entry as a prefix"
        )
    if acl.resource is ResourceType.TOPIC and not re.fullmatch(r"\*|[a-zA-Z0-9._-]+", acl.name):
        return (
            f"no topic can have the name '{acl.name}'; name each topic by itself, with letters, "
            "digits, '.', '_' and '-'"
        )
    if acl.host != WILDCARD:
        try:
            ip_network(acl.host, strict=False)
        except ValueError:
            return (
                f"'{acl.host}' matches no client, because host names are not resolved; write an "
                "IP address such as 127.0.0.1, or a range such as 10.0.0.0/8"
            )
    return None


def filters(
    principal: str,
    operations: str,
    resources: Sequence[Resource],
    hosts: Sequence[str],
    *,
    prefix: bool,
) -> list[AclFilter]:
    """Return filters for the entries that `entries` would make, whether they allow or deny.

    `ANY` selects every principal or operation. Without resources or hosts, all of them are
    selected. Raises ValueError like `operations_on`.
    """
    principal_filter = None if principal == ANY else parse_principal(principal)
    host_filters: Sequence[str | None] = hosts or [None]
    if not resources:
        return [AclFilter(principal=principal_filter, host=host) for host in host_filters]
    return [
        AclFilter(
            resource.type,
            pattern_of(resource, prefix=prefix),
            resource.name,
            principal_filter,
            host,
            operation,
        )
        for resource in resources
        for operation in (
            [Operation.ANY] if operations == ANY else operations_on(operations, resource.type)
        )
        for host in host_filters
    ]


def pattern_of(resource: Resource, *, prefix: bool) -> PatternType:
    """Return PREFIXED if `prefix` is set, and otherwise LITERAL.

    The cluster resource and the name ``*`` are always LITERAL, because a prefix has no meaning for
    them.
    """
    if prefix and resource.type is not ResourceType.CLUSTER and resource.name != WILDCARD:
        return PatternType.PREFIXED
    return PatternType.LITERAL


def each_operation(acls: Iterable[Acl]) -> list[Acl]:
    """Return the entries with each ALL replaced by one entry for every operation."""
    return [
        replace(acl, operation=operation)
        for acl in acls
        for operation in (
            SUPPORTED_OPERATIONS[acl.resource]
            if acl.operation is Operation.ALL
            else [acl.operation]
        )
    ]


def question(acl: Acl) -> str:
    """Format an ACL without its permission, such as ``User:alice read topic:orders``."""
    words = [acl.principal, _cli_name(acl.operation), str(Resource(acl.resource, acl.name))]
    if acl.pattern is PatternType.PREFIXED:
        words.append("--prefix")
    if acl.host != WILDCARD:
        words += ["--host", acl.host]
    return shlex.join(words)


def command(acl: Acl) -> str:
    """Return the words after `ottla acl` that add the entry: ``allow User:alice read topic:x``."""
    return f"{_cli_name(acl.permission)} {question(acl)}"


def as_json(acl: Acl) -> dict[str, Any]:
    return {
        "principal": acl.principal,
        "permission": _cli_name(acl.permission),
        "operation": _cli_name(acl.operation),
        "resource_type": _cli_name(acl.resource),
        "name": acl.name,
        "pattern": _cli_name(acl.pattern),
        "host": acl.host,
    }


def _cli_name(value: ResourceType | PatternType | Operation | AclPermission) -> str:
    return value.name.lower().replace("_", "-")
