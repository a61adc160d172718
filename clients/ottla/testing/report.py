"""Describes what happened in a test cluster during one test: the last records, the lag of each
group, and the warnings in the nodes' logs.

The text appears in a WaitTimeoutError, and in pytest's report of a failed test. The parameter
`began` is always the snapshot of the end offsets at the start of the test.

`access` is the client that the test helpers use, and `access.control` is the channel to the nodes.
"""

from __future__ import annotations

import contextlib
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from ottla.client.consuming.offsets import TopicPartition
from ottla.client.model import IDLE_GROUP_STATES, OffsetSpec
from ottla.core.errors import OttlaError
from ottla.testing.access import HelperClient
from ottla.testing.groups import backlog, describe_group
from ottla.testing.isolation import EndOffsetSnapshot
from ottla.testing.records import list_records
from ottla.testing.waiting import NotYet, describe_error

TOPICS_MAX: Final = 10
GROUPS_MAX: Final = 50
WARNINGS_MAX: Final = 10
"""The most warnings that are shown for each node."""
_LAST_OFFSETS_TO_READ: Final = 50
"""How many offsets are read from the end of each partition."""
_LOG_BYTES_MAX: Final = 1 << 20
_WARNING_LINE_PATTERN: Final = re.compile(
    r'\S+ (WARNING|ERROR|CRITICAL) |.*"level": ?"(WARN|ERROR|CRIT)', re.I
)


def describe_activity(
    access: HelperClient, began: EndOffsetSnapshot, first_topic: str | None = None
) -> Iterator[str]:
    """Yield lines with the last records of each topic, and with the lag of each group."""
    if not access.control.unpaused_nodes():
        return
    try:
        yield from _describe_records(access, began.written_since(access.control), first_topic)
        yield from _describe_emptied_topics(access, began)
        yield from _describe_groups(access, began.offsets(access.control))
    except (OttlaError, NotYet) as error:
        yield f"The cluster cannot report more: {describe_error(error)}"


def log_size(file: Path) -> int:
    return file.stat().st_size if file.exists() else 0


def logged_warnings(file: Path, start: int) -> list[str]:
    """Return the last warnings and errors after byte `start` of a node's log."""
    text = ""
    with contextlib.suppress(OSError), file.open("rb") as log:
        size = log_size(file)
        is_rotated = size < start
        log.seek(max(0 if is_rotated else start, size - _LOG_BYTES_MAX))
        text = log.read(_LOG_BYTES_MAX).decode(errors="replace")
    lines = [line for line in text.splitlines() if _WARNING_LINE_PATTERN.match(line)]
    return [line if line.isprintable() else repr(line) for line in lines[-WARNINGS_MAX:]]


def _describe_records(
    access: HelperClient, written: Mapping[TopicPartition, range], first_topic: str | None
) -> Iterator[str]:
    topics = sorted({topic for topic, _ in written}, key=lambda name: (name != first_topic, name))
    if not topics:
        yield "No topic has received a record in this test."
    for topic in topics[:TOPICS_MAX]:
        partitions = [key for key in access.partitions([topic]) if key in written]
        ends = access.last_stable_offsets(partitions)
        tails = {
            key: range(written[key].start, end)[-_LAST_OFFSETS_TO_READ:]
            for key, end in ends.items()
        }
        yield f"The last records of topic {topic!r} in this test:"
        yield from list_records(access.decode(access.read(tails)))
        if any(end < written[key].stop for key, end in ends.items()):
            yield "  (an open transaction hides further records)"
    if len(topics) > TOPICS_MAX:
        yield f"{len(topics) - TOPICS_MAX} more topics have received records."


def _describe_emptied_topics(access: HelperClient, began: EndOffsetSnapshot) -> Iterator[str]:
    test_start_offsets = {
        key: offset for key, offset in began.offsets(access.control).items() if offset
    }
    starts = access.list_offsets(dict.fromkeys(test_start_offsets, OffsetSpec.EARLIEST))
    topics = sorted(
        {key[0] for key, start in starts.items() if start.offset == test_start_offsets[key]}
    )
    if topics:
        yield (
            f"Earlier tests left {', '.join(map(repr, topics[:TOPICS_MAX]))} empty, but not at "
            "offset 0. To begin there, close all consumers after each test, or use "
            "ottla_clean_cluster."
        )


def _describe_groups(access: HelperClient, starts: Mapping[TopicPartition, int]) -> Iterator[str]:
    groups = sorted(access.list_groups(), key=lambda listing: listing.state in IDLE_GROUP_STATES)
    if not groups:
        yield "The cluster has no consumer group."
    for listing in groups[:GROUPS_MAX]:
        group = describe_group(access, listing.group_id)
        lags: Counter[str] = Counter()
        for (topic, index), offsets in backlog(access, group, starts).items():
            tail = offsets[-_LAST_OFFSETS_TO_READ:]
            unreadable_count = len(tail) - len(list(access.read({(topic, index): tail})))
            lags[topic] += len(offsets) - unreadable_count
        lag = ", ".join(f"lag {count} on {topic!r}" for topic, count in sorted(lags.items()))
        members = "1 member" if len(group.members) == 1 else f"{len(group.members)} members"
        yield f"Group {group.group_id!r}: {group.state}, {members}, {lag or 'no partitions'}"
    if len(groups) > GROUPS_MAX:
        yield f"The cluster has {len(groups) - GROUPS_MAX} more groups."
