"""Authorizes a client's operations against the ACLs (*entries*), with the rules of Apache Kafka.

The rules are those of Kafka's StandardAuthorizer, in this order:

1. A super user may do everything.
2. If an entry denies the operation on the resource, the operation is denied.
3. If an entry allows the operation, it is allowed.
4. If no entry at all matches the resource, the result is `allow_if_no_acl`. In every other case,
   the operation is denied.

An entry applies to a client with its principal and host, and to a resource that its pattern
matches: the same name, a name that begins with a prefixed pattern, or any name for ``*``. The
principal ``User:*`` is every client. An entry for the operation ALL applies to every operation.

Unlike in Kafka, a user may be a member of user groups. The client then also matches the principal
``Group:name`` of each group, in super.users and in all entries. The order of the rules is the same,
so a DENY for a group overrides an ALLOW for the user.

If an entry allows READ, WRITE, DELETE or ALTER, it also allows DESCRIBE. ALTER_CONFIGS also allows
DESCRIBE_CONFIGS. Denying an operation does not deny any other operation.

The topic `__ottla_audit` has its own rules in place of 3 and 4. A client with Alter on the cluster
may do everything but write. Any other client may at most describe it, and only if it may also
describe the cluster. So an entry for all topics does not reveal the audit log, and a consumer that
subscribes to all topics does not see a topic that it cannot read.

A host is an address or a range of addresses such as ``10.0.0.0/8`` (KIP-1276). Addresses are
compared by value, so that ``::1`` is ``0:0:0:0:0:0:0:1``. Names of machines are not looked up.

A cluster may have 100,000 entries. `AccessRules` therefore indexes them, and reads only the entries
for the given client and resource. Everything here is pure, so the broker and the command line reach
the same decisions.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from ipaddress import IPv6Address, ip_address
from typing import Final, TypeAlias

from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.security.acls import (
    CLUSTER_NAME,
    GROUP_PREFIX,
    WILDCARD,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)

EVERYONE: Final = "User:*"
"""The principal that matches every client, whatever the type of the client's principal."""

_IMPLIED_BY: Final = {
    Operation.DESCRIBE: (Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER),
    Operation.DESCRIBE_CONFIGS: (Operation.ALTER_CONFIGS,),
}
_DENYING_OPERATIONS: Final = {
    operation: frozenset({operation, Operation.ALL}) for operation in Operation
}
"""For each requested operation, the operations with which a DENY entry applies to the request."""
_ALLOWING_OPERATIONS: Final = {
    operation: _DENYING_OPERATIONS[operation].union(_IMPLIED_BY.get(operation, ()))
    for operation in Operation
}
"""For each requested operation, the operations with which an ALLOW entry applies to the request."""
_WILDCARD_PATTERN: Final = (PatternType.LITERAL, WILDCARD)
_PREFIXES_MAX: Final = 100
"""The most prefixes with which a name is compared. With more, a full decision is cheaper."""
_COMPARISONS_MAX: Final = 1_000
"""The most results of `readers_may_also_read` that are remembered."""
_PROBE_RESOURCE_NAME: Final = "hardcode"
"""The arbitrary resource name that Kafka authorizes first, when it checks whether a client may
access any resource of a type.
"""

_Pattern: TypeAlias = tuple[PatternType, str]
_AddressRange: TypeAlias = tuple[int, int, int] | str
"""A range of addresses as (IP version, prefix length, prefix bits), or any other host as text."""
_AclEntryTable: TypeAlias = dict[_Pattern, list[Acl]]
"""The entries for one resource type, one principal, one range and one permission."""


class Rule(Enum):
    """Which rule decided. The value is the reason, for people."""

    SUPER_USER = "super.users names the principal"
    ENTRY = "an entry decides"
    NO_ENTRY = "no entry names the resource, and allow.everyone.if.no.acl.found is true"
    NOT_ALLOWED = "no entry allows it"
    AUDIT_TOPIC = "the audit log needs Alter on the cluster, and only brokers write it"
    NO_AUTHORIZER = "the cluster has no authorizer"
    CUT_OFF = "the user is cut off"


