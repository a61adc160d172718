"""A fetch waits until there are enough records, a leader changes, or its time-out expires."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from ottla.protocol.messages.fetch_response import FetchResponse
from storage.pace import TooLong, detach, discard
from storage.time_slicing import paced, pause

if TYPE_CHECKING:
    from broker.api.fetching.read import Read
    from broker.api.fetching.sessions import FetchedPartition
    from broker.replication.partition import Partition


class Fetch(Protocol):
    """The fetch that waits."""

    @property
    def max_wait_ms(self) -> int: ...
    @property
    def min_bytes(self) -> int: ...

    def read(self, requested: FetchedPartition, bytes_max: int, at_least_one: bool) -> Read:
        """Read up to `bytes_max` bytes of one partition."""
        ...

    def read_all(self, watch: Callable[[int, Read], None]) -> list[Read]:
        """While the fetch may have to wait, call `watch` right after each read."""
        ...

    def is_satisfied(self, reads: list[Read]) -> bool:
        """Whether the response can be sent without waiting for more records."""
        ...

    def check(self, reads: list[Read]) -> bool:
        """Check the old records. Return False if an error has replaced some of them."""
        ...

    def response(self, reads: list[Read]) -> FetchResponse: ...


class Poll:
    """A fetch that may wait for records. Its reads can pause, so they run inside a `Work`. Outside
    one, `begin` raises TooLong if a read has to wait. Call it again at once, inside a `Work`.

    The partitions stop notifying the poll when it has its response, or when the connection cancels
    it because the client is gone.
    """

    __slots__ = (
        "_dirty",
        "_fetch",
        "_full",
        "_future",
        "_is_checking",
        "_is_due",
        "_size",
        "_timer",
        "_unchecked",
        "_wakers",
    )

    def __init__(self, fetch: Fetch) -> None:
        self._fetch = fetch
        self._wakers: dict[int, _Waker] = {}  # by position
        self._dirty: dict[_Waker, None] = {}
        self._size = 0  # towards `min_bytes`
        self._full: set[int] = set()
        self._is_checking = True  # a check runs or is scheduled, and will see all changes
        self._is_due = False
        self._unchecked: list[Read] | None = None  # saves the second `begin` the look-ups

    def begin(self) -> FetchResponse | asyncio.Future[FetchResponse]:
        try:
            response = self._read()
        except BaseException:
            self._leave()
            raise
        if response is not None:
            self._leave()
            return response
        loop = asyncio.get_running_loop()
        self._future: asyncio.Future[FetchResponse] = loop.create_future()
        self._timer = loop.call_later(self._fetch.max_wait_ms / 1000, self._expire)
        self._future.add_done_callback(self._on_done)
        self._end_check()
        return self._future

    def wake(self, waker: _Waker) -> None:
        """Note that a partition has changed. All changes of one turn are checked together."""
        self._dirty[waker] = None
        self._schedule_check()

    def _expire(self) -> None:
        self._is_due = True
        self._schedule_check()

    def _schedule_check(self) -> None:
        if not self._is_checking:
            self._is_checking = True
            self._future.get_loop().call_soon(detach, self._check)

    def _end_check(self) -> None:
        self._is_checking = False
        if self._dirty or self._is_due:
            self._schedule_check()

    def _check(self) -> None:
        future = self._future
        response: FetchResponse | Exception | None = None
        try:
            if not future.done() and (self._is_due or self._may_be_satisfied()):
                response = self._read()
        except Exception as error:
            response = error
        if future.done():
            self._leave()
        elif response is None:
            self._end_check()
        else:
            if isinstance(response, Exception):
                future.set_exception(response)
            else:
                future.set_result(response)
            self._leave()

    def _may_be_satisfied(self) -> bool:
        """Read only the partitions that changed. Otherwise a poll of a thousand partitions would
        read all of them after every append until it has enough records."""
        fetch = self._fetch
        if len(self._wakers) <= 1 or fetch.min_bytes <= 1:
            return True
        dirty, self._dirty = self._dirty, {}
        for waker in paced(dirty):
            read = fetch.read(waker.requested, waker.requested.bytes_max, at_least_one=True)
            if read.is_news or read.partition is not waker.partition:
                return True
            self._watch(waker.position, read)
        return self._size >= fetch.min_bytes or len(self._full) == len(self._wakers)

    def _read(self, *, may_repeat: bool = True) -> FetchResponse | None:
        fetch = self._fetch
        reads, self._unchecked = self._unchecked, None
        if reads is None:
            self._dirty.clear()
            is_due = self._is_due
            reads = fetch.read_all(self._watch)
            if not (is_due or fetch.is_satisfied(reads)):
                discard(reads)
                return None
        try:
            are_intact = fetch.check(reads)
        except TooLong:
            self._unchecked = reads
            raise
        if are_intact or not may_repeat:
            return fetch.response(reads)
        discard(reads)
        return self._read(may_repeat=False)  # the log knows the damage now, so this read waits

    def _watch(self, position: int, read: Read) -> None:
        if read.partition is None:
            return
        waker = self._wakers.get(position)
        if waker is None:
            waker = self._wakers[position] = _Waker(self, position, read.requested, read.partition)
            read.partition.add_waiter(waker)
        self._size += read.counted_bytes - waker.size
        waker.size = read.counted_bytes
        if read.backlog_bytes is not None:
            self._full.add(position)

    def _on_done(self, _: asyncio.Future[FetchResponse]) -> None:
        self._timer.cancel()
        if not self._is_checking:  # cancelled
            self._is_checking = True
            detach(self._leave)

    def _leave(self) -> None:
        self._size = 0
        self._full.clear()
        while self._wakers:
            _, waker = self._wakers.popitem()
            waker.partition.remove_waiter(waker)
            self._dirty.pop(waker, None)
            pause()


class _Waker:
    """Notifies a poll of changes to one of its partitions."""

    __slots__ = ("_poll", "partition", "position", "requested", "size")

    def __init__(
        self, poll: Poll, position: int, requested: FetchedPartition, partition: Partition
    ) -> None:
        self._poll = poll
        self.position = position
        self.requested = requested
        self.partition = partition
        self.size = 0

    def wake(self) -> None:
        self._poll.wake(self)
