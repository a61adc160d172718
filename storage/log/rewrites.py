"""Replaces a log's segments with other files, after a compaction, a repair or reclaiming.py.

All methods but `open_cleaned_segment` run on the event loop's thread.

The new files are first written with the ending `.cleaned`, and then renamed into place
(segments/swap.py). The segments that they replace are the *sources*. The renames run later, in the
log's write queue.
"""

from __future__ import annotations

import weakref
from collections.abc import Sequence
from functools import partial

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader
from storage import names
from storage.checkpoints.cache import Checkpoints
from storage.log.state import SharedLogState
from storage.manifest.deletions import CompactionProgress
from storage.segments.entries import ManifestSegmentEntry
from storage.segments.indexing import use_or_rebuild_indexes
from storage.segments.segment import BatchExpectations, Segment


class SegmentRewrites:
    """Swaps rewritten segments into one log, and tracks the offset that compaction has reached."""

    def __init__(self, log: SharedLogState, checkpoints: Checkpoints) -> None:
        self._log: SharedLogState = weakref.proxy(log)
        self._checkpoints = checkpoints
        self._repairs = 0
        self.is_running = False
        """Whether a compaction, a repair or reclaiming.py is writing `*.cleaned` files."""
        stored_offset = checkpoints.clean_offset(log.key) or 0
        self.clean_offset = min(
            max(stored_offset, log.segment_list.base_offsets[0]), log.log_end_offset
        )
        """Compaction has processed everything below this offset."""

    @property
    def count(self) -> int:
        """A counter that rises with every truncation and every repair."""
        return self._log.truncations + self._repairs

    # Compaction

    @property
    def compacted(self) -> CompactionProgress:
        """How far compaction has processed the log, and how far it has removed tombstones and
        markers.
        """
        return CompactionProgress(self.clean_offset, self._log.deletions.removed.end_offset)

    def note_clean_offset(self, offset: int) -> None:
        """Note that compaction has processed everything below `offset` (exclusive), and nothing
        above.
        """
        self.clean_offset = offset
        self._checkpoints.note_clean_offset(self._log.key, offset)

    def open_cleaned_segment(self, entry: ManifestSegmentEntry) -> Segment:
        """Open the segment that was written as `*.cleaned`, for `replace_segments`.

        Blocks. Raises KAFKA_STORAGE_ERROR if the disk fails.
        """
        log = self._log
        assert entry.content is not None
        cleaned = Segment(
            log.vfs,
            log.folder,
            entry.base_offset,
            size=entry.content.size,
            next_offset=entry.end_offset,
            ending=names.CLEANED_SUFFIX,
        )
        cleaned.sealed, cleaned.expected = (
            True,
            BatchExpectations(has_blocks=entry.content.has_blocks),
        )
        cleaned.checksums.expect(entry.content, entry.end_offset)
        cleaned.transactions.checksum = entry.transactions
        try:
            use_or_rebuild_indexes(cleaned, log.config.index_interval_bytes)
            cleaned.note_renamed()
        except (DecodeError, OSError) as error:
            log.health.raise_read_error(error)
        return cleaned

    def replace_segments(self, sources: Sequence[Segment], cleaned: Segment) -> bool:
        """Replace the sources with `cleaned`, whose files are renamed when the write queue runs.

        Returns False and changes nothing unless the sources are still consecutive sealed segments
        of this log. Raises KAFKA_STORAGE_ERROR if the disk fails. The next start then completes the
        swap.
        """
        log = self._log
        log.health.check_usable()
        begin = partial(log.recorder.begin_swap, cleaned.entry)
        finish = partial(log.recorder.finish_swap, cleaned.base_offset)
        if not log.segment_list.replace(sources, cleaned, log.earliest_unlink_ms, begin, finish):
            return False
        log.on_rewritten()
        log.note_changed()
        log.submit()
        log.damage.refresh()
        return True

    # Repairs

    def replace_file(self, segment: Segment, copy: Segment) -> None:
        """Replace a segment's file with a repaired copy. See `SegmentList.replace_file`."""
        log = self._log
        log.health.check_usable()
        begin = partial(log.recorder.begin_swap, copy.entry, is_one_file=True)
        finish = partial(log.recorder.finish_swap, copy.base_offset)
        log.segment_list.replace_file(segment, copy, begin, finish)
        log.note_changed()
        log.submit()

    def set_aside(self, segment: Segment, reason: str) -> None:
        """Rename a segment's file out of use, and mark all its offsets as damaged.

        Call this if the file contains other batches than this log wrote.
        """
        log = self._log
        log.seal(segment)
        log.segment_list.set_aside(segment, reason, log.clock.timestamp_ms())
        self._repairs += 1
        log.on_rewritten()
        log.note_changed()
        log.submit()
        log.damage.refresh()

    def note_repaired(self, other_epochs: Sequence[BatchHeader]) -> None:
        """Note that batches have replaced damage.

        `other_epochs` are the batches that contradict the known leader epochs.
        """
        log = self._log
        self._repairs += 1
        log.on_rewritten()
        log.segment_list.forget_batch_boundaries()
        for header in other_epochs:
            log.epochs.correct(header.leader_epoch, header.base_offset, header.next_offset)
        log.note_changed()
