"""Compares this cluster with a link's source without changing anything.

The commands `ottla mirror create`, `update`, `verify` and `reverse` use the result to show what the
link would copy, and what would still differ.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from dataclasses import dataclass, replace

from broker.archive.notes import join_names
from broker.mirror.differences import Differences
from broker.mirror.source import Source, missing_permission_text
from broker.mirror.syncing.client_settings import ClientSettingsSync
from broker.mirror.syncing.findings import plan_differences
from broker.mirror.syncing.hidden import find_topics_and_groups_hidden_at_source
from broker.mirror.syncing.rights import sync_acls
from broker.mirror.syncing.scope import LinkTopicScope
from broker.mirror.syncing.source_groups import read_groups
from broker.mirror.syncing.topics import TopicSync, mirroring_topics, unreadable_topics
from controller.metadata.mirror_state import MirrorLink
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import ConnectionLostError, sentence
from ottla.core.errors import ProtocolError
from ottla.protocol.calls.mirror import OFFSETS, PROBLEM, RIGHTS, SETTINGS, WARNING, Difference
from storage.process.slicing import run_coroutine
lazy from broker.mirror.context import MirrorContext


@dataclass(frozen=True, slots=True)
class Preview:
    cluster_id: str
    topics: list[str]
    """The topics that the link copies."""
    skipped: dict[str, str]
    """Why the link does not copy the other selected topics, by name."""
    notes: list[str]


async def preview_link(context: MirrorContext, link: MirrorLink) -> Preview:
    """Return what a link would do, even if it is not stored. Raises SourceError."""
    with contextlib.closing(Source(link)) as source:
        return await run_coroutine(_preview(context, link, source))


async def compare_client_settings(
    context: MirrorContext,
    link: MirrorLink,
    source: Source,
    topics: Collection[str],
    *,
    is_reversal: bool = False,
) -> list[Difference]:
    """Compare rights, quotas and group settings as if `topics` had copies. Raises SourceError."""
    differences = await source.call(find_topics_and_groups_hidden_at_source, link, [*topics])
    group_ids: Collection[str] = ()
    if link.syncs_groups:
        groups = await source.call(read_groups, link.selects_group, {*topics}.__contains__)
        differences += [_not_copied_difference(OFFSETS, fault) for fault in groups.faults[:1]]
        group_ids = groups.offsets
    scope = LinkTopicScope.of(
        context, link, new_topics=topics, groups=group_ids, is_reversal=is_reversal
    )
    if is_reversal:
        moved = Differences(OFFSETS)
        text = "These groups take the other cluster's offsets, even if that rewinds them: {}."
        moved.add(text, *group_ids, severity=WARNING)
        differences += moved
    try:
        differences += await sync_acls(context, link, source, scope, is_trial=True)
    except ProtocolError as error:
        differences.append(_not_copied_difference(RIGHTS, sentence(error)))
    try:
        differences += await ClientSettingsSync(context, link, scope, is_trial=True).sync(source)
    except ProtocolError as error:
        differences.append(_not_copied_difference(SETTINGS, sentence(error)))
    return differences


def _not_copied_difference(kind: str, reason: str) -> Difference:
    return Difference(kind=kind, severity=PROBLEM, text=f"{kind} are not copied: {reason}")


async def _preview(context: MirrorContext, link: MirrorLink, source: Source) -> Preview:
    sync = TopicSync(context)
    listing = await sync.list_topics(link, source)
    link = replace(link, source_cluster_id=listing.cluster_id)
    notes = await source.call(_unreachable_broker_notes)
    plan = await sync.plan(link, source, listing)
    names = sorted(
        {topic.name for topic in plan.new}
        | mirroring_topics(context, link.name).keys() & listing.found.keys()
    )
    if forbidden := await source.call(unreadable_topics, names):
        notes.append(
            f"Records cannot be copied: {missing_permission_text('Read', join_names(forbidden))}."
        )
    if not listing.found:
        notes.append("The source has no topic on which the link's user has the right Describe.")
    notes += map(
        str, [*plan_differences(plan), *await compare_client_settings(context, link, source, names)]
    )
    return Preview(listing.cluster_id, names, plan.skipped, notes)


def _unreachable_broker_notes(cluster: Cluster) -> list[str]:
    """Return a note if a broker is unreachable. The bootstrap address may work even then."""
    try:
        cluster.for_brokers(sorted(cluster.brokers), cluster.connection)
    except ConnectionLostError as error:
        return [f"At the source, {error}. Check its advertised.listeners."]
    return []
