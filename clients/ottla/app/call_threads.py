"""Threads for the plain (`def`) functions of a call that runs on the event loop.

A call borrows one thread for all its plain functions, since a database connection belongs to its
thread. Python cannot kill a thread, so a cancelled call abandons its thread. The thread then
finishes its function and the call's clean-up, and exits. Until the thread exits, no call for the
same record key starts, so the order per key is kept.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import weakref
from collections.abc import Callable, Hashable, Set
from contextvars import Context, copy_context
from queue import SimpleQueue
from typing import Any, Final, TypeAlias

from ottla.app.errors import CallTimeoutError

ABANDONED_MAX: Final = 32
"""With this many abandoned threads, a listener starts no further call."""
_POLL_SECONDS: Final = 0.02
_UNSET = sentinel("_UNSET")

_FunctionQueue: TypeAlias = "SimpleQueue[Callable[[], object] | None]"


class CallThread:
    """A thread that runs functions one after another.

    The thread exits when this object is dropped, and does not delay the program's exit.
    """

    def __init__(self) -> None:
        self.is_abandoned = False
        self.context = Context()
        """The context of all functions of one call.

        A generator must reset a variable in the context in which it set the variable.
        """
        self._steps: _FunctionQueue = SimpleQueue()
        # Calling `end` queues None, which makes the thread exit after its queued functions.
        self.end = weakref.finalize(self, self._steps.put, None)
        self.thread = Context().run(_start_thread, self._steps)

    async def run(self, function: Callable[[], Any], *, is_clean_up: bool = False) -> Any:
        """Run `function` on the thread, and return its result.

        Context variables are copied to the thread and back.
        """
        if self.is_abandoned and not is_clean_up:
            raise CallTimeoutError("the thread of the call is still busy")
        loop, caller_context, call_context = (
            asyncio.get_running_loop(),
            copy_context(),
            self.context,
        )
        done = asyncio.Event()
        result: Any = None
        error: BaseException | None = None

        def step() -> None:
            nonlocal result, error
            try:
                call_context.run(_copy_context_variables, caller_context)
                result = call_context.run(function)
            except BaseException as raised:
                error = raised
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(done.set)

        self._steps.put(step)
        if self.is_abandoned:
            return None
        try:
            await done.wait()
        except asyncio.CancelledError:
            self.is_abandoned = True
            raise
        _copy_context_variables(call_context)
        if error is not None:
            raise error
        return result


class CallThreads:
    """The threads of one listener. Only the loop uses this object."""

    def __init__(self) -> None:
        self._idle: list[CallThread] = []
        self.abandoned: dict[threading.Thread, Set[Hashable]] = {}
        """The abandoned threads, each with the keys of its call."""

    def borrow(self) -> CallThread:
        """Return an idle or new thread, with an empty context."""
        thread = self._idle.pop() if self._idle else CallThread()
        thread.context = Context()
        return thread

    def release(self, thread: CallThread, keys: Callable[[], Set[Hashable]]) -> None:
        """Return a thread to the pool. If it is abandoned, remember its call's keys instead."""
        if thread.is_abandoned:
            self.abandoned[thread.thread] = keys()
            thread.end()
        else:
            self._idle.append(thread)

    async def wait_for_abandoned(self, keys: Set[Hashable], seconds: float, name: str) -> None:
        """Wait until a call for these keys may start. Raises TimeoutError after `seconds`."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        while True:
            self.abandoned = {
                thread: call_keys
                for thread, call_keys in self.abandoned.items()
                if thread.is_alive()
            }
            error: TimeoutError
            if any(keys & call_keys for call_keys in self.abandoned.values()):
                error = CallTimeoutError(
                    f"listener {name}: an earlier call for this key has exceeded "
                    f"timeout={seconds:g}, and its thread still runs"
                )
            elif len(self.abandoned) >= ABANDONED_MAX:
                error = TimeoutError(
                    f"listener {name}: {len(self.abandoned)} calls have exceeded their timeout, "
                    "and their threads still run; set a time-out in the library that they call"
                )
            else:
                return
            if loop.time() >= deadline:
                raise error
            await asyncio.sleep(_POLL_SECONDS)


def _start_thread(steps: _FunctionQueue) -> threading.Thread:
    thread = threading.Thread(
        target=_run_queued_functions, args=(steps,), name="ottla-worker", daemon=True
    )
    thread.start()
    return thread


def _run_queued_functions(steps: _FunctionQueue) -> None:
    while (step := steps.get()) is not None:
        step()
        del step


def _copy_context_variables(context: Context) -> None:
    """Copy the variables of `context` into the current context."""
    for variable, value in context.items():
        if variable.get(_UNSET) is not value:
            variable.set(value)
