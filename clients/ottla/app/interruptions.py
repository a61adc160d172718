"""Recognizes code that interrupts its thread: signal handlers and finalizers.

Python runs such code with the context variables of whatever it interrupts, and `App.transaction`
keeps the current transaction in such a variable. A record that a signal handler sends would thus
join an unrelated transaction. Python has no flag that marks an interruption, and replacing the
signal handlers of a program would change their behaviour. This module therefore reads the stack.
"""

from __future__ import annotations

import signal
import sys
import weakref
from collections.abc import Container, Iterator
from functools import partial
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_VARARGS
from itertools import pairwise
from types import FrameType
from typing import Final

_WEAKREF_FINALIZE_CODE: Final = weakref.finalize.__call__.__code__
_F_LOCALS_IS_COPY: Final = sys.version_info < (3, 13)
_DELETED_ARGUMENT: Final = object()
"""Stands for an argument whose variable the function has deleted."""


def is_interruption(caller: FrameType | None, origin: Container[FrameType]) -> bool:
    """Return whether `caller` runs in a signal handler or a finalizer.

    `origin` has the `callers` of the place where the transaction began. The search ends there,
    because the whole transaction may run inside an interruption.
    """
    for frame in callers(caller):
        if frame in origin:
            break
        if _is_finalizer(frame) or _is_signal_handler(frame):
            return True
    return False


def callers(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers, up to the innermost coroutine.

    A task inherits its transaction when it is created, so the frames beyond do not matter.
    """
    while frame is not None and not frame.f_code.co_flags & (CO_COROUTINE | CO_ASYNC_GENERATOR):
        yield frame
        frame = frame.f_back


def _is_finalizer(frame: FrameType) -> bool:
    code = frame.f_code
    # The garbage collector passes the dead weak reference as an argument. A direct call of the
    # finalizer, which is no interruption, passes none.
    if code is _WEAKREF_FINALIZE_CODE:
        return frame.f_locals[code.co_varnames[1]] is not None
    return code.co_name == "__del__"


def _is_signal_handler(frame: FrameType) -> bool:
    """Return whether a call received a signal number, followed by the frame that it interrupts."""
    code = frame.f_code
    if code.co_argcount < 2 and not code.co_flags & CO_VARARGS:
        return False
    if _F_LOCALS_IS_COPY and ("locals" in code.co_names or "vars" in code.co_names):
        return _is_registered_signal_handler(
            frame
            # Before Python 3.13, reading `f_locals` would change the result of the function's
            # `locals()`.
        )
    variables, interrupted = frame.f_locals, frame.f_back
    arguments = [
        variables.get(name, _DELETED_ARGUMENT) for name in code.co_varnames[: code.co_argcount]
    ]
    if code.co_flags & CO_VARARGS:
        rest = variables.get(code.co_varnames[code.co_argcount + code.co_kwonlyargcount])
        arguments += rest if type(rest) is tuple else [_DELETED_ARGUMENT] * 2
    for number, argument in pairwise(arguments):
        if argument is interrupted and interrupted is not None:
            return type(number) in (int, signal.Signals) or number is _DELETED_ARGUMENT
    return id(_DELETED_ARGUMENT) in map(id, arguments) and _is_registered_signal_handler(frame)


def _is_registered_signal_handler(frame: FrameType) -> bool:
    """Return whether the frame runs the current handler of any signal."""
    handlers = map(signal.getsignal, signal.valid_signals())
    functions = (handler.func if type(handler) is partial else handler for handler in handlers)
    return any(getattr(function, "__code__", None) is frame.f_code for function in functions)
