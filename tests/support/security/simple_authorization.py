"""Kafka's rules for access control entries, written down without any index or cache.

Every question reads every entry. Property tests compare the real implementation with this one.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Sequence

from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType

IMPLIED = {
    Operation.DESCRIBE: {Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER},
    Operation.DESCRIBE_CONFIGS: {Operation.ALTER_CONFIGS},
}


def allows(
    acls: Sequence[Acl],
    super_users: Sequence[str],
    allow_if_no_acl: bool,
    principal: str,
    host: str,
    operation: Operation,
    resource: ResourceType,
    name: str,
    groups: Collection[str] = (),
) -> bool:
    """StandardAuthorizerData.authorize."""
    if principal in super_users or any(f"Group:{one}" in super_users for one in groups):
        return True
    of_resource = [acl for acl in acls if acl.resource is resource and matches(acl, name)]
    if not of_resource:
        return allow_if_no_acl
    of_client = [acl for acl in of_resource if is_for(acl, principal, host, groups)]
    allowing = {operation, Operation.ALL} | IMPLIED.get(operation, set())
    return any(
        acl.permission is AclPermission.ALLOW and acl.operation in allowing for acl in of_client
    ) and not any(
        acl.permission is AclPermission.DENY and acl.operation in (operation, Operation.ALL)
        for acl in of_client
    )


def allows_any(
    acls: Sequence[Acl],
    super_users: Sequence[str],
    allow_if_no_acl: bool,
    principal: str,
    host: str,
    operation: Operation,
    resource: ResourceType,
    groups: Collection[str] = (),
) -> bool:
    """Authorizer.authorizeByResourceType."""
    if allows(
        acls, super_users, allow_if_no_acl, principal, host, operation, resource, "hardcode", groups
    ):
        return True
    found = [
        acl
        for acl in acls
        if acl.resource is resource
        and is_for(acl, principal, host, groups)
        and acl.operation in (operation, Operation.ALL)
    ]
    denied = {(a.pattern, a.name) for a in found if a.permission is AclPermission.DENY}
    allowed = {(a.pattern, a.name) for a in found if a.permission is AclPermission.ALLOW}
    if (PatternType.LITERAL, "*") in denied:
        return False
    if (PatternType.LITERAL, "*") in allowed:
        return True
    for pattern, name in allowed:
        prefixes = {(PatternType.PREFIXED, name[:end]) for end in range(1, len(name) + 1)}
        if pattern is PatternType.LITERAL:
            prefixes.add((pattern, name))
        if not prefixes & denied:
            return True
    return False


def matches(acl: Acl, name: str) -> bool:
    if acl.pattern is PatternType.PREFIXED:
        return name.startswith(acl.name)
    return acl.name in (name, "*")


def is_for(acl: Acl, principal: str, host: str, groups: Collection[str] = ()) -> bool:
    principals = (principal, "User:*", *(f"Group:{one}" for one in groups))
    return acl.principal in principals and covers(acl.host, host)


def covers(hosts: str, host: str) -> bool:
    if hosts in ("*", host):
        return True
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(hosts, strict=False)
    except ValueError:
        return False
