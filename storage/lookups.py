"""Look-ups in logs that wait for the disk in a thread, while the event loop continues.

The look-up itself always runs on the event loop, so it needs no locks (storage/vfs/page_cache.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, TypeVar

from storage.vfs import NotCached, from_cache

T = TypeVar("T")

LOADS_MAX: Final = 32
"""After this many loads, a look-up blocks. It then ends even if the page cache keeps nothing."""

_threads: Final = ThreadPoolExecutor(4, "look-up")  # they start with the first loads


async def when_cached(look_up: Callable[[], T]) -> T:
    """Return the result of `look_up`, which may run several times.

    Other tasks run between the calls, but not between the last call and the return.
    """
    for _ in range(LOADS_MAX):
        try:
            return from_cache(look_up)
        except NotCached as missing:
            loading = _threads.submit(missing.file.pread, missing.size, missing.position)
        try:
            await asyncio.wrap_future(loading)
        except OSError:
            break  # the look-up meets the same error, and handles it
    return look_up()
