"""Reads the decompressed records of a batch, with the quick loop for as long as they are usual.

The general parsers of ottla.record take over at any doubt. So they alone decide what is an error,
and they handle the numbers that do not fit the compiled loop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from ottla.record.batch import BatchHeader
from ottla.record.compression import Buffer
from ottla.record.spans import RecordSpan, iter_spans
from ottla.record.walk import NO_TIMESTAMP, Walk, walk_records
from storage.loops import loops

_DELTA_LIMIT: Final = loops.DELTA_LIMIT
_BASE_TIMESTAMP_MAX: Final = 2**63 - 1 - _DELTA_LIMIT
"""Up to this base timestamp, every timestamp that the loop reads fits 64 bits."""
_COPIED_BYTES_MAX: Final = 0 if loops.IS_COMPILED else 1 << 20
"""The largest data that is copied to `bytes`, which the interpreter indexes faster than a view. A
larger copy would delay the event loop.
"""
_COMPILED_RECORDS_PER_STEP: Final = 32
"""The compiled loop reads about this many records in a microsecond, which is a step of a `Pace`."""


def check_records(data: Buffer, header: BatchHeader, on_step: Callable[[int], None]) -> Walk:
    """Check and summarize a producer's records, with the results and errors of `walk_records`."""
    size, count, base = len(data), header.record_count, header.base_timestamp
    if size <= _COPIED_BYTES_MAX:
        data = bytes(data)
    records_per_step = _COMPILED_RECORDS_PER_STEP if loops.IS_COMPILED else 1
    end, skipped, lowest_delta, highest_delta, without_key = loops.skip_records(
        data,
        count,
        NO_TIMESTAMP - base,
        _DELTA_LIMIT,
        lambda records: on_step(records // records_per_step),
    )
    if skipped != count or end != size or abs(base) > _BASE_TIMESTAMP_MAX:
        return walk_records(data, header, on_step)
    if lowest_delta > highest_delta:
        return Walk(NO_TIMESTAMP, NO_TIMESTAMP, without_key)
    return Walk(base + lowest_delta, base + highest_delta, without_key)


def iter_spans_from_time(
    data: Buffer, header: BatchHeader, timestamp: int, on_step: Callable[[int], None]
) -> Iterator[RecordSpan]:
    """Like `iter_spans`, but leave out some or all of the first records before `timestamp`."""
    if len(data) <= _COPIED_BYTES_MAX:
        data = bytes(data)
    stop_delta = max(-_DELTA_LIMIT, min(timestamp - header.base_timestamp, _DELTA_LIMIT))
    count = max(0, min(header.record_count, header.last_offset_delta + 1))
    position, skipped, *_ = loops.skip_records(data, count, _DELTA_LIMIT, stop_delta, on_step)
    return iter_spans(data, header, position=position, skipped=skipped)
