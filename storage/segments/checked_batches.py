"""Reads and checks the batches of a segment in order (a *walk*), and finds the extent of damage.

    field                    is checked against
    from byte 21 on          the CRC
    length, magic            the CRC, which fails if it covers other bytes
    base offset              the end of the batch before; after a gap, the start of the next one
    leader epoch             the log's leader epochs; during recovery, the neighbours

Compaction leaves *gaps* between the offsets of batches. A walk cannot detect a corrupt base offset
that still lies within such a gap, because the batch then overlaps no neighbour. The records of that
batch keep their content and their order. saved_offsets.py detects this fault.

The end of damage is found from the length of the damaged batch, or from a length that differs by
one bit and fits the CRC. Otherwise the following bytes are searched for a valid batch. A record's
value may itself contain batches, so a match is accepted only if further batches follow it up to an
index entry, to the end of the file, or for more bytes than a batch may have.
"""

from __future__ import annotations

import contextlib
import re
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import Final, NamedTuple, TypeAlias

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    MAGIC_POSITION,
    BatchHeader,
)
from storage.names import path_without_cleaned_suffix
from storage.process.slicing import NEVER_PAUSING_PACE, Pace
from storage.process.threads import read_bytes
from storage.segments.indexes import RELATIVE_OFFSET_MAX, OffsetEntry
from storage.segments.scan import LARGE_READ_BYTES, read_filling_bad_pages
from storage.vfs import VfsFile

TRANSACTION_MARKER_BYTES: Final = 78
"""The size of a batch that commits or aborts a transaction."""
BATCH_BYTES_DEFAULT: Final = (1 << 20) + LENGTH_OVERHEAD
CHUNK_BYTES: Final = 1 << 20
_MISDIRECTED_WRITE_BYTES_MAX: Final = 16 << 10
_PLAUSIBLE_BATCH_BYTES: Final = 16 << 20
_EPOCH_LOOK_AHEAD_BATCHES: Final = 8
_OFFSET_MAX: Final = 2**63
# The magic, and the zeros with which the base offset and the attributes begin.
_MAGIC_BYTE_PATTERN: Final = re.compile(rb"\x02(?<=\x00.{16})(?=.{4}\x00)", re.DOTALL)

EpochStartOffsets: TypeAlias = Sequence[tuple[int, int]]
"""Pairs of leader epoch and start offset, oldest first."""
_get_epoch_start_offset: Final = itemgetter(1)


@dataclass(frozen=True, slots=True)
class Damage:
    """A damaged range: the offsets between two intact batches, and their bytes in the file."""

    base_offset: int
    end_offset: int
    """The offset after the damaged range (exclusive)."""
    position: int
    size: int
    """The number of damaged bytes, or 0 if the file lacks them."""
    reason: str
    may_hold_marker: bool = True
    """Whether the range may have contained the commit or abort marker of a transaction."""

    @property
    def next_offset(self) -> int:
        """The end offset, under the name that `BatchHeader` uses."""
        return self.end_offset


BatchIterator: TypeAlias = Iterator[tuple[int, BatchHeader | Damage]]
"""Yields the byte position of each batch with its header, or of each damaged range."""


class SuspectedDamage(DecodeError):
    """Raised if a batch or index entry near `offset` is wrong, and the extent is not yet known."""

    def __init__(self, message: str, offset: int) -> None:
        super().__init__(message)
        self.offset = offset


class KnownDamage(DecodeError):
    """Raised if the result of a look-up lies in the damaged range `damage`."""

    def __init__(self, damage: Damage) -> None:
        super().__init__(f"offsets {damage.base_offset} to {damage.end_offset - 1} are damaged")
        self.damage = damage


class MissingFile:
    """An empty substitute for a segment's file that somebody has removed."""

    def __init__(self, path: str) -> None:
        self.path = path

    def pread(self, size: int, position: int) -> bytes:
        return b""


class EpochSpan(NamedTuple):
    """The leader epoch of an offset (None if unknown), and the start offset of the next epoch."""

    leader_epoch: int | None
    end_offset: int


def epoch_span(epochs: EpochStartOffsets, offset: int) -> EpochSpan:
    """Return the leader epoch of `offset`, and where that epoch ends."""
    begun_count = bisect_right(epochs, offset, key=_get_epoch_start_offset)
    leader_epoch, _ = epochs[begun_count - 1] if begun_count else (None, 0)
    _, end_offset = epochs[begun_count] if begun_count < len(epochs) else (None, _OFFSET_MAX)
    return EpochSpan(leader_epoch, end_offset)


