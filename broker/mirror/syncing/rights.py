"""Copies a source's access control entries, and removes the copies of revoked ones.

The link stores a digest of each entry that it has added, so it never removes this cluster's own.

    entry                                         what happens
    on the cluster, on users or on tokens         left out: each cluster has its administrators
    denies something to an administrator here     left out
    denies Write to everybody                     left out: it stops the source for the switch
    its pattern covers a topic of this cluster    one entry for each mirrored topic that it covers
    a denial that limits a copied pattern         copied within that pattern, even if not selected
    covers a promoted topic                       neither added nor removed
    on groups, transactional ids or subjects      followed until the first topic is promoted
"""

from __future__ import annotations

import asyncio
import base64
import bisect
import contextlib
import hashlib
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from broker.archive.notes import Notes
from broker.mirror.source import Source, SourceError, lacks_right
from controller.metadata.mirror_state import MirrorLink, MirrorState
from controller.metadata.state import INTERNAL_TOPICS, ClusterState
from ottla.client.administration.acls import describe_acls
from ottla.client.administration.users import describe_users
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import (
    GROUP_PREFIX,
    WILDCARD,
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.core.security.authorization import EVERYONE

if TYPE_CHECKING:
    from broker.mirror.context import MirrorContext

COPIED: Final = "rights.copied"
"""The link's note with the digests."""
ENTRIES_MAX: Final = 25_000
"""Their digests fit a link's notes."""
TIMEOUT_MS: Final = 15_000
_NOT_USERS: Final = (WILDCARD, "ANONYMOUS")


@dataclass(frozen=True, slots=True)
class Target:
    """What this cluster has. The lists have sorted names of topics."""

    acls: frozenset[Acl]
    mirrored: Sequence[str]
    promoted: Sequence[str] = ()
    others: Sequence[str] = ()

    @classmethod
    def of(cls, state: ClusterState, link_name: str) -> Target:
        states = {state.topics[t.topic_id].name: t.state for t in state.topics_of_link(link_name)}
        promoted = {name for name, one in states.items() if one is MirrorState.PROMOTED}
        return cls(
            frozenset(state.acls),
            mirrored=sorted(states.keys() - promoted),
            promoted=sorted(promoted),
            others=sorted(state.topic_ids.keys() - states.keys() - {*INTERNAL_TOPICS}),
        )

    def is_frozen(self, acl: Acl) -> bool:
        is_on_topics = acl.resource is ResourceType.TOPIC
        return bool(_covered(acl, self.promoted) if is_on_topics else self.promoted)


@dataclass(frozen=True, slots=True)
class RightsPlan:
    added: Collection[Acl]
    removed: Collection[Acl]
    copied: str
    """The link's note. It includes `removed`, so that an interrupted round is completed."""
    principals: Collection[str]


def plan_rights(link: MirrorLink, acls: Iterable[Acl], target: Target, notes: Notes) -> RightsPlan:
    """Raises POLICY_VIOLATION if there are too many entries."""
    administrators = {
        one.principal
        for one in target.acls
        if (one.resource, one.permission) == (ResourceType.CLUSTER, AclPermission.ALLOW)
        and one.operation in (Operation.ALTER, Operation.ALL)
    } - {EVERYONE}
    wanted: set[Acl] = set()
    denials: set[Acl] = set()
    for acl in acls:
        is_denial = acl.permission is AclPermission.DENY
        if is_denial and not _stops_all_writes(acl) and acl.principal not in administrators:
            denials.add(acl)
        if acl.resource is ResourceType.CLUSTER:
            if acl.principal != f"User:{link.security.user}":
                notes.add("Rights on the cluster itself are not copied: {}.", acl.principal)
        elif not _is_selected(link, acl, target):
            continue
        elif is_denial and _stops_all_writes(acl):
            notes.add("The source denies Write to all users. That is not copied: {}.", acl.name)
        elif is_denial and acl.principal in administrators:
            notes.add("Denials to this cluster's administrators are not copied: {}.", acl.principal)
        else:
            wanted.update(_fitted(acl, target, notes))
        _check_count(wanted)
    patterns = _allowing_patterns(wanted)
    for denial in denials - wanted:
        wanted.update(_within(denial, patterns))
        _check_count(wanted)
    digests = set(link.notes.get(COPIED, "").split())
    copied = {one for one in target.acls if _digest(one) in digests}
    if link.generation:  # this cluster was the source, so it has the originals
        copied |= {one for one in wanted & target.acls if one.principal not in administrators}
    added, removed = wanted - target.acls, copied - wanted
    frozen = set(filter(target.is_frozen, added | removed))
    revoked = _allowing_patterns(removed & frozen)
    frozen.update(
        one for one in removed if one.permission is AclPermission.DENY and _within(one, revoked)
    )
    for principal in sorted({one.principal for one in frozen}):
        notes.add(
            "These rights differ from the source's, and stay after a promotion: {}.", principal
        )
    return RightsPlan(
        added=added - frozen,
        removed=removed - frozen,
        copied=" ".join(sorted(map(_digest, copied | added - frozen))),
        principals={one.principal for one in wanted},
    )


def _check_count(wanted: Collection[Acl]) -> None:
    if len(wanted) > ENTRIES_MAX:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"a link copies at most {ENTRIES_MAX:,} entries; use --no-rights, and copy them "
            "with 'ottla export' and 'ottla apply'",
        )


