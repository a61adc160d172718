"""Adapts an app to its process: forks, green threads, other event loops and frozen clocks."""

from __future__ import annotations

import asyncio
import sys
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol
lazy import ctypes

from ottla.app.errors import SendError
from ottla.core.errors import OttlaError
from ottla.core.system.operating_system import after_fork_in_child

SHUTTING_DOWN: Final = "the interpreter is shutting down; send earlier, for example with atexit"
_REAL_TIME_MODULE_PREFIXES: Final = ("ottla.", "asyncio.", "concurrent.")
_COROUTINE_TIMEOUT_SECONDS: Final = 60.0


def check_can_import() -> None:
    """Raise SendError if the interpreter is shutting down.

    The first send or transaction needs imports, which fail then.
    """
    if sys.is_finalizing():
        raise SendError(f"cannot send: {SHUTTING_DOWN}")


def check_can_listen() -> None:
    """Prepare the process for listeners. Raises OttlaError if listeners cannot run in it."""
    if library := green_threads():
        raise OttlaError(
            f"listeners need real threads, and {library} has patched them; run the listeners in a "
            "process of their own with 'ottla run' (app.send_sync works here)"
        )
    if _runs_trio():
        raise OttlaError(
            "listeners need asyncio, and this task runs on trio; use asyncio, or run the listeners "
            "in a process of their own with 'ottla run'"
        )
    keep_clocks_running()


def running_loop() -> asyncio.AbstractEventLoop:
    """Return the running loop. Raises OttlaError if another library runs the coroutine."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise OttlaError(
            "this call needs a running asyncio loop; with trio or without a loop, call "
            "app.send_sync and 'with app.transaction()' in a thread"
        ) from None


def run_on(
    loop: asyncio.AbstractEventLoop, function: Callable[[], Coroutine[Any, Any, None]]
) -> bool:
    """Run a coroutine on a loop, and wait for it. Returns False if the loop is blocked."""
    current_loop = asyncio._get_running_loop()
    try:
        if loop.is_running() and loop is not current_loop:
            asyncio.run_coroutine_threadsafe(function(), loop).result(_COROUTINE_TIMEOUT_SECONDS)
        elif current_loop is None:  # for example, the loop of an async fixture between two tests
            loop.run_until_complete(asyncio.wait_for(function(), _COROUTINE_TIMEOUT_SECONDS))
        else:
            return False
    except TimeoutError:
        return False
    return True


def _runs_trio() -> bool:
    if (trio := sys.modules.get("trio")) is None or asyncio._get_running_loop() is not None:
        return False
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return False
    return True


def green_threads() -> str | None:
    """Return the name of the library that has replaced threads with greenlets, or None.

    A wait in C code blocks all greenlets.
    """
    if (gevent := sys.modules.get("gevent.monkey")) and gevent.is_module_patched("threading"):
        return "gevent"
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.is_monkey_patched("thread"):
        return "eventlet"
    return None


def call_blocking(function: Callable[[], object]) -> None:
    """Call a function that waits in C. Other green threads continue meanwhile."""
    match green_threads():
        case "gevent":
            sys.modules["gevent"].get_hub().threadpool.apply(function)
        case "eventlet":
            __import__("eventlet.tpool").tpool.execute(function)
        case _:
            function()


def keep_clocks_running() -> None:
    """If freezegun is imported, exempt the monotonic clock of Ottla and asyncio from its freezes.

    Otherwise a test that freezes time would stop the app's timers. Freezegun's list of ignored
    modules cannot be used for this, for two reasons. The list affects only later freezes. And
    freezegun looks for ignored modules in five frames of the stack, so `time.time()` would also be
    unfrozen in the user's handlers, which Ottla calls.
    """
    api: Any = sys.modules.get("freezegun.api")
    frozen = getattr(api, "_get_fake_monotonic", None)
    if frozen is None or frozen.__module__ == __name__:
        return

    def monotonic() -> Any:
        # Frame 1 is freezegun's replacement of `time.monotonic`, and frame 2 is its caller.
        caller = sys._getframe(2).f_globals.get("__name__", "")
        is_exempt = sys._getframe(1).f_code is api.fake_monotonic.__code__
        return (
            api.real_monotonic()
            if is_exempt and caller.startswith(_REAL_TIME_MODULE_PREFIXES)
            else frozen()
        )

    api._get_fake_monotonic = monotonic


class ForkAware(Protocol):
    def _after_fork(self) -> None:
        """Reset the object in a forked child.

        Replace the locks, and drop the threads and clients without closing them.
        """


_fork_aware: weakref.WeakSet[ForkAware] = weakref.WeakSet()


def watch_forks(owner: ForkAware) -> None:
    """In a forked child, keep the attributes of `owner` alive for ever, and call its `_after_fork`.

    Freeing a client of librdkafka waits for its threads, which the child does not have. The child
    would therefore hang. A reference in a global list is dropped when the interpreter exits, so the
    reference count is raised directly instead.
    """
    _fork_aware.add(owner)


def _reset_in_forked_child() -> None:
    for owner in list(_fork_aware):
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(dict(vars(owner))))
        owner._after_fork()


after_fork_in_child(_reset_in_forked_child)
