"""Finds the mirrored topics that were deleted or recreated in the mirrored cluster.

If the source was rebuilt from scratch, it lacks ACLs and settings that nobody has revoked, and the
mirror must not remove them here. The synchronization therefore checks for lost topics after it has
read the source's ACLs and settings, and before it removes any local ones.
"""

from __future__ import annotations

from dataclasses import replace

from broker.mirror.source import Source
from broker.mirror.syncing.scope import LinkTopicScope
from broker.mirror.syncing.topics import is_recreated
from controller.metadata.mirror_state import MirrorLink, MirrorState
lazy from broker.mirror.context import MirrorContext


async def with_lost_topics(
    context: MirrorContext, link: MirrorLink, source: Source, scope: LinkTopicScope
) -> LinkTopicScope:
    """Return the scope with the topics that the source has lost. Raises SourceError."""
    originals, lost = (await source.topics()).found, []
    for copy in context.state.topics_of_link(link.name):
        name = context.state.topics[copy.topic_id].name
        is_gone = name not in originals or is_recreated(copy, originals[name])
        if is_gone and copy.state is not MirrorState.PROMOTED:
            lost.append(name)
    return replace(scope, lost=sorted(lost))
