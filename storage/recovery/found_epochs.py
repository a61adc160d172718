"""The leader epochs of a log that is being opened: from its checkpoint, then from its batches.

The *checkpoint* is the broker's saved copy of the log's leader epochs. It is valid only below the
*recovery point*, the offset below which the log was synced. Later epochs are read from the batches.

No CRC covers a batch's leader epoch, so the epoch of a single batch may be corrupt. An epoch is
*unconfirmed* until a second batch has the same epoch.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Iterable, Iterator, Sequence

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, BatchHeader, read_header
from storage.segments.checked_batches import CHUNK_BYTES, BatchWalker, Damage
from storage.segments.epochs import LeaderEpochCache
from storage.segments.indexing import BatchesAfterLastIndexEntry
from storage.segments.locating import walk_from
from storage.segments.scan import read_filling_bad_pages
from storage.segments.segment import Segment
from storage.vfs import VfsFile

logger = logging.getLogger(__name__)


class EpochCollector:
    """Collects a log's leader epochs during a start.

    `entries` are the checkpoint's epochs. They are used only below `recovery_point`.
    """

    def __init__(self, entries: Iterable[tuple[int, int]], recovery_point: int) -> None:
        self.recovery_point = recovery_point
        self.cache = LeaderEpochCache(entries)
        self.cache.truncate_to(recovery_point)
        self.unconfirmed: list[tuple[int, int]] = []
        """The newest (leader epoch, start offset) entries that were each seen in only one batch."""
        newest = self.cache.latest()
        self._latest_epoch = -1 if newest is None else newest
        self._first_read: BatchHeader | None = None
        self._last_read: BatchHeader | None = None
        """The first and the last intact batch that this recovery has read."""

    def note_batches_below_recovery_point(self, walked: BatchesAfterLastIndexEntry) -> None:
        """Note batches below the recovery point, whose epochs the checkpoint has."""
        self._first_read = self._first_read or walked.first
        self._last_read = walked.last or self._last_read

    def note_batch(self, header: BatchHeader) -> None:
        """Note an intact batch. Call this for each batch of a scan, in order."""
        if self._first_read is None:
            self._first_read = header
        self._last_read = header
        if header.leader_epoch > self._latest_epoch:
            self.note_start(header.leader_epoch, header.base_offset)
        elif self.unconfirmed:
            self.unconfirmed.clear()

    def note_start(self, leader_epoch: int, offset: int) -> None:
        """Note that `leader_epoch` begins at `offset`, if it is new and not below the recovery
        point.
        """
        if leader_epoch > self._latest_epoch and offset >= self.recovery_point:
            self._latest_epoch = leader_epoch
            self.unconfirmed.append((leader_epoch, offset))
            self.cache.assign(leader_epoch, offset)

    def last_synced_epoch(self, segments: Sequence[Segment]) -> int:
        """Return the leader epoch at the end of `segments`, or -1.

        If the last batch and the cache differ, the lower epoch is returned, since either may be
        wrong.
        """
        last = self._last_read
        if last is None or last.next_offset != segments[-1].next_offset:
            last = next(_iter_batches_reversed(segments), None)
        cached_epoch = self.cache.epoch_at(segments[-1].next_offset - 1)
        return -1 if last is None or cached_epoch is None else min(last.leader_epoch, cached_epoch)

    def check(self, segments: Sequence[Segment], log_start_offset: int) -> list[int]:
        """Compare the epochs with the batches at both ends of the log, and return the offsets to
        examine.

        If both of the first two batches, or both of the last two, contradict the epochs, the epochs
        are rebuilt from the whole log. If only the outermost batch contradicts them, that batch is
        probably damaged, and its offset is returned.
        """
        log_end_offset = segments[-1].next_offset
        self.cache.truncate_to(log_end_offset)
        walks = []
        if not self._batch_confirms_epoch_at(self._first_read, log_start_offset):
            walks.append(_iter_batches_from(segments, log_start_offset))
        if not self._batch_confirms_epoch_at(self._last_read, log_end_offset - 1):
            walks.append(_iter_batches_reversed(segments))
        suspects = []
        for headers in walks:
            first = next(headers, None)
            if first is None or self._matches_epoch_cache(first):
                continue
            second = next(headers, None)
            if self.cache.epoch_at(first.base_offset) is None or not (
                second is None
                or second.next_offset <= log_start_offset
                or self._matches_epoch_cache(second)
            ):
                self._rebuild(segments)
                break
            suspects.append(first.base_offset)
        return suspects

    def _batch_confirms_epoch_at(self, header: BatchHeader | None, offset: int) -> bool:
        """Whether this batch contains `offset` and agrees with the epochs.

        If so, the batch need not be read again.
        """
        if header is None or not header.base_offset <= offset < header.next_offset:
            return False
        return self._matches_epoch_cache(header)

    def _matches_epoch_cache(self, header: BatchHeader) -> bool:
        cached_epoch = self.cache.epoch_at(header.base_offset)
        return (-1 if cached_epoch is None else cached_epoch) == header.leader_epoch

    def _rebuild(self, segments: Sequence[Segment]) -> None:
        """Derive all leader epochs from the batch headers of the whole log."""
        folder = os.path.dirname(segments[0].path)
        logger.warning("rebuilding the leader epochs of %s from the log", folder)
        self.cache, self._latest_epoch = LeaderEpochCache(), -1
        for segment, following in zip(segments, [*segments[1:], None], strict=True):
            batches = (
                batches_with_following_header(segment, following.file)
                if following
                else segment.batches()
            )
            for _, item in batches.walk(
                resolves=True, is_quick=True, leader_epoch=self._latest_epoch
            ):
                if isinstance(item, Damage):
                    segment.add_damage([item])
                elif item.leader_epoch > self._latest_epoch:
                    self._latest_epoch = item.leader_epoch
                    self.cache.assign(item.leader_epoch, item.base_offset)
                    self.unconfirmed.append((item.leader_epoch, item.base_offset))
                else:
                    self.unconfirmed.clear()


def batches_with_following_header(segment: Segment, following: VfsFile) -> BatchWalker:
    """Return a segment's batches, set up to check their last epoch against the next file."""
    batches = segment.batches(CHUNK_BYTES)
    with contextlib.suppress(DecodeError):
        batches.following = read_header(read_filling_bad_pages(following, HEADER_SIZE, 0))
    return batches


def _iter_batches_from(segments: Sequence[Segment], offset: int) -> Iterator[BatchHeader]:
    """Yield the headers of the intact batches that end above `offset`."""
    for segment in segments:
        if segment.next_offset > offset:
            for _, item in walk_from(segment, offset, is_quick=True):
                if item.next_offset > offset and not isinstance(item, Damage):
                    yield item


def _iter_batches_reversed(segments: Sequence[Segment]) -> Iterator[BatchHeader]:
    """Yield the headers of the intact batches, the last one first."""
    for segment in reversed(segments):
        offset = segment.next_offset
        while offset > segment.base_offset:
            last = None
            for _, item in walk_from(segment, offset - 1, is_quick=True):
                if item.next_offset > offset:
                    break
                last = item
            if isinstance(last, BatchHeader):
                yield last
            offset = last.base_offset if last else segment.base_offset
