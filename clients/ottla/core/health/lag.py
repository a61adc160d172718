"""The lag of a consumer group in a partition: one rule for commands, pages and metrics. Pure.

The lag is the number of offsets from the group's position to the end of the log, without the log's
gaps (gaps.py). If that distance is at most `EXACT_OFFSETS`, transaction markers and aborted records
are subtracted, since no consumer processes them. This module calls them *skipped* offsets. A group
that has read every record therefore has the lag 0. A larger lag includes them, because a client
would have to read the whole backlog to find them.
"""

from __future__ import annotations

from typing import Final, Protocol

from ottla.core.health.gaps import Gaps, count_offsets

EXACT_OFFSETS: Final = 1_000
"""The largest lag (inclusive) in which markers and aborted records do not count."""
LONG_WAIT_MS: Final = 15 * 60_000
"""If a record is unread for this long, its group may have stopped."""
_REMEMBERED_OFFSETS_MIN: Final = 4 * EXACT_OFFSETS
"""The minimum number of recent offsets that `SkippedOffsets` remembers.

The lag is therefore still exact if the high watermark is up to `_REMEMBERED_OFFSETS_MIN -
EXACT_OFFSETS` below the log end.
"""


def lag_of(
    committed_offset: int,
    log_start_offset: int,
    log_end_offset: int,
    skipped: int = 0,
    gaps: Gaps = (),
) -> int:
    """Return the lag, which is never negative.

    `skipped` is `SkippedOffsets.before(log_end_offset, gaps)`. The committed offset may be outside
    the log, if records or the whole topic were deleted. The position is then the nearest offset in
    the log. Offsets whose records compaction has removed are included in the lag.
    """
    offsets = count_offsets(max(committed_offset, log_start_offset), log_end_offset, gaps)
    if offsets > EXACT_OFFSETS:
        return offsets
    # The shift keeps only the bits of the offsets from the group's position on.
    return offsets - (skipped >> (EXACT_OFFSETS - offsets)).bit_count()


def age_text(age_ms: int) -> str:
    """Format an age as '12 s', '4 min', '3 h' or '2 d'. A record from the future has the age 0."""
    seconds = max(0, age_ms) // 1_000
    for unit, length in (("d", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{seconds} s"


class Batch(Protocol):
    """The part of `ottla.record.batch.BatchHeader` that this module uses."""

    base_offset: int
    producer_id: int

    @property
    def next_offset(self) -> int: ...

    @property
    def is_transactional(self) -> bool: ...

    @property
    def is_control(self) -> bool: ...


class SkippedOffsets:
    """The recent offsets of a log that hold a marker or an aborted record.

    A broker calls `note` for each batch that it appends, and a client for each batch that it
    fetches. A set of offsets is an integer whose bit n stands for the offset `_base + n`, so it
    takes at most 1 kB.
    """

    __slots__ = ("_base", "_open_transactions", "_skipped")

    def __init__(self) -> None:
        self._base = 0
        self._skipped = 0
        self._open_transactions: dict[int, int] = {}
        """The offsets of each producer's open transaction."""

    def note(self, header: Batch, *, is_abort: bool) -> None:
        """Record the next batch of the log. Batches outside transactions may be omitted."""
        is_control = header.is_control
        if not (is_control or header.is_transactional):
            return
        end = header.next_offset
        # Slide the window forward, and forget the oldest offsets.
        if end - self._base > 2 * _REMEMBERED_OFFSETS_MIN:
            shift = end - _REMEMBERED_OFFSETS_MIN - self._base
            self._base += shift
            self._skipped >>= shift
            self._open_transactions = {
                producer_id: remaining_bits
                for producer_id, bits in self._open_transactions.items()
                if (remaining_bits := bits >> shift)
            }
        start = header.base_offset if header.base_offset > self._base else self._base
        bits = ((1 << (end - start)) - 1) << (start - self._base) if start < end else 0
        if is_control:
            transaction_bits = self._open_transactions.pop(header.producer_id, 0)
            self._skipped |= bits | transaction_bits if is_abort else bits
        else:
            self._open_transactions[header.producer_id] = (
                self._open_transactions.get(header.producer_id, 0) | bits
            )

    def truncate_to(self, offset: int) -> None:
        """Forget the offsets from `offset` on."""
        kept_mask = self._mask_below(min(offset, self._base + 2 * _REMEMBERED_OFFSETS_MIN))
        self._skipped &= kept_mask
        self._open_transactions = {
            producer_id: bits & kept_mask
            for producer_id, bits in self._open_transactions.items()
            if bits & kept_mask
        }
        self._base = min(self._base, offset)

    def before(self, end_offset: int, gaps: Gaps = ()) -> int:
        """Return the skipped offsets among the last EXACT_OFFSETS below `end_offset`, as bits.

        The highest bit stands for the last offset. The offsets of `gaps` have no bits.
        """
        bits = self._bits_below(end_offset)
        for gap in reversed(gaps):
            later_count = count_offsets(gap.start, end_offset, gaps)
            if gap.start < end_offset and later_count < EXACT_OFFSETS:
                earlier_count = EXACT_OFFSETS - later_count
                later_bits = bits >> earlier_count << earlier_count
                bits = later_bits | self._bits_below(gap.start) >> later_count
        return bits

    def _bits_below(self, end_offset: int) -> int:
        shift = end_offset - EXACT_OFFSETS - self._base
        if not self._skipped or shift <= -EXACT_OFFSETS:
            return 0
        bits = self._skipped >> shift if shift >= 0 else self._skipped << -shift
        return bits & ((1 << EXACT_OFFSETS) - 1)

    def __contains__(self, offset: int) -> bool:
        return offset >= self._base and bool(self._skipped >> (offset - self._base) & 1)

    def _mask_below(self, offset: int) -> int:
        """Return the set of all offsets from `_base` up to `offset` (exclusive), as bits."""
        return (1 << max(0, offset - self._base)) - 1