def matches_leader_epochs(epochs: EpochStartOffsets, leader_epoch: int, base_offset: int) -> bool:
    """Whether a batch's leader epoch agrees with `epochs`. An unknown epoch agrees with any."""
    return leader_epoch == -1 or epoch_span(epochs, base_offset).leader_epoch in (
        None,
        leader_epoch,
    )


def _longest_nondecreasing_length(values: Sequence[int], lowest: int) -> int:
    """The length of the longest subsequence that begins at or above `lowest` and never falls."""
    ends: list[int] = []
    for value in values:
        if value >= lowest:
            place = bisect_right(ends, value)
            ends[place : place + 1] = [value]
    return len(ends)


class BatchWalker:
    """Reads and checks the batches in the first `size` bytes of a segment's file.

    Any thread may use it, for one walk at a time.

    `end_offset` is None if it is unknown. `known` is damage that is not read again, ascending.
    `compacts` means that gaps between batches are expected.
    """

    def __init__(
        self,
        file: VfsFile,
        size: int,
        base_offset: int,
        end_offset: int | None,
        *,
        epochs: EpochStartOffsets = (),
        compacts: bool = True,
        known: Sequence[Damage] = (),
        batch_bytes_max: int = BATCH_BYTES_DEFAULT,
        window_bytes: int = LARGE_READ_BYTES,
    ) -> None:
        self.file = file
        self.size = size
        self.base_offset = base_offset
        self.end_offset = end_offset
        self.known = known
        # A caller on the event loop sets a pace that lets long reads pause.
        self.pace: Pace = NEVER_PAUSING_PACE
        self.indexed: Callable[[int], OffsetEntry | None] = lambda _: None
        """Returns the offset index's last entry at or before a position (`floor_by_position`)."""
        self.following: BatchHeader | None = None
        """The first header of the next segment, for the check of leader epochs by neighbours."""
        self.recovery_point: int | None = None
        """The offset below which the log was synced.

        It is set only during recovery. After a power cut, arbitrary bytes may follow the batch that
        ends at this offset.
        """
        self._epochs = epochs
        self._compacts = compacts
        self._batch_bytes_max = max(batch_bytes_max, BATCH_BYTES_DEFAULT)
        self._window_bytes = window_bytes
        # The *window* is the read buffer, which begins at this position in the file.
        self._window, self._window_start = memoryview(b""), 0
        # The read buffer, if it contained the whole batch that was checked last.
        self._checked_window: memoryview | None = None
        self._summed_bytes = 0
        self._position_limit = size  # where the next known damage begins, or the file ends
        self._offset_limit = 0

    def walk(
        self,
        position: int = 0,
        offset: int | None = None,
        *,
        resolves: bool = False,
        is_quick: bool = False,
        leader_epoch: int | None = None,
    ) -> BatchIterator:
        """Yield (position, header or damage) from the batch boundary `position` on, where `offset`
        is next.

        New damage raises SuspectedDamage. With `resolves`, the walk instead finds the end of the
        damage, yields it, and continues. If the damage reaches the end of the file and `end_offset`
        is None, its range of offsets is empty.

        With `is_quick`, a large batch is not read if the next batch confirms its offsets and its
        size. Its other fields are then unchecked. `leader_epoch` is the epoch of the previous
        batch. If it is given, each batch's epoch is checked against its neighbours.
        """
        offset = self.base_offset if offset is None else offset
        end_offset = self.end_offset
        if end_offset is None:
            end_offset = self.base_offset + RELATIVE_OFFSET_MAX + 1
        unpack = HEADER.unpack_from
        for known_damage in (
            *(damage for damage in self.known if damage.end_offset > offset),
            None,
        ):
            limit = self._position_limit = known_damage.position if known_damage else self.size
            offset_limit = self._offset_limit = (
                known_damage.base_offset if known_damage else end_offset
            )
            expected_epoch, epoch_end = None, 0
            while offset < offset_limit and (position < limit or self.end_offset is not None):
                # Fast path: the batch is in the read buffer, has the expected offset, and has the
                # same leader epoch as the previous batch.
                window, start = self._window, position - self._window_start
                if 0 <= start <= len(window) - HEADER_SIZE:
                    header = BatchHeader(*unpack(window, start))
                    size = header.size = header.size + LENGTH_OVERHEAD
                    next_offset = offset + header.last_offset_delta + 1
                    if (
                        header.base_offset == offset < next_offset <= epoch_end
                        and header.leader_epoch == expected_epoch
                        and header.magic == MAGIC
                        and HEADER_SIZE <= size <= len(window) - start
                        and crc32c(window[start + ATTRIBUTES_POSITION : start + size]) == header.crc
                    ):
                        self._checked_window = window
                        yield position, header
                        position, offset = position + size, next_offset
                        continue
                self._checked_window = None
                outcome = self._check_batch(position, offset, leader_epoch, is_quick=is_quick)
                if isinstance(outcome, BatchHeader):
                    expected_epoch = outcome.leader_epoch
                    span = epoch_span(self._epochs, outcome.base_offset)
                    epoch_end = min(offset_limit, span.end_offset)
                    leader_epoch = None if leader_epoch is None else expected_epoch
                    item: BatchHeader | Damage = outcome
                else:
                    reason = (
                        f"the batch at byte {position} of "
                        f"{path_without_cleaned_suffix(self.file.path)} {outcome}"
                    )
                    if not resolves:
                        raise SuspectedDamage(reason, offset)
                    item = self._find_damaged_range(position, offset, leader_epoch, reason)
                yield position, item
                position, offset = position + item.size, item.next_offset
            if known_damage:
                yield known_damage.position, known_damage
                position, offset = (
                    known_damage.position + known_damage.size,
                    known_damage.end_offset,
                )

    def read(self, position: int, size: int) -> memoryview:
        """Return these bytes, or fewer if the file ends."""
        start, size = position - self._window_start, min(size, self.size - position)
        if size <= 0 or position < 0:
            return memoryview(b"")
        if start < 0 or start + size > len(self._window):
            read_size = min(max(size, self._window_bytes), self.size - position)
            data = read_bytes(
                partial(read_filling_bad_pages, self.file, read_size, position),
                read_size,
                self.pace,
            )
            self._window, self._window_start, start = memoryview(data), position, 0
        return self._window[start : start + size]

    def bytes_of(self, position: int, header: BatchHeader) -> memoryview | None:
        """Return the checked bytes of the batch that a walk has just yielded. The walk must not be
        quick.

        A batch that is larger than the window is read and checked again. Returns None if it has
        changed.
        """
        start = position - self._window_start
        if 0 <= start <= len(self._window) - header.size and self._checked_window is self._window:
            return self._window[start : start + header.size]
        batch = self.read(position, header.size)
        return batch if self._matches_header(batch, header) else None

    @staticmethod
    def _matches_header(batch: memoryview, header: BatchHeader) -> bool:
        if len(batch) < header.size or crc32c(batch[ATTRIBUTES_POSITION:]) != header.crc:
            return False
        fields = header.base_offset, header.size - LENGTH_OVERHEAD, header.leader_epoch, MAGIC
        return HEADER.unpack_from(batch)[:5] == (*fields, header.crc)

    def unchecked_header_at(self, position: int) -> BatchHeader | None:
        """Read the bytes at `position` as a header, without a check. Returns None if the file ends
        first.
        """
        data = self.read(position, HEADER_SIZE)
        if len(data) < HEADER_SIZE:
            return None
        header = BatchHeader(*HEADER.unpack(data))
        header.size += LENGTH_OVERHEAD
        return header

    def crc_of(self, start: int, end: int, crc: int = 0) -> int:
        """Return the CRC-32C of the file's bytes [`start`, `end`), continued from `crc`."""
        self._summed_bytes += end - start
        for position in range(start, end, CHUNK_BYTES):
            crc = crc32c(self.read(position, min(CHUNK_BYTES, end - position)), crc)
        return crc

    # Checking one batch

    def _header_at(self, position: int) -> BatchHeader | None:
        """Return the header at `position` if its magic and size are plausible.

        The CRC is not checked.
        """
        header = self.unchecked_header_at(position) if position < self._position_limit else None
        return header if header and header.magic == MAGIC and header.size >= HEADER_SIZE else None

    def _offset_at(self, position: int) -> int | None:
        """Return the base offset that the bytes at `position` claim, or None if they are
        no header.
        """
        if position == self._position_limit:
            return self._offset_limit
        return header.base_offset if (header := self._header_at(position)) else None

    def _crc_matches(self, position: int, size: int, crc: int) -> bool:
        if not HEADER_SIZE <= size <= self._position_limit - position:
            return False
        if size <= CHUNK_BYTES:
            self.read(position, size)  # with its header, for `bytes_of`
        return self.crc_of(position + ATTRIBUTES_POSITION, position + size) == crc

    def _check_batch(
        self, position: int, offset: int, leader_epoch: int | None, *, is_quick: bool = False
    ) -> BatchHeader | str:
        """Return the header of an intact batch at or above `offset`, or a text with its fault."""
        header = self._header_at(position)
        if header is None:
            return "has no valid header" if self.read(position, 1) else "is missing"
        end = position + header.size
        if end > self._position_limit:
            return "is cut short, or has a wrong length"
        if not offset <= header.base_offset < header.next_offset <= self._offset_limit or (
            header.base_offset > offset and not self._is_compaction_gap(position, header, offset)
        ):
            return f"claims offsets {header.base_offset} to {header.last_offset}; {offset} was next"
        if header.base_offset > offset and end == self.size and leader_epoch is None:
            expected_base_offset = (
                (self.end_offset or header.next_offset) - header.last_offset_delta - 1
            )
            if (expected_base_offset ^ header.base_offset).bit_count() == 1:
                return "is the last one, but does not end where its segment ends"
        if not matches_leader_epochs(self._epochs, header.leader_epoch, header.base_offset) or (
            leader_epoch is not None and not self._is_plausible_epoch(end, header, leader_epoch)
        ):
            return f"claims leader epoch {header.leader_epoch}"
        if is_quick and header.size > self._window_bytes:
            if (next_offset := self._offset_at(end)) == header.next_offset:
                return header
            if next_offset is None and header.size > max(
                _PLAUSIBLE_BATCH_BYTES, self._batch_bytes_max
            ):
                return "has a wrong length"
        return header if self._crc_matches(position, header.size, header.crc) else "has a wrong CRC"

    def _is_compaction_gap(self, position: int, header: BatchHeader, offset: int) -> bool:
        """Whether compaction explains that the batch begins above `offset`."""
        # The next batch may be damaged too. Use its base offset even if its header is not valid.
        end = position + header.size
        if next_header := self.unchecked_header_at(end) if end < self._position_limit else None:
            if offset + header.last_offset_delta < next_header.base_offset < header.next_offset:
                return False
            if header.next_offset in (self.end_offset, self.recovery_point):
                return True  # a power cut may have left zeros or truncated batches after it
            if not (
                self._compacts or header.next_offset <= next_header.base_offset < self._offset_limit
            ):
                return False
        next_header = self._header_at(end)
        if self._compacts or not next_header or next_header.base_offset != header.next_offset:
            return True
        # A write that the disk put in the wrong place can leave valid batches with higher offsets.
        # After such batches, the offsets decrease again, so look ahead for that.
        end = position + _MISDIRECTED_WRITE_BYTES_MAX
        while (
            next_header is not None
            and next_header.base_offset == header.next_offset
            and position < end
        ):
            position, header = position + header.size, next_header
            next_header = self._header_at(position + header.size)
        return not (
            next_header and self._offsets_go_backwards(position + header.size, header, next_header)
        )

    def _offsets_go_backwards(
        self, position: int, previous: BatchHeader, header: BatchHeader
    ) -> bool:
        """Whether `header` begins below the end of `previous`, and the batch after it confirms
        that.
        """
        return (
            header.base_offset < previous.next_offset
            and self._offset_at(position + header.size) == header.next_offset
        )

    def _is_plausible_epoch(self, end: int, header: BatchHeader, previous_epoch: int) -> bool:
        """Whether the batch's leader epoch fits the previous epoch and the batches from byte `end`
        on.
        """
        if header.leader_epoch <= previous_epoch:
            return header.leader_epoch == previous_epoch
        # The epoch rises, and the next batches may be damaged too. Accept the new epoch if that
        # leaves fewer batches with a wrong epoch than rejecting it.
        claimed, later_epochs = header.leader_epoch, list[int]()
        for leader_epoch in islice(self._epochs_from(end), _EPOCH_LOOK_AHEAD_BATCHES):
            later_epochs.append(leader_epoch)
            if later_epochs == [claimed, claimed]:
                return True
        advantage = (
            1
            + _longest_nondecreasing_length(later_epochs, claimed)
            - _longest_nondecreasing_length(later_epochs, previous_epoch)
        )
        return advantage > 0 or (advantage == 0 and claimed in later_epochs)

    def _epochs_from(self, position: int) -> Iterator[int]:
        """Yield the leader epochs that the batches from `position` on claim."""
        while position < self._position_limit and (header := self.unchecked_header_at(position)):
            size = self.confirmed_batch_size_at(position)
            if size is None and self._header_at(position) is None:
                return
            yield header.leader_epoch
            position += size or header.size
        if position == self.size and self.following is not None:
            yield self.following.leader_epoch

    # Finding the end of damage

    def confirmed_batch_size_at(self, position: int) -> int | None:
        """Return the size of a batch that may be damaged, or None if nothing confirms one."""
        header = self.unchecked_header_at(position)
        if header is None:
            return None
        if self._crc_matches(position, header.size, header.crc):
            return header.size
        length = (header.size - LENGTH_OVERHEAD) & 0xFFFFFFFF
        for size in ((length ^ 1 << bit) + LENGTH_OVERHEAD for bit in range(32)):
            if (
                size <= self._batch_bytes_max
                and self._is_batch_boundary(position + size)
                and self._crc_matches(position, size, header.crc)
            ):
                return size
        is_framed = header.size >= HEADER_SIZE and self._is_batch_boundary(position + header.size)
        return header.size if is_framed else None

    def _is_batch_boundary(self, position: int) -> bool:
        """Whether a batch seems to begin at `position`, or the readable part of the file ends
        there.
        """
        is_torn = self.end_offset is None and 0 < self.size - position < HEADER_SIZE
        return is_torn or self._offset_at(position) is not None

    def _find_damaged_range(
        self, start: int, offset: int, leader_epoch: int | None, reason: str
    ) -> Damage:
        """Return the damaged range that begins at the byte `start` and at `offset`."""
        position, may_hold_marker = start, start >= self._position_limit
        next_header: BatchHeader | None = None
        counted_offset = offset
        while next_header is None and position < self._position_limit:
            header, size = (
                self.unchecked_header_at(position),
                self.confirmed_batch_size_at(position),
            )
            if header is None or size is None:
                position, next_header = self._find_intact_batch(position, offset + 1, leader_epoch)
                may_hold_marker = True
                break
            may_hold_marker |= (
                size == TRANSACTION_MARKER_BYTES or header.is_control or not header.record_count
            )
            position += size
            counted_offset += max(header.last_offset_delta, 0) + 1
            lowest = counted_offset if self._offset_at(position) == counted_offset else offset + 1
            outcome = self._check_batch(position, lowest, leader_epoch)
            # If two batches overlap, either may be the wrong one.
            if isinstance(outcome, BatchHeader) and (
                outcome.base_offset >= header.next_offset
                or self._offset_at(position + outcome.size) == outcome.next_offset
                or (outcome.base_offset == counted_offset and not self._compacts)
                or not offset <= header.base_offset < header.next_offset <= self._offset_limit
                or not self._crc_matches(position - size, size, header.crc)
            ):
                next_header = outcome
        end_offset = offset if self.end_offset is None else self._offset_limit
        end_offset = next_header.base_offset if next_header else end_offset
        return Damage(offset, end_offset, start, position - start, reason, may_hold_marker)

    def _find_intact_batch(
        self, start: int, offset: int, leader_epoch: int | None
    ) -> tuple[int, BatchHeader | None]:
        """Return the position and header of the first intact batch after the byte `start`.

        If there is none, this returns the end of the searched bytes and None.
        """
        torn = self._header_at(start) if self.end_offset is None else None
        if torn and start + torn.size <= self.size:
            torn = None
        # Limit the bytes whose CRC is computed. Otherwise record values full of false headers would
        # make this search quadratic.
        summed_max = self._summed_bytes + 64 * self._batch_bytes_max
        position = start + 1
        while (
            position < self._position_limit
            and len(data := self.read(position, 4096)) >= HEADER_SIZE
        ):
            match = _MAGIC_BYTE_PATTERN.search(data)
            if match is None:
                position += len(data) - HEADER_SIZE + 1
                continue
            position += match.start() - MAGIC_POSITION
            if self._summed_bytes <= summed_max + 8 * (position - start):
                outcome = self._check_batch(position, offset, leader_epoch)
                if isinstance(outcome, BatchHeader):
                    if (last := self._last_embedded_batch(position, outcome)) is not None:
                        position = last
                    elif torn is None or self._crc_matches(start, position - start, torn.crc):
                        return position, outcome
                    else:
                        break
            position += 1
        return self._position_limit, None

    def _last_embedded_batch(self, position: int, header: BatchHeader) -> int | None:
        """Follow the batches from `position` on, to see whether they lie inside a record's value.

        Returns the position of the last one if they may, and None if they are batches of the log.
        """
        position_max, is_continued = position + self._batch_bytes_max, True
        while position <= position_max:
            with contextlib.suppress(DecodeError):
                if self.indexed(position) == (header.last_offset, position):
                    return None
            size = self.confirmed_batch_size_at(position)
            if size is None:
                return position
            end = position + size
            next_header = self.unchecked_header_at(end)
            is_torn = self.end_offset is None and (
                not next_header or end + next_header.size > self.size
            )
            if end == self._position_limit or (
                is_torn and int.from_bytes(self.read(end, 8)) == header.next_offset
            ):
                return None
            if next_header is None or (
                is_continued and self._offsets_go_backwards(end, header, next_header)
            ):
                return position
            is_continued = next_header.base_offset == header.next_offset
            position, header = end, next_header
        return None
