"""A thread pool that shares the web process's threads fairly among the users of HTTP.

An *owner* is the user, or the client address, to whom a request is attributed.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from broker.ports.fair_share import FairShareBudget


class FairThreadPool:
    """Runs work in threads, at most `owner_max` at once for one owner.

    Further work waits in its owner's queue, and the owners take turns. The queues need no limit of
    their own, because the node limits the number of HTTP connections.
    """

    def __init__(self, owner_max: int) -> None:
        self._running = FairShareBudget(owner_max)
        self._executor = ThreadPoolExecutor(owner_max * 3 // 2)
        self._waiting: dict[str, deque[Callable[[], None]]] = {}
        self._lock = threading.Lock()

    def submit(self, owner: str, work: Callable[[], None]) -> None:
        with self._lock:
            self._waiting.setdefault(owner, deque()).append(work)
            self._start_waiting()

    def _start_waiting(self) -> None:
        """Start one piece of work for each owner that may run more. The caller holds the lock."""
        for owner in [*self._waiting]:
            if self._running.allows(owner):
                queue = self._waiting.pop(owner)
                self._running.add(owner)
                self._executor.submit(self._run, owner, queue.popleft())
                if queue:
                    self._waiting[owner] = queue

    def _run(self, owner: str, work: Callable[[], None]) -> None:
        try:
            work()
        finally:
            with self._lock:
                self._running.add(owner, -1)
                self._start_waiting()
