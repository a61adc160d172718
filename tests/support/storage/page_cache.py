"""A page cache for tests, which begins empty."""

from __future__ import annotations

import os
import threading

import pytest

from storage.vfs import NotCached, OpenMode, page_cache, real
from tests.support.storage.memory_vfs import MemoryVfs


class FakePageCache:
    """For real files. A byte is cached after a blocking read of it, while `keeps` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cached: set[tuple[int, int]] = set()  # (descriptor, position)
        self.keeps = True
        self.waits_of_the_loop = 0
        monkeypatch.setattr(page_cache, "_read_into", self._read_into)
        monkeypatch.setattr(real, "_pread", self._pread)

    def _read_into(self, descriptor, buffers, position):
        count = os.preadv(descriptor, buffers, position)
        for number in range(count):
            if (descriptor, position + number) not in self.cached:
                return number or None
        return count

    def _pread(self, descriptor, size, position):
        self.waits_of_the_loop += threading.current_thread() is threading.main_thread()
        if self.keeps:
            self.cached.update((descriptor, position + number) for number in range(size))
        return os.pread(descriptor, size, position)


def cold_at_first(look_up, misses=2):
    """`look_up`, whose first calls need the disk. They must be inside `run_from_page_cache`."""
    file = MemoryVfs().open("/cold", OpenMode.CREATE)

    def cold(*arguments, **keywords):
        nonlocal misses
        if not misses:
            return look_up(*arguments, **keywords)
        misses -= 1
        assert not page_cache.thread_state.may_wait, "the event loop waits for the disk"
        raise NotCached(file, 0, 1)

    return cold