@dataclass(frozen=True, slots=True)
class Decision:
    """Whether a client may do something, and why."""

    is_allowed: bool
    rule: Rule
    acl: Acl | None = None
    """The entry that decided, if the rule is ENTRY."""
    group: str | None = None
    """The client's group that the entry or super.users names, without ``Group:``."""

    @property
    def reason(self) -> str:
        """The reason for the decision, as text.

        If the client is a super user through a group, the text includes that group.
        """
        if self.rule is Rule.SUPER_USER and self.group is not None:
            return f"super.users names {GROUP_PREFIX}{self.group}"
        return self.rule.value

    def __str__(self) -> str:
        result = "allowed" if self.is_allowed else "denied"
        return f"{result}: {self.reason if self.acl is None else self.acl}"


class AccessRules:
    """The ACLs of a cluster, with its super users and the default for resources without ACLs.

    `add` and `remove` change the entries. The `ClientRules` that `client` returned before are then
    outdated.
    """

    def __init__(
        self,
        acls: Iterable[Acl] = (),
        *,
        super_users: Collection[str] = (),
        allow_if_no_acl: bool = False,
    ) -> None:
        self.super_users: Final = frozenset(super_users)
        self.allow_if_no_acl: Final = allow_if_no_acl
        self._entries: dict[
            tuple[AclPermission, ResourceType, str, _AddressRange], _AclEntryTable
        ] = {}
        self._patterns: Counter[tuple[ResourceType, _Pattern]] = Counter()
        """How many entries have each pattern."""
        self._name_lengths: dict[ResourceType, Counter[int]] = {
            resource: Counter() for resource in ResourceType
        }
        """How many entries have a prefixed pattern of each length, in characters."""
        self._range_lengths: Counter[tuple[int, int]] = Counter()
        """How many entries have a range with this IP version and length of the prefix."""
        self._comparisons: dict[tuple[str, str], bool] = {}
        """The results of `readers_may_also_read`, which visits every principal."""
        for acl in acls:
            self.add(acl)

    def add(self, acl: Acl) -> None:
        """Add an entry, which must not exist yet."""
        pattern, addresses = (acl.pattern, acl.name), _parse_address_range(acl.host)
        key = (acl.permission, acl.resource, acl.principal, addresses)
        self._entries.setdefault(key, {}).setdefault(pattern, []).append(acl)
        self._update_counts(acl, addresses, 1)

    def remove(self, acl: Acl) -> None:
        """Remove an entry, which must exist."""
        pattern, addresses = (acl.pattern, acl.name), _parse_address_range(acl.host)
        key = (acl.permission, acl.resource, acl.principal, addresses)
        entries = self._entries[key]
        entries[pattern].remove(acl)
        if not entries[pattern]:
            del entries[pattern]
        if not entries:
            del self._entries[key]
        self._update_counts(acl, addresses, -1)

    def _update_counts(self, acl: Acl, addresses: _AddressRange, change: int) -> None:
        self._comparisons.clear()
        _adjust_count(self._patterns, (acl.resource, (acl.pattern, acl.name)), change)
        if acl.pattern is PatternType.PREFIXED:
            _adjust_count(self._name_lengths[acl.resource], len(acl.name), change)
        # A tuple is a range of IP addresses. Any other host is text.
        if isinstance(addresses, tuple):
            _adjust_count(self._range_lengths, addresses[:2], change)

    def client(self, principal: str, host: str, groups: Iterable[str] = ()) -> ClientRules:
        """Return the rules for a client with this principal and address, in the groups of these
        names.
        """
        return ClientRules(self, principal, host, groups)

    def decide(
        self,
        principal: str,
        host: str,
        operation: Operation,
        resource: ResourceType,
        name: str,
        groups: Iterable[str] = (),
    ) -> Decision:
        """Return whether a client may do this to the resource."""
        return self.client(principal, host, groups).decide(operation, resource, name)

    def referenced_user_groups(self) -> set[str]:
        """Return the groups that entries or super.users name."""
        principals = self.super_users.union(principal for _, _, principal, _ in self._entries)
        return {
            principal.removeprefix(GROUP_PREFIX)
            for principal in principals
            if principal.startswith(GROUP_PREFIX)
        }

    def readers_may_also_read(self, topic: str, other_topic: str) -> bool:
        """Return True if the entries prove that every reader of `topic` may read `other_topic`.

        No entry may deny reading or describing `other_topic`. Each entry that allows reading
        `topic` needs a counterpart there, for its principal or everyone, and for all its hosts.
        Members of user groups are not compared, because a login token can name any group.
        """
        key = (topic, other_topic)
        if key not in self._comparisons:
            if len(self._comparisons) >= _COMPARISONS_MAX:
                self._comparisons.clear()
            self._comparisons[key] = self._compare_readers(topic, other_topic)
        return self._comparisons[key]

    def _compare_readers(self, topic: str, other_topic: str) -> bool:
        reading = _ALLOWING_OPERATIONS[Operation.READ]
        denying = reading | {Operation.DESCRIBE}
        if AUDIT_TOPIC in (topic, other_topic):  # its readers have no entries for it
            return False
        if self.allow_if_no_acl or self._clients_named(AclPermission.DENY, denying, other_topic):
            return False
        other_readers = self._clients_named(AclPermission.ALLOW, reading, other_topic)
        # In super.users, ``User:*`` is no wildcard.
        super_users = self.super_users - {EVERYONE}
        return all(
            principal in super_users
            or any(
                (counterpart, wider) in other_readers
                for counterpart in (principal, EVERYONE)
                for wider in self._ranges_around(hosts)
            )
            for principal, hosts in self._clients_named(AclPermission.ALLOW, reading, topic)
        )

    def _clients_named(
        self, permission: AclPermission, operations: Collection[Operation], topic: str
    ) -> set[tuple[str, _AddressRange]]:
        """Return the principal and hosts of each entry for one of `operations` on a topic."""
        patterns = self.patterns_matching_name(ResourceType.TOPIC, topic)
        return {
            (principal, hosts)
            for (of_permission, resource, principal, hosts), entries in self._entries.items()
            if of_permission is permission and resource is ResourceType.TOPIC
            for pattern in patterns
            for acl in entries.get(pattern, ())
            if acl.operation in operations
        }

    def _ranges_around(self, hosts: _AddressRange) -> list[_AddressRange]:
        """Return the ranges of entries that contain all of `hosts`, and ``*``."""
        if isinstance(hosts, str):
            return [WILDCARD, hosts]
        version, bit_count, bits = hosts
        return [
            WILDCARD,
            *(
                (version, length, bits >> bit_count - length)
                for of_version, length in self._range_lengths
                if of_version == version and length <= bit_count
            ),
        ]

    # ---- for ClientRules

    def ranges_containing(self, host: str) -> list[_AddressRange]:
        """Return the ranges of entries that contain the address `host`, and ``*``."""
        return self._ranges_around(_parse_address_range(host))

    def entries(
        self,
        permission: AclPermission,
        resource: ResourceType,
        principal: str,
        hosts: _AddressRange,
    ) -> _AclEntryTable | None:
        return self._entries.get((permission, resource, principal, hosts))

    def patterns_matching_name(self, resource: ResourceType, name: str) -> list[_Pattern]:
        """Return the patterns that can match a resource name, in this order: the literal name, its
        prefixes from the longest to the shortest, and ``*``.
        """
        return [
            (PatternType.LITERAL, name),
            *self.prefix_patterns_of(resource, name),
            _WILDCARD_PATTERN,
        ]

    def prefix_patterns_of(self, resource: ResourceType, name: str) -> Iterator[_Pattern]:
        """Yield the prefixes of `name` with a length that some entry has, the longest first."""
        for length in sorted(self._name_lengths[resource], reverse=True):
            if length <= len(name):
                yield PatternType.PREFIXED, name[:length]

    def has_entries(self, resource: ResourceType, patterns: Iterable[_Pattern]) -> bool:
        """Return whether an entry, for whichever client, has one of the patterns."""
        return any((resource, pattern) in self._patterns for pattern in patterns)


