"""How tests wait. A wait ends with its condition, and its limit only turns a hang into a failure.

    leader = wait_until(lambda: cluster.leader("orders", 0))

    for _ in attempts("all records", pause_seconds=0):  # if each attempt has several steps
        records += consumer.consume(100, 0.1)
        if len(records) >= 100:
            break

The limit is far above what a slow machine needs. Pass a lower one only to prove that something
happens before a configured timeout, and make that timeout long.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator

SECONDS_MAX = 90.0

What = str | Callable[[], object]
"""What a test waits for. A function is called only after a timeout, to show the last state."""


class WaitTimeoutError(AssertionError):
    """A condition did not become true within its limit."""


def attempts(
    what: What = "",
    *,
    seconds_max: float = SECONDS_MAX,
    pause_seconds: float = 0.05,
    clock: Callable[[], float] = time.monotonic,
) -> Iterator[None]:
    """Yield until the caller leaves the loop, or raise `WaitTimeoutError`.

    The last attempt begins after the limit, so a process that was not scheduled looks once more.
    """
    deadline = clock() + seconds_max
    while True:
        is_last = clock() >= deadline
        yield
        if is_last:
            shown = what() if callable(what) else what or "a condition"
            raise WaitTimeoutError(f"waited {seconds_max:g} s for: {shown}")
        if pause_seconds:
            time.sleep(pause_seconds)


def wait_until[T](
    condition: Callable[[], T],
    what: What = "",
    *,
    seconds_max: float = SECONDS_MAX,
    pause_seconds: float = 0.05,
) -> T:
    """Return the first true result of `condition`."""
    for _ in attempts(what, seconds_max=seconds_max, pause_seconds=pause_seconds):
        if result := condition():
            break
    return result


async def async_wait_until[T](
    condition: Callable[[], T],
    what: What = "",
    *,
    seconds_max: float = SECONDS_MAX,
    pause_seconds: float = 0.002,
) -> T:
    """`wait_until` on an event loop. It uses the loop's clock, which may be virtual."""
    clock = asyncio.get_running_loop().time
    for _ in attempts(what, seconds_max=seconds_max, pause_seconds=0, clock=clock):
        if result := condition():
            break
        await asyncio.sleep(pause_seconds)
    return result
