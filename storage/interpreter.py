"""Keeps the interpreter's lock and its garbage collector from delaying the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import gc
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Final, TypeVar

from ottla.core.slicing import turns

T = TypeVar("T")

SWITCH_SECONDS: Final = 0.00025
GC_THRESHOLDS: Final = (10_000, 0, 10)
"""Of a node. Waiting requests have about 20 objects each. Python's own thresholds would visit them
again and again, for 4 % of the CPU time with 1,000 busy connections."""
_PAUSED_GC_THRESHOLDS: Final = (2_500, 0, 1_200)
"""While work is paused. Its objects survive, so a young collection of the usual size would take
10 ms. A full collection would visit all of them, although they are freed when the work ends."""
_PAUSED_GC_SECONDS: Final = 2.0
"""They apply this long after the last pause, since work also waits for the controller."""

_usual_switch_seconds: Final = sys.getswitchinterval()
_computing = 0
_lock: Final = threading.Lock()


@contextlib.contextmanager
def computing() -> Iterator[None]:
    """Wrap Python code that runs for long in a thread.

    After each system call, the event loop waits one switch interval for the interpreter's lock.
    That is 5 ms by default, several times for one request, so it is lowered meanwhile.
    """
    global _computing
    with _lock:
        _computing += 1
        sys.setswitchinterval(SWITCH_SECONDS)
    try:
        yield
    finally:
        with _lock:
            _computing -= 1
            if not _computing:
                sys.setswitchinterval(_usual_switch_seconds)


async def compute_in_thread(function: Callable[[], T]) -> T:
    """Run Python code that cannot pause, such as an import."""
    with computing():
        return await asyncio.to_thread(function)


def tune_collector() -> None:
    """Use a node's thresholds of the garbage collector in this process."""
    reset: asyncio.TimerHandle | None = None

    def on_paused_work(is_paused: bool) -> None:
        nonlocal reset
        if reset is not None:
            reset.cancel()
        if is_paused:
            gc.set_threshold(*_PAUSED_GC_THRESHOLDS)
        else:
            loop = asyncio.get_running_loop()
            reset = loop.call_later(_PAUSED_GC_SECONDS, gc.set_threshold, *GC_THRESHOLDS)

    gc.set_threshold(*GC_THRESHOLDS)
    turns.on_paused_work = on_paused_work


untrack: Final[Callable[[object], None]] = ctypes.PYFUNCTYPE(None, ctypes.py_object)(
    ("PyObject_GC_UnTrack", ctypes.pythonapi)
)
"""Hide an object from the garbage collector, which stops all threads for 25 ms for each 100,000
objects that it visits. The object is still freed with its last reference.

Pass only a tuple, a list or an instance of a dataclass, and only one that is in no reference cycle.
"""
