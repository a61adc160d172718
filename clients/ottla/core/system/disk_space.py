"""Decides whether the size and the free space that a file system reports are real. Pure.

File systems without a limit report placeholders. A FUSE driver without `statfs` reports 0 for
everything, some drivers report -1, and object stores report exbibytes. NFS and virtiofs pass on
whatever their server reports.
"""

from __future__ import annotations

from typing import Final

REAL_AMOUNT_MAX: Final = 1 << 60
"""The exclusive bound of a real number of bytes or inodes. An unsigned -1 is above it."""


def is_known_space(*, total_bytes: int, free_bytes: int) -> bool:
    """Return whether these figures describe a real limit, and are no placeholders."""
    # A size of 1 is the product of -1 blocks and a block size of -1.
    return 1 < total_bytes < REAL_AMOUNT_MAX and 0 <= free_bytes < REAL_AMOUNT_MAX