def _allowing_patterns(acls: Iterable[Acl]) -> set[tuple[ResourceType, str]]:
    return {
        (one.resource, prefix)
        for one in acls
        if one.permission is AclPermission.ALLOW and (prefix := _prefix(one)) is not None
    }


def _within(denial: Acl, patterns: Collection[tuple[ResourceType, str]]) -> list[Acl]:
    """The parts of a denial that the patterns cover. Principals may overlap through groups."""
    own = _prefix(denial)
    name = denial.name if own is None else own
    if any((denial.resource, name[:length]) in patterns for length in range(len(name) + 1)):
        return [denial]
    return [
        replace(denial, pattern=PatternType.PREFIXED, name=prefix)
        for resource, prefix in (() if own is None else patterns)
        if resource is denial.resource and prefix.startswith(name)
    ]


async def sync_rights(
    context: MirrorContext, link: MirrorLink, source: Source, *, is_trial: bool = False
) -> Notes:
    """One round. Raises ProtocolError."""
    notes, acls = Notes(), None
    try:
        acls = await source.call(describe_acls, AclFilter())
    except SourceError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            reason = f"{lacks_right('Describe', 'the cluster')}, or use --no-rights"
            raise SourceError(error.code, reason) from error
        if error.code not in (ErrorCode.SECURITY_DISABLED, ErrorCode.UNSUPPORTED_VERSION):
            raise
    principals = await source.call(_users)
    if acls and not context.has_authorizer:
        notes.add("This cluster has no authorizer: rights are not copied, and everybody may read.")
    elif acls is None and context.has_authorizer:
        notes.add("The source has no authorizer. Grant its clients their rights here.")
    elif acls is not None and context.has_authorizer:
        link = link if is_trial else context.link(link.name)
        target = Target.of(context.state, link.name)
        plan = await asyncio.to_thread(plan_rights, link, acls, target, notes)
        principals.update(plan.principals)
        if not is_trial and not link.is_promoted:
            await _apply(context, link, plan, target)
    known = {user for user, _ in context.state.scram_credentials} | {link.security.user}
    for principal in sorted(principals):
        name = principal.partition(":")[2]
        if principal.startswith(GROUP_PREFIX):
            notes.add("The members of these groups of users are not copied: {}.", name)
        elif name not in known and name not in _NOT_USERS and "=" not in name:  # a certificate's
            notes.add(
                "Passwords cannot be copied, and these users have none here: {}. Unless they use "
                "a certificate or a token, add them with 'ottla user add'.",
                name,
            )
    return notes


