"""Delays a fetch until there are enough records, a leader changes, or its time-out expires.

This is the long poll of the Fetch handler. Reads run in a `Work`: a function in a greenlet that can
*pause* to let other tasks of the event loop run (storage/process/slicing/work.py). A *turn* is one
iteration of that loop.
"""

from __future__ import annotations

import asyncio
from typing import Protocol

from ottla.protocol.messages.fetch_response import FetchResponse
from storage.process.slicing import WorkTooLong, detach, paced
lazy from broker.api.fetching.fetched_partitions import FetchedPartition, FetchSession
lazy from broker.api.fetching.read import PartitionRead
lazy from broker.api.security.session import Session


class Fetch(Protocol):
    """The operations of a fetch request that its wait needs."""

    is_cut_short: bool
    """Whether the broker has ended the wait before its time-out."""

    @property
    def max_wait_ms(self) -> int: ...
    @property
    def min_bytes(self) -> int: ...

    def read(
        self, requested: FetchedPartition, bytes_max: int, at_least_one: bool
    ) -> PartitionRead:
        """Read up to `bytes_max` bytes of one partition."""
        ...

    def read_changed(self) -> list[PartitionRead]:
        """Read the changed partitions of the session. Omit those that become idle."""
        ...

    def is_satisfied(self, reads: list[PartitionRead]) -> bool:
        """Return whether the response can be sent without waiting for more records."""
        ...

    def check(self, reads: list[PartitionRead]) -> bool:
        """Verify the older records in `reads` against their checksums.

        Return False if some were damaged, and their read has an error instead.
        """
        ...

    def response(self, reads: list[PartitionRead]) -> FetchResponse: ...


class DelayedFetch:
    """A fetch that may wait for records.

    Its reads can pause, so they normally run inside a `Work`. If `begin` is called outside a `Work`
    and a read has to wait, it raises WorkTooLong. The caller must then call `begin` again at once,
    inside a `Work`.

    The fetch is registered as a waiter of its session until it has its response, or until the
    connection cancels it because the client is gone.

    A *check* is one attempt to complete the waiting fetch, after a partition has changed or the
    time-out has expired. It is unrelated to `Fetch.check`, which verifies checksums.
    """

    __slots__ = (
        "_backlogged",
        "_client",
        "_dirty",
        "_fetch",
        "_future",
        "_is_checking",
        "_is_due",
        "_saved_reads",
        "_session",
        "_size",
        "_sizes",
        "_timer",
    )

    def __init__(self, fetch: Fetch, session: FetchSession, client: Session) -> None:
        self._client = client
        self._fetch = fetch
        self._session = session
        self._dirty: dict[FetchedPartition | None, None] = {}  # changed since the last check
        self._sizes: dict[FetchedPartition, int] = {}  # the bytes that count towards `min_bytes`
        self._size = 0
        # The partitions that have more records than their read could return.
        self._backlogged: set[FetchedPartition] = set()
        self._is_checking = True  # a check runs or is scheduled, and will see all changes
        self._is_due = False
        # The reads of a `begin` that raised WorkTooLong, which the second `begin` reuses.
        self._saved_reads: list[PartitionRead] | None = None
        session.waiters[self] = None
        client.expire_fetch = self._cut_short

    def begin(self) -> FetchResponse | asyncio.Future[FetchResponse]:
        """Return the response if it is ready, and otherwise a future for it."""
        try:
            response = self._read()
        except BaseException as error:
            if not isinstance(error, WorkTooLong):
                self._leave_session()
            raise
        if response is not None:
            self._leave_session()
            return response
        loop = asyncio.get_running_loop()
        self._future: asyncio.Future[FetchResponse] = loop.create_future()
        self._timer = loop.call_later(self._fetch.max_wait_ms / 1000, self._expire)
        self._future.add_done_callback(self._on_done)
        self._end_check()
        return self._future

    def wake(self, partition: FetchedPartition | None) -> None:
        """Note that a partition has changed. All changes of one turn are checked together."""
        self._dirty[partition] = None
        self._schedule_check()

    def _cut_short(self) -> None:
        self._fetch.is_cut_short = True
        self._expire()

    def _expire(self) -> None:
        """End the wait: the next check responds with whatever records there are."""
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
        """Read again if that may satisfy the fetch, and complete the future if it does."""
        future = self._future
        response: FetchResponse | Exception | None = None
        try:
            if not future.done() and (self._is_due or self._may_be_satisfied()):
                response = self._read()
        except Exception as error:
            response = error
        if future.done():
            self._leave_session()
        elif response is None:
            self._end_check()
        else:
            if isinstance(response, Exception):
                future.set_exception(response)
            else:
                future.set_result(response)
            self._leave_session()

    def _may_be_satisfied(self) -> bool:
        """Return whether the fetch may have enough records.

        This reads only the partitions that changed since the last check. Otherwise a poll would
        read all partitions with records after every append, until it has enough.
        """
        fetch, count = self._fetch, len(self._session.partitions)
        if count <= 1 or fetch.min_bytes <= 1:
            return True
        dirty, self._dirty = self._dirty, {}
        for partition in paced(dirty):
            if partition is None:
                return True
            read = fetch.read(partition, partition.bytes_max, at_least_one=True)
            if read.needs_immediate_response or read.partition is None:
                return True
            self._session.note_read(partition, read.partition, None)
            self._count_bytes(read)
        return self._size >= fetch.min_bytes or len(self._backlogged) == count

    def _read(self, *, may_repeat: bool = True) -> FetchResponse | None:
        """Return the response, or None if the fetch must keep waiting.

        With `may_repeat`, damaged records cause one more read.
        """
        fetch = self._fetch
        reads, self._saved_reads = self._saved_reads, None
        if reads is None:
            self._dirty.clear()
            is_due = self._is_due
            reads = fetch.read_changed()
            if not (is_due or fetch.is_satisfied(reads)):
                self._sizes, self._size, self._backlogged = {}, 0, set()
                for read in paced(reads):
                    self._count_bytes(read)
                return None
        try:
            are_intact = fetch.check(reads)
        except WorkTooLong:
            self._saved_reads = reads
            raise
        if are_intact or not may_repeat:
            return fetch.response(reads)
        # The log has recorded the damage, so this second read waits for the repair.
        return self._read(may_repeat=False)

    def _count_bytes(self, read: PartitionRead) -> None:
        """Update the total that is compared with `min_bytes`, from a partition's latest read."""
        self._size += read.counted_bytes - self._sizes.get(read.requested, 0)
        self._sizes[read.requested] = read.counted_bytes
        if read.backlog_bytes is not None:
            self._backlogged.add(read.requested)

    def _on_done(self, _: asyncio.Future[FetchResponse]) -> None:
        self._timer.cancel()
        if not self._is_checking:  # the future was cancelled
            self._is_checking = True
            self._leave_session()

    def _leave_session(self) -> None:
        self._client.expire_fetch = None
        self._session.leave(self)
