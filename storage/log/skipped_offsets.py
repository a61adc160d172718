"""Finds the transaction markers and aborted records near the end of a log, when the log opens.

Consumers skip these offsets and never receive them. The broker subtracts them from a group's lag,
which would otherwise stay above zero for a group that has read everything.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

from ottla.core.errors import DecodeError
from ottla.core.health.gaps import Gaps, shift_offset
from ottla.core.health.lag import SkippedOffsets
from ottla.record.batch import HEADER_SIZE, read_header
from storage.producers.markers import is_abort
from storage.producers.replayer import marker_at
from storage.producers.state import ProducerState
from storage.segments.checked_batches import TRANSACTION_MARKER_BYTES, Damage
from storage.segments.locating import locate_batch
from storage.segments.scan import SMALL_READ_BYTES
from storage.segments.segment import Segment

TAIL_OFFSETS_TO_SCAN: Final = 100
"""How many of the last offsets are read. More would delay the start of a large broker by seconds.
"""


def load_marker_and_aborted_offsets(
    segments: Sequence[Segment], producers: ProducerState, gaps: Gaps
) -> SkippedOffsets:
    """Return the markers and aborted records among the last offsets of a log.

    Damage and disk errors are ignored here, since the log's readers report them.
    """
    skipped = SkippedOffsets()
    with contextlib.suppress(DecodeError, OSError):
        last = next((segment for segment in reversed(segments) if segment.size), segments[-1])
        first_offset = shift_offset(segments[-1].next_offset, -TAIL_OFFSETS_TO_SCAN, gaps)
        # The last batch before a gap may be a marker, even if all producers have expired.
        if (gaps and gaps[-1].stop > first_offset) or _has_transactions(last, producers):
            for segment in segments:
                if segment.size and segment.next_offset > first_offset:
                    _note_segment(skipped, segment, max(first_offset, segment.base_offset))
                    segment.close_files_until_needed()
    return skipped


def _has_transactions(active: Segment, producers: ProducerState) -> bool:
    """Whether the log appears to have transactions, judged by its producers or its last batch."""
    for _, producer in producers.items():
        if producer.coordinator_epoch >= 0 or producer.transaction_first_offset is not None:
            return True
    if len(producers) or active.size < TRANSACTION_MARKER_BYTES:
        return False
    # The producer state is empty, perhaps because the producers of an idle log have expired. Check
    # whether the last batch is a transaction marker.
    header = read_header(active.file.pread(HEADER_SIZE, active.size - TRANSACTION_MARKER_BYTES))
    return header.is_control and header.next_offset == active.next_offset


def _note_segment(skipped: SkippedOffsets, segment: Segment, offset: int) -> None:
    """Pass the segment's intact batches from `offset` on to `skipped`."""
    batches = segment.batches(SMALL_READ_BYTES)
    start, first = locate_batch(segment, offset)
    for position, header in batches.walk(start, first.base_offset):
        if isinstance(header, Damage):
            continue
        marker = marker_at(batches, position, header) if header.is_control else None
        skipped.note(header, is_abort=is_abort(marker))
