"""Divides this cluster's topics into those that a link mirrors and all others.

The synchronization of ACLs and settings uses this division to leave the other topics' applications
undisturbed. The module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from controller.metadata.mirror_state import MirrorLink, MirrorState
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC
lazy from broker.mirror.context import MirrorContext

LEFT_BEHIND_NOTE_KEY: Final = "reversal.left"
"""The note that marks a topic that was promoted before the latest reversal and is not followed."""
SET_ASIDE_NOTE_KEY: Final = "reversal.aside"
"""The note on a copy that replaces a diverged topic."""
_SET_ASIDE_NAME_PATTERN: Final = re.compile(r"^diverged-(\d+\.|\d*$)|\.stopped-([0-9a-f]{8})?$")


def is_set_aside_name(name: str) -> bool:
    """Return whether this is the name of a topic that `--set-aside` or `--copy-anew` has renamed.

    A prefix that matches only such names counts too.
    """
    return _SET_ASIDE_NAME_PATTERN.search(name) is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkTopicScope:
    """Divides this cluster's topics into those of one link and the others.

    The lists of topic names are sorted. A copy that is set aside is in none of them.
    """

    mirrored: Sequence[str]
    adopted: Collection[str] = ()
    """The topics in `mirrored` that this cluster had before a reversal."""
    others: Sequence[str] = ()
    """The local topics that the link does not mirror, without internal topics."""
    served: Sequence[str] = ()
    """The topics in `others` that applications use, which excludes the audit log and the schemas.
    """
    groups: Collection[str] = ()
    """The groups with offsets in mirrored topics at the source."""
    other_links: Sequence[MirrorLink] = ()
    """The other links that still follow their sources."""
    has_promoted_topics: bool = False
    """Whether some of the link's topics are promoted, so that applications may use this cluster."""
    lost: Sequence[str] = ()
    """The topics in `mirrored` whose originals are deleted or recreated (lost.py)."""

    @property
    def source_may_be_rebuilt(self) -> bool:
        """Whether the source has lost at least half of the mirrored topics."""
        return bool(self.lost) and 2 * len(self.lost) >= len(self.mirrored)

    @property
    def serves_other_workloads(self) -> bool:
        """Whether the cluster is more than a copy of the link's source."""
        return bool(self.served or self.other_links)

    @classmethod
    def of(
        cls,
        context: MirrorContext,
        link: MirrorLink,
        *,
        new_topics: Collection[str] = (),
        groups: Collection[str] = (),
        is_reversal: bool = False,
    ) -> LinkTopicScope:
        """Return the link's scope, as it is once `new_topics` are mirrored too.

        With `is_reversal`, existing local topics in `new_topics` count as mirrored.
        """
        state = context.state
        states = {state.topics[t.topic_id].name: t.state for t in state.topics_of_link(link.name)}
        mirrored = {
            name
            for name, mirror_state in states.items()
            if mirror_state is not MirrorState.PROMOTED
        }
        mirrored.update(name for name in new_topics if is_reversal or name not in state.topic_ids)
        adopted = {
            state.topics[copy.topic_id].name
            for copy in state.topics_of_link(link.name)
            if copy.is_adopted or SET_ASIDE_NOTE_KEY in copy.notes
        }
        stored = state.mirror_links.get(link.name)
        if is_reversal and (stored is None or stored.generation != link.generation):
            adopted = {*state.topic_ids}
        names = state.topic_ids.keys() - mirrored - {*INTERNAL_TOPICS, AUDIT_TOPIC}
        others = sorted(name for name in names if not is_set_aside_name(name))
        system_topics = context.audit_topic, context.schemas_topic
        links = state.mirror_links.values()
        return cls(
            mirrored=sorted(mirrored),
            adopted=adopted & mirrored,
            others=others,
            served=[name for name in others if name not in system_topics],
            groups=groups,
            other_links=[
                other for other in links if other.name != link.name and not other.is_promoted
            ],
            has_promoted_topics=not is_reversal
            and any(
                copy.state is MirrorState.PROMOTED and LEFT_BEHIND_NOTE_KEY not in copy.notes
                for copy in state.topics_of_link(link.name)
            ),
        )

    def check_current(self, context: MirrorContext, link: MirrorLink) -> None:
        """Raise REQUEST_TIMED_OUT if the link was promoted or the other topics have changed since
        the scope was built. The caller's plan is then outdated, and must not be applied.
        """
        if (
            context.link(link.name).is_promoted
            or LinkTopicScope.of(context, link).others != self.others
        ):
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "the topics have just changed here")
