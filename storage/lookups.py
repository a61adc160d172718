"""Runs reads in logs on the event loop, without waiting for the disk or computing for long.

A *look-up* is a synchronous function that reads from a log. It runs on the loop without yielding,
so it needs no locks. If it needs bytes that are not in the page cache (storage/vfs/page_cache.py),
data from the archive, or a long computation, it is aborted by an exception. `run_lookup` then gets
the missing part asynchronously, and calls the look-up again from its start.

A `Work` runs synchronous code in short slices on the loop, and can pause it. A `Pace` tells a long
computation when to pause or to give up (storage/process/slicing).
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final, TypeAlias, cast

from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import (
    NEVER_PAUSING_PACE,
    PAUSING_PACE,
    BriefPace,
    Pace,
    Work,
    WorkTooLong,
    current_work,
    no_pauses,
    wait,
)
from storage.process.threads import reader_pool
from storage.vfs import NotCached, run_from_page_cache

LOADS_BEFORE_BLOCKING_MAX: Final = 32
"""After a look-up has waited this many times for missing data, it runs with blocking reads.

So it finishes even if the page cache evicts the loaded bytes each time.
"""
COMPUTATIONS_PER_LOOKUP_MAX: Final = 1_000
"""After this many long computations, a look-up runs to its end without yielding.

That happens if the log changes faster than the computations finish.
"""


WaiterCallbacks: TypeAlias = dict[Callable[[], object], None]
"""An ordered set of callbacks that wait for a download or a repair."""


class DataNotAvailableYet(ProtocolError):
    """A look-up needs something from the archive, or a repair. Clients retry after this error.

    Each function in `waiters` is called once, when another attempt is worthwhile. `wait_ms` is how
    long to wait for that before reporting the error. It is 0 if the archive is slow or has failed.
    """

    def __init__(self, message: str, waiters: WaiterCallbacks, wait_ms: int) -> None:
        super().__init__(ErrorCode.REPLICA_NOT_AVAILABLE, message)
        self.waiters = waiters
        self.wait_ms = wait_ms

    async def wait(self) -> bool:
        """Return whether another attempt has become worthwhile within `wait_ms`."""
        woken = asyncio.Event()
        self.waiters[woken.set] = None
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self.wait_ms / 1000):
                    await woken.wait()
        finally:
            self.waiters.pop(woken.set, None)
        return woken.is_set()


def wake(waiters: WaiterCallbacks) -> None:
    """Call and remove all waiters."""
    while waiters:
        waiters.popitem()[0]()


class _ComputationNeeded(Exception):
    """Aborts a look-up that needs the result of a long computation."""

    def __init__(self, key: Hashable, compute: Callable[[Pace], Any]) -> None:
        self.key = key
        self.compute = compute


class _LookupState(threading.local):
    outcomes: dict[Hashable, Any] | None = None
    """The results and errors of the computations that the running look-up has waited for."""


_current_lookup: Final = _LookupState()


async def run_lookup[T](look_up: Callable[[], T], wait_ms_max: int | None = None) -> T:
    """Return the result of `look_up`. Whenever it lacks data, load that and run it again.

    Other tasks run between the calls, but not between the last call and the return. `wait_ms_max`
    shortens each wait for the archive or a repair.
    """
    outcomes: dict[Hashable, Any] = {}
    load_count = 0
    while load_count < LOADS_BEFORE_BLOCKING_MAX and len(outcomes) < COMPUTATIONS_PER_LOOKUP_MAX:
        try:
            return _attempt(look_up, outcomes)
        except NotCached as missing:
            load_count += 1
            try:
                await asyncio.wrap_future(
                    reader_pool.submit(missing.file.pread, missing.size, missing.position)
                )
            except OSError:
                break  # the blocking call below meets the same error, and handles it
        except DataNotAvailableYet as missing:
            load_count += 1
            if wait_ms_max is not None:
                missing.wait_ms = min(missing.wait_ms, wait_ms_max)
            if not (missing.wait_ms and await missing.wait()):
                raise
        except _ComputationNeeded as missing:
            try:
                outcomes[missing.key] = await Work(partial(missing.compute, PAUSING_PACE))
            except Exception as error:
                outcomes[missing.key] = error
    return look_up()


def run_lookup_or_pause[T](look_up: Callable[[], T]) -> T:
    """Return the result of `look_up`, and pause the current `Work` if the look-up has to wait.

    Outside a `Work`, this raises WorkTooLong instead, as `run_lookup_without_waiting` does.
    """
    try:
        return run_lookup_without_waiting(look_up)
    except WorkTooLong:
        if current_work() is None:
            raise
    return wait(run_lookup(look_up))


def run_lookup_without_waiting[T](look_up: Callable[[], T]) -> T:
    """Return the result of `look_up`, or raise WorkTooLong if it has to wait."""
    try:
        return _attempt(look_up, {})
    except NotCached, _ComputationNeeded:
        raise WorkTooLong from None
    except DataNotAvailableYet as missing:
        if missing.wait_ms:
            raise WorkTooLong from None
        raise


def compute_for_lookup[T](key: Hashable, compute: Callable[[Pace], T]) -> T:
    """Run a part of a look-up that may take long, and return its result.

    The result is cached under `key` for the next attempt of the look-up, so equal keys must mean
    equal results. The log may change or close while `compute` runs. `compute` may therefore use
    only files that are already open, and only their committed batches.
    """
    outcomes = _current_lookup.outcomes
    if outcomes is None:
        return compute(NEVER_PAUSING_PACE)
    if key not in outcomes:
        try:
            return compute(BriefPace())
        except WorkTooLong:
            raise _ComputationNeeded(key, compute) from None
    if isinstance(outcomes[key], Exception):
        raise outcomes[key]
    return cast(T, outcomes[key])


@no_pauses
def _attempt[T](look_up: Callable[[], T], outcomes: dict[Hashable, Any]) -> T:
    """Run the look-up once, from the page cache only.

    `no_pauses` keeps other tasks from running.
    """
    _current_lookup.outcomes = outcomes
    try:
        return run_from_page_cache(look_up)
    finally:
        _current_lookup.outcomes = None
