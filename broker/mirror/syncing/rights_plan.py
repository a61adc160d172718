"""Plans which ACL entries to add and remove, so that mirrored resources have the source's ACLs.

A *right* is an ALLOW entry, a *denial* is a DENY entry, and an entry *opens* a topic if it grants
access to it. The module does no I/O.

The plan compares the two clusters as they are. It does not matter who added an entry. Only a
reversed link needs to know the past: it receives marks, the digests of the entries that the
promoted cluster's link did not copy (link_notes.py). In the table, "local" means that the entry is
neither copied nor removed, and "equal" means that it is added or removed to match the source.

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

from broker.mirror.differences import Differences, option_command, quoted_command_step
from broker.mirror.syncing.link_notes import (
    digests_of_kept_local_entries,
    digests_of_uncopied_entries,
    short_digest,
)
from broker.mirror.syncing.scope import LinkTopicScope, is_set_aside_name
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
MISSING_ACLS_TO_ASSUME_LOSS: Final = 3
"""If the source lacks fewer entries than this, they count as revoked even if it has lost topics."""
DENIED_ONLY_HERE_TEXT: Final = "Only this cluster denies Write to all users"
WOULD_EXPOSE_TOPICS_TEXT: Final = (
    "These rights were never copied, and would open topics that are new here"
)
_READ_OPERATIONS: Final = (Operation.READ, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
_IMPLIED_OPERATIONS: Final = {
    **dict.fromkeys(
        (Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER), Operation.DESCRIBE
    ),
    Operation.ALTER_CONFIGS: Operation.DESCRIBE_CONFIGS,
}
_CLUSTER_SPECIFIC_RIGHTS_TEXT: Final = (
    "Administrators and the link's user keep their own rights, which differ: {}."
)
_KEPT_AFTER_PROMOTION_TEXT: Final = (
    "These rights differ from the source's, and stay after a promotion: {}."
)


@dataclass(frozen=True, slots=True)
class AclChangePlan:
    """The ACLs to add and to remove in this cluster."""

    added: Collection[Acl]
    removed: Collection[Acl]
    principals: Collection[str]
    """The principals whose rights are copied."""
    declined: Collection[str]
    """The marks of the source's entries that this cluster will lack."""
    kept: Collection[str]
    """The marks of the local entries that were never copied before a reversal, and are still kept.
    """

    def steps(self) -> Iterator[tuple[bool, list[Acl]]]:
        """Yield the steps as (whether to add, entries).

        In this order, no intermediate state allows what both the old and the new entries forbid.
        """
        for adds, is_denial in ((True, True), (True, False), (False, False), (False, True)):
            entries = self.added if adds else self.removed
            if selected := [acl for acl in entries if _is_denial(acl) == is_denial]:
                yield adds, selected


def plan_acl_changes(
    link: MirrorLink,
    source_acls: Iterable[Acl],
    local_acls: Iterable[Acl],
    scope: LinkTopicScope,
    found: Differences,
) -> AclChangePlan:
    """Plan which entries to add and remove. Raises POLICY_VIOLATION if there are too many."""
    return _Planner(link, {*source_acls}, {*local_acls}, scope, found).plan()


