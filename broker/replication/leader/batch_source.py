"""Finds the batches that a leader sends next to a follower.

The leader pushes batches over a *stream*, a connection that many partitions share. A *subscription*
is the follower's standing request for one partition. Each follower has a *catch-up stream* for
partitions that are far behind or throttled, and an *in-sync stream* for all others. *Credit* is the
limit on bytes that are sent but not yet acknowledged. A *cold read* is a read of data outside the
page cache.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice
from operator import attrgetter

from broker.replication.feed import Batches
from broker.replication.leader.cold_reads import (
    CheckedBatches,
    SliceReader,
    read_and_verify_batches,
)
from broker.replication.leader.send_queue import SendQueue
from broker.replication.leader.subscription import Subscription
from broker.replication.stream import frames
from ottla.core.errors import ErrorCode, ProtocolError
from storage.damage.log_damage import NotRepaired
from storage.lookups import LOADS_BEFORE_BLOCKING_MAX
from storage.segments.slices import LogSlice
from storage.vfs import NotCached, run_from_page_cache

CONCURRENT_DISK_READS_MAX = 4
"""The limit on concurrent disk reads per stream. Each reads up to one message's worth of data, or
one larger batch."""
THREADED_READ_BYTES_MIN = 256 * 1024
"""On the catch-up stream, a read of at least this size uses a thread even if it is in the page
cache, so that clients are not delayed.
"""


class BatchSource:
    """Reads the batches of one stream from memory, from the page cache, or in a thread.

    It owns the stream's pending disk reads, and the subscriptions that wait for a repair or for
    their turn to read. When such a wait ends, it returns the subscription to `queue`.

    The session supplies these callbacks:

    - `send` adds a frame to the next message.
    - `give_up` (`_cancel_unreadable`) cancels a subscription whose log cannot be read.
    - `send_elsewhere` (`_switch_stream`) moves a subscription to the follower's other stream.
    """

    def __init__(
        self,
        follower_id: int,
        queue: SendQueue,
        reader: SliceReader,
        *,
        catch_up: bool,
        partition_credit_bytes: int,
        send: Callable[[bytes], None],
        give_up: Callable[[Subscription, ErrorCode], None],
        send_elsewhere: Callable[[Subscription], None],
    ) -> None:
        self._follower_id = follower_id
        self._queue = queue
        self._reader = reader
        self._catch_up = catch_up
        self._partition_credit_bytes = partition_credit_bytes
        self._send = send
        self._cancel_unreadable = give_up
        self._switch_stream = send_elsewhere
        self._cold_reads = 0
        self._awaiting_repair: dict[Subscription, None] = {}
        """Subscriptions that wait for a repair of the leader's log. Each tick retries them."""
        self._awaiting_read: dict[Subscription, None] = {}
        """Subscriptions that wait for one of the pending disk reads to end, oldest first.

        They are not in the queue, because each message would search all their logs again.
        """

    def find(self, subscription: Subscription, message_free_bytes: int) -> Batches | None:
        """Return the next whole batches for the follower, and the offset after them.

        Returns None if there is nothing to send or no credit, if a thread is still reading the
        batches from disk, or if the follower's other stream (in-sync or catch-up) has to send them.

        `message_free_bytes` is the room that is left in the message. One batch may exceed it.
        """
        partition, credit_bytes = subscription.partition, self._partition_credit_bytes
        bytes_max = min(message_free_bytes, credit_bytes - subscription.in_flight_bytes)
        # A catch-up stream waits until half of its credit is free. If it sent whenever a little
        # credit is free, its frames would keep shrinking.
        bytes_min = min(message_free_bytes, credit_bytes // 2) if self._catch_up else 1
        if bytes_max < bytes_min and subscription.in_flight_bytes and subscription.is_behind:
            return None  # the next acknowledgement requeues the subscription
        is_in_sync = self._follower_id in partition.machine.maximal_isr and not self._catch_up
        # `feed.tail` caches the leader's newest batches in memory.
        tail = partition.feed.tail if is_in_sync and subscription.read is None else None
        if tail is not None and (cached := tail.read(subscription.position, bytes_max)) is not None:
            return cached
        try:
            return self._read_log(subscription, bytes_max)
        except NotRepaired as error:
            self._on_damage(subscription, error)
        except ProtocolError as error:
            self._cancel_unreadable(subscription, error.code)
        return None

    def _read_log(self, subscription: Subscription, bytes_max: int) -> Batches | None:
        """Return the next batches from the log, or None. Starts a thread if they are not cached."""
        # A thread has already read the next batches.
        if subscription.read is not None:
            loaded_batches, subscription.read = subscription.read, None
            return loaded_batches
        # The search raises NotCached if it would wait for the disk. `loads` counts these misses.
        # After LOADS_BEFORE_BLOCKING_MAX of them, the search blocks instead.
        find = partial(subscription.find, bytes_max)
        try:
            next_batches = (
                run_from_page_cache(find)
                if subscription.loads < LOADS_BEFORE_BLOCKING_MAX
                else find()
            )
        except NotCached as missing:
            uncached_range = LogSlice(missing.file, missing.position, missing.size, 0, 0)
            self._read_uncached_in_thread(subscription, uncached_range, is_for_look_up=True)
            return None
        subscription.loads = 0
        if subscription.should_switch_stream(next_batches):
            self._switch_stream(subscription)
            return None
        # A tuple has batches that are in memory. A LogSlice only locates them in a file.
        if next_batches is None or isinstance(next_batches, tuple):
            return next_batches
        if (
            self._catch_up and next_batches.size >= THREADED_READ_BYTES_MIN
        ) or not self._reader.is_cached(next_batches):
            self._read_uncached_in_thread(subscription, next_batches, is_for_look_up=False)
            return None
        try:
            return read_and_verify_batches(next_batches)
        except OSError as error:
            subscription.fail_reading(error)

    def _read_uncached_in_thread(
        self, subscription: Subscription, found: LogSlice, *, is_for_look_up: bool
    ) -> None:
        """Read the file range `found`, which is not in the page cache, in a thread. Then queue the
        subscription for sending again.

        With `is_for_look_up`, the bytes are not sent. They are only loaded into the page cache, so
        that locating the follower's next batch in the log does not block the event loop.
        """
        if self._cold_reads >= CONCURRENT_DISK_READS_MAX:
            self._awaiting_read[subscription] = None
            return
        self._awaiting_read.pop(subscription, None)

        def done(read: CheckedBatches | OSError) -> None:
            self._cold_reads -= 1
            subscription.reading = False
            if not subscription.active:
                pass  # ignore errors too: the partition may have another log by now
            elif is_for_look_up:
                subscription.loads += 1
                self._queue.add(subscription)
            elif not isinstance(read, OSError):
                subscription.read = read
                self._queue.add(subscription)
            else:
                try:
                    subscription.fail_reading(read)
                except NotRepaired:
                    self._awaiting_repair[subscription] = None
                except ProtocolError as error:
                    self._cancel_unreadable(subscription, error.code)
            # A requeued subscription may not need its turn, so the last read to end requeues all.
            self._requeue_awaiting_read(1 if self._cold_reads else len(self._awaiting_read))
            self._queue.wake_if_waiting()

        self._cold_reads += 1
        subscription.reading = True
        self._reader.read(found, done)

    def _requeue_awaiting_read(self, count: int) -> None:
        for subscription in [*islice(self._awaiting_read, count)]:
            del self._awaiting_read[subscription]
            self._queue.add(subscription)

    def _on_damage(self, subscription: Subscription, error: NotRepaired) -> None:
        """Wait for the repair of the leader's log.

        If that takes too long, send a DAMAGED frame, which makes the follower mark these offsets as
        damaged and continue after them.
        """
        position = subscription.position
        if (placeholder := subscription.skip_damage(error)) is None:
            self._awaiting_repair[subscription] = None
        else:
            body = frames.DAMAGED_BODY.pack(position, *placeholder)
            self._send(frames.frame(frames.DAMAGED, subscription.number, body))
            self._queue.add(subscription)

    def requeue_waiting(self) -> None:
        """Queue the subscriptions that wait for a repair or for their turn, so that they try again.

        Then a read that hangs cannot keep other subscriptions from the free turns.
        """
        if self._awaiting_read:
            self._awaiting_read = dict.fromkeys(filter(attrgetter("active"), self._awaiting_read))
            if self._cold_reads < CONCURRENT_DISK_READS_MAX:
                self._requeue_awaiting_read(len(self._awaiting_read))
        while self._awaiting_repair:
            self._queue.add(self._awaiting_repair.popitem()[0])
