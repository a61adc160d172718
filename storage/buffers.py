"""Buffers for large requests and messages, which reach a log without being filled or copied."""

from __future__ import annotations

import ctypes
from typing import Final

_resize: Final = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, ctypes.c_ssize_t)(
    ("PyByteArray_Resize", ctypes.pythonapi)
)


class SingleUseBuffer(bytearray):
    """`size` arbitrary bytes, which its owner overwrites once. A log may keep a batch in it.

    A plain bytearray is filled with zeros, which holds the event loop for up to 1 ms per MB.
    """

    __slots__ = ()

    def __init__(self, size: int) -> None:
        _resize(self, size)


def lasting(batch: memoryview) -> bytes | memoryview:
    """A borrowed batch, in memory that does not change and holds little else."""
    buffer = batch.obj
    if type(buffer) is SingleUseBuffer and 8 * len(batch) >= 7 * len(buffer):
        return batch
    return batch.tobytes()