class _Planner:
    """Computes an `AclChangePlan` from the source's ACLs and the local ones.

    `scope` divides the local topics. The link copies `mirrored`, and the source has deleted or
    recreated those in `lost`. `others` are the remaining local topics, of which applications use
    `served`.
    """

    def __init__(
        self,
        link: MirrorLink,
        source_acls: set[Acl],
        local_acls: set[Acl],
        scope: LinkTopicScope,
        found: Differences,
    ) -> None:
        self._link = link
        self._source_acls = source_acls
        self._local_acls = local_acls
        self._scope = scope
        self._differences = found
        self._user = f"User:{link.security.user}"
        administrators = {acl.principal for acl in local_acls if _allows_cluster_alter(acl)} - {
            EVERYONE
        }
        self._local_principals = administrators | {self._user}
        self._application_principals = {
            acl.principal
            for acl in local_acls - source_acls
            if not _is_denial(acl) and covered_topics(acl, scope.served)
        }
        """The principals that this cluster's administrator has allowed to use other topics."""

    def plan(self) -> AclChangePlan:
        wanted = self._wanted_acls()
        added = {acl for acl in wanted - self._local_acls if self._may_change(acl)}
        extra = {*filter(self._is_synced, self._local_acls - wanted - self._source_acls)}
        kept, guarding_denials = self._never_copied_acls(extra)
        added |= guarding_denials
        extra -= kept.keys() | guarding_denials
        removed = {acl for acl in extra if self._may_change(acl) and self._may_remove(acl)}
        # The entries that the source may have lost with its topics, rather than revoked.
        in_doubt = removed if self._is_source_rebuilt(removed) else {*filter(_is_denial, removed)}
        removed = removed - self._acls_of_lost_topics(in_doubt)
        for acl in removed:
            added.update(literal_acl(acl, name) for name in covered_topics(acl, self._scope.others))
            if acl in in_doubt:
                added.update(
                    literal_acl(acl, name) for name in covered_topics(acl, self._scope.lost)
                )
            self._check_count(added)
        resulting_acls = (self._local_acls | added) - removed
        local_only = resulting_acls - wanted - self._source_acls - kept.keys()
        removed -= self._denials_to_keep(removed, local_only, self._source_acls - resulting_acls)
        added |= self._initial_link_user_rights()
        self._report_local(added)
        self._report_lost_denials(wanted)
        return AclChangePlan(
            added=added - self._local_acls,
            removed=removed,
            principals={acl.principal for acl in wanted},
            declined=self._digests_of_uncopied_acls(self._source_acls - self._local_acls - added),
            kept={*kept.values()},
        )

    def _digests_of_uncopied_acls(self, missing: set[Acl]) -> set[str]:
        """Return the marks of the `missing` entries that a reversed link would remove."""
        if self._scope.has_promoted_topics:  # an entry may be missing because it was revoked here
            marks = {_acl_digest(acl, is_split=flag) for acl in missing for flag in (False, True)}
            return marks.intersection(digests_of_uncopied_entries(self._link, RIGHTS))
        mirrored = self._scope.mirrored
        return {
            _acl_digest(acl, is_split=self._is_synced(acl) and bool(covered_topics(acl, mirrored)))
            for acl in missing
            if (covered_topics(acl, mirrored) or _link_selects(self._link, acl))
            and not stops_all_writes(acl)
        }

    def _never_copied_acls(self, extra: set[Acl]) -> tuple[dict[Acl, str], set[Acl]]:
        """Return the `extra` entries that the other link has declined to copy, with their marks.

        The second result has the denials that keep those entries from opening new topics.
        """
        marks, kept, guards = (
            digests_of_kept_local_entries(self._link, RIGHTS),
            dict[Acl, str](),
            set[Acl](),
        )
        if not marks:
            return kept, guards
        new_topics = [name for name in self._scope.mirrored if name not in self._scope.adopted]
        rights_on = defaultdict[str, list[Acl]](list)
        for right in (acl for acl in self._source_acls if not _is_denial(acl)):
            for name in covered_topics(right, new_topics):
                rights_on[name].append(right)
        for acl in extra:
            whole, split = _acl_digest(acl, is_split=False), _acl_digest(acl, is_split=True)
            if whole not in marks and (split not in marks or self._is_revoked(acl)):
                continue
            names = () if _is_denial(acl) else covered_topics(acl, new_topics)
            denials = {
                name: _cancelling_denials(literal_acl(acl, name), rights_on[name]) for name in names
            }
            if opened := [name for name, topic_denials in denials.items() if topic_denials is None]:
                self._differences.add(
                    f"{WOULD_EXPOSE_TOPICS_TEXT}, so the link removes them: {{}}.",
                    f"{acl} (opens {named('topic', opened)})",
                    severity=WARNING,
                )
                continue
            kept[acl] = whole if whole in marks else split
            guards.update(
                denial for topic_denials in denials.values() for denial in topic_denials or ()
            )
            self._check_count(guards)
        self._differences.add(
            "These ACLs stay, since they were not copied before the reversal: {}.",
            *map(str, kept),
            remedy="Remove here those that must not apply.",
        )
        self._differences.add(
            "These denials keep such ACLs from opening topics that are new here: {}.",
            *map(str, guards),
            remedy="To lift one, grant the right at the source.",
        )
        return kept, guards

    def _is_revoked(self, pattern: Acl) -> bool:
        """Return whether the source has revoked the per-topic entries that were copied in place of
        `pattern`.
        """
        scope = self._scope
        names = [*covered_topics(pattern, scope.mirrored), *covered_topics(pattern, scope.others)]
        missing = {name for name in names if literal_acl(pattern, name) not in self._source_acls}
        return len(missing) == len(names) or not missing.isdisjoint(scope.adopted)

    def _is_cluster_specific(self, acl: Acl) -> bool:
        """Return whether the entry is one that each cluster manages for itself."""
        return acl.principal in self._local_principals or stops_all_writes(acl)

    def _is_selected(self, acl: Acl) -> bool:
        """Return whether the entry applies to resources that the link mirrors or selects."""
        if covered_topics(acl, self._scope.mirrored):
            return True
        if acl.resource is ResourceType.TOPIC and is_set_aside_name(acl.name):
            return False
        return not covered_topics(acl, self._scope.others) and _link_selects(self._link, acl)

    def _is_synced(self, acl: Acl) -> bool:
        """Return whether the link keeps this entry equal to the source's."""
        return not self._is_cluster_specific(acl) and self._is_selected(acl)

    def _wanted_acls(self) -> set[Acl]:
        """Return the source's entries that this cluster should have, with patterns split where
        needed.
        """
        scope, wanted = self._scope, set[Acl]()
        for acl in filter(self._is_synced, self._source_acls):
            if acl in self._local_acls or not covered_topics(acl, scope.others):
                wanted.add(acl)
            else:
                wanted.update(
                    literal_acl(acl, name) for name in covered_topics(acl, scope.mirrored)
                )
                self._differences.add(
                    "These patterns of rights also cover topics that are not mirrored, so they are "
                    "copied for each mirrored topic alone: {}.",
                    f"{_prefix(acl)}* for {acl.principal}",
                    remedy="Add them here if they must cover the topics created after a switch.",
                )
            self._check_count(wanted)
        patterns = {(right.resource, _prefix(right)) for right in wanted if not _is_denial(right)}
        topics = (
            right
            for right in wanted
            if right.resource is ResourceType.TOPIC and not _is_denial(right)
        )
        names = sorted({right.name for right in topics if _prefix(right) is None})
        # Also copy the parts of other denials that limit the wanted rights.
        for acl in self._source_acls - wanted:
            if _is_denial(acl) and not self._is_cluster_specific(acl):
                parts = [
                    *_denial_parts_within_patterns(acl, patterns),
                    *(literal_acl(acl, n) for n in covered_topics(acl, names)),
                ]
                wanted.update(part for part in parts if not covered_topics(part, scope.others))
                self._check_count(wanted)
        return wanted

    def _may_change(self, acl: Acl) -> bool:
        """Return whether the link may add or remove this entry.

        After a promotion only entries on topics change, because the applications of a promoted
        topic may use any group or transactional id.
        """
        if self._scope.has_promoted_topics and acl.resource is not ResourceType.TOPIC:
            self._differences.add(_KEPT_AFTER_PROMOTION_TEXT, acl.principal)
            return False
        return True

    def _may_remove(self, acl: Acl) -> bool:
        """Return whether the entry may be removed.

        If other topics or links may need it, report it.
        """
        scope = self._scope
        if covered_topics(acl, scope.mirrored):
            is_needed = _is_denial(acl) and bool(covered_topics(acl, scope.others))
        elif (
            acl.resource is ResourceType.GROUP and _prefix(acl) is None and acl.name in scope.groups
        ):
            is_needed = self._is_of_other_link(acl)
        else:
            may_be_local = (
                bool(scope.served)
                if _is_denial(acl)
                else acl.principal in self._application_principals
            )
            is_used = acl.resource is not ResourceType.TOPIC and may_be_local
            is_needed = is_used or self._is_of_other_link(acl)
        if is_needed:
            self._differences.add(
                "The source lacks these rights or denials. They stay, since other topics or links "
                "of this cluster may need them: {}.",
                str(acl),
                remedy="Remove those that are not needed.",
            )
        return not is_needed

    def _is_source_rebuilt(self, missing: set[Acl]) -> bool:
        """Return whether most entries have vanished together with the topics."""
        if not self._scope.source_may_be_rebuilt or len(missing) < MISSING_ACLS_TO_ASSUME_LOSS:
            return False
        remaining = sum(map(self._is_synced, self._local_acls & self._source_acls))
        return len(missing) > remaining

    def _acls_of_lost_topics(self, removed: set[Acl]) -> set[Acl]:
        """Return the entries that stay because the source may have lost them with its topics.

        A topic that still follows the source keeps no revoked right.
        """
        scope, kept = self._scope, set[Acl]()
        for acl in removed:
            lost = covered_topics(acl, scope.lost)
            if len(lost) == len(covered_topics(acl, scope.mirrored)) and (
                lost or scope.source_may_be_rebuilt
            ):
                kept.add(acl)
        self._differences.add(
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
            link.syncs_rights and link.source_cluster_id != source_id and _link_selects(link, acl)
            for link in self._scope.other_links
        )

    def _denials_to_keep(
        self, removed: set[Acl], local_only: set[Acl], missing: set[Acl]
    ) -> set[Acl]:
        """Return the removed denials that limit a `local_only` right or may replace a `missing`
        denial.
        """
        rights = [
            acl for acl in local_only if not _is_denial(acl) and not self._is_cluster_specific(acl)
        ]
        split = [acl for acl in missing if _is_denial(acl) and not self._is_cluster_specific(acl)]
        needed = set()
        for denial in filter(_is_denial, removed):
            is_replaced = _prefix(denial) is None and covered_topics(denial, self._scope.mirrored)
            candidates = rights if is_replaced else rights + split
            if any(_overlaps(denial, candidate) for candidate in candidates):
                needed.add(denial)
        self._differences.add(
            "The source lacks these denials. They stay, since they limit local rights: {}.",
            *map(str, needed),
        )
        return needed

    def _initial_link_user_rights(self) -> set[Acl]:
        """Return the read permissions to copy for the link's own user, which a later reversal
        needs.

        The result is empty if that user already has entries on the selected resources here.
        """
        local_acls = [
            acl
            for acl in self._local_acls
            if acl.principal == self._user and self._is_selected(acl)
        ]
        source_acls = [acl for acl in self._source_acls if acl.principal == self._user]
        if (
            local_acls
            or self._link.generation
            or self._scope.has_promoted_topics
            or any(map(_is_denial, source_acls))
        ):
            return set()
        reading = (
            acl
            for acl in source_acls
            if acl.operation in _READ_OPERATIONS and self._is_selected(acl)
        )
        return {acl for acl in reading if not covered_topics(acl, self._scope.others)}

    def _report_local(self, added: set[Acl]) -> None:
        """Report the differing entries that each cluster manages for itself."""
        differences = self._differences
        for acl in self._source_acls ^ (self._local_acls | added):
            if acl.resource is ResourceType.CLUSTER:
                if acl.principal != self._user:
                    differences.add(
                        "Rights on the cluster itself are not copied: {}.", acl.principal
                    )
            elif not self._is_cluster_specific(acl) or not self._is_selected(acl):
                continue
            elif not stops_all_writes(acl):
                differences.add(_CLUSTER_SPECIFIC_RIGHTS_TEXT, acl.principal)
            elif acl in self._source_acls:
                differences.add(
                    "The source denies Write to all users. That is not copied: {}.", acl.name
                )
            else:
                differences.add(f"{DENIED_ONLY_HERE_TEXT}: {{}}.", acl.name)

    def _report_lost_denials(self, wanted: set[Acl]) -> None:
        """Report the source's denials that are not copied, although they limit a copied right."""
        rights = [acl for acl in wanted if not _is_denial(acl)]
        for denial in filter(_is_denial, self._source_acls - self._local_acls):
            if denial.principal in self._local_principals and any(
                _overlaps(denial, right) for right in rights
            ):
                self._differences.add(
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
                f"{option_command(self._link, '--no-rights')}, and copy them with 'ottla export' "
                "and 'ottla apply'",
            )


