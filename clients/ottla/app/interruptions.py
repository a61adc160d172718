"""Recognizes code that interrupts its thread: signal handlers and finalizers.

Python runs such code with the context variables of whatever it interrupts, and `App.transaction`
keeps the current transaction in such a variable. A record that a signal handler sends would thus
join an unrelated transaction. `gc.callbacks` reports the garbage collections. Python has no flag
for the other interruptions, and replacing the signal handlers of a program would change their
behaviour. For those, this module reads the stack.
"""

from __future__ import annotations

import atexit
import dis
import gc
import signal
import sys
import threading
import weakref
from collections import OrderedDict
from collections.abc import Container, Iterator
from functools import lru_cache, partial
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_VARARGS
from itertools import pairwise
from types import CodeType, FrameType
from typing import Any, Final

_ASSIGNMENTS: Final = ("STORE_FAST", "STORE_DEREF", "DELETE_FAST", "DELETE_DEREF")
_EXCEPTION_CHAIN_DEPTH_MAX: Final = 50

_phases: Final[OrderedDict[str, object]] = OrderedDict(start=None, stop=None)
"""The collector's latest report of each phase. The phase that began last is at the end."""
_phases_of_thread: threading.local | None = None


def watch_collections() -> None:
    """Make `current_collection` work. Call this once."""
    global _phases_of_thread
    _phases_of_thread = threading.local()  # created late, since gevent replaces the class
    # The callbacks are built-in functions. A signal handler could run inside a Python function,
    # and the collector would swallow its KeyboardInterrupt.
    callbacks: list[Any] = [
        partial(setattr, _phases_of_thread),
        _phases.__setitem__,
        _phases.move_to_end,
    ]
    gc.callbacks[:0] = callbacks
    atexit.register(_stop_watching, callbacks)


def _stop_watching(callbacks: list[Any]) -> None:
    """Remove the callbacks, since gevent's `local` raises while Python shuts down."""
    global _phases_of_thread
    _phases_of_thread = None
    gc.callbacks[:] = [callback for callback in gc.callbacks if callback not in callbacks]


def current_collection() -> object:
    """Return an object that identifies the garbage collection that the calling thread runs.

    Returns None if the thread runs none.
    """
    report = getattr(_phases_of_thread, "start", None)
    return report if report is _phases["start"] and list(_phases)[-1] == "start" else None


def current_generator_exit() -> GeneratorExit | None:
    """Return the exception that closes a generator, if the caller is part of that cleanup."""
    error = sys.exception()
    for _ in range(_EXCEPTION_CHAIN_DEPTH_MAX):
        if error is None or isinstance(error, GeneratorExit):
            return error
        error = error.__context__
    return None


def is_interruption(caller: FrameType | None, origin: Container[FrameType]) -> bool:
    """Return whether `caller` runs in a signal handler or a finalizer.

    `origin` has the `callers` of the place where the transaction began. The search ends there,
    because the whole transaction may run inside an interruption.
    """
    for frame in callers(caller):
        if frame in origin:
            break
        if _is_called_by_interpreter(frame):
            return True
    return False


def callers(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers, up to the innermost coroutine.

    A task inherits its transaction when it is created, so the frames beyond do not matter.
    """
    while frame is not None and not frame.f_code.co_flags & (CO_COROUTINE | CO_ASYNC_GENERATOR):
        yield frame
        frame = frame.f_back


def _is_called_by_interpreter(frame: FrameType) -> bool:
    """Return whether a frame runs `__del__`, a weak reference's callback or a signal handler.

    `signal.getsignal` alone cannot decide this. A program may call its handler directly, and a
    running handler may have replaced itself. So the arguments decide, if they are still intact.
    """
    code = frame.f_code
    if code.co_name == "__del__":
        return True
    if not code.co_argcount and not code.co_flags & CO_VARARGS:
        return False
    variables, interrupted = frame.f_locals, frame.f_back
    arguments = [variables.get(name) for name in code.co_varnames[: code.co_argcount]]
    if code.co_flags & CO_VARARGS:
        rest = variables.get(code.co_varnames[code.co_argcount + code.co_kwonlyargcount])
        arguments += rest if type(rest) is tuple else ()
    # A signal handler receives a signal number, followed by the frame that it interrupts.
    for number, argument in pairwise(arguments):
        if argument is interrupted is not None and type(number) in (int, signal.Signals):
            return True
    if _changes_parameters(code):
        return _is_registered_signal_handler(code)
    # The callback of a weak reference receives the dead reference. A direct call of a
    # `weakref.finalize`, which is no interruption, passes none.
    return any(type(value) is weakref.ref and value() is None for value in arguments)


@lru_cache(maxsize=1024)
def _changes_parameters(code: CodeType) -> bool:
    """Return whether a function assigns to one of its parameters, or deletes it."""
    count = code.co_argcount + code.co_kwonlyargcount + bool(code.co_flags & CO_VARARGS)
    for instruction in dis.get_instructions(code):
        if instruction.opname.startswith(_ASSIGNMENTS):
            names = (
                instruction.argval if type(instruction.argval) is tuple else [instruction.argval]
            )
            # An instruction with two names may only read the second.
            names = names[:1] if "LOAD" in instruction.opname else names
            if not set(names).isdisjoint(code.co_varnames[:count]):
                return True
    return False


def _is_registered_signal_handler(code: CodeType) -> bool:
    """Return whether this is the code of the current handler of any signal."""
    for handler in filter(callable, map(signal.getsignal, signal.valid_signals())):
        function: Any = handler
        while isinstance(function, partial):
            function = function.func
        if any(getattr(part, "__code__", None) is code for part in (function, function.__call__)):
            return True
    return False
