"""The thread that owns a listener's consumer: it fetches, commits and stays in the group.

Only this thread calls the consumer. Other threads send it jobs, which it also serves while it waits
inside a rebalance. It never runs a handler, so a slow handler does not cost the membership.

A *listener* calls a user's function, the *handler*, for each record. A *job* is a function that
another thread queues for this thread. A *probe* is a metadata request that tests whether any broker
responds. A *bookmark* is a committed offset with metadata (bookmark.py). A partition is *held* if
its previous owner, the *holder*, still runs the handler for one of its records. The new owner then
keeps the partition paused (handover.py). A *session* is the object that owns this member, and is
replaced after a failure.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from itertools import groupby
from queue import Empty, SimpleQueue
from typing import Any, Final, Protocol

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient

from ottla.app.connection import Connection
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.fetch_watch import FetchWatch
from ottla.app.engine.handover import HeldPartitions, bookmark_of, holder_name
from ottla.app.engine.origin import StartPositions
from ottla.app.engine.partition_queue import Partition
from ottla.app.engine.topic_watch import TopicReplaced, TopicWatch
from ottla.app.listener import Listener
from ottla.app.stalls import FROZEN_SECONDS, STALL_SECONDS, NeedsRestart, Stalls
from ottla.app.topics import create_missing_topics
from ottla.core.errors import OttlaError
lazy from ottla.app.engine.departure import leave_group

logger = logging.getLogger("ottla.app")

FETCH_RECORDS_MAX: Final = 8_000
"""The most records in one fetch. Each fetch costs several switches between threads."""
_POLL_SECONDS: Final = 0.01
"""The time-out of one poll, which is also the longest wait of a job."""
_UNPOLLED_SECONDS_MAX: Final = 1.0
"""How long the thread stops polling when the listener cannot accept more records.

After this time it pauses all partitions and polls again. It does not pause at once, because pausing
discards prefetched records.
"""
_REQUEST_TIMEOUT_SECONDS: Final = 5.0
_POSITION_REPORT_SECONDS: Final = 0.5
_METADATA_PROBE_SECONDS: Final = 4.0
_FAILED_PROBES_MAX: Final = 3
_BLOCKED_SECONDS: Final = _FAILED_PROBES_MAX * _METADATA_PROBE_SECONDS
"""The member's thread counts as blocked after this long without activity."""
_JOB_WAIT_AFTER_CLOSE_SECONDS: Final = 0.5
"""How long a caller may still wait for its job after `close`."""
_IDLE_TOPIC_ID_CHECK_SECONDS: Final = 2.0
_FETCH_TOPIC_ID_CHECK_SECONDS: Final = 0.1
"""Fetched records wait for a check of their topics' ids, unless the last check is this recent."""
_AUTO_CREATE_TOPICS_SETTING: Final = "allow.auto.create.topics"
_ACCESS_DENIED_ERRORS: Final = (
    KafkaError.GROUP_AUTHORIZATION_FAILED,
    KafkaError.TOPIC_AUTHORIZATION_FAILED,
    KafkaError.INCONSISTENT_GROUP_PROTOCOL,
    KafkaError.INVALID_SESSION_TIMEOUT,
    KafkaError.GROUP_MAX_SIZE_REACHED,
    KafkaError._AUTO_OFFSET_RESET,
)
"""The errors that mean missing permissions, unsuitable settings or a full group."""
_NON_RETRIABLE_ERRORS: Final = (
    *_ACCESS_DENIED_ERRORS,
    KafkaError._FATAL,
    KafkaError._ASSIGNMENT_LOST,
    KafkaError.FENCED_INSTANCE_ID,
    KafkaError.GROUP_ID_NOT_FOUND,
    KafkaError.ILLEGAL_GENERATION,
    KafkaError.UNKNOWN_MEMBER_ID,
)
"""The errors after which repeating a request cannot help."""
_CORRUPT_BATCH_ERRORS: Final = (KafkaError._BAD_MSG, KafkaError._BAD_COMPRESSION)
"""The errors of an unreadable batch.

librdkafka may skip such a batch, so the session must end before it commits a later offset.
"""


class TopicDenied(KafkaException):
    """The app may not read a topic. The arguments are the KafkaError and the topic."""


class DamagedBatch(OttlaError):
    """A fetched batch has a wrong checksum, or cannot be decompressed."""


