"""Removes users with their delegation tokens, allow entries and groups.

A removal never grants access. These therefore stay:

- the user's deny entries;
- the user's membership of groups that deny and grant nothing;
- allow entries without which a resource has no entry, if such resources are open to everyone.

The user leaves a group that both denies and grants, after the group's denials are copied to the
user's own principal. A new user of that name then inherits only denials.

Each step can be repeated, so an interrupted removal is finished by removing the user again.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import astuple, dataclass, replace
from typing import Final

from ottla.client.administration import accounts, users
from ottla.client.administration.acls import create_acls, delete_acls, describe_acls
from ottla.client.configs import ConfigResource, ResourceKind, describe_configs
from ottla.client.connections.cluster import Cluster
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security import acl_words
from ottla.core.security.acls import WILDCARD, Acl, AclFilter, AclPermission, PatternType
from ottla.core.security.authorization import AccessRules
from ottla.protocol.calls import table
from ottla.protocol.calls.user import UserAccess, UserName

_SHARED_NAMES: Final = (WILDCARD, "ANONYMOUS")
"""The entries and groups of these names belong to other clients too."""
_OPEN_SETTING: Final = "allow.everyone.if.no.acl.found"


@dataclass(frozen=True, slots=True)
class UserRemoval:
    """What the removal of a user removes, and what stays."""

    name: str
    has_password: bool = False
    tokens: tuple[str, ...] = ()
    """The ids of the user's own delegation tokens."""
    entries: tuple[Acl, ...] = ()
    groups: tuple[str, ...] = ()
    stays: tuple[str, ...] = ()
    """One line for each thing that stays, with the reason."""
    can_remove_tokens: bool = False
    """False for Apache Kafka and before Ottla 0.9, where open connections also stay."""
    copied_denials: tuple[Acl, ...] = ()
    """New entries of the user, which replace the denials of the groups that it leaves."""

    @property
    def removes(self) -> tuple[str, ...]:
        """One line for each thing that is removed. Empty if there is no such user."""
        return (
            *(["the password"] if self.has_password else []),
            *(f"the delegation token {token}" for token in self.tokens),
            *(f"the entry {acl_words.command(entry)}" for entry in self.entries),
            *(f"the membership of Group:{group}" for group in self.groups),
        )


def plan_removals(
    cluster: Cluster, names: Sequence[str], *, keep_rights: bool
) -> list[UserRemoval]:
    """Return what removing these users together would do. This changes nothing."""
    names = [*dict.fromkeys(names)]
    with_password = {user.name for user in users.describe_users(cluster, names)}
    groups = {
        account.name: account.groups for account in accounts.describe_accounts(cluster, names)
    }
    acls = _all_entries(cluster)
    # One removed user's entry must not count as the protection that replaces another one's.
    principals = {f"User:{name}" for name in names if name not in _SHARED_NAMES}
    remaining = AccessRules(
        acl
        for acl in acls
        if acl.principal not in principals or acl.permission is AclPermission.DENY
    )
    allowed = {acl.principal for acl in acls if acl.permission is AclPermission.ALLOW}

    def plan(name: str) -> UserRemoval:
        removal = UserRemoval(name, has_password=name in with_password)
        if name in _SHARED_NAMES:
            return removal
        found = accounts.ask_if_supported(cluster, table.USER_DESCRIBE_ACCESS, name)
        access = found or UserAccess(allow_if_no_acl=bool(acls) and _may_open_resources(cluster))
        entries, left_groups, stays = [], [], []
        copies: dict[Acl, str] = {}
        for acl in (acl for acl in acls if acl.principal == f"User:{name}"):
            text = f"the entry {acl_words.command(acl)}"
            if acl.permission is AclPermission.DENY:
                stays.append(f"{text}, because it is a denial")
            elif keep_rights:
                stays.append(f"{text}, as requested")
            elif access.allow_if_no_acl and not _is_covered(acl, remaining):
                stays.append(f"{text}, because {_OPEN_SETTING} may open the resource without it")
            else:
                entries.append(acl)
        for group in groups.get(name, ()):
            text = f"the membership of Group:{group}"
            denials = _denials_of(acls, [group])
            if keep_rights:
                stays.append(f"{text}, as requested")
            elif denials and f"Group:{group}" not in allowed and not _may_be_super(cluster, group):
                stays.append(f"{text}, because the group has only denials")
            else:
                left_groups.append(group)
                copies |= {replace(acl, principal=f"User:{name}"): group for acl in denials}
        stays += [
            f"the new entry {acl_words.command(acl)}, which replaces the denial of Group:{group}"
            for acl, group in copies.items()
        ]
        stays += [
            f"the delegation token {token} of another owner, whose password {name} may know"
            for token in access.known_tokens
        ]
        if access.is_super_user:
            stays.append("the name in super.users, which only the nodes' settings can change")
        if found is None:
            stays.append("open connections and delegation tokens, which this cluster does not end")
        return replace(
            removal,
            tokens=access.own_tokens,
            entries=tuple(entries),
            groups=tuple(left_groups),
            stays=tuple(stays),
            can_remove_tokens=found is not None,
            copied_denials=tuple(copies),
        )

    return [*map(plan, names)]


