"""`ottla consume --latest-per-key`: prints the latest value of each key, without deleted keys.

All topics are read before the first record is printed, so a failed read prints no partial state.
"""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Mapping
from contextlib import closing
from typing import Final

from ottla.cli.records.consume_partitions import note_too_large_values, partitions_of
from ottla.cli.records.consume_session import Session, on_interrupt, wait_for_transactions
from ottla.cli.terminal.output import flush, note
lazy from ottla.client.consuming.open_transactions import high_watermarks
lazy from ottla.client.model import ISOLATION_LEVELS
lazy from ottla.tools.search import Scan, TopicLog
lazy from ottla.tools.search.latest_records import LatestRecords

_RECORDS_PER_STEP: Final = 10_000
_PROGRESS_SECONDS: Final = 3.0


def consume_latest(session: Session, partition: int | None) -> None:
    """Print the latest value of each key. Ctrl-C raises KeyboardInterrupt."""
    indexes = {topic: partitions_of(session, topic, partition) for topic in session.topics.names}
    partitions = [(topic, index) for topic in indexes for index in indexes[topic]]
    wait_for_transactions(session, high_watermarks(session.cluster, partitions))
    with closing(LatestRecords()) as latest:
        try:
            with on_interrupt(signal.default_int_handler):
                if session.interrupted:
                    raise KeyboardInterrupt
                for topic in indexes:
                    _read_topic(session, topic, indexes[topic], latest)
                _print_values(session, latest)
        except KeyboardInterrupt:
            outcome = "the output lacks keys" if session.show.count else "nothing was printed"
            note(f"Stopped before the end; {outcome}.")
            raise
        _note_skipped_records(latest)
    note_too_large_values(session)


def _read_topic(session: Session, topic: str, indexes: list[int], latest: LatestRecords) -> None:
    log = TopicLog(session.cluster, topic, isolation=ISOLATION_LEVELS[session.isolation])
    ranges = log.ranges(indexes)
    _read_ranges(log, ranges, latest)
    # During a long read, compaction may remove an unread record in favour of one beyond the range.
    # The key would be missing, so also read the records that have arrived meanwhile.
    arrived = {}
    for index, offsets in log.ranges(indexes).items():
        latest.forget_before(topic, index, offsets.start)
        arrived[index] = range(max(offsets.start, ranges[index].stop), offsets.stop)
    _read_ranges(log, arrived, latest)


def _read_ranges(log: TopicLog, ranges: Mapping[int, range], latest: LatestRecords) -> None:
    """Add the records of the ranges to `latest`, and report the progress on a terminal."""
    scan, shown_at = Scan(log, ranges), time.monotonic()
    while not scan.is_done:
        latest.add(scan.step(_RECORDS_PER_STEP))
        if sys.stderr.isatty() and time.monotonic() - shown_at >= _PROGRESS_SECONDS:
            shown_at = time.monotonic()
            note(f"Read {scan.searched:,} of {scan.searched + scan.left:,} offsets of {log.topic}.")


def _print_values(session: Session, latest: LatestRecords) -> None:
    """Print the latest values that match. Filtering any earlier would bring older values back."""
    for topic in session.topics.names:
        wanted = session.wanted(topic)
        for record in latest.values(topic):
            if session.left == 0:
                break
            if wanted is None or wanted.matches(record):
                session.show(record)
    flush()


def _note_skipped_records(latest: LatestRecords) -> None:
    if latest.keyless_count:
        note(f"warning: records without a key are left out: {latest.keyless_count:,}")
    if (hidden := latest.first_hidden) is not None:
        note(
            "warning: some keys are in several partitions, so the newest timestamp decided. Values "
            f"left out: {latest.hidden_count:,}, such as offset {hidden.offset} in partition "
            f"{hidden.partition} of topic '{hidden.topic}'. --partition shows a partition's own "
            "values"
        )