class MembershipLost(OttlaError):
    """The membership in the group has expired, so another member may own the partitions."""

    def __init__(self) -> None:
        super().__init__("the membership in the group has expired")


class BrokersMoved(OttlaError):
    """The consumer cannot reach the brokers at their known addresses.

    Only a new consumer returns to the bootstrap servers.
    """

    def __init__(self) -> None:
        super().__init__("its consumer receives no response, although a broker is reachable")


class Owner(Protocol):
    """Receives the events of a member, in their order, on the event loop.

    The session implements it.
    """

    def on_assigned(self, bookmarks: dict[Partition, Bookmark]) -> None: ...
    def on_records(self, fetched: list[tuple[Partition, list[Message]]]) -> None: ...
    def on_revoked(self, partitions: list[Partition], release: Callable[[], None]) -> None: ...
    def on_log_starts(self, offsets: dict[Partition, int]) -> None: ...
    def on_positions(self, positions: dict[Partition, int]) -> None: ...
    def on_failure(self, error: BaseException) -> None: ...


class Member:
    """A member of a consumer group, which starts its thread at once.

    Create the member on the owner's loop.
    """

    def __init__(
        self,
        connection: Connection,
        listener: Listener,
        start_positions: StartPositions,
        owner: Owner,
    ) -> None:
        settings = connection.consumer(listener.group)
        self.closed: Future[None] = Future()
        self.closed.set_running_or_notify_cancel()
        # True until the member has looked up its topics and subscribed to them.
        self.is_preparing = True
        self.has_joined = False
        """Whether the group has responded, or the listener has no topic to subscribe to."""
        self.session_seconds = float(settings.get("session.timeout.ms", 6_000)) / 1000
        """The session time-out.

        With group.protocol=consumer only the broker knows the value, so a short time-out is
        assumed.
        """
        self.failed_probes = 0
        """The number of consecutive requests to which no broker responded while no records arrived.
        """
        # The longest time for which this member may make the next owner of a partition wait.
        self.hold_seconds_max = float(settings.get("max.poll.interval.ms", 300_000)) / 1000
        if instance := settings.get("group.instance.id"):  # each listener is a separate member
            settings["group.instance.id"] = f"{instance}-{(*listener.topics, listener.name)[0]}"
        # Ottla applies `latest` itself (origin.py). librdkafka then resets only an offset that is
        # out of range, as after retention, and must not skip the whole log in that case.
        if start_positions.is_latest:
            settings["auto.offset.reset"] = "earliest"
        strategy = settings.get("partition.assignment.strategy", "cooperative-sticky")
        self._is_classic = settings.get("group.protocol") != "consumer"
        self._is_incremental = "cooperative" in strategy or not self._is_classic
        self._refresh_seconds = (
            max(float(settings["topic.metadata.refresh.interval.ms"]) / 1000, 0) or 5.0
        )
        self._may_create = str(settings[_AUTO_CREATE_TOPICS_SETTING]).lower() in ("true", "1")
        # `Stalls` collects the reasons why the consumer makes no progress, for the health check.
        self._stalls = Stalls(settings)
        self._consumer = Consumer({**settings, _AUTO_CREATE_TOPICS_SETTING: False})
        self._admin = AdminClient({**connection.common(), _AUTO_CREATE_TOPICS_SETTING: False})
        self._topic_watch = TopicWatch(self._admin, listener)
        self._fetch_watch = FetchWatch(self._admin, self._stalls, settings["isolation.level"])
        # A holder ends its hold after `hold_seconds_max`. The next owner waits twice as long, which
        # matters only if the holder's event loop is blocked.
        self._held = HeldPartitions(
            self._admin, self._consumer, listener.group, 2 * self.hold_seconds_max
        )
        self._connection = connection
        self._settings = settings
        self._start_positions = start_positions
        self._has_patterns = bool(listener.patterns)
        self._topics: list[str] = []
        self._owner = owner
        self._loop = asyncio.get_running_loop()
        self._jobs: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._assigned: set[Partition] = set()
        self._paused: set[Partition] = set()
        self._revoked_in_poll: set[Partition] = set()
        self._fetch_exclusions: frozenset[Partition] | None = None
        """The partitions to leave out of the requested fetch, or None if no fetch is requested."""
        self._member_id: str | None = None
        self._probed_at = time.monotonic()
        self._may_hold_partitions = False
        self._is_lost = False
        self._is_closing = False
        threading.Thread(target=self._run, name="ottla-member", daemon=True).start()

    @property
    def holder_name(self) -> str:
        """The name by which this member's commits say that it still works on a revoked partition.

        The name is derived from the member id. So once this property has been read, a change of the
        id counts as a lost membership.
        """
        self._may_hold_partitions = True
        return holder_name(self._member_id or "")

    def problem(self) -> str | None:
        """Return why the member cannot join or fetch, or None. Any thread may call this method."""
        silent_seconds = time.monotonic() - self._stalls.active_at
        silence_problem = f"its consumer has not responded for {silent_seconds:.0f} s"
        if silent_seconds > FROZEN_SECONDS:
            return NeedsRestart(f"{silence_problem}; restart the process")
        if self.failed_probes >= _FAILED_PROBES_MAX:
            return f"no broker responds at {self._connection.bootstrap}"
        return silence_problem if silent_seconds > STALL_SECONDS else self._stalls.problem()

    async def raise_if_brokers_moved(self) -> None:
        """Raise BrokersMoved if the consumer is blocked, and knows no broker's current address.

        This check runs on the event loop. A commit can block the member's thread for up to
        `session.timeout.ms` while it waits for the coordinator, and that thread sends no probes
        meanwhile.
        """
        while True:
            await asyncio.sleep(_METADATA_PROBE_SECONDS)
            if self._is_closing or time.monotonic() - self._stalls.active_at < _BLOCKED_SECONDS:
                continue
            with contextlib.suppress(KafkaException):
                response = self._admin.describe_cluster(request_timeout=_REQUEST_TIMEOUT_SECONDS)
                cluster = await asyncio.wrap_future(response)
                addresses = {f"{node.host}:{node.port}" for node in cluster.nodes}
                if addresses and addresses.isdisjoint(self._stalls.addresses):
                    raise BrokersMoved

    def overdue_handovers(self, seconds: float) -> list[Partition]:
        """Return the assigned partitions that have waited this long for their previous owner."""
        limit = time.monotonic() - seconds
        return [partition for partition, since in self._held.since.copy().items() if since < limit]

    def fetch(self, left_out: frozenset[Partition]) -> None:
        """Request one call of `on_records`, or change the pending request.

        The fetch omits the partitions in `left_out`.
        """

        def set_request() -> None:
            self._fetch_exclusions = left_out

        self._jobs.put(set_request)

    def commit(self, offsets: list[TopicPartition]) -> None:
        """Commit and wait. Raises KafkaException, MembershipLost or TopicReplaced."""

        def commit() -> None:
            self._verify_topics()
            self._commit(offsets)

        self._call_on_member_thread(commit)

    def group_metadata(self) -> object:
        """Return what the coordinator needs to fence a transaction (KIP-447).

        Raises MembershipLost.
        """

        def read() -> object:
            self._verify_topics()
            metadata = self._consumer.consumer_group_metadata()
            self._check_membership()
            return metadata

        return self._call_on_member_thread(read)

    def close(self) -> None:
        """Begin to leave the group, without a commit."""
        self._is_closing = True

    async def leave_through_bootstrap(self) -> None:
        """Leave the group after `close`, if the consumer has not reached the coordinator."""
        if self._member_id:
            await asyncio.to_thread(leave_group, self._settings, self._member_id)

    def _commit(self, offsets: list[TopicPartition]) -> None:
        self._check_membership()
        for result in self._consumer.commit(offsets=offsets, asynchronous=False):
            if result.error is not None:
                raise KafkaException(result.error)

    def _verify_topics(self, age_seconds_max: float = 0.0) -> None:
        """Raise TopicReplaced if a subscribed topic was deleted or created again."""
        self._topic_watch.verify(self._topics, age_seconds_max)

    def _check_membership(self) -> None:
        if self._is_lost or self._is_closing or not self._is_same_member():
            raise MembershipLost

    def _is_same_member(self) -> bool:
        # librdkafka clears the member id before it reports the partitions as lost. The coordinator
        # would accept a commit without a member id, and also one with the id of a new membership.
        # So the member itself must check that its id is unchanged.
        return bool(self._member_id) and self._consumer.memberid() == self._member_id

    def _call_on_member_thread[T](self, function: Callable[[], T]) -> T:
        result: Future[Any] = Future()

        def job() -> None:
            try:
                result.set_result(function())
            except Exception as error:
                result.set_exception(error)

        self._jobs.put(job)
        while not (result.done() or self._is_closing):
            wait([result, self.closed], _JOB_WAIT_AFTER_CLOSE_SECONDS, "FIRST_COMPLETED")
        if not result.done():
            raise MembershipLost
        value: T = result.result()
        return value

    def _run_queued_jobs(self, wait_seconds: float = 0.0) -> None:
        """Run all queued jobs, after waiting up to `wait_seconds` for the first one."""
        with contextlib.suppress(Empty):
            self._jobs.get(timeout=wait_seconds)()
            while True:
                self._jobs.get_nowait()()

    def _notify_owner(self, event: Callable[..., None], *arguments: object) -> None:
        try:
            self._loop.call_soon_threadsafe(event, *arguments)
        except RuntimeError:  # the loop was closed without a stop
            self._is_closing = True

    def _run(self) -> None:
        try:
            self._retry_request("the topics", self._prepare)
            self.is_preparing = False
            self._poll_until_closed()
            if self._is_lost:
                raise MembershipLost
        except Exception as error:
            if not self._is_closing:
                self._notify_owner(self._owner.on_failure, error)
        finally:
            self._is_closing = True
            with contextlib.suppress(Exception):  # this call raises an earlier fatal error again
                self._consumer.close()
            # Disconnects here, not in a thread that collects garbage.
            del self._admin, self._topic_watch, self._fetch_watch
            self._held.close()
            self.closed.set_result(None)

    def _retry_request[T](self, subject: str, request: Callable[[], T]) -> T:
        """Repeat a request until it succeeds, the cluster refuses it, or the membership ends."""
        while not (self._is_closing or self._is_lost):
            try:
                result = request()
            except KafkaException as failure:
                error = failure.args[0]
                if error.fatal() or error.code() in _NON_RETRIABLE_ERRORS:
                    raise
                logger.info("waiting for %s: %s", subject, error.str())
                self.failed_probes += error.code() in (KafkaError._TIMED_OUT, KafkaError._TRANSPORT)
                self._stalls.active_at = time.monotonic()
                self._stalls.note(subject, f"it has waited for {subject}: {error.str()}")
                self._check_addresses()
                self._run_queued_jobs(0.2)
            else:
                self._stalls.note(subject, None)
                return result
        raise MembershipLost

    def _prepare(self) -> None:
        """Subscribe.

        At the listener's first start, also record end offsets and create missing topics.
        """
        names = self._topic_watch.names()
        if not self._start_positions.is_prepared:
            self._start_positions.record_end_offsets(self._admin, self._consumer, names)
            self._start_positions.is_prepared = True
            self._topic_watch.verify(names)
            missing = [name for name in names if name not in self._topic_watch.ids]
            if missing and self._may_create:
                create_missing_topics(self._connection, missing)
        self._subscribe(names)
        self.has_joined = not names

    def _subscribe(self, names: list[str]) -> None:
        # The subscription only grows, so a topic stays subscribed if a lagging broker omits it from
        # the metadata. A topic that was really deleted ends the session instead.
        if not set(names) <= set(self._topics):
            self._topics = sorted({*names, *self._topics})
            self._consumer.subscribe(self._topics, self._on_assign, self._on_revoke, self._on_lost)

    def _poll_until_closed(self) -> None:
        polled_at = positions_reported_at = patterns_matched_at = time.monotonic()
        while not (self._is_closing or self._is_lost):
            self._verify_topics(_IDLE_TOPIC_ID_CHECK_SECONDS)
            if (
                self._has_patterns
                and time.monotonic() - patterns_matched_at > self._refresh_seconds
            ):
                with contextlib.suppress(KafkaException):
                    self._subscribe(self._topic_watch.names())
                patterns_matched_at = time.monotonic()
            if released_bookmarks := self._held.pop_released():
                self._notify_owner(self._owner.on_assigned, released_bookmarks)
            if time.monotonic() - positions_reported_at > _POSITION_REPORT_SECONDS:
                if self._assigned:
                    self._report_positions()
                is_standby = self._is_standby()
                self.has_joined |= is_standby
                self._stalls.expects_assignment = bool(self._topics) and not is_standby
                positions_reported_at = time.monotonic()
            self._run_queued_jobs(_POLL_SECONDS if self._fetch_exclusions is None else 0.0)
            if self._fetch_exclusions is not None:
                self._pause(self._assigned & self._fetch_exclusions)
                self._poll()
                polled_at = time.monotonic()
            elif time.monotonic() - polled_at > _UNPOLLED_SECONDS_MAX:
                self._pause(set(self._assigned))
                self._poll()

    def _is_standby(self) -> bool:
        """Return whether the member has joined but has no partitions.

        With KIP-848, only the member epoch shows this.
        """
        if self._assigned or self._is_classic:
            return False
        # The bytes begin with b"CGMDv2:", followed by the member epoch in four bytes.
        metadata: Any = self._consumer.consumer_group_metadata()
        return int.from_bytes(metadata[7:11], sys.byteorder, signed=True) > 0

    def _report_positions(self) -> None:
        offsets = self._consumer.position(
            [TopicPartition(*partition) for partition in self._assigned]
        )
        positions = {(position.topic, position.partition): position.offset for position in offsets}
        self._report_log_starts(self._assigned)
        self._notify_owner(self._owner.on_positions, positions)

    def _report_log_starts(self, partitions: set[Partition]) -> None:
        """Report the log start offsets of the latest fetch responses. This sends no request."""
        offsets = {}
        for partition in partitions:
            with contextlib.suppress(KafkaException):  # the consumer does not know the partition
                offsets[partition], _ = self._consumer.get_watermark_offsets(
                    TopicPartition(*partition), cached=True
                )
        self._notify_owner(self._owner.on_log_starts, offsets)

    def _pause(self, partitions: set[Partition]) -> None:
        """Pause exactly the given partitions and the held ones, and resume all others."""
        partitions = partitions | self._held.since.keys()
        if added := partitions - self._paused:
            self._consumer.pause([TopicPartition(*partition) for partition in added])
        if removed := self._paused - partitions:
            self._consumer.resume([TopicPartition(*partition) for partition in removed])
        self._paused = self._stalls.paused = partitions

    def _poll(self) -> None:
        self._revoked_in_poll.clear()
        messages = self._consumer.consume(FETCH_RECORDS_MAX, 0)
        # The `consume` above has no time-out, since it would wait for a full list. Wait here for a
        # single record instead.
        if not messages:
            message = self._consumer.poll(_POLL_SECONDS)
            if message is None:
                self._fetch_watch.on_empty_poll()
                self._probe_cluster_reachable()
                return
            messages = [message]
            self._revoked_in_poll.clear()
        if any(map(Message.error, messages)):
            messages = [message for message in messages if self._is_record(message)]
        if self._is_lost:
            return
        self._verify_topics(_FETCH_TOPIC_ID_CHECK_SECONDS)
        fetched = [
            (partition, unfinished)
            for partition, records in self._group_by_partition(messages)
            if (unfinished := self._held.unfinished(partition, records))
        ]
        reassigned = self._revoked_in_poll & self._assigned
        if any(partition in reassigned for partition, _ in fetched):
            raise OttlaError("one fetch spans two assignments of a partition")
        if fetched:
            self.failed_probes, self._probed_at = 0, time.monotonic()
            self._report_log_starts({partition for partition, _ in fetched})
        self._fetch_exclusions = None
        self._notify_owner(self._owner.on_records, fetched)

    def _probe_cluster_reachable(self) -> None:
        """Request metadata, to distinguish idle topics from an unreachable cluster."""
        if time.monotonic() - self._probed_at > _METADATA_PROBE_SECONDS and not self._is_lost:
            try:
                self._consumer.list_topics(
                    next(iter(self._topics), None), timeout=_METADATA_PROBE_SECONDS / 2
                )
                self.failed_probes = 0
            except KafkaException:
                self.failed_probes += 1
                self._check_addresses()
            self._probed_at = time.monotonic()

    def _check_addresses(self) -> None:
        """Raise BrokersMoved if the consumer reaches no broker but the admin client does.

        Only the admin client returns to the bootstrap servers, so only that client finds moved
        brokers.
        """
        if self.failed_probes >= _FAILED_PROBES_MAX:
            with contextlib.suppress(KafkaException):
                self._admin.list_topics(next(iter(self._topics), None), _METADATA_PROBE_SECONDS / 2)
                raise BrokersMoved

    def _group_by_partition(self, messages: list[Message]) -> list[tuple[Any, list[Message]]]:
        is_one_topic = len(self._topics) == 1
        topics = [(self._topics[0], messages)] if is_one_topic else groupby(messages, Message.topic)
        return [
            ((topic, index), list(records))
            for topic, topic_messages in topics
            for index, records in groupby(topic_messages, Message.partition)
        ]

    def _is_record(self, message: Message) -> bool:
        """Return whether a polled message is a record. An error event is logged or raised."""
        if (error := message.error()) is None:
            return True
        if error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED and (topic := message.topic()):
            raise TopicDenied(error, topic)
        if (
            error.fatal()
            or error.code() == KafkaError._FATAL
            or error.code() in _ACCESS_DENIED_ERRORS
        ):
            raise KafkaException(error)
        if error.code() in _CORRUPT_BATCH_ERRORS:
            raise DamagedBatch(
                f"a batch of {message.topic()}-{message.partition()} arrived damaged, and is "
                f"fetched again: {error.str()}; if this repeats, check its leader and the network"
            )
        if error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
            logger.warning("waiting for the topic %s, which does not exist", message.topic())
            self.has_joined = True
        elif error.code() != KafkaError._PARTITION_EOF:
            logger.warning("reading %s: %s", ", ".join(self._topics), error.str())
            # After this error, librdkafka may never start the affected partitions, for which the
            # group has no offsets. Give up the membership, so that a new member starts them.
            self._is_lost |= error.str().startswith("Failed to fetch committed offsets")
        return False

    def _on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        if not (self._assigned or self._may_hold_partitions):
            self._member_id = self._consumer.memberid()
        try:
            if self._assigned or self._may_hold_partitions:
                self._check_membership()
            offsets = self._retry_request(
                "the committed offsets", lambda: self._find_start_offsets(partitions)
            )
        except Exception as error:
            self._fail_membership(error)
            return
        # Explicit offsets keep librdkafka from reading newer commits than those of the bookmarks.
        starts = [TopicPartition(entry.topic, entry.partition, entry.offset) for entry in offsets]
        if self._is_incremental:
            self._consumer.incremental_assign(starts)
        else:
            self._consumer.assign(starts)
        bookmarks = {(entry.topic, entry.partition): bookmark_of(entry) for entry in offsets}
        self._assigned |= bookmarks.keys()
        for partition in [key for key, bookmark in bookmarks.items() if bookmark.holder]:
            del bookmarks[partition]
            self._held.add(partition)
        self._pause(self._paused)
        self._notify_owner(self._owner.on_assigned, bookmarks)
        self.has_joined, self.failed_probes = True, 0

    def _find_start_offsets(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        """Return the offsets at which the partitions start, usually the committed offsets.

        This also waits for an open transaction of the previous owner.
        """
        if not partitions:
            return []
        self._verify_topics()
        offsets = self._consumer.committed(partitions, _REQUEST_TIMEOUT_SECONDS)
        for entry in offsets:
            if entry.error is not None:
                if entry.error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                    raise TopicReplaced(entry.topic)
                raise KafkaException(entry.error)
        if self._start_positions.is_latest and (
            uncommitted := [entry for entry in offsets if entry.offset < 0]
        ):
            for entry in uncommitted:
                partition = (entry.topic, entry.partition)
                entry.offset = self._start_positions.offset(
                    partition, self._topic_watch.ids.get(entry.topic)
                )
            self._commit(uncommitted)  # otherwise the next owner would begin at a later end offset
        if (test_start_offsets := self._start_positions.start_offsets) is not None:
            for entry in offsets:
                entry.offset = test_start_offsets.clamp(entry.topic, entry.partition, entry.offset)
        return offsets

    def _on_revoke(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        """Block the rebalance, and keep serving jobs, until the owner releases the partitions."""
        if self._is_closing or self._is_lost:
            return
        revoked = [(revocation.topic, revocation.partition) for revocation in partitions]
        released = threading.Event()
        self._notify_owner(self._owner.on_revoked, revoked, released.set)
        while not (released.is_set() or self._is_closing):
            self._run_queued_jobs(_POLL_SECONDS)
        self._assigned.difference_update(revoked)
        for partition in revoked:
            self._held.remove(partition)
        self._revoked_in_poll.update(revoked)
        # librdkafka would otherwise keep the revoked partitions paused.
        self._pause(self._paused & self._assigned)

    def _on_lost(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        # `_run` reports the loss after this poll, which may also return its cause.
        self._is_lost = True

    def _fail_membership(self, error: Exception) -> None:
        self._is_lost = True
        if not self._is_closing:
            self._notify_owner(self._owner.on_failure, error)
