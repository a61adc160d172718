"""The follower's end of a replication stream.

A *stream* is a connection on which a leader pushes the batches of the partitions to which a
follower has *subscribed*. A follower has two streams to a leader. The *catch-up stream* carries the
partitions that are far behind or throttled, and the *in-sync stream* carries all others.

Each message consists of *frames* (stream/frames.py). `deleted_below` is the offset below which
records were deleted on purpose. A log is *unproven* if no manifest or checkpoint confirms that it
has all the records that it should have.

A frame's `number` identifies its subscription, or the SUBSCRIBE request to which it responds.
`partition.full` means that the partition's disk is full or hangs.
"""

from __future__ import annotations

import logging
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import TypeAlias

from broker.replication.compaction import (
    CompactionProgressReport,
    LeaderCompactionState,
    can_continue_log,
)
from broker.replication.follower.followed_partition import (
    Diverged,
    FollowedPartition,
    TruncationBackupPending,
)
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.state.disk_delay import SLOW_WRITE_MS
from broker.replication.stream import frames
from broker.replication.stream.frames import Buffer
from broker.replication.stream.truncation import Diverging
from broker.replication.throttle import NOT_THROTTLED, Throttle
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.directories.writer import DirectoryWriter
from storage.errors import DiskFull
from storage.log.log import Log
from storage.manifest.deletions import TombstoneRemovalLimits
from storage.process.threads import reader_pool
from storage.segments.blocks import checksum
from storage.vfs import NotCached

logger = logging.getLogger(__name__)

RETRY_MS_MAX = 1_000
STORAGE_RETRY_MS = 5_000
"""How long a partition waits to subscribe again after a storage error other than a full disk."""
PENDING_SUBSCRIBES_MAX = 250
"""The limit on pending SUBSCRIBE requests. Thousands at once would stall leader and follower."""
CONSECUTIVE_TRUNCATIONS_MAX = 1_000
"""The limit on consecutive truncations of one log. Each truncation removes at least one leader
epoch from the log, so reaching the limit indicates a bug."""

PartitionKey: TypeAlias = tuple[Uuid, int]


