"""Turns the results of a link's latest sync rounds into the list of differences in its status.

A *finding* is something that a round could not make equal. Findings are kept while the source is
unreachable, because a failover must report them. The module does no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from broker.mirror.differences import (
    NAMES_MAX,
    Differences,
    as_notes,
    delete_groups_command,
    exclude_groups_command,
    exclude_topics_command,
    option_command,
)
from broker.mirror.source import missing_permission_text
from broker.mirror.syncing.groups import GroupCopyRoundResult
from broker.mirror.syncing.local_groups import LocalGroups
from broker.mirror.syncing.topics import TopicSyncPlan
from controller.metadata.mirror_state import MirrorLink
from ottla.core.health.problems import named
from ottla.protocol.calls.mirror import (
    LINK,
    OFFSETS,
    PROBLEM,
    SCHEMAS,
    SETTINGS,
    TOPICS,
    WARNING,
    Difference,
)

STILL_COPYING_TEXT: Final = "The link is still copying topics, rights or group offsets."
SYNC_STATE_UNKNOWN_TEXT: Final = (
    "It is unknown whether offsets, rights and settings are up to date."
)
GROUPS_CONSUMED_LOCALLY_TEXT: Final = "These groups have read here"


@dataclass(slots=True)
class SyncRoundResults:
    """The results of the latest sync rounds of topics, ACLs, settings and group offsets."""

    plan: TopicSyncPlan = field(default_factory=TopicSyncPlan)
    rights: list[Difference] = field(default_factory=list)
    settings: list[Difference] = field(default_factory=list)
    hidden_at_source: list[Difference] = field(default_factory=list)
    """What the source does not show to the link's user."""
    locally_consumed_groups: set[str] = field(default_factory=set)
    """The groups that have consumed here, and keep their own offsets."""
    forbidden_groups: set[str] = field(default_factory=set)
    """The groups whose offsets the link's user may not read at the source."""
    extra_groups: set[str] = field(default_factory=set)
    """The groups with offsets here that the link has not read at the source."""
    source_may_hide_groups: bool = False
    """Whether the source may have some of `extra_groups`, without showing them."""
    succeeded_round_kinds: set[str] = field(default_factory=set)
    """The kinds of round that have succeeded at least once."""
    faults: dict[str, str] = field(default_factory=dict)
    """Why the latest round of a kind has failed."""

    def update_acl_differences(self, found: list[Difference]) -> None:
        """Store the differences in ACLs.

        If the round was not allowed to read the source's ACLs, the earlier findings are kept too.
        """
        is_refused = any(difference.severity == PROBLEM for difference in found)
        self.rights = [*dict.fromkeys([*found, *self.rights])] if is_refused else found

    def update_groups(self, groups: GroupCopyRoundResult) -> None:
        """Store a round's findings on groups.

        If the round failed to reach a coordinator, the earlier findings are kept too.
        """
        if not groups.failures:
            self.locally_consumed_groups, self.forbidden_groups = set(), set()
        self.locally_consumed_groups |= groups.kept
        self.forbidden_groups |= groups.found.forbidden

    def update_local_groups(self, local: LocalGroups, groups: GroupCopyRoundResult) -> None:
        """Update `extra_groups`.

        If a local coordinator did not respond, the earlier ones are kept too.
        """
        source_offsets = groups.found.offsets
        extra = {
            name
            for name, count in local.counts.items()
            if count > len(source_offsets.get(name, ()))
        }
        extra.difference_update(groups.found.forbidden)
        self.extra_groups = extra if local.is_complete else extra | self.extra_groups

    def differences(self, link: MirrorLink, schemas_topic: str) -> Iterator[Difference]:
        if (error := self.faults.get(TOPICS)) is not None:  # the other rounds fail alike
            yield Difference(kind=LINK, severity=PROBLEM, text=error)
        else:
            for kind, fault in sorted(self.faults.items()):
                yield Difference(
                    kind=kind, severity=PROBLEM, text=f"{kind} are not copied: {fault}"
                )
        yield from skipped_topic_differences(link, self.plan, schemas_topic)
        yield from self.hidden_at_source
        yield from self._group_differences(link)
        yield from self.rights
        yield from self.settings
        yield from plan_differences(self.plan)

    def _group_differences(self, link: MirrorLink) -> Differences:
        differences = Differences(OFFSETS)
        if not link.syncs_groups:
            differences.add("The link copies no offsets of groups.")
            return differences
        differences.add(
            "the offsets of {} are not copied: "
            f"{missing_permission_text('Describe', 'these groups')}",
            *self.forbidden_groups,
            severity=PROBLEM,
            remedy=f"or use {exclude_groups_command(link, sorted(self.forbidden_groups))}",
        )
        differences.add(
            f"{GROUPS_CONSUMED_LOCALLY_TEXT}, and keep offsets that differ from the source's: "
            f"{{}}.",
            *self.locally_consumed_groups,
            severity=WARNING,
            remedy="Unless their consumers have moved, run "
            f"{delete_groups_command(sorted(self.locally_consumed_groups))} here.",
        )
        extra = self.extra_groups - self.locally_consumed_groups
        hidden = {
            name for name in extra if self.source_may_hide_groups and link.selects_group(name)
        }
        differences.add(
            "The source may hide these groups, so their offsets here may be outdated: {}.",
            *hidden,
            severity=WARNING,
            remedy="At the source, grant the link's user Describe on them and on the cluster.",
        )
        differences.add(
            "These groups have offsets here that the link excludes, or that the source lacks: {}.",
            *(extra - hidden),
            remedy="Delete a group here if it must not continue from them.",
        )
        differences.add(
            "The link excludes the groups {}. Their offsets here are missing or outdated.",
            *link.excluded_groups,
        )
        return differences


def skipped_topic_differences(
    link: MirrorLink, plan: TopicSyncPlan, schemas_topic: str
) -> Iterator[Difference]:
    """Yield one difference for each reason why selected topics cannot be copied."""
    by_reason = defaultdict(list)
    for name, reason in sorted(plan.skipped.items()):
        by_reason[reason].append(name)
    for reason, names in by_reason.items():
        kind, option = TOPICS, exclude_topics_command(link, names)
        if names == [schemas_topic]:
            kind, option = SCHEMAS, option_command(link, "--no-schemas")
        yield Difference(
            kind=kind,
            severity=PROBLEM,
            text=f"cannot copy {named('topic', names)}: {reason}",
            remedy=f"or use {option}",
            names=tuple(names[:NAMES_MAX]),
        )


def plan_differences(plan: TopicSyncPlan) -> Iterator[Difference]:
    yield from plan.topics_in_one_cluster_only
    yield from as_notes(SETTINGS, plan.notes.sentences())
