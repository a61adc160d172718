"""Recognizes code that interrupts its thread: signal handlers and finalizers.

Python runs such code with the context variables of whatever it interrupts, so the code would join
a transaction that it knows nothing about. Python has no flag for this, and replacing the handlers
of a program would change their behaviour. This module therefore reads the stack.
"""

from __future__ import annotations

import gc
import signal
import sys
import threading
import weakref
from collections.abc import Iterator
from functools import partial
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_VARARGS
from itertools import pairwise
from types import FrameType
from typing import Final

from ottla.app.environment import green_threads

_FINALIZE: Final = weakref.finalize.__call__.__code__
_COPIES_LOCALS: Final = sys.version_info < (3, 13)
_DELETED: Final = object()

_phases: Final[dict[str, object]] = {}
"""The collector's latest report for "start" and for "stop". The newer report is last."""
_own_phases: Final = threading.local()
"""The same reports as attributes, for the collections of each thread."""


class Origin:
    """The place where a transaction begins. That place may itself be inside an interruption."""

    def __init__(self) -> None:
        self.frames = set(_callers(sys._getframe(1)))
        self.collection = _current_collection()


def watch_collections() -> None:
    """Record when the garbage collector starts and stops. Call this once.

    The callbacks are built-in functions. A Python function could receive a KeyboardInterrupt, and
    the collector would discard that exception.
    """
    if not green_threads():
        gc.callbacks.extend([_phases.pop, _phases.__setitem__, partial(setattr, _own_phases)])


def is_interruption(caller: FrameType | None, origin: Origin | None) -> bool:
    """Return whether `caller` runs in a signal handler or finalizer that began after `origin`."""
    collection = _current_collection()
    if collection is not None and (origin is None or collection is not origin.collection):
        return True
    for frame in _callers(caller):
        if origin is not None and frame in origin.frames:
            break
        if _is_finalizer(frame) or _is_signal_handler(frame):
            return True
    return False


def _callers(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield the frames up to the innermost coroutine. A task gets its stage when it is created."""
    while frame is not None and not frame.f_code.co_flags & (CO_COROUTINE | CO_ASYNC_GENERATOR):
        yield frame
        frame = frame.f_back


def _current_collection() -> object | None:
    """Return the first report of the collection that runs on this thread, or None."""
    start = getattr(_own_phases, "start", None)
    if start is None or start is not _phases.get("start") or [*_phases][-1] != "start":
        return None
    return None if green_threads() else start  # other greenlets run while a finalizer waits


def _is_finalizer(frame: FrameType) -> bool:
    code = frame.f_code
    if code is _FINALIZE:  # a direct call passes no dead reference
        return frame.f_locals[code.co_varnames[1]] is not None
    return code.co_name == "__del__"


def _is_signal_handler(frame: FrameType) -> bool:
    """Return whether a call received a signal number, followed by the frame that it interrupts."""
    code = frame.f_code
    if code.co_argcount < 2 and not code.co_flags & CO_VARARGS:
        return False
    if _COPIES_LOCALS and ("locals" in code.co_names or "vars" in code.co_names):
        return _is_registered(frame)  # `f_locals` would change the function's own dictionary
    variables, interrupted = frame.f_locals, frame.f_back
    arguments = [variables.get(name, _DELETED) for name in code.co_varnames[: code.co_argcount]]
    if code.co_flags & CO_VARARGS:
        rest = variables.get(code.co_varnames[code.co_argcount + code.co_kwonlyargcount])
        arguments += rest if type(rest) is tuple else [_DELETED] * 2
    for number, argument in pairwise(arguments):
        if argument is interrupted and interrupted is not None:
            return type(number) in (int, signal.Signals) or number is _DELETED
    return id(_DELETED) in map(id, arguments) and _is_registered(frame)


def _is_registered(frame: FrameType) -> bool:
    """Return whether the frame runs the current handler of any signal."""
    handlers = map(signal.getsignal, signal.valid_signals())
    functions = (handler.func if type(handler) is partial else handler for handler in handlers)
    return any(getattr(function, "__code__", None) is frame.f_code for function in functions)
