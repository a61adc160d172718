"""An archive's store in memory that fails, delays and repeats on command."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass

from storage.archive.store import ListedObject, MissingObject, StoreError
from storage.archive.urls import check_key


@dataclass(slots=True)
class _Fault:
    operation: str
    key_part: str
    left: int
    is_applied: bool


class MemoryStore:
    """Implements `storage.archive.store.Store`. The operations are put, get, delete and list.

    Tests may read and change `objects`. All chance comes from `chance`, and all time from the loop.
    """

    url = "memory"
    object_bytes_max = 64 * 1024 * 1024

    def __init__(self, chance: random.Random | None = None) -> None:
        self.objects: dict[str, bytes] = {}
        self.requests: Counter[str] = Counter()
        """By operation, failed ones included."""
        self.history: list[tuple[str, str]] = []
        """(operation, key) of each put and deletion that took effect, in order."""
        self.bytes_read = 0
        self.is_down = False
        self.failure_rate = 0.0
        """The share of requests that fail. Half of the writes among them take effect."""
        self.repeat_rate = 0.0
        """The share of writes that take effect once more, up to `repeat_seconds_max` later."""
        self.repeat_seconds_max = 1.0
        self.delay_seconds = 0.0
        self.jitter_seconds = 0.0
        """A request takes `delay_seconds`, and up to this much longer."""
        self._chance = chance or random.Random(0)
        self._faults: list[_Fault] = []
        self._holds: list[tuple[str, str, asyncio.Event]] = []

    def fail(
        self, operation: str, key_part: str = "", *, times: int = 1, is_applied: bool = False
    ) -> None:
        """Fail the next requests that match. With `is_applied`, only the response is lost."""
        self._faults.append(_Fault(operation, key_part, times, is_applied))

    def hold(self, operation: str, key_part: str = "") -> asyncio.Event:
        """Requests that match wait until the test sets the event."""
        self._holds.append((operation, key_part, asyncio.Event()))
        return self._holds[-1][2]

    def heal(self) -> None:
        """End all faults, holds and delays."""
        self.is_down = False
        self.failure_rate = self.repeat_rate = self.delay_seconds = self.jitter_seconds = 0.0
        self._faults.clear()
        while self._holds:
            self._holds.pop()[2].set()

    async def put(self, key: str, parts: Sequence[bytes]) -> None:
        check_key(key)
        data = b"".join(parts)

        def write() -> None:
            self.objects[key] = data
            self.history.append(("put", key))

        await self._request("put", [key], write)

    async def get(self, key: str, position: int = 0, size: int | None = None) -> bytes:
        check_key(key)
        await self._request("get", [key])
        if key not in self.objects:
            raise MissingObject(key)
        data = self.objects[key][position : None if size is None else position + size]
        self.bytes_read += len(data)
        return data

    async def delete(self, keys: Sequence[str]) -> None:
        keys = tuple(keys)
        for key in keys:
            check_key(key)

        def write() -> None:
            for key in keys:
                if self.objects.pop(key, None) is not None:
                    self.history.append(("delete", key))

        if keys:
            await self._request("delete", keys, write)

    async def list(self, prefix: str) -> AsyncIterator[ListedObject]:
        assert not prefix or prefix.endswith("/"), prefix
        await self._request("list", [prefix])
        found = [
            ListedObject(k, len(data)) for k, data in self.objects.items() if k.startswith(prefix)
        ]
        self._chance.shuffle(found)
        for listed in found:
            yield listed

    async def _request(
        self, operation: str, keys: Sequence[str], write: Callable[[], None] | None = None
    ) -> None:
        def matches(wanted: str, key_part: str) -> bool:
            return wanted == operation and any(key_part in key for key in keys)

        self.requests[operation] += 1
        await asyncio.sleep(self.delay_seconds + self._chance.random() * self.jitter_seconds)
        for wanted, key_part, released in tuple(self._holds):
            if matches(wanted, key_part):
                await released.wait()
        fault = next((f for f in self._faults if f.left and matches(f.operation, f.key_part)), None)
        if self.is_down:
            is_failed, is_applied = True, False
        elif fault is not None:
            fault.left -= 1
            is_failed, is_applied = True, fault.is_applied
        else:
            is_failed = self._chance.random() < self.failure_rate
            is_applied = not is_failed or self._chance.random() < 0.5
        if write is not None and is_applied:
            write()
            if self._chance.random() < self.repeat_rate:
                later = self._chance.random() * self.repeat_seconds_max
                asyncio.get_running_loop().call_later(later, write)
        if is_failed:
            raise StoreError(f"cannot {operation} {keys[0]} in the archive {self.url}: it is down")