def topics_denied_to_all(acls: Iterable[Acl], topics: Sequence[str]) -> list[str]:
    """Return the topics to which nobody may write, as during a switch. `topics` must be sorted."""
    return sorted(
        {name for acl in filter(stops_all_writes, acls) for name in covered_topics(acl, topics)}
    )


def describe_write_denial(acls: Collection[Acl], topics: Sequence[str]) -> tuple[str, Step] | None:
    """Return the cause and the remedy if nobody may write to some of the sorted `topics`.

    An operator may deny all writes to stop a cluster's producers before a switch. A reversal does
    not remove that entry, so it would block the producers when they move back.
    """
    if not (denied := topics_denied_to_all(acls, topics)):
        return None
    acl = next(acl for acl in acls if topics_denied_to_all([acl], denied))
    prefix = ["--prefix"] if acl.pattern is PatternType.PREFIXED else []
    words = acl.principal, "write", f"topic:{acl.name}", *prefix
    return (
        f"this cluster denies Write on {named('topic', denied)} to all users",
        quoted_command_step(
            "remove that entry with {}. If it is permanent, add it again after the switch",
            "acl",
            "remove",
            *words,
            "--deny",
        ),
    )


def denials_for_renamed_topic(acls: Iterable[Acl], name: str, aside_name: str) -> list[Acl]:
    """Return the denials that a topic needs under its new name `aside_name`.

    Without them, a wildcard would open the renamed topic to users who may not use it.
    """
    denials = (acl for acl in acls if _is_denial(acl) and not stops_all_writes(acl))
    lost = (
        acl
        for acl in denials
        if covered_topics(acl, [name]) and not covered_topics(acl, [aside_name])
    )
    return [*{literal_acl(acl, aside_name) for acl in lost}]


