"""Parses the *rights* (ACL entries) in the file of `ottla apply`, and detects a lockout. This
module does no I/O.

A *lockout* is a change after which the user who applies the file may not describe or alter ACLs any
more.
"""

from __future__ import annotations

import itertools
import shlex
from collections.abc import Mapping, Set

from ottla.core.security import acl_words
from ottla.core.security.acls import (
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    AclPermission,
    Operation,
    ResourceType,
)
from ottla.core.security.authorization import EVERYONE, AccessRules, host_fault
from ottla.tools.apply.model import State, User


def parse_right(line: str) -> list[Acl]:
    """Return the entries that `ottla acl LINE` adds. Raises ValueError if the line is invalid."""
    words, hosts, prefix = [], [], False
    remaining = iter(shlex.split(line))
    for word in remaining:
        if word == "--prefix":
            prefix = True
        elif word.partition("=")[0] == "--host":
            host = word.partition("=")[2] or next(remaining, "")
            if not host:
                raise ValueError("--host needs an address")
            if fault := host_fault(host):
                raise ValueError(fault)
            hosts.append(host)
        elif word.startswith("--"):
            raise ValueError(f"unknown option '{word}'; there are --prefix and --host")
        else:
            words.append(word)
    if len(words) < 4 or words[0] not in ("allow", "deny"):
        raise ValueError("expected a right such as 'allow User:alice read topic:orders'")
    permission, principal, operations, *resources = words
    if permission == "deny" and operations in (acl_words.PRODUCE, acl_words.CONSUME):
        raise ValueError("deny single operations, such as write or read")
    return acl_words.entries(
        AclPermission[permission.upper()],
        acl_words.parse_principal(principal),
        operations,
        map(acl_words.parse_resource, resources),
        hosts or [WILDCARD],
        prefix=prefix,
    )


def is_super_user(state: State, name: str) -> bool:
    groups = state.users.get(name, User()).groups
    return bool(state.super_users & {f"User:{name}", *(f"Group:{group}" for group in groups)})


def locked_out(state: State, rights: Set[Acl], users: Mapping[str, User]) -> str | None:
    """Return a principal that could be the caller and that would lose the permission to manage
    ACLs, or None if there is no such principal.

    `rights` and `users` are the state after the change. A client does not know from which address
    the brokers see it connect, so every host that occurs in an ACL entry is checked.
    """
    old_cluster_acls, new_cluster_acls = (
        {acl for acl in entries if acl.resource is ResourceType.CLUSTER}
        for entries in (state.rights, rights)
    )
    rules_before, rules_after = (
        AccessRules(acls, super_users=state.super_users, allow_if_no_acl=state.allow_if_no_acl)
        for acls in (old_cluster_acls, new_cluster_acls)
    )
    principals = {f"User:{state.own_user}"}
    if state.own_user is None:
        principals = {EVERYONE, *(acl.principal for acl in old_cluster_acls | new_cluster_acls)}
        principals.update(f"User:{name}" for name in (*state.users, *users))
    hosts = {WILDCARD, *(acl.host.partition("/")[0] for acl in old_cluster_acls | new_cluster_acls)}
    for principal, host, operation in itertools.product(
        sorted(principals), hosts, (Operation.ALTER, Operation.DESCRIBE)
    ):
        name = principal.removeprefix("User:")
        request = (principal, host, operation, ResourceType.CLUSTER, CLUSTER_NAME)
        if (
            rules_before.decide(*request, state.users.get(name, User()).groups).is_allowed
            and not rules_after.decide(*request, users.get(name, User()).groups).is_allowed
        ):
            return principal
    return None
