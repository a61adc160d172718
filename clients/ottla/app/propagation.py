"""Carries the current transaction into the threads, pools and processes of the standard library.

A *stage* buffers the sends of a transaction (staging.py), and is kept in a context variable.

Python copies context variables into tasks, but not into threads. If code inside a transaction
started a thread, that thread's sends would find no stage and bypass the transaction. So the first
transaction of a process wraps the standard library's methods that hand work to another thread or
process. Outside a transaction, a wrapper only calls the original.

In a pool, the stage is attached to each submitted function and not to the worker thread, because
the worker outlives the transaction that happens to start it. A stage cannot leave its process, so a
send raises SendError in a function that was pickled for another process.

A signal handler or finalizer that interrupts a transaction is not part of it. So the threads,
tasks and callbacks that such code starts receive no stage.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ottla.app.environment import check_can_import
from ottla.app.interruptions import watch_collections
from ottla.app.staging import OTHER_PROCESS, Stage, current_stage, stage_at


class _TransactionBoundFunction:
    """A function that runs in the transaction (`Stage`) of the code that submitted it.

    The default `OTHER_PROCESS` is a stage that rejects sends. It applies after unpickling.
    """

    def __init__(self, function: Callable[..., Any], stage: Stage | None = OTHER_PROCESS) -> None:
        self._function = function
        self._stage = stage

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        token = current_stage.set(self._stage)
        try:
            return self._function(*arguments, **options)
        finally:
            current_stage.reset(token)

    def __reduce__(self) -> tuple[Any, ...]:
        return _TransactionBoundFunction, (self._function,)


class _ChildProcessMarker:
    """Makes a spawned child process reject sends.

    The marker is pickled with the `Process` object, and takes effect when the child unpickles it.
    """

    def __reduce__(self) -> tuple[Any, ...]:
        return _reject_sends_in_child, ()


def _reject_sends_in_child() -> None:
    current_stage.set(OTHER_PROCESS)


@functools.cache
def install() -> None:
    """Wrap the methods of the standard library that pass work to threads and processes.

    This happens once. They stay wrapped, since other libraries may wrap them again.
    """
    check_can_import()
    from concurrent.futures import Future, ThreadPoolExecutor
    from multiprocessing.pool import Pool
    from multiprocessing.process import BaseProcess

    watch_collections()
    _patch_method(threading.Thread, "start", _start_thread)
    _patch_method(BaseProcess, "start", _start_process)
    _patch_method(ThreadPoolExecutor, "submit", _make_transaction_wrapper(fn=0))
    with suppress(RuntimeError):  # this import fails once the main thread has ended
        from concurrent.futures import ProcessPoolExecutor

        _patch_method(ProcessPoolExecutor, "submit", _make_transaction_wrapper(fn=0))
    _patch_method(Future, "add_done_callback", _make_transaction_wrapper(fn=0))
    _patch_method(Pool, "__init__", _make_transaction_wrapper())  # ThreadPool inherits from Pool
    for name in ("map", "starmap", "imap", "imap_unordered"):
        _patch_method(Pool, name, _make_transaction_wrapper(func=0))
    for name in ("apply_async", "map_async", "starmap_async"):
        _patch_method(Pool, name, _make_transaction_wrapper(func=0, callback=3, error_callback=4))
    # These methods copy the context themselves. The wrapper only removes the stage if a signal
    # handler or finalizer calls them.
    for name in ("__enter__", "run"):
        _patch_method(asyncio.Runner, name)
    loops: list[type] = [asyncio.BaseEventLoop]
    with suppress(ImportError):
        loops.append(importlib.import_module("uvloop").Loop)
    for loop in loops:
        for name in ("create_task", "call_soon", "call_soon_threadsafe", "call_later", "call_at"):
            _patch_method(loop, name)


def _patch_method(owner: type, name: str, inside_stage: Callable[..., Any] | None = None) -> None:
    """Replace a method of the class `owner`.

    Inside a transaction, the replacement calls `inside_stage` if it is given. That function
    receives the stage, the bound original method, the instance and the arguments.
    """
    original = getattr(owner, name)

    @functools.wraps(original)
    def method(self: object, /, *arguments: Any, **options: Any) -> Any:
        # Each step of a task passes its own context to the loop, which then copies none.
        if current_stage.get() is None or (not inside_stage and options.get("context") is not None):
            return original(self, *arguments, **options)
        # `stage_at` returns None if the caller is a signal handler or a finalizer.
        if (stage := stage_at(sys._getframe().f_back)) is None:
            return _TransactionBoundFunction(original, None)(self, *arguments, **options)
        if inside_stage is None:  # in a generator's cleanup, `stage` is not the current stage
            return _TransactionBoundFunction(original, stage)(self, *arguments, **options)
        return inside_stage(stage, functools.partial(original, self), self, arguments, options)

    setattr(owner, name, method)


def _make_transaction_wrapper(**positions: int) -> Callable[..., Any]:
    """Return a wrapper that passes the stage to the functions among a method's arguments.

    `positions` maps the name of each such parameter to its position.
    """

    def call(stage: Stage, method: Any, _: object, arguments: Any, options: Any) -> Any:
        arguments = list(arguments)
        for name, position in positions.items():
            container, position_or_name = (
                (arguments, position) if position < len(arguments) else (options, name)
            )
            if (container is arguments or name in options) and container[
                position_or_name
            ] is not None:
                container[position_or_name] = _TransactionBoundFunction(
                    container[position_or_name], stage
                )
        return _TransactionBoundFunction(method, None)(
            *arguments, **options
        )  # new workers inherit no stage

    return call


def _start_thread(stage: Stage, start: Any, thread: Any, arguments: Any, options: Any) -> Any:
    job = _TransactionBoundFunction(thread.run, stage)

    def run() -> None:
        vars(thread).pop("run", None)  # breaks a reference cycle
        job()

    thread.run = run
    return start(*arguments, **options)


def _start_process(_: Stage, start: Any, process: Any, arguments: Any, options: Any) -> Any:
    process._ottla_mark = _ChildProcessMarker()
    return start(*arguments, **options)
