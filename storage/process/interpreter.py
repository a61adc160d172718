"""Keeps the interpreter's lock and its garbage collector from delaying the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from importlib import import_module
from typing import Final

GIL_SWITCH_SECONDS: Final = 0.00025

_usual_switch_seconds: Final = sys.getswitchinterval()
_computing_thread_count = 0
_lock: Final = threading.Lock()
_imported_modules: Final[set[str]] = set()
"""The modules that `import_in_thread` has imported. `sys.modules` also lists unfinished ones."""


@contextlib.contextmanager
def short_gil_switch_interval() -> Iterator[None]:
    """Shorten the GIL's switch interval while a thread runs long Python code.

    After each system call, the event loop waits one switch interval for the interpreter's lock. The
    default interval is 5 ms, and one request makes several system calls. A busy thread would
    therefore delay every request.
    """
    global _computing_thread_count
    with _lock:
        _computing_thread_count += 1
        sys.setswitchinterval(GIL_SWITCH_SECONDS)
    try:
        yield
    finally:
        with _lock:
            _computing_thread_count -= 1
            if not _computing_thread_count:
                sys.setswitchinterval(_usual_switch_seconds)


async def compute_in_thread[T](function: Callable[[], T]) -> T:
    """Run Python code that cannot pause, such as an import, in a thread."""
    with short_gil_switch_interval():
        return await asyncio.to_thread(function)


async def import_in_thread(name: str) -> None:
    """Import a module in a thread. Later calls for that module return at once."""
    if name not in _imported_modules:
        await compute_in_thread(partial(import_module, name))
        _imported_modules.add(name)


gc_untrack: Final[Callable[[object], None]] = ctypes.PYFUNCTYPE(None, ctypes.py_object)(
    ("PyObject_GC_UnTrack", ctypes.pythonapi)
)
"""Hide an object from the garbage collector, which stops all threads for 25 ms for each 100,000
objects that it visits. The object is still freed with its last reference.

Pass only a tuple, a list or an instance of a dataclass, and only one that is in no reference cycle.
"""
