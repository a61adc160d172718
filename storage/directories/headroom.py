"""Computes a disk's *headroom*: the bytes and inodes that producers can still add. Pure.

A disk is *low* if less than a tenth of its bytes or inodes is left. On a large disk a tenth is
plenty, so the limit is capped: a laptop with 40 GB of 500 GB free is not low.

    size of the disk     low below
    up to 20 GB          10 %
    20 GB to 200 GB      2 GB
    larger               1 %
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ottla.core.identifiers import Uuid
from ottla.core.text.units import bytes_text
from storage.vfs import FileSystemCapacity

LOW_FREE_BYTES_THRESHOLD: Final = 2_000_000_000
LOW_FREE_INODES_THRESHOLD: Final = 20_000


@dataclass(frozen=True, slots=True)
class Headroom:
    """The state of the disk of one log directory or metadata folder."""

    path: str
    capacity: FileSystemCapacity
    appendable_bytes: int
    """The free bytes above the reserve. Negative if a part of the reserve is used."""
    reserve_bytes: int = 0
    incoming_bytes: int = 0
    """The bytes that partition moves and catching-up replicas still have to copy to this disk."""
    incoming_bytes_total: int = 0
    """The running total of all bytes that were ever added to `incoming_bytes` in this process."""

    @property
    def left_bytes(self) -> int:
        """The bytes that producers can still add. Negative if the incoming bytes do not fit."""
        return self.appendable_bytes - self.incoming_bytes

    @property
    def low_bytes(self) -> int:
        """The disk is low if `left_bytes` is below this."""
        usable_bytes = max(self.capacity.size_bytes - self.reserve_bytes, 0)
        return _low_threshold(usable_bytes, LOW_FREE_BYTES_THRESHOLD)

    @property
    def low_inodes(self) -> int:
        """The disk is low if fewer inodes are free."""
        inodes = self.capacity.inodes
        return 0 if inodes is None else _low_threshold(inodes.total, LOW_FREE_INODES_THRESHOLD)

    @property
    def lacking_bytes(self) -> int:
        """How many bytes must be freed before the disk is not low."""
        return max(0, self.low_bytes - self.left_bytes)

    @property
    def lacking_inodes(self) -> int:
        """How many inodes must be freed before the disk is not low."""
        inodes = self.capacity.inodes
        return 0 if inodes is None else max(0, self.low_inodes - inodes.free)

    @property
    def is_low(self) -> bool:
        return bool(self.capacity.size_bytes and (self.lacking_bytes or self.lacking_inodes))

    def describe(self) -> str:
        """Describe what a low disk has left, as text such as "has only 1 GB of 20 GB free"."""
        parts = []
        if self.lacking_bytes:
            size = bytes_text(self.capacity.size_bytes)
            text = f"has only {bytes_text(max(self.left_bytes, 0))} of {size} free for new records"
            if self.incoming_bytes:
                text += f" after {bytes_text(self.incoming_bytes)} that it still has to copy"
            parts.append(text)
        if self.lacking_inodes and (inodes := self.capacity.inodes) is not None:
            parts.append(f"has only {inodes.free:,} of {inodes.total:,} inodes free")
        return " and ".join(parts)


def _low_threshold(total: int, amount: int) -> int:
    """Return a hundredth of `total`, raised to `amount`, but at most a tenth of `total`."""
    return min(total // 10, max(amount, total // 100))


class IncomingReplicaCopies:
    """Tracks the replicas that are being copied into one log directory, and their final sizes.

    Only the event loop's thread uses it.
    """

    def __init__(self) -> None:
        self.sizes: dict[tuple[Uuid, int], int] = {}
        """The size of each copy's source, by (topic id, partition)."""
        self.incoming_bytes_total = 0

    def expect(self, key: tuple[Uuid, int], *, size_bytes: int, stored_bytes: int) -> None:
        """Note that a log of `stored_bytes` will grow to `size_bytes`."""
        known_bytes = max(self.sizes.get(key, 0), stored_bytes)
        self.incoming_bytes_total += max(0, size_bytes - known_bytes)
        self.sizes[key] = size_bytes
