"""Compares a broker's responses with what was acknowledged before their requests began."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ottla.core.errors import ErrorCode

if TYPE_CHECKING:
    from tests.simulation.responses.moment import Moment
    from tests.simulation.world import World


class ResponseChecker:
    """An error that makes a client retry is always right, and is not counted."""

    def __init__(self, world: World) -> None:
        self._world = world

    def check_end_offset(self, moment: Moment, code: int, offset: int) -> None:
        if not code:
            end = moment.acknowledged_end
            wrong = offset < end and f"reports the end offset {offset}, but {end} was acknowledged"
            self._judge("ListOffsets", moment, wrong, moment.excuse_as_leader())

    def check_fetch(self, moment: Moment, code: int) -> None:
        """The fetch offset is the acknowledged end."""
        if code in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE):
            end = moment.acknowledged_end
            is_wrong = bool(code) and end >= moment.truth.deleted_to
            wrong = is_wrong and f"calls the acknowledged end offset {end} out of range"
            self._judge("Fetch", moment, wrong, moment.excuse_as_leader())

    def check_acknowledgement(self, moment: Moment, base_offset: int, crc: int) -> None:
        """The broker has acknowledged a batch with acks=1."""
        epochs = [
            epoch
            for epoch in moment.truth.leaders
            if (batch := moment.truth.written.get((epoch, base_offset))) and batch.crc == crc
        ]
        successor = moment.successor(max(epochs)) if epochs else None
        wrong = successor is not None and (
            f"acknowledges offset {base_offset} with acks=1 in leader epoch {max(epochs)}, "
            f"but {successor.host.name} had begun to lead"
        )
        self._judge("acks=1", moment, wrong, moment.excuse_as_leader(is_write=True))

    def check_committed_offset(self, moment: Moment, offset: int, newer: int | None) -> None:
        """`newer` is an acknowledged commit that had replaced the reported offset."""
        wrong = newer is not None and f"reports the offset {offset}, but {newer} was committed"
        self._judge("OffsetFetch", moment, wrong, moment.excuse_as_leader())

    def check_topic(self, moment: Moment, code: int) -> None:
        """The creation of the topic was acknowledged."""
        if code in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            wrong = bool(code) and "denies that the topic exists"
            self._judge("Metadata", moment, wrong, moment.excuse_for_absence())

    def _judge(self, api: str, moment: Moment, wrong: str | bool, excuse: str | None) -> None:
        if not moment.topic_exists:
            return
        world = self._world
        world.counts[f"responses checked: {api}"] += 1
        if not wrong:
            return
        text = f"{moment.truth.name}: {moment.node.host.name} {wrong}"
        if excuse is None:
            world.ledger.fail(text)
        else:
            world.counts[f"excused: {excuse}"] += 1
            world.note("prober", "%s; excused: %s", text, excuse)
