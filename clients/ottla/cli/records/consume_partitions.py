"""`ottla consume` without a group, in which the command assigns the partitions itself.

It first prints the selected *stored* records, which already exist when the command starts. It may
then *follow* the topics, which means printing new records as they arrive.
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Mapping
from dataclasses import dataclass

from ottla.cli.records.consume_session import (
    Session,
    new_consumer,
    on_interrupt,
    polls,
    wait_for_transactions,
)
from ottla.cli.terminal.output import flush, note
from ottla.core.errors import ConfigError
from ottla.core.text.positions import Position
lazy from ottla.cli.records.stored_records import StoredRecords
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.consumer import Start
lazy from ottla.client.consuming.open_transactions import (
    describe_hidden,
    hidden_offsets,
    high_watermarks,
)
lazy from ottla.client.model import ISOLATION_LEVELS, OffsetSpec
lazy from ottla.tools.search import TopicLog
lazy from ottla.tools.search.offsets import needed_end


@dataclass(frozen=True, slots=True)
class RangeOptions:
    """The values of --partition, --from, --until, --offset and --last."""

    partition: int | None
    start: Position | None
    until: Position | None
    offset: int | None
    last: int | None

    @property
    def counts_from_end(self) -> bool:
        """Whether the selected records depend on where the partitions end."""
        return self.last is not None or any(
            position is not None and position.is_from_end for position in (self.start, self.until)
        )


def consume_to_end(session: Session, options: RangeOptions) -> None:
    """Print the selected records below the high watermarks that the topics have now.

    The command waits for open transactions before it prints anything, so that a failed copy leaves
    no part behind. Ctrl-C raises KeyboardInterrupt, because the output is then incomplete.
    """
    partitions = [
        (topic, index)
        for topic in session.topics.names
        for index in partitions_of(session, topic, options.partition)
    ]
    ends = high_watermarks(session.cluster, partitions)
    needed_ends = {
        (topic, index): needed_end(options.start, options.until, index, end)
        for (topic, index), end in ends.items()
    }
    if _reaches_limit_before_transactions(session, options, needed_ends):
        _print_stored(session, options, None)
    else:
        wait_for_transactions(session, needed_ends)
        _print_stored(session, options, ends)
    if session.interrupted and session.left != 0:
        raise KeyboardInterrupt
    note_too_large_values(session)


def note_too_large_values(session: Session) -> None:
    filters = {session.wanted(topic) for topic in session.topics.names}
    too_large_count = sum(wanted.too_large for wanted in filters if wanted is not None)
    if too_large_count and session.left != 0:
        note(f"{too_large_count:,} values were too large to compare their fields.")


def consume_and_follow(session: Session, options: RangeOptions) -> None:
    """Print the selected stored records, and then new ones."""
    follow_offsets(session, options.partition, _print_stored(session, options, None), "earliest")


def _reaches_limit_before_transactions(
    session: Session, options: RangeOptions, ends: Mapping[TopicPartition, int]
) -> bool:
    """Return whether a transaction is open below `ends`, but --max-messages makes a wait needless.

    That is so if the first topic has enough records that can be read now.
    """
    if session.left is None or options.counts_from_end or not hidden_offsets(session.cluster, ends):
        return False
    stored = _select_stored(session, session.topics.names[0], options, None, warns=False)
    return stored.has_at_least(session.left)


def _print_stored(
    session: Session, options: RangeOptions, ends: Mapping[TopicPartition, int] | None
) -> dict[TopicPartition, int]:
    """Print the selected records below `ends`, or without `ends` those that can be read now.

    Returns the offsets at which the following records begin.
    """
    next_offsets: dict[TopicPartition, int] = {}
    for topic in session.topics.names:
        stored = _select_stored(session, topic, options, ends, warns=True)
        for records in stored.read(session.left):
            for record in records:
                session.show(record)
            flush()
        next_offsets |= {(topic, index): offset for index, offset in stored.next_offsets.items()}
        if session.interrupted and len(session.topics.names) > 1:
            note(f"The command was reading topic {topic}.")
        if session.interrupted or session.left == 0:
            break
    return next_offsets


def _select_stored(
    session: Session,
    topic: str,
    options: RangeOptions,
    ends: Mapping[TopicPartition, int] | None,
    *,
    warns: bool,
) -> StoredRecords:
    """Return the records of a topic that the options select, below `ends` if there are any."""
    log = TopicLog(session.cluster, topic, isolation=ISOLATION_LEVELS[session.isolation])
    indexes = partitions_of(session, topic, options.partition)
    ranges = log.ranges([i for i in indexes if ends is None or (topic, i) in ends])
    start = options.start
    if options.offset is not None:
        ((index, offsets),) = ranges.items()
        if not offsets.start <= options.offset <= log.high_watermarks[index]:
            raise ConfigError(
                f"partition {index} of topic '{topic}' has no offset {options.offset}; it "
                f"begins at {offsets.start} and ends before {log.high_watermarks[index]}"
            )
        start = Position("offset", offset=options.offset)
    if warns and start is not None and start.cursor is not None:
        for problem in log.missing_offsets(start.cursor, ranges).values():
            note(f"warning: {problem}")
    if warns and ends is None and options.counts_from_end and log.held_back:
        hidden = {(topic, i): range(ranges[i].stop, log.high_watermarks[i]) for i in log.held_back}
        note(
            f"warning: the last records may be missing, because {describe_hidden(hidden)}; "
            "--to-end waits for it, and --isolation read_uncommitted reads past it"
        )
    if ends is not None:
        ranges = {i: range(min(r.start, ends[topic, i]), ends[topic, i]) for i, r in ranges.items()}
    stored = StoredRecords(log, ranges, session.wanted(topic), lambda: bool(session.interrupted))
    # Nothing of this topic has been printed yet, so Ctrl-C may interrupt these searches at once.
    with on_interrupt(signal.default_int_handler):
        stored.narrow(start, options.until)
        if options.last is not None:
            stored.keep_last(options.last)
    return stored


def partitions_of(session: Session, topic: str, partition: int | None) -> list[int]:
    """Return all partitions of the topic, or only `partition` if the topic has it."""
    indexes = range(len(session.cluster.topic(topic, wait_ms=0).partitions))
    return [index for index in indexes if partition in (None, index)]


def follow_from(session: Session, partition: int | None, *, from_beginning: bool) -> None:
    """Print records as they arrive, starting at the beginning or the end of each partition."""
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
