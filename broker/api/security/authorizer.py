"""The authorizer: one object that decides what a client may do, for all APIs.

The dispatcher calls it for every resource that a request contains (permissions.py). Handlers call
it for resources that are not in the request: for example, a list of all topics includes only the
topics that the client may describe. A broker without access control has `AllowAll`, and then no
request is checked.

`AclAuthorizer` decides by the access control entries of the cluster. The rules are in
ottla/core/security/authorization.py. *Groups* here are groups of users (`Group:name` in ACLs), not
consumer groups. A client belongs to the groups in its login token, and to the groups that the
cluster assigns to its principal. Decisions are cached until an ACL or such an assignment changes.
Connections with the same principal, address and token groups share one cache, a
`CachedAccessDecisions` object.
"""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Callable, Iterable
from typing import Final, Protocol
from weakref import WeakValueDictionary

from broker.api import resolved
from broker.api.security.access import Operation, ResourceType
from broker.api.security.session import CachedAccessDecisions, Session
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.metadata.staging import RECORDS_PER_STEP
from controller.metadata.state import AclAdded, AclRemoved
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import SUPPORTED_OPERATIONS
from ottla.core.security.authorization import AccessRules, ClientRules, Decision, Rule
from storage.process.long_lived import GcFreezer
from storage.process.memory import budget
from storage.process.slicing import Steps

DECISIONS_MAX: Final = 100_000
"""The most decisions that a broker caches, in at most 50 MB. Beyond that, the whole cache is
cleared.
"""
ACLS_PER_GC_FREEZE: Final = 2_000
"""The step size for `GcFreezer`, which exempts long-lived objects such as ACLs from garbage
collection.
"""
CACHED_NAME_CHARACTERS_MAX: Final = 255
"""Decisions about resources with longer names are not remembered."""
_rules_versions: Final = itertools.count()


