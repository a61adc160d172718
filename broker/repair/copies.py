"""Decides whether the batches of another log can replace damaged batches. Does no I/O.

A `Copy` is the response of a *source*, such as another replica, to a request for damaged offsets.
Its outcome is INTACT (it has the records), EMPTY (the offsets have no records), DAMAGED, MISSING or
UNAVAILABLE. Offsets are *given up* if an operator has accepted their loss, and empty batches have
replaced them.

A `Read` is that request. It has the offsets, and the end offset of each leader epoch in the damaged
log.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from broker.generated.repair_pb2 import EMPTY, INTACT, MISSING, UNAVAILABLE, Copy, Read
from ottla.core.errors import DecodeError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    CRC_POSITION,
    HEADER_SIZE,
    crc_matches,
    iter_headers,
    read_header,
)
from storage.segments.placeholders import build_damage_placeholder, given_up, is_given_up

NO_EPOCH: Final = -1
_CRC_SLICE: Final = slice(CRC_POSITION, ATTRIBUTES_POSITION)


def epoch_ends(entries: Sequence[tuple[int, int]], log_end_offset: int) -> dict[int, int]:
    """Return the exclusive end offset of each leader epoch.

    `entries` are pairs of leader epoch and start offset.
    """
    ends = [*(start_offset for _, start_offset in entries), log_end_offset]
    return dict(zip([NO_EPOCH, *(epoch for epoch, _ in entries)], ends, strict=True))


def common_history_end(ours: Mapping[int, int], theirs: Mapping[int, int]) -> int:
    """Return the offset below which two logs have the same records, given their `epoch_ends`.

    Only one leader writes in a leader epoch, so two logs agree as far as both contain that epoch.
    The newest common epoch is used, since a compacted log may lack older epochs.
    """
    common = (min(end, theirs[epoch]) for epoch, end in ours.items() if epoch in theirs)
    return max(common, default=0)


def unavailable_copy(read: Read, reason: str) -> Copy:
    return Copy(outcome=UNAVAILABLE, end_offset=read.end_offset, reason=reason)


def missing_copy(end_offset: int) -> Copy:
    return Copy(outcome=MISSING, end_offset=end_offset, reason="does not have them")


def best_copy(copies: Iterable[Copy]) -> Copy:
    """Choose a copy, preferring intact ones and taking missing ones last.

    Among equals, choose the copy with the lowest end offset.
    """
    return min(
        copies, key=lambda copy: (copy.outcome != INTACT, copy.outcome == MISSING, copy.end_offset)
    )


def extract_copy(data: bytes, base_offset: int, end_offset: int, *, compacts: bool) -> Copy:
    """Return the longest copy from `base_offset` on that is either all intact or all empty.

    `data` has all batches of a source in [`base_offset`, `end_offset`), and maybe others. A gap is
    intact only if the topic `compacts`. Raises DecodeError.
    """
    parts: list[bytes] = []
    outcome, offset = None, base_offset
    for position, header in iter_headers(data):
        if header.next_offset <= base_offset:
            continue
        if header.base_offset >= end_offset:
            break
        if header.base_offset > offset and not compacts:
            if outcome == INTACT:
                break
            outcome, offset = EMPTY, header.base_offset
        kind = EMPTY if is_given_up(header) or not (header.record_count or compacts) else INTACT
        if outcome not in (None, kind):
            end_offset = offset
            break
        outcome, next_offset = kind, min(header.next_offset, end_offset)
        if is_given_up(header):
            first = max(header.base_offset, offset)
            parts.append(given_up(first, next_offset, header.leader_epoch))
        elif header.record_count or offset <= header.base_offset <= header.last_offset < end_offset:
            parts.append(data[position : position + header.size])
        offset = next_offset
    if outcome is None:
        outcome = INTACT if compacts else EMPTY
    elif outcome == INTACT and not compacts:
        end_offset = offset
    reason = "has them" if outcome == INTACT else "has given them up"
    return Copy(outcome=outcome, end_offset=end_offset, batches=b"".join(parts), reason=reason)


def has_given_up_offsets(copy: Copy) -> bool:
    """Whether an operator has given up offsets of the copy. Other EMPTY copies are only gaps."""
    return copy.outcome == EMPTY and any(
        is_given_up(header) for _, header in iter_headers(copy.batches)
    )


def check_received_copy(copy: Copy, read: Read) -> None:
    """Raise DecodeError unless `copy` is a valid response to `read`."""
    if not read.base_offset < copy.end_offset <= read.end_offset:
        raise DecodeError(f"it ends at offset {copy.end_offset}")
    data, offset = copy.batches, 0
    for position, header in iter_headers(data):
        is_inside = read.base_offset < header.next_offset <= copy.end_offset
        if header.base_offset < offset or not is_inside or not crc_matches(data, position, header):
            raise DecodeError(f"its batch at offset {header.base_offset} is wrong")
        offset = header.next_offset


def find_batches_of_damaged_range(batches: bytes, damaged: bytes) -> bytes | None:
    """Return the batches in `batches` that `damaged` consisted of, or None unless all are found.

    Compaction may have removed the other batches. A batch is recognised by its CRC, or by all bytes
    that the CRC covers. The CRC does not cover the base offset, so two batches with equal records
    differ only there. If the base offsets differ, a batch therefore matches only if they differ in
    a single bit and all other bytes are equal.
    """
    originals = bytearray()
    for position, header in iter_headers(batches):
        new = batches[position : position + header.size]
        old = damaged[len(originals) : len(originals) + header.size]
        # The first 8 bytes of a batch are its base offset.
        if wrong_bits := int.from_bytes(new[:8]) ^ int.from_bytes(old[:8]):
            is_same = wrong_bits.bit_count() == 1 and new[8:] == old[8:]
        else:
            is_same = (
                new[_CRC_SLICE] == old[_CRC_SLICE]
                or new[_CRC_SLICE.stop :] == old[_CRC_SLICE.stop :]
            )
        if is_same:
            originals += new
    return bytes(originals) if originals and len(originals) == len(damaged) else None


def is_compaction_gap(
    damaged: bytes, base_offset: int, end_offset: int, in_range: range, in_segment: range
) -> bool:
    """Whether the bytes of a damaged range prove that it had no batch in [`base_offset`,
    `end_offset`).

    A damaged range includes the offsets next to its batches that compaction has removed. If one
    replica is damaged just before such a gap and another just after it, both report the gap as
    damaged. The batch headers in `damaged` are then the only evidence that it was empty.

    The headers are trusted only if their lengths add up to the size of `damaged`, and each batch
    has a wrong CRC. The CRC does not cover the base offset, so a wrong CRC shows that the fault
    lies elsewhere. The offsets must also rise within `in_range`, or within `in_segment` after a
    partial repair.
    """
    position, possible_offsets = 0, in_range
    while position < len(damaged):
        try:
            header = read_header(damaged, position)
        except DecodeError:
            return False
        first, end, body_bytes = header.base_offset, header.next_offset, header.size - HEADER_SIZE
        if not 0 <= first < end or position + header.size > len(damaged):
            return False
        # A placeholder is a batch that marks its offsets as damaged.
        if body_bytes and damaged.startswith(
            build_damage_placeholder(first, end, header.leader_epoch, body_bytes), position
        ):
            position += HEADER_SIZE  # the bytes from before a partial repair follow
            possible_offsets = in_segment
        elif crc_matches(damaged, position, header) or (first < end_offset and base_offset < end):
            return False
        elif first in possible_offsets and end <= possible_offsets.stop:
            position, possible_offsets = position + header.size, range(end, possible_offsets.stop)
        else:
            return False
    return bool(damaged)