def acls_gained_by_rename(acls: Iterable[Acl], name: str, aside_name: str) -> list[Acl]:
    """Return the rights that cover a topic's new name, but not its former name."""
    rights = (acl for acl in acls if not _is_denial(acl) and covered_topics(acl, [aside_name]))
    return [
        acl for acl in rights if not covered_topics(acl, [name]) and not is_set_aside_name(acl.name)
    ]


def acls_exposing_renamed_copies(acls: Collection[Acl], topics: Iterable[str]) -> Iterator[Acl]:
    """Yield the rights that cover only the new name of a copy that `--copy-anew` has renamed.

    A right that a denial cancels on that topic is left out.
    """
    for name in topics:
        if is_set_aside_name(name) and (former_name := name.rpartition(".stopped-")[0]):
            denials = [acl for acl in acls if _is_denial(acl) and covered_topics(acl, [name])]
            for right in acls_gained_by_rename(acls, former_name, name):
                if not any(_covers_clients_and_operations(denial, right) for denial in denials):
                    yield right


def stops_all_writes(acl: Acl) -> bool:
    """Return whether the entry denies Write on topics to all users from all hosts."""
    is_for_all = (acl.principal, acl.host) == (EVERYONE, WILDCARD)
    is_writing = (acl.resource, acl.operation) == (ResourceType.TOPIC, Operation.WRITE)
    return _is_denial(acl) and is_for_all and is_writing