class Authorizer(Protocol):
    """What a client may do, by the principal, the groups and the address of its session."""

    @property
    def allows_all(self) -> bool:
        """Whether every client may do everything, for as long as the process runs."""
        ...

    def allows(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> bool:
        """Return whether the client may do this to the resource."""
        ...

    def allows_any(self, session: Session, operation: Operation, resource: ResourceType) -> bool:
        """Return whether the client may do this to at least one resource, whether it
        exists or not.
        """
        ...

    def decide(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> Decision:
        """Decide like `allows`, and return the entry or the rule that decides. This is slower than
        `allows`.
        """
        ...

    def rights_fingerprint(self, session: Session) -> bytes:
        """Return a cache key for the client's rights on topics and on the cluster.

        Equal keys mean equal rights, also for different clients or at different times.
        """
        ...


class AllowAll:
    """The authorizer of a broker without access control."""

    __slots__ = ()
    allows_all: Final = True

    def allows(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> bool:
        return True

    def allows_any(self, session: Session, operation: Operation, resource: ResourceType) -> bool:
        return True

    def decide(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> Decision:
        return Decision(True, Rule.NO_AUTHORIZER)

    def rights_fingerprint(self, session: Session) -> bytes:
        return b""


class AclAuthorizer:
    """The authorizer of a broker with access control."""

    allows_all: Final = False

    def __init__(
        self,
        cache: MetadataCache,
        *,
        super_users: Iterable[str] = (),
        allow_if_no_acl: bool = False,
        on_change: Callable[[], object] = lambda: None,
    ) -> None:
        """Create the authorizer. `on_change` is called after entries or assigned groups have
        changed.
        """
        self._on_change = on_change
        self._rules = AccessRules(
            cache.state.acls, super_users=frozenset(super_users), allow_if_no_acl=allow_if_no_acl
        )
        self._rules_version = next(_rules_versions)
        """Changes with each step of a change of the rules. One metadata offset can have several."""
        self._cache = cache
        budget.register_cache(self._clear_decisions)
        self._assigned_groups = {
            account.principal: account.groups
            for account in cache.state.accounts.values()
            if account.groups
        }
        """The assigned groups of each principal.

        This is a copy of the metadata, and is updated in step with the ACLs. Otherwise a new member
        of a group could briefly get a right that the group had lost before the member joined.
        """
        self._acl_count = len(cache.state.acls)
        self._gc_freezer = GcFreezer(ACLS_PER_GC_FREEZE)
        self._rights: WeakValueDictionary[
            tuple[str, str, frozenset[str]], CachedAccessDecisions
        ] = WeakValueDictionary()
        """The remembered rights by principal, address and groups, for as long as a connection uses
        them.
        """
        self._cached_decision_count = 0
        """An upper bound for the number of cached decisions.

        It is not lowered when a connection closes, only when the whole cache is cleared.
        """
        cache.subscribe(self._on_delta)

    @property
    def rules(self) -> AccessRules:
        """The current rules. Only the authorizer changes them."""
        return self._rules

    def _on_delta(self, delta: MetadataDelta) -> Steps[None]:
        # A string is the principal of an account that has changed.
        """Apply the changed ACLs and groups of a metadata change.

        Each `yield` lets other tasks run.
        """
        changes: list[AclAdded | AclRemoved | str] = [*delta.acls, *delta.accounts]
        for start in range(0, len(changes), RECORDS_PER_STEP):
            if start:
                yield
            for change in changes[start : start + RECORDS_PER_STEP]:
                if isinstance(change, str):
                    self._update_groups(change)
                elif isinstance(change, AclAdded):
                    self._rules.add(change.acl)
                    self._acl_count += 1
                else:
                    self._rules.remove(change.acl)
                    self._acl_count -= 1
            self._rules_version = next(_rules_versions)
            self._clear_decisions()
            resolved.invalidate()
            self._gc_freezer.note(self._acl_count)
        if changes:
            self._on_change()

    def _update_groups(self, principal: str) -> None:
        if groups := self._cache.state.groups_of(principal):
            self._assigned_groups[principal] = groups
        else:
            self._assigned_groups.pop(principal, None)

    def allows(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> bool:
        rights = session.rights or self._cached_decisions_of(session)
        kind = (operation, resource)
        if name in rights.allowed[kind]:
            return True
        prefixes = rights.prefixes.get(resource)
        if prefixes is None:
            prefixes = self._client_rules(rights).allowed_prefixes(resource)
            rights.prefixes[resource] = prefixes
        # A list of all topics or groups asks about the names of every other user. Caching those
        # denials would fill the cache, and so clear the decisions of all clients again and again.
        if not name.startswith(prefixes) or name in rights.denied[kind]:
            return False
        allowed = self._client_rules(rights).decide(operation, resource, name).is_allowed
        if len(name) <= CACHED_NAME_CHARACTERS_MAX:
            self._count_decision()
            (rights.allowed if allowed else rights.denied)[kind].add(name)
        return allowed

    def allows_any(self, session: Session, operation: Operation, resource: ResourceType) -> bool:
        rights = session.rights or self._cached_decisions_of(session)
        kind = (operation, resource)
        allowed = rights.any_allowed.get(kind)
        if allowed is None:
            allowed = self._client_rules(rights).allows_any(operation, resource)
            rights.any_allowed[kind] = allowed
        return allowed

    def decide(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> Decision:
        rights = session.rights or self._cached_decisions_of(session)
        return self._client_rules(rights).decide(operation, resource, name)

    def rights_fingerprint(self, session: Session) -> bytes:
        rights = session.rights or self._cached_decisions_of(session)
        if rights.fingerprint is None:
            resources = (ResourceType.TOPIC, ResourceType.CLUSTER)
            entries = self._client_rules(rights).fingerprint(resources)
            rights.fingerprint = hashlib.sha256(
                f"{self._rules_version} {entries}".encode()
            ).digest()
        return rights.fingerprint

    def _cached_decisions_of(self, session: Session) -> CachedAccessDecisions:
        """Attach the shared cache of decisions to the session, and return it."""
        key = (session.principal, session.host, session.groups)
        rights = self._rights.get(key)
        if rights is None:
            rights = self._rights[key] = CachedAccessDecisions(*key)
        session.rights = rights
        return rights

    def _client_rules(self, rights: CachedAccessDecisions) -> ClientRules:
        """Return the ACL rules that apply to this client and its groups."""
        if rights.rules is None:
            groups = rights.groups.union(self._assigned_groups.get(rights.principal, ()))
            rights.rules = self._rules.client(rights.principal, rights.host, groups)
        return rights.rules

    def _count_decision(self) -> None:
        self._cached_decision_count += 1
        if self._cached_decision_count > DECISIONS_MAX:
            self._clear_decisions()
            self._cached_decision_count = 1

    def _clear_decisions(self) -> None:
        self._cached_decision_count = 0
        for rights in self._rights.values():
            rights.forget()


def authorized_operations(
    authorizer: Authorizer, session: Session, resource: ResourceType, name: str
) -> int:
    """Return the operations that the client may carry out on a resource, as responses report them.

    The result is a bit field (KIP-430): bit n is set if the operation with code n is allowed. A
    response whose request did not ask for it keeps the default of its field, -2147483648. A client
    that may not describe the cluster learns of no operation on it.
    """
    if resource is ResourceType.CLUSTER and not authorizer.allows(
        session, Operation.DESCRIBE, resource, name
    ):
        return 0
    return sum(
        1 << operation
        for operation in SUPPORTED_OPERATIONS[resource]
        if authorizer.allows(session, operation, resource, name)
    )


def no_authorizer_error(message: str = "No Authorizer is configured.") -> ProtocolError:
    """Return the error for a request about ACLs on a broker without an authorizer."""
    return ProtocolError(ErrorCode.SECURITY_DISABLED, message)
