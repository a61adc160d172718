"""Previews how a reversal changes this cluster's topics, ACLs and settings, before it stores
anything.

This cluster is the former source, and the promoted cluster becomes its source.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from broker.mirror.differences import Differences
from broker.mirror.source import Source
from broker.mirror.syncing.preview import compare_client_settings
from broker.mirror.syncing.rights_plan import acls_gained_by_rename
from controller.metadata.mirror_state import MirrorLink
from ottla.protocol.calls.mirror import NOTE, RIGHTS, TOPICS, WARNING, Difference
from ottla.protocol.calls.mirror_switch import DivergedTopic
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext


async def preview_changes(
    context: MirrorContext, link: MirrorLink, source: Source, topics: Collection[str]
) -> list[Difference]:
    """Return what the reversal changes besides records.

    `topics` are all topics that the link will follow. Raises SourceError.
    """
    state, differences = context.state, Differences(TOPICS)
    remedy = "A reversal with --exclude-topic leaves a topic out."
    for name in topics:
        if name not in state.topic_ids:
            text = "These topics are copied too, and a switch back moves their writes here: {}."
            differences.add(text, name, severity=WARNING, remedy=remedy)
        elif link.revision and state.topic_ids[name] not in state.mirrored_topics:
            text = "These topics were created in this cluster, and become read-only too: {}."
            differences.add(text, name, severity=WARNING, remedy=remedy)
    client_differences = await compare_client_settings(
        context, link, source, topics, is_reversal=True
    )
    return [
        *differences,
        *(difference for difference in client_differences if difference.severity != NOTE),
    ]


def acls_exposing_renamed_diverged_topics(
    context: MirrorContext, topics: Iterable[DivergedTopic]
) -> Differences:
    """Report the ACLs that would grant access to a diverged topic only because it is renamed."""
    differences, acls = Differences(RIGHTS), [*context.state.acls]
    for topic in paced(topics):
        differences.add(
            "These rights cover the new name of a diverged topic, but not its former name: {}.",
            *map(str, acls_gained_by_rename(acls, topic.name, topic.aside_name)),
            severity=WARNING,
            remedy="Deny those users the prefix 'diverged-' here.",
        )
    return differences