class FollowerSession:
    """The follower's protocol logic for one replication stream, without network I/O.

    The follower appends only at its log end offset. It acknowledges data only after the sync, or
    after the write if its node has write caching. It ignores data that arrives for an unknown
    subscription, such as one that has ended (SAFETY rule 10).

    Each partition is in one of three states:

    - Subscribing: if the leader reports that the logs differ, the follower truncates and retries.
      For an unproven log, the first request only asks where the leader's log starts.
    - Streaming: the leader has accepted the subscription and sends data.
    - Paused: after a refusal, cancellation or error, the follower waits to subscribe again.

    A follower with a full disk leaves the ISR and receives no data. It still subscribes
    periodically, to truncate records that the leader lacks and to learn the high watermark and the
    log start offset. Retention and DeleteRecords need those offsets to free space.

    A throttled replica (KIP-73) delays its acknowledgements while it catches up. The leader stops
    sending a partition that has too many unacknowledged bytes, so the delay slows that partition
    and no other.

    The caller supplies:

    - `wake`, which schedules sending the next message.
    - `elsewhere`, which moves a partition from the in-sync to the catch-up stream, or back.
    - `requests`, which yields ascending numbers for SUBSCRIBE requests. Both streams share it, so
      that the leader can recognize a stale request on either.
    - `throttle`, the rate limit for throttled replicas, which all streams of this broker share.
    """

    def __init__(
        self,
        leader_id: int,
        *,
        broker_epoch: Callable[[], int | None],
        settings: ReplicationSettings,
        clock: Clock,
        wake: Callable[[], None],
        requests: Iterator[int],
        elsewhere: Callable[[Partition], None],
        throttle: Throttle,
        catch_up: bool = False,
    ) -> None:
        self.leader_id = leader_id
        self._broker_epoch = broker_epoch
        self._settings = settings
        self._clock = clock
        self._wake = wake
        self._followed: dict[PartitionKey, FollowedPartition] = {}
        self._requests: dict[int, FollowedPartition] = {}
        self._streaming: dict[int, FollowedPartition] = {}
        self._paused: dict[FollowedPartition, None] = {}
        self._awaiting_request_slot: OrderedDict[FollowedPartition, None] = OrderedDict()
        """Partitions that wait to subscribe until fewer than PENDING_SUBSCRIBES_MAX requests are
        pending."""
        self._awaiting_writes: dict[FollowedPartition, None] = {}
        """Partitions that wait to subscribe until their queued writes or their sync are done."""
        self._unacknowledged: dict[FollowedPartition, None] = {}
        """Partitions whose acknowledgement waits for the throttle."""
        self._request_numbers = requests
        self._switch_stream = elsewhere
        self._throttle = throttle
        self._catch_up = catch_up
        self._outgoing_frames: list[bytes] = []
        self._writer: DirectoryWriter | None = None
        """The writer of the log directory that received the last append."""
        self._timestamp_ms = 0
        """The wall time at which the current message arrived. All its appends use this time."""
        self.is_heard = False
        """Whether the leader has sent a message. Each message sets this flag and `heard_ms`."""
        self.heard_ms = self._sent_ms = clock.now_ms()

    @property
    def paused(self) -> bool:
        """Whether any partition waits to subscribe again after a refusal, cancellation or error.
        `on_tick` retries such partitions."""
        return bool(self._paused)

    def follow(self, partition: Partition) -> None:
        """Subscribe to a partition, replacing any earlier subscription."""
        key = (partition.topic_id, partition.index)
        self.unfollow(key)
        followed = FollowedPartition(partition, Backoff(2 * self._settings.retry_ms, RETRY_MS_MAX))
        self._followed[key] = followed
        partition.acknowledge = self.note_written
        self._subscribe(followed)

    def pause_full_partitions(self) -> None:
        """Stop replicating the partitions on full disks, and report to the leader that they cannot
        append. `on_tick` subscribes them again after a delay."""
        for followed in [*self._followed.values()]:
            if not followed.partition.full:
                continue
            if followed.subscription is not None:
                self._report_cannot_append(followed)
            elif followed.request is not None:
                self._pause(followed, RETRY_MS_MAX, unsubscribe=True)

    def unfollow(self, key: PartitionKey) -> None:
        followed = self._followed.pop(key, None)
        if followed is not None:
            self._stop_replicating(followed, unsubscribe=True)
            self._detach(followed.partition)

    def close(self) -> None:
        for followed in self._followed.values():
            self._detach(followed.partition)

    def _detach(self, partition: Partition) -> None:
        if partition.acknowledge == self.note_written:
            partition.acknowledge = None

    # ---- from the leader

    def receive(self, message: Buffer) -> None:
        """Handle a message from the leader. Raises DecodeError on a protocol violation."""
        self.is_heard = True
        self.heard_ms = self._clock.now_ms()
        self._timestamp_ms = self._clock.timestamp_ms()
        for kind, number, body in frames.iter_frames(message):
            if kind == frames.DATA and number in self._streaming:
                self._on_data(self._streaming[number], body)
            elif kind == frames.STATE and number in self._streaming:
                self._streaming[number].leader_state = frames.STATE_BODY.unpack(body)[:2]
                self._apply_leader_state(self._streaming[number])
            else:
                self._receive_control(kind, number, body)
        if self._writer is not None:
            self._writer.write_now_if_single_append()
        if (
            not self._outgoing_frames
            and self.heard_ms - self._sent_ms >= self._settings.keepalive_ms // 2
        ):
            # Sent only in response, so the heartbeat proves to the leader that both directions
            # work.
            self._send(frames.frame(frames.HEARTBEAT, 0))

    def on_transit(self) -> None:
        """Handle the arrival of a part of a message, by sending a heartbeat if one is due.

        The leader then does not time this follower out while the rest of the message crosses a slow
        network link.
        """
        self.receive(b"")

    def _receive_control(self, kind: int, number: int, body: memoryview) -> None:
        followed = self._streaming.get(number)
        if kind == frames.SUBSCRIBED:
            self._on_subscribed(number, body)
        elif kind in (frames.DIVERGING, frames.RESET, frames.REFUSED):
            self._on_subscribe_rejected(kind, number, body)
        elif followed is None:
            pass  # a heartbeat, or a late frame of an ended subscription
        elif kind == frames.COMPACTION_LIMITS:
            self._on_compaction_limits(
                number, TombstoneRemovalLimits(*frames.COMPACTION_LIMITS_BODY.unpack(body))
            )
        elif kind == frames.CANCELLED:
            self._pause(followed, self._settings.retry_ms, unsubscribe=False)
        elif kind == frames.DAMAGED:
            self._on_leader_damaged_range(followed, *frames.DAMAGED_BODY.unpack(body))
        elif kind == frames.OTHER_STREAM:
            self._stop_replicating(followed, unsubscribe=False)
            self._switch_stream(followed.partition)
        elif kind == frames.LONG_DATA:
            (is_checked, crc, age_ms, *_), start = frames.split_long_data_frame(body)
            self._on_data(followed, body, start, crc if is_checked else None, age_ms)
        self._subscribe_queued()

    def _on_data(
        self,
        followed: FollowedPartition,
        body: memoryview,
        start: int = frames.DATA_PREFIX.size,
        crc: int | None = None,
        age_ms: int = 0,
    ) -> None:
        """Append the batches of a DATA frame, which begin at byte `start` of its body.

        `crc` is the checksum of all the batches, if the leader has checked them. `age_ms` is how
        long ago they arrived in the partition, at least.
        """
        if len(body) < start:
            raise DecodeError(f"a data frame of {len(body)} bytes")
        position, high_watermark, deleted_below = frames.DATA_PREFIX.unpack_from(body)
        try:
            log = followed.partition.usable_log
            if position == log.log_end_offset:
                self._append(followed, log, body[start:], crc, age_ms)
                followed.leader_state = high_watermark, deleted_below
                # Without a writer thread, the batches are already written.
                if not log.directory.writer.is_running:
                    followed.partition.request_flush_if_due()
                    self.note_written(followed.partition)
            else:
                self._stop_replicating(followed, unsubscribe=True)
                self._subscribe(followed)
        except (ProtocolError, DecodeError) as error:
            self._on_log_error(followed, error)

    def _append(
        self,
        followed: FollowedPartition,
        log: Log,
        batches: memoryview,
        crc: int | None,
        age_ms: int,
    ) -> None:
        partition, position = followed.partition, log.log_end_offset
        if crc is not None and checksum(batches) != crc:
            raise DecodeError(f"the batches from offset {position} on have changed on their way")
        try:
            log.append_as_follower(
                batches, self._timestamp_ms, is_checked=crc is not None, age_ms=age_ms
            )
        except ProtocolError as error:
            followed.note_refused(log, position, error)
            raise
        partition.traffic.replication_bytes_in += len(batches)
        if partition.consumer_view.has_readers:
            partition.consumer_view.cache_for_readers(batches)
        if partition.throttled is not NOT_THROTTLED and self._is_throttled(followed):
            self._throttle.take(len(batches), self.heard_ms)
        self._writer = log.directory.writer

    def _on_leader_damaged_range(
        self, followed: FollowedPartition, position: int, end_offset: int, leader_epoch: int
    ) -> None:
        """Mark offsets as damaged in this log, because the leader cannot read their records."""
        if self._try_log_change(
            followed, lambda: followed.append_placeholder(position, end_offset, leader_epoch)
        ):
            self._acknowledge(followed)

    def _is_throttled(self, followed: FollowedPartition) -> bool:
        partition, node_id = followed.partition, self._settings.node_id
        return partition.throttled.throttles_follower(node_id) and node_id not in partition.isr

    def _on_subscribed(self, request: int, body: memoryview) -> None:
        fields = frames.SUBSCRIBED_BODY.unpack(body)
        number, high_watermark, deleted_below, *compaction_fields, size_bytes = fields
        leader_log = LeaderCompactionState(*compaction_fields)
        followed = self._requests.pop(request, None)
        if followed is None:
            self._send(frames.frame(frames.UNSUBSCRIBE, number))
            return
        followed.request = None
        followed.subscription = number
        try:
            log = followed.partition.usable_log
            # Tell the log directory that this log will grow to the size of the leader's.
            if size_bytes:
                key = log.topic_id, log.partition
                log.directory.incoming.expect(
                    key, size_bytes=size_bytes, stored_bytes=log.size_bytes
                )
            if not can_continue_log(log, leader_log.removed):
                self._replace_outdated_log(followed, leader_log, deleted_below)
                return
        except ProtocolError as error:
            self._on_log_error(followed, error)
            return
        followed.partition.note_log_matches_leader()
        followed.backoff.reset()
        followed.rounds = 0
        followed.acknowledged = None
        followed.reported_readers = False
        self._streaming[number] = followed
        self._send_disk_delay_if_changed(followed)
        followed.leader_state = high_watermark, deleted_below
        self._apply_leader_state(followed)
        if followed.partition.full and followed.subscription is not None:
            self._report_cannot_append(followed)
        else:
            self._acknowledge(followed)

    def _replace_outdated_log(
        self, followed: FollowedPartition, leader_log: LeaderCompactionState, deleted_below: int
    ) -> None:
        """Empty the follower's log and replicate it again, because it may lack a tombstone or
        transaction marker that the leader has compacted away (compaction.py).

        Emptying is postponed while the follower has queued writes. It is also postponed while the
        leader's log may be damaged, because repairing that log may need the follower's records.
        """
        self._stop_replicating(followed, unsubscribe=True)
        if leader_log.may_have_damage:
            self._pause(followed, RETRY_MS_MAX, unsubscribe=False)
        elif _has_pending_writes(followed.partition):
            self._awaiting_writes[followed] = None
        elif leader_log.follower_must_keep_log or followed.partition.is_unmatched:
            self._pause(followed, STORAGE_RETRY_MS, unsubscribe=False)
            followed.empty_outdated_log(deleted_below, keeps_copy=True)
        else:
            followed.empty_outdated_log(deleted_below, keeps_copy=False)
            self._subscribe(followed)

    def _on_compaction_limits(self, number: int, limits: TombstoneRemovalLimits) -> None:
        def send(report: CompactionProgressReport) -> None:
            if number in self._streaming:
                body = frames.COMPACTED_BODY.pack(*report)
                self._send(frames.frame(frames.COMPACTED, number, body))

        partition = self._streaming[number].partition
        partition.compaction.on_deletion_limits(limits, send)
        partition.schedule_periodic_check()

    def _apply_leader_state(self, followed: FollowedPartition) -> None:
        """Adopt the leader's high watermark and deletions, as far as this follower has written."""
        partition = followed.partition
        high_watermark, deleted_below = followed.leader_state
        try:
            log = partition.usable_log
            if partition.machine.on_leader_high_watermark(high_watermark, log.written_end_offset):
                partition.on_high_watermark_moved()
            is_saved = log.log_start_offset <= partition.machine.low_watermark.saved
            if deleted_below > log.deleted_below or not is_saved:
                followed.delete_below(deleted_below)
        except ProtocolError as error:
            self._on_log_error(followed, error)

    def _on_subscribe_rejected(self, kind: int, request: int, body: memoryview) -> None:
        followed = self._requests.pop(request, None)
        if followed is None:
            return
        followed.request = None
        if kind == frames.REFUSED:
            (code,) = frames.ERROR_CODE_BODY.unpack(body)
            logger.debug("broker %d refuses %r: %d", self.leader_id, followed.partition, code)
            self._pause(followed, followed.backoff.next_delay_ms(), unsubscribe=False)
            return
        if _has_pending_writes(followed.partition):  # a truncation would wait for the disk
            self._awaiting_writes[followed] = None
            return
        followed.rounds += 1
        if followed.rounds > CONSECUTIVE_TRUNCATIONS_MAX:
            raise DecodeError(f"no end of truncations of {followed.partition!r}")
        if kind == frames.DIVERGING:
            diverging = Diverging(*frames.DIVERGING_BODY.unpack(body))
            succeeded = self._try_log_change(followed, lambda: followed.truncate(diverging))
        else:
            (log_start,) = frames.OFFSET_BODY.unpack(body)
            if followed.partition.is_unproven:
                self._try_log_change(
                    followed, lambda: self._keep_or_replace_unproven_log(followed, log_start)
                )
                return
            succeeded = self._try_log_change(followed, lambda: followed.reset(log_start))
        if succeeded:
            self._subscribe(followed)

    def _keep_or_replace_unproven_log(
        self, followed: FollowedPartition, leader_start_offset: int
    ) -> None:
        if followed.try_keep_unproven_log(leader_start_offset):
            self._subscribe(followed)

    def _try_log_change(self, followed: FollowedPartition, action: Callable[[], None]) -> bool:
        try:
            action()
        except Diverged as lacking:
            partition = followed.partition
            logger.error(
                "%s-%d: its leader, broker %d, lacks %s, which may be committed: this replica "
                "keeps its log, and sets it aside",
                partition.topic,
                partition.index,
                self.leader_id,
                lacking,
            )
            self._pause(followed, STORAGE_RETRY_MS, unsubscribe=False)
            partition.host.log_diverged(partition)
            return False
        except TruncationBackupPending:
            followed.rounds -= 1
            self._pause(followed, followed.backoff.next_delay_ms(), unsubscribe=False)
            return False
        except ProtocolError as error:
            self._on_log_error(followed, error)
            return False
        return True

    def _on_log_error(
        self, followed: FollowedPartition, error: ProtocolError | DecodeError
    ) -> None:
        """Unsubscribe after an error in the follower's log, and retry later. A storage error is
        reported to the leader, so that it shrinks the ISR and keeps committing (SAFETY rule 9)."""
        if not isinstance(error, DiskFull):  # the directory logs a full disk once
            logger.warning(
                "cannot follow %r from broker %d: %s", followed.partition, self.leader_id, error
            )
        is_storage_error = (
            isinstance(error, ProtocolError) and error.code is ErrorCode.KAFKA_STORAGE_ERROR
        )
        if is_storage_error and followed.subscription is not None:
            self._report_cannot_append(followed)
        else:
            self._pause(
                followed, STORAGE_RETRY_MS if is_storage_error else RETRY_MS_MAX, unsubscribe=True
            )

    def _report_cannot_append(self, followed: FollowedPartition) -> None:
        code = frames.ERROR_CODE_BODY.pack(ErrorCode.KAFKA_STORAGE_ERROR)
        self._send(frames.frame(frames.CANNOT_APPEND, followed.subscription or 0, code))
        # Wait 1 ms per partition, so that a full disk causes at most 1,000 retries a second.
        full_disk_retry_ms = max(RETRY_MS_MAX, len(self._followed))
        self._pause(
            followed,
            full_disk_retry_ms if followed.partition.full else STORAGE_RETRY_MS,
            unsubscribe=False,
        )

    # ---- to the leader

    def next_message(self) -> list[bytes] | None:
        if not self._outgoing_frames:
            return None
        parts, self._outgoing_frames = self._outgoing_frames, []
        self._sent_ms = self.heard_ms
        return parts

    def note_written(self, partition: Partition, has_dropped: bool = False) -> None:
        """Acknowledge to the leader the data that this follower has just written or synced.

        `has_dropped` means that queued batches could not be written. The follower then ends the
        subscription instead, and subscribes again after a delay.
        """
        followed = self._followed.get((partition.topic_id, partition.index))
        if followed is None:
            return
        if followed.subscription is not None and not has_dropped:
            self._acknowledge(followed)
            self._apply_leader_state(followed)
        elif followed in self._awaiting_writes:
            del self._awaiting_writes[followed]
            self._subscribe(followed)
        elif has_dropped:
            self._on_log_error(followed, partition.usable_log.directory.free_space.error())

    def report_disk_delay(self, partition: Partition) -> None:
        """Report to the leader how long the partition's disk writes take, if that has changed."""
        followed = self._followed.get((partition.topic_id, partition.index))
        if followed is None:
            return
        if followed in self._awaiting_writes:
            del self._awaiting_writes[followed]
            self._subscribe(followed)
        else:
            self._send_disk_delay_if_changed(followed)

    def _send_disk_delay_if_changed(self, followed: FollowedPartition) -> None:
        delay = followed.partition.host.disk_delay(followed.partition)
        if followed.subscription is not None and delay != followed.reported_disk:
            followed.reported_disk = delay
            body = frames.DISK_DELAY_BODY.pack(*delay)
            self._send(frames.frame(frames.DISK_DELAY, followed.subscription, body))

    def report_saved_log_start(self, partition: Partition) -> None:
        """Send the leader the log start offset that this follower has saved to disk. A
        DeleteRecords request may be waiting for it."""
        followed = self._followed.get((partition.topic_id, partition.index))
        if followed is not None and followed.subscription is not None:
            body = frames.OFFSET_BODY.pack(followed.saved_log_start_offset)
            self._send(frames.frame(frames.LOG_START, followed.subscription, body))

    def on_tick(self, now_ms: int) -> None:
        """Retry paused partitions, and send the acknowledgements that the throttle allows."""
        for followed in [*self._unacknowledged]:
            del self._unacknowledged[followed]
            self._acknowledge(followed)
        self._subscribe_queued()
        if not self._paused:
            return
        due = [f for f in self._paused if f.retry_at_ms is not None and f.retry_at_ms <= now_ms]
        for followed in due:
            del self._paused[followed]
            followed.retry_at_ms = None
            self._subscribe(followed)

    def _acknowledge(self, followed: FollowedPartition) -> None:
        end_offset = followed.partition.counted_end
        if followed.subscription is None or end_offset == followed.acknowledged:
            return
        if self._catch_up and self._must_wait_for_throttle(followed):
            self._unacknowledged[followed] = None
            return
        if followed.partition.consumer_view.has_readers != followed.reported_readers:
            self._report_has_consumers(followed, followed.subscription)
        followed.acknowledged = end_offset
        self._send(frames.encode_acknowledgement(followed.subscription, end_offset))

    def _must_wait_for_throttle(self, followed: FollowedPartition) -> bool:
        return self._throttle.wait_ms(self._clock.now_ms()) > 0 and self._is_throttled(followed)

    def _report_has_consumers(self, followed: FollowedPartition, subscription: int) -> None:
        followed.reported_readers = followed.partition.consumer_view.has_readers
        body = frames.READERS_BODY.pack(followed.reported_readers)
        self._send(frames.frame(frames.READERS, subscription, body))

    def _subscribe_queued(self) -> None:
        while self._awaiting_request_slot and len(self._requests) < PENDING_SUBSCRIBES_MAX:
            followed, _ = self._awaiting_request_slot.popitem(last=False)
            self._subscribe(followed)

    def _subscribe(self, followed: FollowedPartition) -> None:
        if len(self._requests) >= PENDING_SUBSCRIBES_MAX:
            self._awaiting_request_slot[followed] = None
            return
        broker_epoch = self._broker_epoch()
        partition = followed.partition
        if broker_epoch is None or (
            # With a full disk, subscribe only once the metadata lists this replica as full and
            # outside the ISR. Otherwise the leader would wait for its acknowledgements.
            partition.full
            and not partition.machine.is_excluded_for_full_disk(self._settings.node_id)
        ):
            self._pause(followed, RETRY_MS_MAX, unsubscribe=False)
            return
        followed.reported_disk = partition.host.disk_delay(partition)
        partition.request_flush_if_due()
        # Finish the writes and the sync first. A leader with write caching counts the log end
        # offset in SUBSCRIBE, unless the request reports a slow disk (SAFETY rule 67).
        #
        # `reported_disk.now_ms` is the disk's current write delay.
        if (_has_pending_writes(partition) or _awaits_sync(partition)) and (
            followed.reported_disk.now_ms < SLOW_WRITE_MS
            or partition.usable_log.writes.has_slow_steps
        ):
            self._awaiting_writes[followed] = None
            return
        try:
            subscribe = followed.describe(broker_epoch)
        except NotCached as missing:
            # Load the bytes into the page cache in a thread, for the next attempt.
            reader_pool.submit(missing.file.pread, missing.size, missing.position)
            self._pause(followed, self._settings.retry_ms, unsubscribe=False)
            return
        except ProtocolError as error:
            self._on_log_error(followed, error)
            return
        request = next(self._request_numbers)
        followed.request = request
        self._requests[request] = followed
        self._send(frames.encode_subscribe(request, subscribe, partition.host.level))

    def _pause(self, followed: FollowedPartition, pause_ms: int, *, unsubscribe: bool) -> None:
        self._stop_replicating(followed, unsubscribe=unsubscribe)
        followed.retry_at_ms = self._clock.now_ms() + pause_ms
        self._paused[followed] = None

    def _stop_replicating(self, followed: FollowedPartition, *, unsubscribe: bool) -> None:
        """Stop replicating the partition: forget its pending SUBSCRIBE request, its subscription or
        its scheduled retry. With `unsubscribe`, notify the leader if it was subscribed."""
        if followed.request is not None:
            self._requests.pop(followed.request, None)
            followed.request = None
        if followed.subscription is not None:
            self._streaming.pop(followed.subscription, None)
            if unsubscribe:
                self._send(frames.frame(frames.UNSUBSCRIBE, followed.subscription))
            followed.subscription = None
        followed.retry_at_ms = None
        self._paused.pop(followed, None)
        self._awaiting_request_slot.pop(followed, None)
        self._awaiting_writes.pop(followed, None)
        self._unacknowledged.pop(followed, None)

    def _send(self, encoded: bytes) -> None:
        self._outgoing_frames.append(encoded)
        self._wake()


def _has_pending_writes(partition: Partition) -> bool:
    log = partition.log
    return log is not None and log.directory.writer.is_running and len(log.writes) > 0


def _awaits_sync(partition: Partition) -> bool:
    log = partition.log
    return log is not None and log.health.usable and partition.counted_end < log.written_end_offset
