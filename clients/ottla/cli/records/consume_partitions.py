"""`ottla consume` without a group, in which the command assigns the partitions itself.

It first prints the selected *stored* records, which already exist when the command starts. It may
then *follow* the topics, which means printing new records as they arrive.
"""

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
    from ottla.client.connections.leaders import TopicPartition
    from ottla.client.consumer import Start


def consume_stored(
    session: Session,
    topic: str,
    indexes: list[int],
    start: Position | None,
    until: Position | None,
    offset: int | None,
    last: int | None,
    *,
    follows: bool,
) -> dict[TopicPartition, int]:
    """Print the selected stored records of a topic, and return each partition's end offset.

    `indexes` are the partitions to read. `start`, `until`, `offset` and `last` are the values of
    --from, --until, --offset and --last. `follows` is true if the caller goes on to print new
    records, starting at the returned offsets.

    `session.left` is how many records may still be printed. `log.held_back` counts the offsets of
    each partition that an open transaction hides.
    """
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
    log = TopicLog(session.cluster, topic, isolation=ISOLATION_LEVELS[session.isolation])
    ranges = log.ranges(indexes)
    if offset is not None:
        (offset_range,) = ranges.values()
        if not offset_range.start <= offset <= offset_range.stop + sum(log.held_back.values()):
            raise ConfigError(
                f"partition {indexes[0]} of topic '{topic}' has no offset {offset}; it "
                f"begins at {offset_range.start} and ends before {offset_range.stop}"
            )
        start = Position("offset", offset=offset)
    if start is not None and start.cursor is not None:
        for problem in log.missing_offsets(start.cursor, ranges).values():
            note(f"warning: {problem}")
    record_filter = session.wanted(topic)
    stored = StoredRecords(log, ranges, record_filter, lambda: bool(session.interrupted))
    stored.narrow(start, until)
    if last is not None:
        # Nothing has been printed yet, so Ctrl-C may interrupt this search at once.
        with on_interrupt(signal.default_int_handler):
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
        if record_filter is not None and record_filter.too_large:
            note(f"{record_filter.too_large:,} values were too large to compare their fields.")
    if session.interrupted and len(session.topics.names) > 1:
        note(f"The command was reading topic {topic}.")
    return {(topic, index): offsets.stop for index, offsets in ranges.items()}


def partitions_of(session: Session, topic: str, partition: int | None) -> list[int]:
    """Return all partitions of the topic, or only `partition` if the topic has it."""
    indexes = range(len(session.cluster.topic(topic, wait_ms=0).partitions))
    return [index for index in indexes if partition in (None, index)]


def follow_from(session: Session, partition: int | None, *, from_beginning: bool) -> None:
    """Print records as they arrive, starting at the beginning or the end of each partition."""
    from ottla.client.model import OffsetSpec

    if not from_beginning and sys.stderr.isatty():
        note("Waiting for new records; --last 10 or --to-end prints stored ones. Ctrl-C ends.")
    start = OffsetSpec.EARLIEST if from_beginning else OffsetSpec.LATEST
    starts = start_offsets(session, partition, start)
    follow_offsets(session, partition, starts, "earliest")


def start_offsets(session: Session, partition: int | None, start: int) -> dict[TopicPartition, int]:
    return {
        (topic, index): int(start)
        for topic in session.topics.names
        for index in partitions_of(session, topic, partition)
    }


def follow_offsets(
    session: Session,
    partition: int | None,
    starts: Mapping[TopicPartition, int],
    reset: Start | None,
) -> None:
    """Print the records from `starts` on, until the command ends.

    If a topic begins to match a --pattern later, it has just been created, so it is read from its
    first record.
    """
    from ottla.client.model import OffsetSpec

    with new_consumer(session, None, reset) as consumer:
        consumer.assign(starts)
        for records in polls(session, consumer.poll):
            for record in records:
                record_filter = session.wanted(record.topic)
                if record_filter is None or record_filter.matches(record):
                    session.show(record)
                if record_filter is not None:
                    session.show.warn(record_filter.decoder.warning)
            flush()
            if session.topics.refresh():
                known_offsets = {**starts, **consumer.positions()}
                earliest = start_offsets(session, partition, OffsetSpec.EARLIEST)
                starts = {key: known_offsets.get(key, first) for key, first in earliest.items()}
                consumer.assign(starts)