class ClientRules:
    """Authorizes the requests of one client. It is valid until an ACL is added or removed."""

    __slots__ = ("_entries_cache", "_hosts", "_principals", "_rules", "_super_user")

    def __init__(
        self, rules: AccessRules, principal: str, host: str, groups: Iterable[str] = ()
    ) -> None:
        self._rules = rules
        # Sorted, so that every process names the same entry if several could decide.
        client_principals: dict[str, str | None] = {principal: None}
        client_principals |= {GROUP_PREFIX + group: group for group in sorted(groups)}
        self._principals = client_principals | {EVERYONE: None}
        """Maps each principal that this client matches to its group name, or to None if it is not a
        group.
        """
        self._super_user = next(
            (candidate for candidate in client_principals if candidate in rules.super_users), None
        )
        self._hosts = rules.ranges_containing(host)
        self._entries_cache: dict[tuple[AclPermission, ResourceType], list[_AclEntryTable]] = {}

    def decide(self, operation: Operation, resource: ResourceType, name: str) -> Decision:
        """Return whether the client may do this to the resource."""
        if self._super_user is not None:
            return Decision(True, Rule.SUPER_USER, group=self._principals[self._super_user])
        patterns = self._rules.patterns_matching_name(resource, name)
        acl = self._find_entry(
            AclPermission.DENY, _DENYING_OPERATIONS[operation], resource, patterns
        )
        if acl is not None:
            return Decision(False, Rule.ENTRY, acl, self._principals[acl.principal])
        if name == AUDIT_TOPIC and resource is ResourceType.TOPIC:
            as_administrator = self._decide_on_cluster(Operation.ALTER)
            if as_administrator.is_allowed and operation is not Operation.WRITE:
                return as_administrator
            is_monitoring = (
                operation in (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
                and self._decide_on_cluster(Operation.DESCRIBE).is_allowed
            )
            if not is_monitoring:
                return Decision(False, Rule.AUDIT_TOPIC)
        acl = self._find_entry(
            AclPermission.ALLOW, _ALLOWING_OPERATIONS[operation], resource, patterns
        )
        if acl is not None:
            return Decision(True, Rule.ENTRY, acl, self._principals[acl.principal])
        if self._rules.allow_if_no_acl and not self._rules.has_entries(resource, patterns):
            return Decision(True, Rule.NO_ENTRY)
        return Decision(False, Rule.NOT_ALLOWED)

    def _decide_on_cluster(self, operation: Operation) -> Decision:
        return self.decide(operation, ResourceType.CLUSTER, CLUSTER_NAME)

    def allows_any(self, operation: Operation, resource: ResourceType) -> bool:
        """Return whether the client may do this to at least one resource, whether it exists or not.

        These are the rules of Kafka's authorizeByResourceType. An entry that allows the operation
        on some names is enough, unless other entries deny it on all of them. Implied operations do
        not count.
        """
        if self.decide(operation, resource, _PROBE_RESOURCE_NAME).is_allowed:
            return True
        operations = _DENYING_OPERATIONS[operation]

        def is_denied(patterns: Iterable[_Pattern]) -> bool:
            return self._find_entry(AclPermission.DENY, operations, resource, patterns) is not None

        if is_denied((_WILDCARD_PATTERN,)):
            return False
        for entries in self._entries(AclPermission.ALLOW, resource):
            for pattern, acls in entries.items():
                if not any(acl.operation in operations for acl in acls):
                    continue
                if pattern == _WILDCARD_PATTERN:
                    return True
                kind, name = pattern
                literal_pattern = (pattern,) if kind is PatternType.LITERAL else ()
                if not is_denied(
                    (*literal_pattern, *self._rules.prefix_patterns_of(resource, name))
                ):
                    return True
        return False

    def allowed_prefixes(self, resource: ResourceType) -> tuple[str, ...]:
        """Return prefixes such that the client has no right on a name that begins with none.

        Returns the empty prefix if any name may be allowed, or if the client has many entries.
        """
        tables = self._entries(AclPermission.ALLOW, resource)
        if (
            self._super_user is not None
            or self._rules.allow_if_no_acl
            or sum(map(len, tables)) > _PREFIXES_MAX
            or any(_WILDCARD_PATTERN in entries for entries in tables)
        ):
            return ("",)
        prefixes = tuple(name for entries in tables for _, name in entries)
        if resource is ResourceType.TOPIC and self._decide_on_cluster(Operation.ALTER).is_allowed:
            return (*prefixes, AUDIT_TOPIC)
        return prefixes

    def fingerprint(self, resources: Iterable[ResourceType]) -> tuple[int, ...] | None:
        """Return a value that identifies the client's entries for these types of resources.

        Clients with equal values get equal decisions, until an ACL is added or removed. Returns
        None for a super user.
        """
        if self._super_user is not None:
            return None
        return tuple(
            id(entries)
            for resource in resources
            for permission in (AclPermission.DENY, AclPermission.ALLOW)
            for entries in self._entries(permission, resource)
        )

    def _find_entry(
        self,
        permission: AclPermission,
        operations: Collection[Operation],
        resource: ResourceType,
        patterns: Iterable[_Pattern],
    ) -> Acl | None:
        """Return an entry that applies to this client and has one of `operations`, or None.

        `patterns` are tried in order.
        """
        client_entries = self._entries(permission, resource)
        if not client_entries:
            return None
        for pattern in patterns:
            for entries in client_entries:
                for acl in entries.get(pattern, ()):
                    if acl.operation in operations:
                        return acl
        return None

    def _entries(self, permission: AclPermission, resource: ResourceType) -> list[_AclEntryTable]:
        """Return the entries for each of this client's principals and address ranges."""
        client_entries = self._entries_cache.get((permission, resource))
        if client_entries is None:
            lookups = (
                self._rules.entries(permission, resource, principal, hosts)
                for principal in self._principals
                for hosts in self._hosts
            )
            client_entries = self._entries_cache[permission, resource] = [
                entries for entries in lookups if entries
            ]
        return client_entries


def host_fault(host: str) -> str | None:
    """Return why an entry cannot have this host, or None if it can.

    As in Kafka, only ranges are checked. An entry whose host is the name of a machine never
    applies.
    """
    if "/" not in host or isinstance(_parse_address_range(host), tuple):
        return None
    return f"'{host[:80]}' is not a range of addresses; write it as 10.0.0.0/8 or 2001:db8::/32"


def _parse_address_range(host: str) -> _AddressRange:
    """Return the range of addresses that `host` means. IPv4-mapped addresses count as IPv4."""
    if host == WILDCARD:
        return host
    text, slash, length_text = host.partition("/")
    try:
        address = ip_address(text)
    except ValueError:
        return host
    bit_count: int = address.max_prefixlen
    length = bit_count
    if slash:
        if not re.fullmatch("[0-9]{1,3}", length_text) or int(length_text) > bit_count:
            return host
        length = int(length_text)
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None and length >= 96:
        address, bit_count, length = address.ipv4_mapped, 32, length - 96
    return address.version, length, int(address) >> bit_count - length


def _adjust_count[Key](counter: Counter[Key], key: Key, change: int) -> None:
    counter[key] += change
    if not counter[key]:
        del counter[key]