def remove_user(cluster: Cluster, removal: UserRemoval) -> None:
    """Execute a removal.

    The password is first, so that the user cannot create another token afterwards. Denials
    are copied before the groups are left, so that an interruption lifts none of them.
    """
    name = removal.name
    if removal.has_password:
        users.delete_user(cluster, name)
    if removal.can_remove_tokens:
        accounts.send_change(cluster, name, table.USER_REMOVE_TOKENS, UserName(name))
    if removal.copied_denials:
        create_acls(cluster, removal.copied_denials)
    if removal.entries:
        delete_acls(cluster, [AclFilter(*astuple(acl)) for acl in removal.entries])
    accounts.alter_groups(cluster, name, (), removal.groups)


def describe_group_denials(cluster: Cluster, groups: Collection[str]) -> list[Acl]:
    """Return the deny entries that stop applying to a user who leaves these groups."""
    return _denials_of(_all_entries(cluster), groups) if groups else []


def _denials_of(acls: Sequence[Acl], groups: Collection[str]) -> list[Acl]:
    principals = {f"Group:{group}" for group in groups}
    return [
        acl for acl in acls if acl.permission is AclPermission.DENY and acl.principal in principals
    ]


def _is_covered(acl: Acl, rules: AccessRules) -> bool:
    """Return whether `rules` have an entry for every resource that `acl` matches."""
    everything = (PatternType.LITERAL, WILDCARD)
    if (acl.pattern, acl.name) == everything:
        patterns = [everything]
    elif acl.pattern is PatternType.PREFIXED:
        patterns = [*rules.prefix_patterns_of(acl.resource, acl.name), everything]
    else:
        patterns = rules.patterns_matching_name(acl.resource, acl.name)
    return rules.has_entries(acl.resource, patterns)


def _all_entries(cluster: Cluster) -> list[Acl]:
    try:
        return describe_acls(cluster, AclFilter())
    except ProtocolError as error:
        if error.code is not ErrorCode.SECURITY_DISABLED:
            raise
        return []


def _may_open_resources(cluster: Cluster) -> bool:
    """Return False only if a broker's settings show that resources without entries are closed."""
    # Kafka hides the value, and lists the setting only if it is set.
    settings = _broker_settings(cluster)
    return settings is None or settings.get(_OPEN_SETTING, "false") != "false"


def _may_be_super(cluster: Cluster, group: str) -> bool:
    """Return False only if a broker's settings show that super.users lacks the group."""
    settings = _broker_settings(cluster)
    if settings is None:
        return True
    return f"Group:{group}" in map(str.strip, (settings.get("super.users") or "").split(";"))


def _broker_settings(cluster: Cluster) -> dict[str, str | None] | None:
    """Return one broker's settings. Returns None if the broker refuses to describe them."""
    broker_id = cluster.retry("listing brokers", lambda: cluster.metadata([])).brokers[0].node_id
    try:
        settings = describe_configs(
            cluster, ConfigResource(ResourceKind.BROKER, str(broker_id)), None
        )
    except ProtocolError:
        return None
    return {entry.name: entry.value for entry in settings}
