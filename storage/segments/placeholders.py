"""Builds the empty batches that fill the offsets whose records a replica lacks. Pure.

There are two kinds. A *placeholder* has a deliberately wrong CRC, so its offsets stay marked as
damaged until a repair supplies their records. A *given-up* batch is valid. It is written when an
operator accepts that the records are lost, and also for damaged offsets below the log start offset.
"""

from __future__ import annotations

from typing import Final

from ottla.record.batch import CRC_POSITION, HEADER_SIZE, LENGTH_OVERHEAD, BatchHeader
from ottla.record.build import empty_batch

PLACEHOLDER_CRC_MASK: Final = 0xFF << 24
"""The bits that are inverted in a placeholder's CRC."""
_ACCEPTED_LOSS_SEQUENCE: Final = -2
"""The base sequence by which a given-up batch is recognized."""


def build_damage_placeholder(
    base_offset: int, end_offset: int, leader_epoch: int, size: int = 0
) -> bytes:
    """Return the header of a batch with a wrong CRC, which every reader treats as damage.

    Its length includes `size` bytes that follow it.
    """
    batch = empty_batch(base_offset, end_offset - 1, leader_epoch)
    batch[8:LENGTH_OVERHEAD] = (HEADER_SIZE - LENGTH_OVERHEAD + size).to_bytes(4)
    batch[CRC_POSITION] ^= PLACEHOLDER_CRC_MASK >> 24
    return bytes(batch)


def given_up(base_offset: int, end_offset: int, leader_epoch: int) -> bytes:
    """Return an intact, empty batch for offsets that are given up. Readers skip it."""
    last_offset = end_offset - 1
    return bytes(
        empty_batch(base_offset, last_offset, leader_epoch, base_sequence=_ACCEPTED_LOSS_SEQUENCE)
    )


def is_given_up(header: BatchHeader) -> bool:
    return not header.record_count and header.base_sequence == _ACCEPTED_LOSS_SEQUENCE
