"""How work on batches shares the event loop: not at all, in slices, or only if it is brief.

A function that may compute for long receives a `Pace`. It reports its steps, and makes its slow
calls through it. The caller chooses the pace, since only the caller knows whether other tasks may
run in the middle. An append, for example, must never pause.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import AbstractContextManager
from typing import Any, Final, TypeVar, cast
from weakref import WeakValueDictionary

from ottla.core.slicing import FREE_STEPS, Work, current_work, pause
from ottla.record.compression import (
    DECOMPRESSED_BYTES_MAX,
    Buffer,
    Compression,
    TooLarge,
    decompress,
    decompress_to_view,
)
from storage.memory import MIB, Use, budget
from storage.vfs import NotCached, from_cache

T = TypeVar("T")

BRIEF_STEPS_MAX: Final = 512
"""A step is a record or a header, and takes about a microsecond."""
READ_BYTES_MAX: Final = 128 * 1024
"""A larger read is made by a thread, even from the page cache."""
PACKED_BYTES_MAX: Final = 16 * 1024
UNPACKED_BYTES_MAX: Final = 128 * 1024
"""Records within both limits are decompressed on the event loop, which is cheaper than a thread."""
UNPACKED_BATCHES_MAX: Final = 4
"""How many larger batches are decompressed in memory at a time. The others wait."""
_USUAL_BYTES_MAX: Final = 17 * MIB
"""Covers a decompressed batch of a topic with the default `max.message.bytes`."""
_BYTES_PER_STEP: Final = 256

readers: Final = ThreadPoolExecutor(4, "look-up")  # the threads start with the first work
_codecs: Final = ThreadPoolExecutor(2, "codec")
_detached: Final[set[asyncio.Task[None]]] = set()  # the loop refers to tasks only weakly
_memory: Final[WeakValueDictionary[tuple[asyncio.AbstractEventLoop, int], asyncio.Semaphore]] = (
    WeakValueDictionary()
)


class TooLong(Exception):
    """The work is not brief. It has to start again, in slices."""


class Pace:
    """Does all the work at once, in this thread."""

    def step(self, count: int) -> None:
        """Report `count` steps."""

    def compute(self, function: Callable[[], T]) -> T:
        """Call a slow function that releases the GIL for most of its time."""
        return function()

    def read(self, function: Callable[[], T], size: int) -> T:
        """Call a function that reads `size` bytes of an open file."""
        return function()

    def memory(self, bytes_max: int) -> AbstractContextManager[None]:
        """For as long as a large batch is in memory."""
        return contextlib.nullcontext()

    @contextlib.contextmanager
    def records(self, packed: memoryview, codec: Compression, bytes_max: int) -> Iterator[Buffer]:
        """The decompressed records of a batch. Raises the errors of `decompress`."""
        data: Buffer | None = None
        if codec is Compression.NONE:
            data = decompress_to_view(packed, codec, bytes_max)
        elif len(packed) <= PACKED_BYTES_MAX:
            with contextlib.suppress(TooLarge):
                data = decompress(packed, codec, min(bytes_max, UNPACKED_BYTES_MAX))
                self.step(len(data) // _BYTES_PER_STEP)
        if data is not None:
            yield data
        else:
            with self.memory(bytes_max):
                yield self.compute(lambda: decompress_to_view(packed, codec, bytes_max))


class Brief(Pace):
    """Raises TooLong instead of taking long. Each attempt needs an object of its own."""

    def __init__(self) -> None:
        self._steps = 0

    def step(self, count: int) -> None:
        self._steps += count
        if self._steps > BRIEF_STEPS_MAX:
            raise TooLong

    def compute(self, function: Callable[[], T]) -> T:
        raise TooLong

    def read(self, function: Callable[[], T], size: int) -> T:
        if size > READ_BYTES_MAX:
            raise TooLong
        return function()


class _Sliced(Pace):
    """Lets other tasks run at each call. Only for use inside a `Work`."""

    def step(self, count: int) -> None:
        pause(count)

    def compute(self, function: Callable[[], T]) -> T:
        return _in_thread(_codecs, function)

    def read(self, function: Callable[[], T], size: int) -> T:
        if size <= READ_BYTES_MAX:
            with contextlib.suppress(NotCached):
                return from_cache(function)
        return _in_thread(readers, function)

    @contextlib.contextmanager
    def memory(self, bytes_max: int) -> Iterator[None]:
        loop = asyncio.get_running_loop()
        size = _USUAL_BYTES_MAX if bytes_max <= _USUAL_BYTES_MAX else DECOMPRESSED_BYTES_MAX
        count = budget.count_for(Use.DECOMPRESSION, size, UNPACKED_BATCHES_MAX)
        batches = _memory.setdefault((loop, count), asyncio.Semaphore(count))
        with contextlib.ExitStack() as undo:

            async def acquire() -> None:
                await batches.acquire()
                undo.callback(batches.release)

            wait(acquire())  # it may also raise after the acquisition
            yield


AT_ONCE: Final = Pace()
SLICED: Final[Pace] = _Sliced()


def start(function: Callable[[], T]) -> T | Coroutine[Any, Any, T]:
    """Call a function that may pause. Return its result, or the rest of the work if it has paused.

    Inside other work, the function pauses that work.
    """
    if current_work() is not None:
        return function()
    work = Work(function)
    return work.result() if work.advance() else _finish(work)


def detach(function: Callable[[], None]) -> None:
    """Call a function that may pause, from a callback. A task does the rest if it pauses."""
    work = Work(function)
    if work.advance():
        work.result()
    else:
        task = asyncio.create_task(_finish(work))
        _detached.add(task)
        task.add_done_callback(_detached.discard)


def drain(items: list[T]) -> Iterable[T]:
    """The items in order. A long list is emptied meanwhile, with pauses: freeing it takes long."""
    return items if len(items) <= FREE_STEPS else _drain(items)


def discard(items: list[T]) -> None:
    """Free most of a long list, with pauses."""
    while len(items) > FREE_STEPS:
        del items[-FREE_STEPS:]
        pause(FREE_STEPS)


def _drain(items: list[T]) -> Iterator[T]:
    items.reverse()
    while items:
        pause()
        yield items.pop()


async def _finish(work: Work[T]) -> T:
    return await work


def wait(awaitable: Awaitable[T]) -> T:
    """`await`, inside a `Work`."""
    return cast(T, cast(Work[Any], current_work()).wait(awaitable))


def _in_thread(threads: Executor, function: Callable[[], T]) -> T:
    return wait(asyncio.get_running_loop().run_in_executor(threads, function))
