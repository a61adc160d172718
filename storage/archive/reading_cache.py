"""A cache of limited size for byte ranges (*parts*) of archive objects. Readers never block.

`get` returns a part, or starts its download and raises DataNotAvailableYet. All readers of a part
share one download. A part passes through these states:

    queued  →  downloading  →  fresh  →  spent  →  evicted
                    ↓
                 failed  →  forgotten after a pause, so that the next `get` tries again

A part's size is charged to the cache from the start of its download. Queued parts receive space in
the order of their first request. A downloaded part is *fresh*, and cannot be evicted. It becomes
*spent*, and so evictable, when a reader has finished with it or nobody has used it for
`PART_IDLE_AFTER_MS`. Without that rule, many readers would evict each other's parts unread. If a
queued part needs the space, a part that has been fresh for `EVICTION_PROTECTION_MS_MAX` also
becomes spent, so that slow readers cannot block all others.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import OrderedDict
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, TypeAlias

from ottla.core.clock import Clock
from ottla.core.errors import DecodeError
from ottla.core.rate_limited_log import RateLimitedLogger
from storage.archive.manifests import read_bytes_at_location
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.generated.archive_pb2 import Location
from storage.lookups import DataNotAvailableYet, WaiterCallbacks, wake
from storage.process.slicing import Work

logger = logging.getLogger(__name__)

_Key: TypeAlias = tuple[str, int, int]
"""Identifies a part of an object in the cache."""

CONCURRENT_DOWNLOADS_MAX: Final = 8
QUEUED_MAX: Final = 1_024
CACHED_PARTS_MIN: Final = 3
"""The cache holds this many parts whatever their size, because one search may need them together.
"""
PART_IDLE_AFTER_MS: Final = 2_000
EVICTION_PROTECTION_MS_MAX: Final = 20_000
READER_WAIT_MS_MAX: Final = 5_000
"""After this time, readers of a part receive an error. Its download continues."""
RETRY_MS: Final = 1_000
DAMAGED_RETRY_MS: Final = 10_000
DAMAGE_REPORT_DURATION_MS: Final = 600_000
"""How long a damaged object is reported after the last attempt to read it."""
DAMAGED_OBJECTS_MAX: Final = 100
_PART_OVERHEAD_BYTES: Final = 1_024  # what a part costs in memory besides its content


@dataclass(slots=True)
class ReadCounts:
    """Counts the reads of the archive since the broker started."""

    hits: int = 0
    """Reads that found their part in memory."""
    misses: int = 0
    """Downloads that a reader had to start. Downloads of the read-ahead do not count."""


class _CachedPart[T]:
    __slots__ = ("begun_ms", "failure", "is_spent", "size", "used_ms", "value", "waiters")

    def __init__(self, size: int, now_ms: int) -> None:
        self.size = size + _PART_OVERHEAD_BYTES
        self.used_ms = now_ms
        self.begun_ms = now_ms
        """When the part was first requested. After the download, when the download ended."""
        self.value: T | None = None
        self.failure: str | None = None
        self.is_spent = False
        # The callbacks of the waiting readers, which `wake` calls.
        self.waiters: WaiterCallbacks = {}


class DownloadCache[T]:
    """Downloads and parses parts of objects, and keeps about `bytes_max` of them in memory.

    `parse` runs inside a `Work` (in slices, between which the event loop runs), and raises
    DecodeError if the bytes are invalid.
    """

    def __init__(
        self,
        store: Store,
        clock: Clock,
        parse: Callable[[bytes], T],
        bytes_max: int,
        counts: ReadCounts,
    ) -> None:
        self.bytes_max = bytes_max
        self.size = 0
        """The total size of the parts that are downloading or downloaded."""
        self._store = store
        self._clock = clock
        self._parse = parse
        self._counts = counts
        self._parts: dict[_Key, _CachedPart[T]] = {}
        self._fresh: OrderedDict[_Key, _CachedPart[T]] = OrderedDict()  # least recently used first
        self._spent: OrderedDict[_Key, _CachedPart[T]] = OrderedDict()
        self._spent_bytes = 0
        self._downloading: dict[_Key, int] = {}  # start times, oldest first
        self._queued_count = 0
        self._queue_lock = asyncio.Lock()
        self._space_freed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._damaged: dict[_Key, tuple[DamagedObject, int]] = {}
        self._failure_log = RateLimitedLogger(logger, clock.now_ms)

    def get(self, location: Location) -> T:
        """Return the parsed part, or raise DataNotAvailableYet."""
        key, now_ms = _key_of(location), self._clock.now_ms()
        part = self._parts.get(key)
        if part is None:
            if self._queued_count >= QUEUED_MAX:
                raise DataNotAvailableYet("too many reads wait for the archive", {}, 0)
            part = self._start(location, self._queue_and_download)
            self._queued_count += 1
            self._counts.misses += 1
        part.used_ms = now_ms
        if part.value is not None:
            self._counts.hits += 1
            (self._spent if part.is_spent else self._fresh).move_to_end(key)
            return part.value
        if part.failure is not None:
            raise DataNotAvailableYet(part.failure, part.waiters, 0)
        # The wait is measured from the oldest running download, even if that is for another part.
        # If the store is slow, a request for many partitions would otherwise wait the full time for
        # each.
        since_ms = min(part.begun_ms, next(iter(self._downloading.values()), now_ms))
        wait_ms = max(0, since_ms + READER_WAIT_MS_MAX - now_ms)
        raise DataNotAvailableYet(
            f"the archive has not sent {location.key} yet", part.waiters, wait_ms
        )

    def peek(self, location: Location) -> T | None:
        """Return the part if it is in memory, or else None."""
        part = self._parts.get(_key_of(location))
        return None if part is None else part.value

    def read_ahead(self, location: Location) -> bool:
        """Start a download, unless other parts may need its space. Returns False if the part is
        refused.
        """
        key = _key_of(location)
        if (part := self._parts.get(key)) is not None:
            if key in self._fresh:
                part.used_ms = self._clock.now_ms()
                self._fresh.move_to_end(key)
            return part.failure is None
        self._mark_idle_parts_spent()
        is_busy = self._queued_count or len(self._downloading) >= CONCURRENT_DOWNLOADS_MAX
        if is_busy or self.size - self._spent_bytes + location.size > self.bytes_max // 2:
            return False
        self._admit(key, self._start(location, self._download))
        return True

    def finish(self, location: Location) -> None:
        """Note that a reader has finished with a part, so that the part may be evicted."""
        self._mark_evictable(_key_of(location))

    def damaged(self) -> list[DamagedObject]:
        """Return the faults of the damaged objects that readers have requested recently."""
        since_ms = self._clock.now_ms() - DAMAGE_REPORT_DURATION_MS
        return [error for error, seen_ms in self._damaged.values() if seen_ms >= since_ms]

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()

    def _start(
        self,
        location: Location,
        work: Callable[[Location, _CachedPart[T]], Coroutine[Any, Any, None]],
    ) -> _CachedPart[T]:
        part = self._parts[_key_of(location)] = _CachedPart[T](location.size, self._clock.now_ms())
        location_copy = Location()  # a reference into a manifest would keep it all in memory
        location_copy.CopyFrom(location)
        task = asyncio.create_task(work(location_copy, part))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return part

    async def _queue_and_download(self, location: Location, part: _CachedPart[T]) -> None:
        key = _key_of(location)
        async with self._queue_lock:
            while not self._has_space(part):
                self._space_freed.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(PART_IDLE_AFTER_MS / 4_000):
                        await self._space_freed.wait()
            self._queued_count -= 1
            if (
                self._clock.now_ms() - part.used_ms > READER_WAIT_MS_MAX
            ):  # its readers may have left
                self._forget(key)
                return
            self._admit(key, part)
        await self._download(location, part)

    def _has_space(self, part: _CachedPart[T]) -> bool:
        """Return whether the part's download may begin. This may mark other parts as spent."""
        if len(self._downloading) >= CONCURRENT_DOWNLOADS_MAX:
            return False
        self._mark_idle_parts_spent()
        since_ms = self._clock.now_ms() - EVICTION_PROTECTION_MS_MAX
        while (
            self.size - self._spent_bytes + part.size > self.bytes_max
            and len(self._downloading) + len(self._fresh) >= CACHED_PARTS_MIN
        ):
            overdue_key = next(
                (key for key, fresh_part in self._fresh.items() if fresh_part.begun_ms < since_ms),
                None,
            )
            if overdue_key is None:
                return False
            self._mark_evictable(overdue_key)
        return True

    def _admit(self, key: _Key, part: _CachedPart[T]) -> None:
        """Charge a part's size to the cache as its download begins, and evict spent parts to make
        space.
        """
        self._downloading[key] = self._clock.now_ms()
        self.size += part.size
        while self.size > self.bytes_max and self._spent:
            if len(self._downloading) + len(self._fresh) + len(self._spent) <= CACHED_PARTS_MIN:
                break
            evicted_key, evicted = self._spent.popitem(last=False)
            del self._parts[evicted_key]
            self.size -= evicted.size
            self._spent_bytes -= evicted.size

    def _mark_idle_parts_spent(self) -> None:
        since_ms = self._clock.now_ms() - PART_IDLE_AFTER_MS
        while self._fresh:
            key, oldest = next(iter(self._fresh.items()))
            if oldest.used_ms >= since_ms:
                return
            self._mark_evictable(key)

    def _mark_evictable(self, key: _Key) -> None:
        if (part := self._fresh.pop(key, None)) is not None:
            part.is_spent = True
            self._spent[key] = part
            self._spent_bytes += part.size
            self._space_freed.set()

    async def _download(self, location: Location, part: _CachedPart[T]) -> None:
        key = _key_of(location)
        try:
            data = await read_bytes_at_location(self._store, location)
            part.value = await Work(partial(self._parse, data))
        except DecodeError as error:
            self._fail(key, part, DamagedObject(location.key, f"cannot be decoded: {error}"))
        except ArchiveError as error:
            self._fail(key, part, error)
        else:
            part.begun_ms = part.used_ms = self._clock.now_ms()
            self._fresh[key] = part
            self._damaged.pop(key, None)
        finally:
            del self._downloading[key]
            self._space_freed.set()
            wake(part.waiters)

    def _fail(self, key: _Key, part: _CachedPart[T], error: ArchiveError) -> None:
        now_ms = self._clock.now_ms()
        part.failure = str(error)
        self.size -= part.size
        pause_ms = RETRY_MS
        if isinstance(error, DamagedObject):
            pause_ms = DAMAGED_RETRY_MS
            if self._damaged.pop(key, None) is None:
                logger.error("records are not served: %s", error)
            # The error's traceback would keep the downloaded bytes in memory.
            self._damaged[key] = (error.with_traceback(None), now_ms)
            if len(self._damaged) > DAMAGED_OBJECTS_MAX:
                del self._damaged[next(iter(self._damaged))]
        else:
            self._failure_log.warning("reads of tiered records have to wait: %s", error)
        asyncio.get_running_loop().call_later(pause_ms / 1000, self._forget, key)

    def _forget(self, key: _Key) -> None:
        wake(self._parts.pop(key).waiters)


def _key_of(location: Location) -> _Key:
    return location.key, location.position, location.size
