"""Turns a position that a user has typed, such as a time or `-100`, into offsets."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from ottla.core.text.positions import Position, check_offset
from ottla.tools.search.scan import Scan
from ottla.tools.search.topic_log import TopicLog


def offsets_at(
    log: TopicLog,
    position: Position,
    ranges: Mapping[int, range],
    on_window: Callable[[Scan], None] | None = None,
) -> dict[int, int]:
    """Return the offset of `position` in each partition, limited to the log's start and end.

    If `position` is a cursor that lacks a partition, that partition is new, and is read from its
    start. `-N` is the first of the last N records in `ranges`. Counting them reads the log, and
    calls `on_window` as a `Scan` does. Raises ConfigError if an offset is beyond the end of the
    logs and looks like a timestamp.
    """
    targets: Mapping[int, int | None]
    if position.cursor is not None:
        targets = {index: position.cursor.get(index, 0) for index in ranges}
    elif position.offset is not None:
        check_offset(position.offset, max((offsets.stop for offsets in ranges.values()), default=0))
        targets = dict.fromkeys(ranges, position.offset)
    elif position.shift is not None and position.is_from_end:
        scan = Scan(log, ranges, newest_first=True, on_window=on_window)
        scan.skip_newest(-position.shift)
        targets = scan.cursor
    elif position.shift is not None:
        targets = {index: offsets.start + position.shift for index, offsets in ranges.items()}
    elif position.moment is not None:
        targets = log.offsets_at_time([*ranges], position.moment.timestamp_ms)
    else:
        targets = dict.fromkeys(ranges, 0 if position.kind == "earliest" else None)
    # An open transaction ends the range at the last stable offset. A position beyond that offset is
    # still valid, so limit it to the high watermark instead.
    ends = {i: max(offsets.stop, log.high_watermarks[i]) for i, offsets in ranges.items()}
    return {
        index: ranges[index].stop
        if offset is None
        else min(max(offset, ranges[index].start), ends[index])
        for index, offset in targets.items()
    }


def needed_end(start: Position | None, until: Position | None, index: int, end: int) -> int:
    """Return the offset up to which a read from `start` to `until` needs a partition's records.

    `end` is the partition's high watermark. A time in `until` sets no limit, because a record with
    an earlier timestamp may be at any later offset.
    """
    if until is None or (start is not None and start.is_from_end):
        return end
    if until.cursor is not None:
        return min(end, until.cursor.get(index, 0))
    return end if until.offset is None else min(end, until.offset)
