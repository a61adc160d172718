"""Stores the progress of a promotion or failover, so that any broker can continue it.

The table shows what a new runner does with a topic in each stored state.

state        note of the topic     meaning                        a new runner
promoting    none                  a promotion's last check       lets it mirror again
promoting    without end offsets   a failover has stopped it      stores the ends
promoting    with end offsets      ABORT markers may follow them  aborts, and opens it
promoted     with end offsets      it accepts writes              watches the source
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from broker.mirror.syncing.link_notes import encode_differences
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState
from controller.metadata.state import ClusterState
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.text.typed_json import as_json, from_json
from ottla.protocol.calls.mirror import Difference
from ottla.protocol.calls.mirror_switch import PromotedTopic
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext

PROMOTION_NOTE_KEY: Final = "promotion"
_DIFFERENCES_NOTE_KEY: Final = "failover.differences"
_DIFFERENCES_LENGTH_MAX: Final = 128 << 10
METADATA_CATCH_UP_MS: Final = 10_000
"""The longest wait for this broker's metadata to catch up with the controller."""


class SwitchRefused(Exception):
    """A switch is refused. The arguments are the obstacles, as sentences for the operator."""


def refuse_if_obstacles(obstacles: Iterable[str]) -> None:
    """Raise SwitchRefused if there are any obstacles."""
    if sentences := [*obstacles]:
        raise SwitchRefused(*sentences)


def select_topics(
    state: ClusterState, link_name: str, names: Collection[str] = ()
) -> dict[str, MirroredTopic]:
    """Return the named topics of a link, or all if `names` is empty, sorted by name.

    Raises INVALID_REQUEST if the link lacks one of them.
    """
    topics = {state.topics[topic.topic_id].name: topic for topic in state.topics_of_link(link_name)}
    for name in names:
        if name not in topics:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"the mirror '{link_name}' has no topic '{shown(name)}': 'ottla mirror status "
                f"{link_name}' shows its topics",
            )
    return {name: topics[name] for name in sorted(names or topics)}


def topics_in_state(
    topics: Mapping[str, MirroredTopic], *states: MirrorState
) -> dict[str, MirroredTopic]:
    return {name: topic for name, topic in topics.items() if topic.state in states}


def stop_cause(topic: MirroredTopic) -> str:
    """Return why the topic is stopped, without the advice that follows, which does not fit a
    switch.
    """
    return topic.reason.partition(". ")[0]


def with_promotion_note(
    topic: MirroredTopic, state: MirrorState, note: PromotedTopic
) -> MirroredTopic:
    text = json.dumps(note, default=as_json, separators=(",", ":"))
    return replace(topic, state=state, reason="", notes={**topic.notes, PROMOTION_NOTE_KEY: text})


def read_promotion_note(topic: MirroredTopic) -> PromotedTopic:
    return from_json(PromotedTopic, json.loads(topic.notes[PROMOTION_NOTE_KEY]))


def promoted_topics(topics: Mapping[str, MirroredTopic]) -> tuple[PromotedTopic, ...]:
    """Return the promotion notes of the topics that are promoted."""
    opened = topics_in_state(topics, MirrorState.PROMOTED).values()
    return tuple(
        read_promotion_note(topic) for topic in paced(opened) if PROMOTION_NOTE_KEY in topic.notes
    )


def link_marked_promoted(link: MirrorLink, differences: Sequence[Difference] = ()) -> MirrorLink:
    """Return the link marked as promoted, with as many `differences` as fit into its note.

    A repeated failover command can then report the same differences.
    """
    notes = {
        **link.notes,
        _DIFFERENCES_NOTE_KEY: encode_differences(differences, _DIFFERENCES_LENGTH_MAX),
    }
    return replace(link, is_promoted=True, notes=notes)


def differences_at_failover(link: MirrorLink) -> tuple[Difference, ...]:
    """Return the differences that `link_marked_promoted` has stored in the link."""
    text = link.notes.get(_DIFFERENCES_NOTE_KEY, "[]") if link.is_promoted else "[]"
    return from_json(tuple[Difference, ...], json.loads(text))


async def store_switch_state(
    context: MirrorContext,
    topics: Iterable[MirroredTopic],
    *,
    link: MirrorLink | None = None,
    leader_epoch_min: int = 0,
    retained: Sequence[Uuid] = (),
) -> None:
    """Compare and set the topics and the link, and wait until this broker's metadata has the
    change.

    Unlike `MirrorAdmin`, it waits even if this broker is slow. After a concurrent change the error
    is retriable, so that the client repeats its call.
    """
    changed = [*paced(topics)]
    if not changed and link is None:
        return
    try:
        await context.admin.change_topics(changed, leader_epoch_min, link=link, retained=retained)
    except ProtocolError as error:
        if error.code is ErrorCode.INVALID_UPDATE_VERSION:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, error.message) from error
        raise
    await context.controller.catch_up.wait(METADATA_CATCH_UP_MS)
