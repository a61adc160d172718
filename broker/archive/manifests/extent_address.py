"""Identifies an extent or a page by where it is stored."""

from typing import NamedTuple


class ExtentAddress(NamedTuple):
    """The key of an object, and a byte position in it. Unlike a `Location`, it is hashable."""

    key: str
    position: int
