"""Decides which access control entries make the rights on mirrored resources equal. Pure.

The plan compares the two clusters as they are. It does not matter who added an entry. Only a
reversed link needs history: the marks of what the other link has declined to copy (link_notes.py).

    entry                                          what happens
    on the cluster, on users or on tokens          local
    of an administrator here, or the link's user   local
    denies Write on topics to everybody            local: it stops a cluster for the switch
    on other topics, or on a copy set aside        local
    a pattern on mirrored and other topics         split into one entry for each topic
    on groups, transactional ids or subjects       equal, unless a local application may need it
    missing at a source that was rebuilt           stays, unless its topic follows that source
    never copied before a reversal                 stays, unless its split entries are revoked
    any other that the link selects                equal

A denial is never split or removed if that would allow what the source does not allow. Whatever
stays different is reported.
"""

from __future__ import annotations

import bisect
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from broker.mirror.differences import Differences, sentence_step, with_option
from broker.mirror.syncing.link_notes import declined_marks, kept_marks, mark
from broker.mirror.syncing.scope import Scope, is_aside
from controller.metadata.mirror_state import MirrorLink
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import named
from ottla.core.health.steps import Step
from ottla.core.security.acls import (
    GROUP_PREFIX,
    WILDCARD,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.core.security.authorization import EVERYONE
from ottla.protocol.calls.mirror import RIGHTS, WARNING

ENTRIES_MAX: Final = 25_000
LOST_ENTRIES_MIN: Final = 3
"""If the source lacks fewer entries than this, they count as revoked even if it has lost topics."""
DENIED_ONLY_HERE: Final = "Only this cluster denies Write to all users"
WOULD_OPEN: Final = "These rights were never copied, and would open topics that are new here"
_READING: Final = (Operation.READ, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
_IMPLIED: Final = {
    **dict.fromkeys(
        (Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER), Operation.DESCRIBE
    ),
    Operation.ALTER_CONFIGS: Operation.DESCRIBE_CONFIGS,
}
_LOCAL: Final = "Administrators and the link's user keep their own rights, which differ: {}."
_FROZEN: Final = "These rights differ from the source's, and stay after a promotion: {}."


@dataclass(frozen=True, slots=True)
class RightsPlan:
    """The ACLs to add and to remove in this cluster."""

    added: Collection[Acl]
    removed: Collection[Acl]
    principals: Collection[str]
    """The principals whose rights are copied."""
    declined: Collection[str]
    """The marks of the source's entries that this cluster will lack."""
    kept: Collection[str]
    """The marks of the entries that still stay after a reversal."""

    def steps(self) -> Iterator[tuple[bool, list[Acl]]]:
        """Yield the steps as (whether to add, entries).

        In this order, no intermediate state allows what both the old and the new entries forbid.
        """
        for adds, is_denial in ((True, True), (True, False), (False, False), (False, True)):
            entries = self.added if adds else self.removed
            if selected := [acl for acl in entries if _denies(acl) == is_denial]:
                yield adds, selected


def plan_rights(
    link: MirrorLink,
    source_acls: Iterable[Acl],
    local_acls: Iterable[Acl],
    scope: Scope,
    found: Differences,
) -> RightsPlan:
    """Plan which entries to add and remove. Raises POLICY_VIOLATION if there are too many."""
    return _Planner(link, {*source_acls}, {*local_acls}, scope, found).plan()


class _Planner:
    """Computes a `RightsPlan` from the source's ACLs and the local ones."""

    def __init__(
        self,
        link: MirrorLink,
        source_acls: set[Acl],
        local_acls: set[Acl],
        scope: Scope,
        found: Differences,
    ) -> None:
        self._link = link
        self._theirs = source_acls
        self._ours = local_acls
        self._scope = scope
        self._found = found
        self._user = f"User:{link.security.user}"
        administrators = {acl.principal for acl in local_acls if _administers(acl)} - {EVERYONE}
        self._local = administrators | {self._user}
        self._applications = {
            acl.principal
            for acl in local_acls - source_acls
            if not _denies(acl) and covered(acl, scope.served)
        }
        """The principals that this cluster's administrator has allowed to use other topics."""

    def plan(self) -> RightsPlan:
        wanted = self._copies()
        added = {acl for acl in wanted - self._ours if self._may_change(acl)}
        extra = {*filter(self._is_followed, self._ours - wanted - self._theirs)}
        kept, guards = self._never_copied(extra)
        added |= guards
        extra -= kept.keys() | guards
        removed = {acl for acl in extra if self._may_change(acl) and self._may_remove(acl)}
        in_doubt = removed if self._is_source_rebuilt(removed) else {*filter(_denies, removed)}
        removed = removed - self._of_lost_topics(in_doubt)
        for acl in removed:
            added.update(literal(acl, name) for name in covered(acl, self._scope.others))
            if acl in in_doubt:
                added.update(literal(acl, name) for name in covered(acl, self._scope.lost))
            self._check_count(added)
        after = (self._ours | added) - removed
        local_only = after - wanted - self._theirs - kept.keys()
        removed -= self._needed_denials(removed, local_only, self._theirs - after)
        added |= self._first_rights_of_user()
        self._report_local(added)
        self._report_lost_denials(wanted)
        return RightsPlan(
            added=added - self._ours,
            removed=removed,
            principals={acl.principal for acl in wanted},
            declined=self._declined(self._theirs - self._ours - added),
            kept={*kept.values()},
        )

    def _declined(self, missing: set[Acl]) -> set[str]:
        """Return the marks of the `missing` entries that a reversed link would remove."""
        if self._scope.has_promoted:  # an entry may be missing because it was revoked here
            marks = {_mark(acl, is_split=flag) for acl in missing for flag in (False, True)}
            return marks.intersection(declined_marks(self._link, RIGHTS))
        mirrored = self._scope.mirrored
        return {
            _mark(acl, is_split=self._is_followed(acl) and bool(covered(acl, mirrored)))
            for acl in missing
            if (covered(acl, mirrored) or _selects(self._link, acl)) and not stops_all_writes(acl)
        }

    def _never_copied(self, extra: set[Acl]) -> tuple[dict[Acl, str], set[Acl]]:
        """Return the `extra` entries that the other link has declined to copy, with their marks.

        The second result has the denials that keep those entries from opening new topics.
        """
        marks, kept, guards = kept_marks(self._link, RIGHTS), dict[Acl, str](), set[Acl]()
        if not marks:
            return kept, guards
        new_topics = [name for name in self._scope.mirrored if name not in self._scope.adopted]
        rights_on = defaultdict[str, list[Acl]](list)
        for right in (acl for acl in self._theirs if not _denies(acl)):
            for name in covered(right, new_topics):
                rights_on[name].append(right)
        for acl in extra:
            whole, split = _mark(acl, is_split=False), _mark(acl, is_split=True)
            if whole not in marks and (split not in marks or self._is_revoked(acl)):
                continue
            names = () if _denies(acl) else covered(acl, new_topics)
            denials = {name: _guards(literal(acl, name), rights_on[name]) for name in names}
            if opened := [name for name, topic_denials in denials.items() if topic_denials is None]:
                self._found.add(
                    f"{WOULD_OPEN}, so the link removes them: {{}}.",
                    f"{acl} (opens {named('topic', opened)})",
                    severity=WARNING,
                )
                continue
            kept[acl] = whole if whole in marks else split
            guards.update(
                denial for topic_denials in denials.values() for denial in topic_denials or ()
            )
            self._check_count(guards)
        self._found.add(
            "These ACLs stay, since they were not copied before the reversal: {}.",
            *map(str, kept),
            remedy="Remove here those that must not apply.",
        )
        self._found.add(
            "These denials keep such ACLs from opening topics that are new here: {}.",
            *map(str, guards),
            remedy="To lift one, grant the right at the source.",
        )
        return kept, guards

    def _is_revoked(self, pattern: Acl) -> bool:
        """Return whether the source has revoked entries into which it has split the pattern."""
        scope = self._scope
        names = [*covered(pattern, scope.mirrored), *covered(pattern, scope.others)]
        missing = {name for name in names if literal(pattern, name) not in self._theirs}
        return len(missing) == len(names) or not missing.isdisjoint(scope.adopted)

    def _is_local(self, acl: Acl) -> bool:
        return acl.principal in self._local or stops_all_writes(acl)

    def _is_selected(self, acl: Acl) -> bool:
        if covered(acl, self._scope.mirrored):
            return True
        if acl.resource is ResourceType.TOPIC and is_aside(acl.name):
            return False
        return not covered(acl, self._scope.others) and _selects(self._link, acl)

    def _is_followed(self, acl: Acl) -> bool:
        return not self._is_local(acl) and self._is_selected(acl)

    def _copies(self) -> set[Acl]:
        scope, wanted = self._scope, set[Acl]()
        for acl in filter(self._is_followed, self._theirs):
            if acl in self._ours or not covered(acl, scope.others):
                wanted.add(acl)
            else:
                wanted.update(literal(acl, name) for name in covered(acl, scope.mirrored))
                self._found.add(
                    "These patterns of rights also cover topics that are not mirrored, so they are "
                    "copied for each mirrored topic alone: {}.",
                    f"{_prefix(acl)}* for {acl.principal}",
                    remedy="Add them here if they must cover the topics created after a switch.",
                )
            self._check_count(wanted)
        patterns = {(right.resource, _prefix(right)) for right in wanted if not _denies(right)}
        topics = (
            right for right in wanted if right.resource is ResourceType.TOPIC and not _denies(right)
        )
        names = sorted({right.name for right in topics if _prefix(right) is None})
        for acl in self._theirs - wanted:
            if _denies(acl) and not self._is_local(acl):
                parts = [*_within(acl, patterns), *(literal(acl, n) for n in covered(acl, names))]
                wanted.update(part for part in parts if not covered(part, scope.others))
                self._check_count(wanted)
        return wanted

    def _may_change(self, acl: Acl) -> bool:
        """Return whether the link may add or remove this entry.

        After a promotion only entries on topics change, because the applications of a promoted
        topic may use any group or transactional id.
        """
        if self._scope.has_promoted and acl.resource is not ResourceType.TOPIC:
            self._found.add(_FROZEN, acl.principal)
            return False
        return True

    def _may_remove(self, acl: Acl) -> bool:
        scope = self._scope
        if covered(acl, scope.mirrored):
            is_needed = _denies(acl) and bool(covered(acl, scope.others))
        elif (
            acl.resource is ResourceType.GROUP and _prefix(acl) is None and acl.name in scope.groups
        ):
            is_needed = self._is_of_other_link(acl)
        else:
            may_be_local = (
                bool(scope.served) if _denies(acl) else acl.principal in self._applications
            )
            is_used = acl.resource is not ResourceType.TOPIC and may_be_local
            is_needed = is_used or self._is_of_other_link(acl)
        if is_needed:
            self._found.add(
                "The source lacks these rights or denials. They stay, since other topics or links "
                "of this cluster may need them: {}.",
                str(acl),
                remedy="Remove those that are not needed.",
            )
        return not is_needed

    def _is_source_rebuilt(self, missing: set[Acl]) -> bool:
        """Return whether most entries have vanished together with the topics."""
        if not self._scope.may_be_rebuilt or len(missing) < LOST_ENTRIES_MIN:
            return False
        remaining = sum(map(self._is_followed, self._ours & self._theirs))
        return len(missing) > remaining

    def _of_lost_topics(self, removed: set[Acl]) -> set[Acl]:
        """Return the entries that stay because the source may have lost them with its topics.

        A topic that still follows the source keeps no revoked right.
        """
        scope, kept = self._scope, set[Acl]()
        for acl in removed:
            lost = covered(acl, scope.lost)
            if len(lost) == len(covered(acl, scope.mirrored)) and (lost or scope.may_be_rebuilt):
                kept.add(acl)
        self._found.add(
            "These ACLs stay, since the source may have lost them with its topics: {}.",
            *map(str, kept),
            severity=WARNING,
            remedy="Remove here those that were revoked.",
        )
        return kept

    def _is_of_other_link(self, acl: Acl) -> bool:
        """Return whether a link to another source selects the entry.

        Without this check, two links would add and remove the entry in turn.
        """
        source_id = self._link.source_cluster_id
        return any(
            link.syncs_rights and link.source_cluster_id != source_id and _selects(link, acl)
            for link in self._scope.other_links
        )

    def _needed_denials(
        self, removed: set[Acl], local_only: set[Acl], missing: set[Acl]
    ) -> set[Acl]:
        """Return the removed denials that limit a `local_only` right or may replace a `missing`
        denial.
        """
        rights = [acl for acl in local_only if not _denies(acl) and not self._is_local(acl)]
        split = [acl for acl in missing if _denies(acl) and not self._is_local(acl)]
        needed = set()
        for denial in filter(_denies, removed):
            is_replaced = _prefix(denial) is None and covered(denial, self._scope.mirrored)
            candidates = rights if is_replaced else rights + split
            if any(_limits(denial, candidate) for candidate in candidates):
                needed.add(denial)
        self._found.add(
            "The source lacks these denials. They stay, since they limit local rights: {}.",
            *map(str, needed),
        )
        return needed

    def _first_rights_of_user(self) -> set[Acl]:
        """Return the rights that a reversed link needs, if the link's user has no rights here."""
        local_acls = [
            acl for acl in self._ours if acl.principal == self._user and self._is_selected(acl)
        ]
        source_acls = [acl for acl in self._theirs if acl.principal == self._user]
        if (
            local_acls
            or self._link.generation
            or self._scope.has_promoted
            or any(map(_denies, source_acls))
        ):
            return set()
        reading = (
            acl for acl in source_acls if acl.operation in _READING and self._is_selected(acl)
        )
        return {acl for acl in reading if not covered(acl, self._scope.others)}

    def _report_local(self, added: set[Acl]) -> None:
        found = self._found
        for acl in self._theirs ^ (self._ours | added):
            if acl.resource is ResourceType.CLUSTER:
                if acl.principal != self._user:
                    found.add("Rights on the cluster itself are not copied: {}.", acl.principal)
            elif not self._is_local(acl) or not self._is_selected(acl):
                continue
            elif not stops_all_writes(acl):
                found.add(_LOCAL, acl.principal)
            elif acl in self._theirs:
                found.add("The source denies Write to all users. That is not copied: {}.", acl.name)
            else:
                found.add(f"{DENIED_ONLY_HERE}: {{}}.", acl.name)

    def _report_lost_denials(self, wanted: set[Acl]) -> None:
        rights = [acl for acl in wanted if not _denies(acl)]
        for denial in filter(_denies, self._theirs - self._ours):
            if denial.principal in self._local and any(_limits(denial, right) for right in rights):
                self._found.add(
                    "These denials limit copied rights, but are not copied, since they name an "
                    "administrator or the link's user: {}.",
                    str(denial),
                    severity=WARNING,
                    remedy="Add them here.",
                )

    def _check_count(self, entries: Collection[Acl]) -> None:
        if len(entries) > ENTRIES_MAX:
            raise ProtocolError(
                ErrorCode.POLICY_VIOLATION,
                f"a link copies at most {ENTRIES_MAX:,} entries; use "
                f"{with_option(self._link, '--no-rights')}, and copy them with 'ottla export' and "
                "'ottla apply'",
            )


def denied_to_all(acls: Iterable[Acl], topics: Sequence[str]) -> list[str]:
    """Return the topics to which nobody may write, as during a switch. `topics` must be sorted."""
    return sorted({name for acl in filter(stops_all_writes, acls) for name in covered(acl, topics)})


def write_denial(acls: Collection[Acl], topics: Sequence[str]) -> tuple[str, Step] | None:
    """Return the cause and the remedy if nobody may write to some of the sorted `topics`.

    The entry that stopped the producers of a former source outlives the reversal.
    """
    if not (denied := denied_to_all(acls, topics)):
        return None
    acl = next(acl for acl in acls if denied_to_all([acl], denied))
    prefix = ["--prefix"] if acl.pattern is PatternType.PREFIXED else []
    words = acl.principal, "write", f"topic:{acl.name}", *prefix
    return (
        f"this cluster denies Write on {named('topic', denied)} to all users",
        sentence_step(
            "remove that entry with {}. If it is permanent, add it again after the switch",
            "acl",
            "remove",
            *words,
            "--deny",
        ),
    )


def denials_for_aside(acls: Iterable[Acl], name: str, aside_name: str) -> list[Acl]:
    """Return the denials that a topic needs under its new name `aside_name`.

    Without them, a wildcard would open the renamed topic to users who may not use it.
    """
    denials = (acl for acl in acls if _denies(acl) and not stops_all_writes(acl))
    lost = (acl for acl in denials if covered(acl, [name]) and not covered(acl, [aside_name]))
    return [*{literal(acl, aside_name) for acl in lost}]


def rights_gained_aside(acls: Iterable[Acl], name: str, aside_name: str) -> list[Acl]:
    """Return the rights that cover a topic's new name, but not its former name."""
    rights = (acl for acl in acls if not _denies(acl) and covered(acl, [aside_name]))
    return [acl for acl in rights if not covered(acl, [name]) and not is_aside(acl.name)]


def rights_opening_stopped(acls: Collection[Acl], topics: Iterable[str]) -> Iterator[Acl]:
    """Yield the rights that cover only the new name of a copy that `--copy-anew` has renamed.

    A right that a denial cancels on that topic is left out.
    """
    for name in topics:
        if is_aside(name) and (former_name := name.rpartition(".stopped-")[0]):
            denials = [acl for acl in acls if _denies(acl) and covered(acl, [name])]
            for right in rights_gained_aside(acls, former_name, name):
                if not any(_includes_access(denial, right) for denial in denials):
                    yield right


def stops_all_writes(acl: Acl) -> bool:
    is_for_all = (acl.principal, acl.host) == (EVERYONE, WILDCARD)
    is_writing = (acl.resource, acl.operation) == (ResourceType.TOPIC, Operation.WRITE)
    return _denies(acl) and is_for_all and is_writing


def covered(acl: Acl, topics: Sequence[str]) -> Sequence[str]:
    """Return the topics to which the entry applies. `topics` must be sorted."""
    if acl.resource is not ResourceType.TOPIC:
        return ()
    prefix = _prefix(acl)
    first, last = (acl.name, acl.name) if prefix is None else (prefix, prefix + "\x7f")
    return topics[bisect.bisect_left(topics, first) : bisect.bisect_right(topics, last)]


def literal(acl: Acl, name: str) -> Acl:
    return replace(acl, pattern=PatternType.LITERAL, name=name)


def _mark(acl: Acl, *, is_split: bool) -> str:
    codes = (acl.resource, acl.pattern, acl.operation, acl.permission)
    return mark(acl.principal, acl.host, acl.name, [code.value for code in codes], is_split)


def _guards(right: Acl, granted: Sequence[Acl]) -> list[Acl] | None:
    """Return the denials that cancel a right on one topic, unless the source grants that right.

    `granted` are the source's rights on the topic. Returns None if a denial could also cancel one
    of those, or would apply to more than one user.
    """
    related = [acl for acl in granted if _limits(right, acl)]
    operations = (right.operation, Operation.ALL)
    if any(_includes_access(acl, right) for acl in related):
        return []
    is_implied = right.operation in (Operation.ALL, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
    if _is_many(right.principal) or any(is_implied or a.operation in operations for a in related):
        return None
    denial = replace(right, permission=AclPermission.DENY)
    # A right also allows Describe, but its denial does not deny that.
    implied = _IMPLIED.get(right.operation)
    return [denial, replace(denial, operation=implied)] if implied and not related else [denial]


def _includes_access(wide: Acl, narrow: Acl) -> bool:
    """Return whether `wide` applies to all clients and operations to which `narrow` applies."""
    return (
        wide.principal in (narrow.principal, EVERYONE)
        and wide.host in (narrow.host, WILDCARD)
        and wide.operation in (narrow.operation, Operation.ALL)
    )


def _is_many(principal: str) -> bool:
    return principal == EVERYONE or principal.startswith(GROUP_PREFIX)


def _denies(acl: Acl) -> bool:
    return acl.permission is AclPermission.DENY


def _administers(acl: Acl) -> bool:
    may_alter = acl.operation in (Operation.ALTER, Operation.ALL)
    return acl.resource is ResourceType.CLUSTER and may_alter and not _denies(acl)


def _prefix(acl: Acl) -> str | None:
    """Return the prefix that the entry matches, or None if the entry names one resource."""
    if acl.pattern is PatternType.PREFIXED:
        return acl.name
    return "" if acl.name == WILDCARD else None


def _selects(link: MirrorLink, acl: Acl) -> bool:
    """Return whether the entry may apply to a name that the link's patterns select."""
    if acl.resource is ResourceType.TOPIC:
        selects, included, excluded = link.selects_topic, link.topics, link.excluded_topics
    elif acl.resource is ResourceType.GROUP:
        selects, included, excluded = link.selects_group, link.groups, link.excluded_groups
    else:
        is_on_subjects = acl.resource is ResourceType.SUBJECT and link.syncs_schemas
        return is_on_subjects or acl.resource is ResourceType.TRANSACTIONAL_ID
    if (prefix := _prefix(acl)) is None:
        return selects(acl.name)
    if any(
        pattern == f"{_head(pattern)}*" and prefix.startswith(_head(pattern))
        for pattern in excluded
    ):
        return False
    for pattern in included or [WILDCARD]:
        head = _head(pattern)
        has_wildcard = pattern != head
        if head.startswith(prefix) or (has_wildcard and prefix.startswith(head)):
            return True
    return False


def _head(pattern: str) -> str:
    return re.split(r"[*?\[]", pattern)[0]


def _within(denial: Acl, patterns: Collection[tuple[ResourceType, str | None]]) -> list[Acl]:
    """Return the parts of a denial that the patterns cover.

    Principals are ignored, because they may overlap through groups.
    """
    denial_prefix = _prefix(denial)
    name = denial.name if denial_prefix is None else denial_prefix
    parts: list[Acl] = []
    if denial_prefix is not None:
        for resource, prefix in patterns:
            if resource is denial.resource and prefix and prefix.startswith(name):
                parts.append(replace(denial, pattern=PatternType.PREFIXED, name=prefix))
    if any((denial.resource, name[:length]) in patterns for length in range(len(name) + 1)):
        parts.append(denial)
    return parts


def _limits(denial: Acl, right: Acl) -> bool:
    """Return whether the denial and the right may apply to the same client and resource."""
    principals = {denial.principal, right.principal}
    are_many = any(map(_is_many, principals))
    if denial.resource is not right.resource or (len(principals) > 1 and not are_many):
        return False
    return _includes(denial, right) or _includes(right, denial)


def _includes(wide: Acl, narrow: Acl) -> bool:
    prefix = _prefix(wide)
    return wide.name == narrow.name if prefix is None else narrow.name.startswith(prefix)
