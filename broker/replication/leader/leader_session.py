"""The leader's end of a replication stream.

A *stream* is a connection on which the leader pushes the batches of many partitions. A follower has
two streams to a leader. The *catch-up stream* carries the partitions that are far behind or
throttled, and the *in-sync stream* carries all others. Each message on a stream consists of
*frames* (stream/frames.py).

`deleted_below` is the offset below which a partition's records were deleted on purpose, for example
by retention or DeleteRecords.

A frame's `number` identifies its subscription or its SUBSCRIBE request. *Credit* is the follower's
limit on unacknowledged bytes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

from broker.replication.compaction import CompactionProgressReport, LeaderCompactionState
from broker.replication.feed import Batches
from broker.replication.leader.batch_source import BatchSource
from broker.replication.leader.cold_reads import CheckedBatches, SliceReader
from broker.replication.leader.send_queue import SendQueue
from broker.replication.leader.subscription import Subscription
from broker.replication.partition import Partition
from broker.replication.state.disk_delay import DiskWriteLatency
from broker.replication.stream import frames
from broker.replication.stream.frames import Buffer, Subscribe
from broker.replication.stream.last_batch import last_batch_differs_on_leader
from broker.replication.stream.truncation import Diverging, FollowerLogMatches, ResetTo
from broker.replication.throttle import Throttle
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level
from storage.lookups import LOADS_BEFORE_BLOCKING_MAX
from storage.manifest.deletions import TombstoneRemovalLimits
from storage.segments.blocks import checksum
from storage.segments.slices import LogSlice
from storage.vfs import NotCached, run_from_page_cache

logger = logging.getLogger(__name__)

SUBSCRIBES_AWAITING_DISK_MAX = 500
"""The limit on *cold* SUBSCRIBE requests per stream: those that wait for a disk read."""


class LeaderSession:
    """The leader's protocol logic for one replication stream, without network I/O.

    The follower sends a SUBSCRIBE request for each partition that it wants to replicate. An
    accepted request starts a *subscription*. The session packs the batches of many subscriptions
    into each message. If a partition belongs on the follower's other stream, the session asks the
    follower to subscribe there instead (tests/SAFETY.md, rule 11).

    When the session ends, the leader forgets the offsets that the follower reported, because the
    follower could truncate or lose records before it reconnects (rule 10).

    A session serves at most `subscriptions_max` partitions. A partition's unacknowledged data is
    limited to `partition_credit_bytes` plus one batch. send_queue.py limits the stream as a whole,
    and batch_source.py reads the batches.

    The caller supplies these callbacks:

    - `find(topic_id, index)` returns this broker's replica, or raises ProtocolError.
    - `wake` schedules a call of `next_message`, and must be cheap.
    - `wake_later` schedules one within LINGER_MS_MAX (send_queue.py).
    - `on_closed` ends the stream.
    """

    def __init__(
        self,
        follower_id: int,
        *,
        find: Callable[[Uuid, int], Partition],
        clock: Clock,
        wake: Callable[[], None],
        credit_bytes: int,
        partition_credit_bytes: int,
        message_bytes: int,
        keepalive_ms: int,
        subscriptions_max: int,
        reader: SliceReader,
        catch_up: bool = False,
        throttle: Throttle | None = None,
        wake_later: Callable[[], None] = lambda: None,
        on_closed: Callable[[], None] = lambda: None,
    ) -> None:
        self.follower_id = follower_id
        self.catch_up = catch_up
        self.closed = False
        self.is_heard = False
        """Whether the follower has sent a message. Each message sets this flag."""
        self._on_closed = on_closed
        self._reader = reader
        self._cold_requests = 0
        self._find = find
        self._clock = clock
        self._wake = wake
        self._message_bytes = message_bytes
        self._keepalive_ms = keepalive_ms
        self._subscriptions_max = subscriptions_max
        self._subscriptions: dict[int, Subscription] = {}
        self._next_number = 1
        self._parts: list[Buffer] = []
        """The frames of the next message, in order."""
        self._with_unsent_state: dict[Subscription, None] = {}
        """Subscriptions whose high watermark or `deleted_below` moved since the last frame."""
        self._is_state_due = False
        self._queue = SendQueue(
            clock,
            send=self._add_data,
            wake=wake,
            wake_later=wake_later,
            credit_bytes=credit_bytes,
            catch_up=catch_up,
            throttle=throttle,
        )
        self._source = BatchSource(
            follower_id,
            self._queue,
            reader,
            catch_up=catch_up,
            partition_credit_bytes=partition_credit_bytes,
            send=self._send,
            give_up=self._cancel_unreadable,
            send_elsewhere=self._switch_stream,
        )
        self.on_appended = self._queue.on_appended
        self._now_ms = self._last_message_ms = clock.now_ms()
        """`_now_ms` is the clock, read once for each message.

        `_last_message_ms` is when the last message was sent.
        """

    # ---- from the follower

    def receive(self, message: Buffer) -> None:
        """Handle a message from the follower. Raises DecodeError on a protocol violation."""
        if self.closed:
            return  # stale: a newer stream may have replaced this one
        self.is_heard = True
        self._now_ms = self._clock.now_ms()
        for kind, number, body in frames.iter_frames(message):
            if kind == frames.ACKNOWLEDGE:
                self._on_acknowledged(number, frames.decode_acknowledged_offset(body))
            elif kind == frames.SUBSCRIBE:
                self._subscribe(number, frames.decode_subscribe(body))
            elif number in self._subscriptions:  # otherwise the frame is late
                self._receive_control_frame(self._subscriptions[number], kind, body)
        if any(self._queue.waiting):  # acknowledgements may allow more data to be sent
            self._wake()

    def on_transit(self) -> None:
        """Count a part of a message as a sign of life from the follower."""
        self.receive(b"")

    def _on_acknowledged(self, number: int, end_offset: int) -> None:
        if (subscription := self._subscriptions.get(number)) is None:
            return  # a late acknowledgement of an ended subscription
        if end_offset > subscription.position:
            raise DecodeError(
                f"broker {self.follower_id} acknowledges {end_offset}; "
                f"it was sent up to {subscription.position}"
            )
        self._queue.on_acknowledged(subscription, end_offset, self._now_ms)
        machine = subscription.partition.machine
        if subscription.position < machine.log_end_offset and not self._queue.maybe_defer_send(
            subscription
        ):
            self._queue.add(subscription)
        # Progress on the catch-up stream is not recorded, so that the follower cannot join the ISR
        # there. Otherwise acks=all would wait for a stream that carries backlogs and throttled
        # data.
        if self.catch_up:
            subscription.note_uncounted_end(end_offset)
            return
        if effects := machine.on_progress(self.follower_id, end_offset, self._now_ms):
            subscription.partition.run(effects)

    def _receive_control_frame(
        self, subscription: Subscription, kind: int, body: memoryview
    ) -> None:
        match kind:
            case frames.UNSUBSCRIBE:
                self.drop(subscription)
                subscription.end()
            case frames.CANNOT_APPEND:
                self._on_cannot_append(subscription, *frames.ERROR_CODE_BODY.unpack(body))
            case frames.LOG_START:
                subscription.log_start_saved(*frames.OFFSET_BODY.unpack(body))
            case frames.COMPACTED:
                report = CompactionProgressReport(*frames.COMPACTED_BODY.unpack(body))
                subscription.partition.compaction.on_report(self.follower_id, report)
                subscription.partition.schedule_periodic_check()
            case frames.DISK_DELAY:
                subscription.on_disk_delay_report(
                    DiskWriteLatency(*frames.DISK_DELAY_BODY.unpack(body))
                )
                self._queue.regroup(subscription)
            case frames.READERS:
                (subscription.has_readers,) = frames.READERS_BODY.unpack(body)
                self.mark_state_changed(subscription)

    def _subscribe(self, request: int, subscribe: Subscribe, loads: int = 0) -> None:
        """Respond to a SUBSCRIBE request, which has already waited for `loads` disk reads."""
        try:
            if len(self._subscriptions) >= self._subscriptions_max:
                raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "too many subscriptions")
            subscription = Subscription(
                self,
                self._next_number,
                self._find(subscribe.topic_id, subscribe.partition),
                self.follower_id,
                subscribe.log_end_offset,
            )
            last_batch_differs = False
            # After a crash, a follower describes its last batch, which is compared with the
            # leader's. A miss of the page cache raises NotCached. After LOADS_BEFORE_BLOCKING_MAX
            # misses, the comparison blocks on the disk instead.
            if subscribe.last_batch is not None and (log := subscription.partition.log) is not None:
                compare = partial(last_batch_differs_on_leader, log, subscribe)
                last_batch_differs = (
                    run_from_page_cache(compare) if loads < LOADS_BEFORE_BLOCKING_MAX else compare()
                )
            comparison = subscription.admit(subscribe, request, has_other_batch=last_batch_differs)
        except NotCached as missing:
            self._subscribe_after_disk_read(request, subscribe, loads, missing)
            return
        except ProtocolError as error:
            self._refuse(request, error.code)
            return
        match comparison:
            case Diverging():
                body = frames.DIVERGING_BODY.pack(comparison.leader_epoch, comparison.end_offset)
                self._send(frames.frame(frames.DIVERGING, request, body))
            case ResetTo():
                body = frames.OFFSET_BODY.pack(comparison.log_start_offset)
                self._send(frames.frame(frames.RESET, request, body))
            case FollowerLogMatches():
                self._start_subscription(request, subscribe, subscription)

    def _subscribe_after_disk_read(
        self, request: int, subscribe: Subscribe, loads: int, missing: NotCached
    ) -> None:
        """Load the missing bytes into the page cache in a thread, and then handle the SUBSCRIBE
        request again, as if it had just arrived.
        """
        if self._cold_requests >= SUBSCRIBES_AWAITING_DISK_MAX:
            self._refuse(request, ErrorCode.REQUEST_TIMED_OUT)
            return

        def done(_: CheckedBatches | OSError) -> None:
            self._cold_requests -= 1
            if not self.closed:
                self._subscribe(request, subscribe, loads + 1)

        self._cold_requests += 1
        self._reader.read(LogSlice(missing.file, missing.position, missing.size, 0, 0), done)

    def _refuse(self, request: int, code: ErrorCode) -> None:
        self._send(frames.frame(frames.REFUSED, request, frames.ERROR_CODE_BODY.pack(code)))

    def _start_subscription(
        self, request: int, subscribe: Subscribe, subscription: Subscription
    ) -> None:
        number = subscription.number
        self._next_number += 1
        partition = subscription.partition
        compaction_state = partition.compaction.describe(
            partition.usable_log,
            self.follower_id,
            subscribe.log_end_offset,
            has_lost_records=subscription.leader_may_have_lost_records(subscribe),
        )
        body = frames.SUBSCRIBED_BODY.pack(
            number,
            partition.high_watermark,
            partition.deleted_below,
            *(compaction_state or LeaderCompactionState()),
            0 if self.follower_id in partition.isr else partition.usable_log.size_bytes,
        )
        self._send(frames.frame(frames.SUBSCRIBED, request, body))
        if partition.machine.is_excluded_for_full_disk(self.follower_id):
            # SUBSCRIBED has the offsets that the follower needs to free disk space. Cancel at once,
            # so that the high watermark does not wait for this follower.
            code = frames.ERROR_CODE_BODY.pack(ErrorCode.KAFKA_STORAGE_ERROR)
            self._send(frames.frame(frames.CANCELLED, number, code))
            subscription.on_follower_disk_full(subscribe.log_start_offset)
            return
        self._subscriptions[number] = subscription
        self._queue.regroup(subscription)
        subscription.begin(subscribe.broker_epoch)
        subscription.log_start_saved(subscribe.log_start_offset)
        self._queue.add(subscription)

    def _on_cannot_append(self, subscription: Subscription, code: int) -> None:
        partition = subscription.partition
        logger.warning(
            "broker %d cannot append to %s-%d (error %d)",
            self.follower_id,
            partition.topic,
            partition.index,
            code,
        )
        self.drop(subscription)
        subscription.cannot_append()

    # ---- from the partitions

    def mark_state_changed(self, subscription: Subscription) -> None:
        """Note that the high watermark or `deleted_below` has changed. The follower receives both
        with the next DATA frame or the next `on_tick`, or at once if consumers read there."""
        self._with_unsent_state[subscription] = None
        if subscription.has_readers:
            self._is_state_due = True
            self._wake()

    def send_deletion_limits(
        self, subscription: Subscription, limits: TombstoneRemovalLimits
    ) -> None:
        if limits != subscription.limits:
            subscription.limits = limits
            body = frames.COMPACTION_LIMITS_BODY.pack(*limits)
            self._send(frames.frame(frames.COMPACTION_LIMITS, subscription.number, body))

    def cancel(self, subscription: Subscription, code: ErrorCode) -> None:
        """End a subscription and send the error code to the follower."""
        self.drop(subscription)
        body = frames.ERROR_CODE_BODY.pack(code)
        self._send(frames.frame(frames.CANCELLED, subscription.number, body))

    def _cancel_unreadable(self, subscription: Subscription, code: ErrorCode) -> None:
        """Cancel a subscription after a failed log read. The follower will subscribe again."""
        if subscription.active:
            subscription.end()
            self.cancel(subscription, code)

    def _switch_stream(self, subscription: Subscription) -> None:
        """Make the follower subscribe again on its other stream (in-sync or catch-up)."""
        subscription.end()
        if self.catch_up:
            subscription.note_caught_up()
        self.drop(subscription)
        self._send(frames.frame(frames.OTHER_STREAM, subscription.number))

    def drop(self, subscription: Subscription) -> None:
        """Stop sending for a subscription, without notifying the follower. Acknowledgements that
        still arrive for it are ignored."""
        if self._subscriptions.pop(subscription.number, None) is None:
            return
        subscription.active = False
        # Discard the batches that were read from the disk for it.
        subscription.read = None
        self._queue.forget(subscription)
        self._with_unsent_state.pop(subscription, None)
        self._queue.wake_if_waiting()

    # ---- to the follower

    def next_message(self) -> list[Buffer] | None:
        """Return the next message, if any. It can exceed the configured size by one batch."""
        self._now_ms = self._clock.now_ms()
        self._queue.fill_message(self._message_bytes, self._now_ms)
        if self._is_state_due:
            self._add_state_frames()
        if not self._parts:
            return None
        self._last_message_ms = self._now_ms
        parts, self._parts = self._parts, []
        return parts

    def _add_state_frames(self) -> None:
        self._is_state_due = False
        for subscription in self._with_unsent_state:
            partition = subscription.partition
            offsets = partition.machine.high_watermark, partition.usable_log.deleted_below
            self._parts.append(frames.state(subscription.number, *offsets))
        self._with_unsent_state.clear()

    def _add_data(self, subscription: Subscription, frame_bytes_max: int) -> int:
        """Add a DATA frame to the message if flow control allows, and return the size of its
        batches. `frame_bytes_max` is the byte limit for the frame, which one batch may exceed.
        """
        if (next_batches := self._source.find(subscription, frame_bytes_max)) is None:
            return 0
        batches, next_offset = next_batches
        size = sum(map(len, batches))
        partition, position = subscription.partition, subscription.position
        offsets = partition.machine.high_watermark, partition.usable_log.deleted_below
        fields = b""
        if isinstance(next_batches, CheckedBatches) or position < subscription.backlog_end_offset:
            fields = self._data_fields(subscription, next_batches)
        header = frames.encode_data_header(subscription.number, position, *offsets, size, fields)
        self._parts += (header, *batches)
        subscription.position = next_offset
        self._queue.on_sent(subscription, size, self._now_ms)
        partition.traffic.replication_bytes_out += size
        self._with_unsent_state.pop(subscription, None)
        partition.feed.on_sent()
        if next_offset < partition.machine.log_end_offset or self.catch_up:
            self._requeue(subscription)
        return size

    @staticmethod
    def _data_fields(subscription: Subscription, found: Batches) -> bytes:
        """Return the trailing fields of a DATA frame whose batches may not be new.

        CheckedBatches were verified after a disk read, and are sent with one checksum. The age
        keeps a copy from beginning the retention again (SAFETY.md, rule 73).
        """
        (batches, next_offset), partition = found, subscription.partition
        is_checked = isinstance(found, CheckedBatches)
        crc = checksum(batches[0]) if is_checked else 0
        has_age = partition.host.level >= Level.ARRIVAL_TIMES
        age_ms = partition.usable_log.age_ms_below(next_offset) if has_age else 0
        return frames.DATA_FIELDS.pack(is_checked, crc, age_ms)

    def _requeue(self, subscription: Subscription) -> None:
        subscription.linger_until_ms = 0  # more data is ready, so do not delay it for batching
        if subscription.throttled:
            self._requeue_throttled(subscription)
        else:
            self._queue.add(subscription)

    def _requeue_throttled(self, subscription: Subscription) -> None:
        """After a send to a throttled follower, move the partition to the in-sync stream if the
        follower has nearly caught up. Otherwise queue the partition for its next send.

        The follower can join the ISR only on the in-sync stream. Its lag is checked right after
        this send, because the next send may first have to wait for the throttle.
        """
        try:
            has_caught_up = subscription.has_caught_up()
        except ProtocolError as error:
            self._cancel_unreadable(subscription, error.code)
            return
        if has_caught_up:
            self._switch_stream(subscription)
        else:
            self._queue.add(subscription)

    def on_tick(self, now_ms: int) -> None:
        """Send changed high watermarks and deletions, or a heartbeat if idle."""
        self._source.requeue_waiting()
        if self._with_unsent_state:
            self._is_state_due = True
            self._wake()
        elif not self._parts and now_ms - self._last_message_ms >= self._keepalive_ms:
            self._send(frames.frame(frames.HEARTBEAT, 0))
        else:
            self._queue.wake_if_waiting()

    def close(self) -> None:
        """End all subscriptions, and forget the offsets that the follower reported on them."""
        self.closed = True
        for subscription in [*self._subscriptions.values()]:
            self.drop(subscription)
            subscription.end()
        self._on_closed()

    def _send(self, encoded: bytes) -> None:
        self._parts.append(encoded)
        self._wake()