async def _apply(
    context: MirrorContext, link: MirrorLink, plan: RightsPlan, target: Target
) -> None:
    """In this order, no step allows what both the old and the new entries forbid."""
    if plan.copied != link.notes.get(COPIED, ""):
        await context.admin.put_link(replace(link, notes={**link.notes, COPIED: plan.copied}))
    admin = context.controller.acls
    for permission, entries in (
        (AclPermission.DENY, plan.added),
        (AclPermission.ALLOW, plan.added),
        (AclPermission.ALLOW, plan.removed),
        (AclPermission.DENY, plan.removed),
    ):
        if not (some := [one for one in entries if one.permission is permission]):
            continue
        if Target.of(context.state, link.name).promoted != target.promoted:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "a topic has just been promoted")
        if entries is plan.added:
            results = await admin.create(some, TIMEOUT_MS)
        else:
            results = await admin.delete([AclFilter(*_fields(one)) for one in some], TIMEOUT_MS)
        for acl, result in zip(some, results, strict=True):
            if result.code:
                raise ProtocolError(result.code, f"{acl}: {result.message or result.code.name}")


def _users(cluster: Cluster) -> set[str]:
    with contextlib.suppress(UnsupportedApiError, ProtocolError):
        return {f"User:{one.name}" for one in describe_users(cluster, None)}
    return set()


def _is_selected(link: MirrorLink, acl: Acl, target: Target) -> bool:
    if acl.resource is ResourceType.TOPIC:
        if _covered(acl, target.mirrored):
            return True
        selects, patterns = link.selects_topic, link.topics
    elif acl.resource is ResourceType.GROUP:
        selects, patterns = link.selects_group, link.groups
    else:
        is_on_subjects = acl.resource is ResourceType.SUBJECT and link.syncs_schemas
        return is_on_subjects or acl.resource is ResourceType.TRANSACTIONAL_ID
    if (prefix := _prefix(acl)) is None:
        return selects(acl.name)
    heads = [re.split(r"[*?\[]", one)[0] for one in patterns or [WILDCARD]]
    return any(head.startswith(prefix) or prefix.startswith(head) for head in heads)


def denied_to_all(acls: Iterable[Acl], topics: Sequence[str]) -> list[str]:
    """Those of the sorted `topics` to which nobody may write, as during a switch."""
    denials = [
        one
        for one in acls
        if one.permission is AclPermission.DENY
        and one.resource is ResourceType.TOPIC
        and _stops_all_writes(one)
    ]
    return sorted({name for one in denials for name in _covered(one, topics)})


def _stops_all_writes(denial: Acl) -> bool:
    return (denial.principal, denial.host, denial.operation) == (
        EVERYONE,
        WILDCARD,
        Operation.WRITE,
    )


def _fitted(acl: Acl, target: Target, notes: Notes) -> list[Acl]:
    if acl.resource is not ResourceType.TOPIC:
        return [acl]
    is_frozen = target.is_frozen(acl)
    if acl in target.acls if is_frozen else not _covered(acl, target.others):
        return [acl]
    if (prefix := _prefix(acl)) is not None:
        notes.add(
            "These patterns of rights also cover topics that are not mirrored, so they are copied "
            "for each mirrored topic alone: {}.",
            f"{prefix}*",
        )
    names = _covered(acl, target.mirrored)
    return [replace(acl, pattern=PatternType.LITERAL, name=name) for name in names]


def _prefix(acl: Acl) -> str | None:
    """None if the entry names one resource."""
    if acl.pattern is PatternType.PREFIXED:
        return acl.name
    return "" if acl.name == WILDCARD else None


def _covered(acl: Acl, topics: Sequence[str]) -> Sequence[str]:
    prefix = _prefix(acl)
    first, last = (acl.name, acl.name) if prefix is None else (prefix, prefix + "\x7f")
    return topics[bisect.bisect_left(topics, first) : bisect.bisect_right(topics, last)]


def _fields(acl: Acl) -> tuple[ResourceType, PatternType, str, str, str, Operation, AclPermission]:
    return (
        acl.resource,
        acl.pattern,
        acl.name,
        acl.principal,
        acl.host,
        acl.operation,
        acl.permission,
    )


def _digest(acl: Acl) -> str:
    """It is stored, and must not change. The enums become their numbers."""
    text = "\0".join(map(str, _fields(acl)))
    return base64.b64encode(hashlib.sha256(text.encode()).digest()[:6]).decode()
