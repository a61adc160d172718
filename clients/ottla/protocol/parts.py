"""Lets a response be encoded as a list of *parts*, so that its record batches are not copied.

A ``records`` field of a response may contain a RecordsSource, such as a slice of a log segment,
instead of bytes. `encode_parts` then writes the length and puts the source itself into the list, so
that the network layer can hand the file to the kernel without reading it.
"""

from __future__ import annotations

from typing import Protocol, TypeAlias, runtime_checkable


@runtime_checkable
class RecordsSource(Protocol):
    """Whole record batches that stay where they are stored.

    The network layer sends them from there.
    """

    @property
    def size(self) -> int:
        """The number of bytes that the source will yield. It must be exact, because it is sent
        before them.
        """
        ...


Part: TypeAlias = bytes | RecordsSource


def parts_size(parts: list[Part]) -> int:
    """Return the total bytes of all parts, for a frame's length prefix."""
    return sum(len(part) if isinstance(part, bytes) else part.size for part in parts)
