"""Access control entries in few words."""

from __future__ import annotations

from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType


def entries(*texts: str) -> set[Acl]:
    """Each text is like "allow ann read topic orders". The name "shop*" is a prefix."""
    found = set()
    for permission, user, operation, resource, name in map(str.split, texts):
        is_prefix = name.endswith("*") and name != "*"
        found.add(
            Acl(
                ResourceType[resource.upper()],
                PatternType.PREFIXED if is_prefix else PatternType.LITERAL,
                name[:-1] if is_prefix else name,
                f"User:{user}",
                "*",
                Operation[operation.upper()],
                AclPermission[permission.upper()],
            )
        )
    return found
