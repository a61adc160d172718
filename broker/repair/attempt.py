"""Runs one attempt to repair a damaged range of a log from the copies of other sources.

A *source* is another replica, the archive (the cluster's backup store), or a log folder that was
renamed out of use. A *copy* or *piece* is a source's response for some of the damaged offsets. A
*block* is about 32 KiB of a segment, with one checksum. If no intact copy exists, an operator can
*give up* the offsets, which replaces them with empty batches.

A copy's outcome is INTACT (the source has the records), EMPTY (the offsets have no records),
DAMAGED, MISSING or UNAVAILABLE (the source may have the records, but cannot provide them).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from broker.generated.repair_pb2 import DAMAGED, EMPTY, UNAVAILABLE, Copy
from broker.repair.copies import extract_copy, has_given_up_offsets, is_compaction_gap
from broker.repair.originals import OriginalBatchSearch
from broker.repair.sources import (
    ARCHIVE_SOURCE_ID,
    NO_RESPONSE_REASON,
    RepairSources,
    SourceResponses,
    compaction_progress_of,
    find_original_batches,
    source_name,
)
from broker.repair.status import RangeState, RepairCounts
from ottla.core.errors import ErrorCode, ProtocolError
from storage.repair.by_checksum import read_damaged_blocks, restore
from storage.repair.ranges import (
    SegmentTooLarge,
    add_missing_txn_markers,
    read_damaged_bytes,
    repair,
)
lazy from storage.damage.log_damage import Damage
lazy from storage.log.log import Log

logger = logging.getLogger(__name__)

WRITE_BYTES_MAX: Final = 16 << 20
"""Adjacent pieces are written together up to this size, since a write may copy the segment."""


class RangeChanged(Exception):
    """The damaged range has changed, or the log is busy. The attempt is repeated soon."""


@dataclass(slots=True)
class RepairFailure:
    """The reason why an attempt has left offsets damaged."""

    lacking: list[SourceResponses] = field(default_factory=list)
    """The parts of the range for which no source has a usable copy."""
    error: str | None = None
    """Why a copy could not be written to the log."""
    distrusted: Collection[int] = ()
    """The sources whose batches the log rejected as corrupt. The next attempt does not ask them."""
    is_too_large: bool = False
    """Whether more is missing than fits into one segment."""

    @property
    def absent(self) -> list[int]:
        """The sources that may have a copy, but could not provide it."""
        return sorted(
            {source for part in self.lacking for source in part.sources_with_outcome(UNAVAILABLE)}
        )

    @property
    def responsive(self) -> set[int]:
        """The sources that have responded."""
        copies = (pair for part in self.lacking for pair in part.copies.items())
        return {source for source, copy in copies if copy.reason != NO_RESPONSE_REASON}

    @property
    def state(self) -> RangeState:
        return RangeState.WAITING if self.error or self.absent else RangeState.NO_COPY

    def __str__(self) -> str:
        return self.error or str(
            max(self.lacking, key=lambda part: len(part.sources_with_outcome(UNAVAILABLE)))
        )


class RepairAttempt:
    """One attempt to repair a damaged range.

    The attempt first looks for batches that make the first damaged blocks match their checksums
    again. If no source has these original batches, it writes the first sequence of adjacent pieces
    that the sources have. Whatever stays damaged is a new range with its own attempt.

    Another replica's empty batches are normally accepted only after all sources have responded. For
    the offsets in `given_up`, they are accepted even if a source is unavailable.
    """

    def __init__(
        self,
        sources: RepairSources,
        log: Log,
        damage: Damage,
        counts: RepairCounts,
        *,
        given_up: range = range(0),
    ) -> None:
        self._sources = sources
        self._log = log
        self._damage = damage
        self._counts = counts
        self._given_up = given_up
        self._truncations = log.truncations
        self._pieces: list[tuple[int, int, Copy]] = []
        """Adjacent copies, each with its source and base offset."""

    async def run(
        self,
        brokers: Collection[int],
        distrusted: Collection[int],
        resent: bytes | None,
        responsive: Collection[int] = (),
    ) -> RepairFailure | None:
        """Try to repair the range. Returns None if something was written. Raises RangeChanged.

        `resent` is a batch that its producer has sent again. `distrusted` and `responsive` come
        from the failure of the previous attempt.
        """
        log, damage = self._log, self._damage
        try:
            if damage.end_offset <= log.log_start_offset:  # deleted records need no copy
                await self._write(damage.base_offset, damage.end_offset, b"")
            elif resent is not None and await find_original_batches(resent, log, damage):
                await self._write(damage.base_offset, damage.end_offset, resent)
                self._note_repaired(
                    damage.base_offset, damage.end_offset, len(resent), "their producer"
                )
            elif not await self._restore_checksummed_blocks(brokers, responsive):
                lacking = await self._collect_replacement_batches(brokers, distrusted)
                if not (self._pieces or lacking):  # the log start has passed the range
                    raise RangeChanged
                if not self._pieces:
                    return (
                        None
                        if await self._repair_compaction_gap(lacking)
                        else RepairFailure(lacking)
                    )
                await self._write_pieces()
        except ProtocolError as error:
            failure = RepairFailure(error=f"a copy could not be written: {error.message or error}")
            failure.is_too_large = isinstance(error, SegmentTooLarge)
            if error.code is ErrorCode.CORRUPT_MESSAGE:
                failure.distrusted = {*distrusted, *(source for source, _, _ in self._pieces)}
            return failure
        return None

    async def _restore_checksummed_blocks(
        self, brokers: Collection[int], responsive: Collection[int]
    ) -> bool:
        """Write batches that match the damaged blocks' checksums.

        Returns False if no source has such batches.
        """
        log = self._log
        if (blocks := await read_damaged_blocks(log, self._damage, WRITE_BYTES_MAX)) is None:
            return False
        source_and_blocks = await OriginalBatchSearch(self._sources, log, blocks, responsive).find(
            brokers
        )
        self._check_unchanged()
        if source_and_blocks is None:
            return False
        source, verified_blocks = source_and_blocks
        if (restored_range := await restore(log, blocks, verified_blocks)) is None:
            raise RangeChanged
        self._counts.from_archive += source == ARCHIVE_SOURCE_ID
        self._note_repaired(
            restored_range.base_offset,
            restored_range.end_offset,
            restored_range.size,
            source_name(source),
        )
        return True

    async def _collect_replacement_batches(
        self, brokers: Collection[int], distrusted: Collection[int]
    ) -> list[SourceResponses]:
        """Fill `_pieces`, and return the parts before them that have no copy."""
        log, damage = self._log, self._damage
        lacking = []
        offset, size = max(damage.base_offset, log.log_start_offset), 0
        while offset < damage.end_offset and size < WRITE_BYTES_MAX:
            responses = await self._sources.ask(
                log, damage, offset, damage.end_offset, brokers=brokers, distrusted=distrusted
            )
            self._check_unchanged()
            source = responses.best(waits=offset not in self._given_up)
            if source is None:
                if self._pieces:
                    break
                lacking.append(responses)
            else:
                copy = responses.copies[source]
                if copy.is_original:
                    self._pieces = [(source, damage.base_offset, copy)]
                    break
                if copy.outcome == EMPTY:  # another source may have the records after this piece
                    copy = await asyncio.to_thread(
                        extract_copy, copy.batches, offset, responses.end_offset, compacts=False
                    )
                self._pieces.append((source, offset, copy))
                size += len(copy.batches)
            offset = responses.end_offset
        return lacking

    async def _repair_compaction_gap(self, lacking: list[SourceResponses]) -> bool:
        """Repair the first part in which compaction left no batch. Returns False if there is no
        such part.
        """
        log, damage = self._log, self._damage
        if damage.size > WRITE_BYTES_MAX:
            return False
        damaged = await read_damaged_bytes(log, damage, damage.size)
        segment = log.segment_at(damage.base_offset)
        in_range = range(damage.base_offset, damage.end_offset)
        in_segment = range(segment.base_offset, segment.next_offset)
        for part in lacking:
            first, end = part.base_offset, part.end_offset
            if (
                end < in_segment.stop  # a batch always ends at the end of the segment
                # The log start may lie inside a batch whose last offset is damaged.
                and not damage.base_offset < first <= log.log_start_offset
                and len(damaged) == damage.size
                and part.sources_with_outcome(DAMAGED)
                and await asyncio.to_thread(
                    is_compaction_gap, damaged, first, end, in_range, in_segment
                )
            ):
                await self._write(first, end, b"")
                logger.warning(
                    "%s: compaction had left no batch there", describe_offsets(log, first, end)
                )
                return True
        return False

    async def _write_pieces(self) -> None:
        log, pieces = self._log, self._pieces
        base_offset, end_offset = pieces[0][1], pieces[-1][2].end_offset
        batches = await asyncio.to_thread(b"".join, (copy.batches for _, _, copy in pieces))
        # A source's compaction may have removed transaction markers that this log still needs.
        if any(copy.removed_offset > offset for _, offset, copy in pieces):
            completed = await add_missing_txn_markers(log, base_offset, end_offset, batches)
            if completed is None:
                raise RangeChanged
            batches = completed
        self._check_unchanged()
        is_loss = self._would_lose_records(base_offset, end_offset, batches)
        for _, offset, copy in pieces:
            if copy.outcome != EMPTY:
                # The log must know if the source has removed tombstones or markers here.
                log.deletions.note_repair(compaction_progress_of(copy), offset, copy.end_offset)
        await self._write(base_offset, end_offset, batches, keeps_bytes=is_loss)
        sources = sorted({source for source, _, _ in pieces})
        names = " and ".join(map(source_name, sources))
        if is_loss:
            self._counts.given_up += 1
            logger.warning(
                "%s: copied from %s, where records among them are given up",
                describe_offsets(log, base_offset, end_offset),
                names,
            )
        else:
            self._counts.from_archive += ARCHIVE_SOURCE_ID in sources
            self._note_repaired(base_offset, end_offset, len(batches), names)

    def _would_lose_records(self, base_offset: int, end_offset: int, batches: bytes) -> bool:
        """Whether the pieces lack records that the damaged range may have had.

        A source that copied its log from a compacted log cannot tell whether a gap in the offsets
        comes from compaction or from a loss. If its batches are exactly as large as the whole
        damaged range, nothing is missing.
        """
        damage = self._damage
        empty = [copy for _, _, copy in self._pieces if copy.outcome == EMPTY]
        if any(map(has_given_up_offsets, empty)):
            return True
        is_whole = (base_offset, end_offset) == (damage.base_offset, damage.end_offset)
        return bool(empty) and not (is_whole and 0 < len(batches) == damage.size)

    async def _write(
        self, base_offset: int, end_offset: int, batches: bytes, *, keeps_bytes: bool = False
    ) -> None:
        self._check_unchanged()
        if not await repair(self._log, base_offset, end_offset, batches, keeps_bytes=keeps_bytes):
            raise RangeChanged

    def _check_unchanged(self) -> None:
        """Raise RangeChanged if the range has changed or the log was truncated.

        After a truncation, the same offsets may contain different records.
        """
        log, damage = self._log, self._damage
        if log.truncations != self._truncations or log.damage.at(damage.base_offset) != damage:
            raise RangeChanged

    def _note_repaired(self, base_offset: int, end_offset: int, size: int, names: str) -> None:
        self._counts.repaired += 1
        self._counts.repaired_bytes += size
        logger.warning(
            "%s: repaired from %s", describe_offsets(self._log, base_offset, end_offset), names
        )


def describe_offsets(log: Log, base_offset: int, end_offset: int) -> str:
    return f"offsets {base_offset} to {end_offset - 1} of {log.topic}-{log.partition}"