def covered_topics(acl: Acl, topics: Sequence[str]) -> Sequence[str]:
    """Return the topics to which the entry applies. `topics` must be sorted."""
    if acl.resource is not ResourceType.TOPIC:
        return ()
    prefix = _prefix(acl)
    first, last = (acl.name, acl.name) if prefix is None else (prefix, prefix + "\x7f")
    return topics[bisect.bisect_left(topics, first) : bisect.bisect_right(topics, last)]


def literal_acl(acl: Acl, name: str) -> Acl:
    """Return the same entry for exactly one resource name."""
    return replace(acl, pattern=PatternType.LITERAL, name=name)


def _acl_digest(acl: Acl, *, is_split: bool) -> str:
    codes = (acl.resource, acl.pattern, acl.operation, acl.permission)
    return short_digest(acl.principal, acl.host, acl.name, [code.value for code in codes], is_split)


def _cancelling_denials(right: Acl, granted: Sequence[Acl]) -> list[Acl] | None:
    """Return the denials that cancel a right on one topic, unless the source grants that right.

    `granted` are the source's rights on the topic. Returns None if a denial could also cancel one
    of those, or would apply to more than one user.
    """
    related = [acl for acl in granted if _overlaps(right, acl)]
    operations = (right.operation, Operation.ALL)
    if any(_covers_clients_and_operations(acl, right) for acl in related):
        return []
    is_implied = right.operation in (Operation.ALL, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
    if _matches_many_users(right.principal) or any(
        is_implied or a.operation in operations for a in related
    ):
        return None
    denial = replace(right, permission=AclPermission.DENY)
    # Allowing an operation also allows Describe, but denying the operation does not deny Describe.
    implied = _IMPLIED_OPERATIONS.get(right.operation)
    return [denial, replace(denial, operation=implied)] if implied and not related else [denial]


def _covers_clients_and_operations(wide: Acl, narrow: Acl) -> bool:
    """Return whether `wide` applies to all clients and operations to which `narrow` applies."""
    return (
        wide.principal in (narrow.principal, EVERYONE)
        and wide.host in (narrow.host, WILDCARD)
        and wide.operation in (narrow.operation, Operation.ALL)
    )


def _matches_many_users(principal: str) -> bool:
    return principal == EVERYONE or principal.startswith(GROUP_PREFIX)


def _is_denial(acl: Acl) -> bool:
    return acl.permission is AclPermission.DENY


def _allows_cluster_alter(acl: Acl) -> bool:
    may_alter = acl.operation in (Operation.ALTER, Operation.ALL)
    return acl.resource is ResourceType.CLUSTER and may_alter and not _is_denial(acl)


def _prefix(acl: Acl) -> str | None:
    """Return the prefix that the entry matches, or None if the entry names one resource."""
    if acl.pattern is PatternType.PREFIXED:
        return acl.name
    return "" if acl.name == WILDCARD else None


def _link_selects(link: MirrorLink, acl: Acl) -> bool:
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
        pattern == f"{_literal_prefix(pattern)}*" and prefix.startswith(_literal_prefix(pattern))
        for pattern in excluded
    ):
        return False
    for pattern in included or [WILDCARD]:
        literal_start = _literal_prefix(pattern)
        has_wildcard = pattern != literal_start
        if literal_start.startswith(prefix) or (has_wildcard and prefix.startswith(literal_start)):
            return True
    return False


def _literal_prefix(pattern: str) -> str:
    return re.split(r"[*?\[]", pattern)[0]


def _denial_parts_within_patterns(
    denial: Acl, patterns: Collection[tuple[ResourceType, str | None]]
) -> list[Acl]:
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


def _overlaps(denial: Acl, right: Acl) -> bool:
    """Return whether the denial and the right may apply to the same client and resource."""
    principals = {denial.principal, right.principal}
    are_many = any(map(_matches_many_users, principals))
    if denial.resource is not right.resource or (len(principals) > 1 and not are_many):
        return False
    return _includes_resource(denial, right) or _includes_resource(right, denial)


def _includes_resource(wide: Acl, narrow: Acl) -> bool:
    prefix = _prefix(wide)
    return wide.name == narrow.name if prefix is None else narrow.name.startswith(prefix)
