"""Packs and unpacks the body of a *frame*, one unit of a replication message (frames.py).

Fields can be added at the end of a body without a new metadata.version, because receivers ignore
fields that they do not know.
"""

from __future__ import annotations

import struct
from itertools import accumulate
from typing import Any, TypeAlias

from ottla.core.errors import DecodeError

Buffer: TypeAlias = bytes | bytearray | memoryview


class FrameLayout:
    """Fixed-size fields, given as `struct` codes for big-endian numbers.

        required | optional | trailing[0] | trailing[1] | ...

    Each part after `required` is a *group*. Absent fields are zero, so zero must mean "unknown" or
    the usual value. A sender omits the groups at the end that are all zero. A receiver ignores
    bytes after the last group that it knows.

    A released group never changes.
    """

    __slots__ = ("_ends", "_struct", "_zeros", "format", "size")

    def __init__(self, required: str, optional: str = "", trailing: tuple[str, ...] = ()) -> None:
        groups = (required, optional, *trailing)
        self.format = "".join(groups)
        self._struct = struct.Struct(f">{self.format}")
        self.size = self._struct.size
        self._ends = tuple(accumulate(struct.calcsize(f">{group}") for group in groups))
        self._zeros = self._struct.unpack(bytes(self.size))

    def pack(self, *values: object) -> bytes:
        """Encode a body. Omitted values are zero."""
        body = self._struct.pack(*values, *self._zeros[len(values) :])
        if self._ends[0] == self.size:
            return body
        used = len(body.rstrip(b"\0"))
        return body[: next(end for end in self._ends if end >= used)]

    def unpack(self, body: Buffer) -> tuple[Any, ...]:
        """Return all fields. Raises DecodeError if `body` ends inside a group."""
        if len(body) >= self.size:
            return self._struct.unpack_from(body)
        if len(body) not in self._ends:
            due = next(end for end in self._ends if end > len(body))
            raise DecodeError(f"a frame body of {len(body)} bytes where {due} are due")
        return self._struct.unpack(bytes(body).ljust(self.size, b"\0"))
