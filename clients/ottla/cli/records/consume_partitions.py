"""`ottla consume` without a group: prints the selected stored records, then follows the topic."""

from __future__ import annotations

import signal
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING

import typer

from ottla.cli.records.consume_session import Session, new_consumer, on_interrupt, polls
from ottla.cli.terminal.output import flush, note
from ottla.core.errors import ConfigError
from ottla.core.text.positions import Position

if TYPE_CHECKING:
    from ottla.client.consumer import Start


def consume_stored(
    session: Session,
    indexes: list[int],
    start: Position | None,
    until: Position | None,
    offset: int | None,
    last: int | None,
    *,
    follows: bool,
) -> dict[int, int]:
    """Print stored records, and return the offsets at which new records begin."""
    from ottla.cli.records.stored_records import StoredRecords
    from ottla.client.model import ISOLATION_LEVELS
    from ottla.tools.search import TopicLog

    if (
        start
        and until
        and start.moment
        and until.moment
        and start.moment.timestamp_ms > until.moment.timestamp_ms
    ):
        raise typer.BadParameter("it is earlier than --from", param_hint="--until")
    log = TopicLog(session.cluster, session.topic, isolation=ISOLATION_LEVELS[session.isolation])
    ranges = log.ranges(indexes)
    if offset is not None:
        (whole,) = ranges.values()
        if not whole.start <= offset <= whole.stop + sum(log.held_back.values()):
            raise ConfigError(
                f"partition {indexes[0]} of topic '{session.topic}' has no offset {offset}; it "
                f"begins at {whole.start} and ends before {whole.stop}"
            )
        start = Position("offset", offset=offset)
    stored = StoredRecords(log, ranges, session.wanted, lambda: bool(session.interrupted))
    stored.narrow(start, until)
    if last is not None:
        with on_interrupt(signal.default_int_handler):  # nothing is printed yet
            stored.keep_last(last)
    for records in stored.read(session.left):
        for record in records:
            session.show(record)
        flush()
    if not follows and not session.interrupted and session.left != 0:
        if log.held_back:
            note(
                f"An open transaction hides {sum(log.held_back.values()):,} later offsets; "
                "--isolation read_uncommitted reads them."
            )
        if session.wanted is not None and session.wanted.too_large:
            note(f"{session.wanted.too_large:,} values were too large to compare their fields.")
        if session.wanted is not None and not session.show.count:
            note("No record matches.")
    return {index: one.stop for index, one in ranges.items()}


def follow_from(session: Session, indexes: list[int], *, from_beginning: bool) -> None:
    from ottla.client.model import OffsetSpec

    if from_beginning:
        follow_offsets(session, dict.fromkeys(indexes, OffsetSpec.EARLIEST), "earliest")
        return
    if sys.stderr.isatty():
        note("Waiting for new records; --last 10 or --to-end prints stored ones. Ctrl-C ends.")
    follow_offsets(session, dict.fromkeys(indexes, OffsetSpec.LATEST), "latest")


def follow_offsets(session: Session, starts: Mapping[int, int], reset: Start | None) -> None:
    with new_consumer(session, None, reset) as consumer:
        consumer.assign({(session.topic, index): int(start) for index, start in starts.items()})
        for records in polls(session, consumer.poll):
            for record in records:
                if session.wanted is None or session.wanted.matches(record):
                    session.show(record)
            flush()
            if session.wanted is not None:
                session.show.warn(session.wanted.decoder.warning)
