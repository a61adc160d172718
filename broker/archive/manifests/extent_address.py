"""Identifies an extent or a page by where it is stored.

An *extent* is a range of one partition's batches inside an object of the archive. A *page* is a
stored list of extents, which the manifest refers to with a single entry.
"""

from typing import NamedTuple


class ExtentAddress(NamedTuple):
    """The key of an object, and a byte position in it. Unlike a `Location`, it is hashable."""

    key: str
    position: int
