"""The fast path of Fetch, for consumers that are caught up and need only the newest batches.

It decodes only the partitions that changed (fetching/wire.py), and sends their batches from memory
(replication/feed.py). If a partition needs more, such as a read of its log or an error, the
handler's `Fetch` continues with the same session and the rest of the wait.

*Direct* means that a request bypasses the Fetch handler (handlers/fetch.py) and the *generated
codec*, which is the general message classes. A `FetchReader` is a client with its rights and fetch
options. A *turn* is one iteration of the event loop.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterable
from time import perf_counter_ns
from typing import Final, TypeAlias, cast

from broker.api import resolved
from broker.api.fetching import wire
from broker.api.fetching.fetched_partitions import NO_SESSION, FetchedPartition, FetchSession
from broker.api.fetching.sessions import FINAL_EPOCH, FetchContext
from broker.api.handlers import fetch
from broker.api.handlers.fetch_reader import FetchReader
from broker.api.handlers.spec import Response
from broker.api.network.exchange import Exchange, Route
from ottla.core import checked
from ottla.core.errors import ProtocolError
from ottla.core.health.gaps import count_offsets
from ottla.protocol.message import Message
from ottla.protocol.messages.fetch_response import FetchResponse
from storage.process.memory import budget
from storage.process.slicing import TURN_MS
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.replication.interfaces import ConsumerVisibleOffsets
lazy from broker.replication.partition import Partition

_INCREMENTAL_REQUEST_BYTES_MAX: Final = 8 * 1024
_CHANGED_PARTITIONS_MAX: Final = 256
_RESPONSE_RECORD_BYTES_MAX: Final = 256 * 1024
"""The most bytes of records in one direct response. Larger responses are cheaper with sendfile."""
_TIME_SLICE_NS: Final = TURN_MS * 1_000_000

_PartitionUpdate: TypeAlias = tuple["Partition", "ConsumerVisibleOffsets", bytes]
"""A replica, its offsets, and the batches that the client lacks, which may be empty. It is a plain
tuple, because each fetch creates one for each partition.
"""
_UpdatesByPartition: TypeAlias = dict[FetchedPartition, _PartitionUpdate]


class DirectRequestContext:
    """The state that all `DirectProduce` and `DirectFetch` requests share.

    `is_permitted` authorizes a request. If a fetch falls back to the handler, `finish`
    post-processes the handler's response.
    """

    def __init__(
        self,
        services: BrokerServices,
        is_permitted: Callable[[Route, Message], bool],
        finish: Callable[[Exchange, FetchResponse], Response],
    ) -> None:
        self.services = services
        self.is_permitted = is_permitted
        self.finish = finish
        self._woken: OrderedDict[DirectFetch, None] = OrderedDict()

    def schedule(self, woken: DirectFetch) -> None:
        """Resume a fetch after this turn of the loop, so that one response covers all partitions
        that change during the turn.
        """
        if not self._woken:
            asyncio.get_running_loop().call_soon(self._resume_woken_fetches)
        self._woken[woken] = None

    def _resume_woken_fetches(self) -> None:
        begun_ns = now_ns = perf_counter_ns()
        while self._woken and now_ns - begun_ns < _TIME_SLICE_NS:
            woken, _ = self._woken.popitem(last=False)
            woken.resume()
            before_ns, now_ns = now_ns, perf_counter_ns()
            woken.route.session.used_ns += now_ns - before_ns
        if self._woken:
            asyncio.get_running_loop().call_soon(self._resume_woken_fetches)


class DirectFetch(Exchange):
    """A Fetch that bypasses the generated codec. It waits for records until its deadline.

    The instance subscribes to its fetch session as a waiter. It is *due* once its `max_wait_ms` has
    expired, and then responds even without records.
    """

    _fetch_session = FetchSession(by_topic_id=False)
    """The fetch session.

    This empty default is a placeholder until `serve` has found the request's session.
    """
    _bytes_by_partition: dict[FetchedPartition, int] | None = None
    """The bytes that each partition had when it was last read. It is used only if `min_bytes` is
    above 1.
    """

    def serve(self, shared: DirectRequestContext, body: memoryview) -> bool:
        """Serve the request with this body. Returns False if the handler has to serve it."""
        if len(body) > wire.REQUEST_BYTES_MAX:
            return False
        codec, services = wire.codec_for_version(self.route.version), shared.services
        request = codec.decode(body.tobytes())
        if request is None:
            return False
        options, _, _, _ = request
        reader, now_ms = self.route.reader, services.clock.now_ms()
        if reader is None or reader.options is not options:
            reader = self.route.reader = FetchReader(services, self.route.context(0), options)
        elif checked.is_on:
            # The checked mode verifies caches: compare the cached reader with a new one.
            computed = FetchReader(services, self.route.context(0), options)
            checked.compare(self.route.session, reader.limits(), computed.limits())
        self._shared, self._codec, self._reader = shared, codec, reader
        if (fetch_session := self._apply_to_session(request, len(body), now_ms)) is None:
            return False
        self._fetch_session = fetch_session
        # If the client's login expires, the fetch must not wait beyond that time.
        self._wait_ms = reader.wait_ms(now_ms) if reader.expires else options.max_wait_ms
        fetch_session.waiters[self] = None
        self._is_due = self._wait_ms <= 0 or reader.min_bytes <= 0
        is_idle = not fetch_session.changed and fetch_session.reader == reader.key
        if (is_idle and not self._is_due) or not self._try_respond():
            # This calls `expire` when the wait is over.
            services.deadlines.add(self, self._wait_ms)
        return True

    def _apply_to_session(
        self, request: wire.Request, size: int, now_ms: int
    ) -> FetchSession | None:
        """Apply the request to its session, and return the session. Returns None if the handler is
        needed.
        """
        options, session_id, session_epoch, topics = request
        sessions, codec = self._shared.services.fetch_sessions, self._codec
        if session_id == NO_SESSION and session_epoch == FINAL_EPOCH:
            committed_only = self._reader.committed_only
            return sessions.implicit(self.route.session, codec, committed_only, topics, now_ms)
        if size > _INCREMENTAL_REQUEST_BYTES_MAX:
            return None
        try:
            fetch_session = sessions.advance(session_id, session_epoch, codec.by_topic_id, now_ms)
        except ProtocolError:
            return None
        new_partitions = []
        for topic, data in topics:
            for position in codec.positions(data):
                if fetch_session.move(topic, position) is None:
                    new_partitions.append(FetchedPartition.from_position(topic, position))
        if new_partitions or options.forgotten:
            sessions.update(fetch_session, new_partitions, options.forgotten)
        return fetch_session

    def wake(self, partition: FetchedPartition | None) -> None:
        """Schedule another read, because `partition` has changed. None means any partition."""
        if self._bytes_by_partition and partition is not None:
            self._bytes_by_partition.pop(partition, None)
        self._shared.schedule(self)

    def expire(self) -> None:
        """Schedule the response, because the wait for records is over."""
        self._is_due = True
        self._shared.schedule(self)

    def expire_fetch_wait(self) -> None:
        if self in self._fetch_session.waiters:
            self.expire()
        else:
            super().expire_fetch_wait()

    def resume(self) -> None:
        """Continue after `wake` or `expire`."""
        try:
            if self in self._fetch_session.waiters:
                self._try_respond()
        except Exception as error:
            self._stop_waiting()
            self.complete(error)

    def cancel(self) -> None:
        if self in self._fetch_session.waiters:
            self._stop_waiting()
            self.complete(None)
        else:
            super().cancel()

    def _stop_waiting(self) -> None:
        self._shared.services.deadlines.discard(self, self._wait_ms)
        self._fetch_session.leave(self)

    def _try_respond(self) -> bool:
        """Try to respond, or pass the fetch to the handler. Returns False if the fetch keeps
        waiting here.
        """
        if self._reader.min_bytes > 1 and not self._is_due and self._is_below_min_bytes():
            return False
        updates, size = self._read([*self._fetch_session.changed])
        if updates is None:
            self._pass_to_handler()
            return True
        self._fetch_session.mark_idle_except(updates)
        if not size and not self._is_due:
            return False
        response = self._response(updates, size)
        self._stop_waiting()
        self.complete(response)
        return True

    def _is_below_min_bytes(self) -> bool:
        """Return whether fewer than `min_bytes` are available.

        This reads only what has changed since the last call. Otherwise each append would cause a
        read of all partitions.
        """
        sizes = self._bytes_by_partition = self._bytes_by_partition or {}
        if len(self._fetch_session.changed) > _CHANGED_PARTITIONS_MAX:
            return False
        unread = self._fetch_session.changed.keys() - sizes.keys()
        updates, _ = self._read(unread)
        if updates is None:
            return False
        sizes.update(dict.fromkeys(unread, 0))
        for partition, (_, _, records) in updates.items():
            sizes[partition] = len(records)
        return sum(sizes.values()) < self._reader.min_bytes

    def _read(
        self, partitions: Iterable[FetchedPartition]
    ) -> tuple[_UpdatesByPartition | None, int]:
        """Return what is new in these partitions, and the size of their records.

        The first value is None if the handler has to serve the fetch.
        """
        fetch_session, reader = self._fetch_session, self._reader
        # `resolved.generation` changes whenever cached rights or quotas become stale.
        is_current = fetch_session.reader == reader.key and reader.generation == resolved.generation
        if not is_current or len(fetch_session.changed) > _CHANGED_PARTITIONS_MAX:
            return None, 0
        bytes_max = min(reader.bytes_max, _RESPONSE_RECORD_BYTES_MAX, budget.response_bytes_max)
        updates: _UpdatesByPartition = {}
        size = 0
        for partition in partitions:
            # A partition is resolved if its replica and rights were looked up for this reader.
            is_resolved = partition.reader == reader.key and not reader.rack
            replica = partition.replica if is_resolved else _resolve_replica(reader, partition)
            if replica is None:
                return None, 0
            if checked.is_on:
                checked.compare(partition.key, kept=True, computed=reader.may_read(replica.topic))
            view, free_bytes = replica.consumer_view, min(partition.bytes_max, bytes_max - size)
            # None means that the recent batches in memory cannot serve this read.
            if (cached := view.read_from_batch_cache(partition, reader, free_bytes)) is None:
                return None, 0
            offsets, records = cached
            if records or not (
                fetch_session.responds_with_idle_partitions or offsets == partition.known
            ):
                updates[partition] = replica, offsets, records
                size += len(records)
            elif fetch_session.responds_with_idle_partitions:
                fetch_session.store_idle_offsets(partition, offsets)
        return updates, size

    def _response(self, updates: _UpdatesByPartition, size: int) -> bytes | FetchResponse:
        """Return the encoded response.

        A client that exceeds its quota gets an empty response with a throttle time instead.
        """
        fetch_session, committed_only = self._fetch_session, self._reader.committed_only
        if self._reader.quota_client is not None and (throttle_ms := self._reader.charge(size)):
            return FetchResponse(throttle_time_ms=throttle_ms, session_id=fetch_session.session_id)
        encode, encoded = self._codec.encode_partition, {}
        for partition, (replica, offsets, records) in updates.items():
            partition.known = offsets
            encoded[partition] = encode(partition.index, offsets, records, committed_only)
            if records:
                fetch_session.move_to_end_of_order(partition)
                high_watermark, last_stable_offset, _ = offsets
                partition.idle_offset = last_stable_offset if committed_only else high_watermark
                replica.traffic.bytes_out += len(records)
                replica.traffic.records_out += count_offsets(
                    partition.fetch_offset, partition.idle_offset, replica.consumer_view.gaps
                )
        return fetch_session.response(self._codec, encoded)

    def body_with_throttle_time(self) -> bytes:
        throttle = self.throttle_ms.to_bytes(4)
        return throttle + cast(bytes, self.reply)[len(throttle) :]

    def _pass_to_handler(self) -> None:
        """Let the Fetch handler finish this request, with the rest of its wait."""
        shared, fetch_session = self._shared, self._fetch_session
        left_ms = 0 if self._is_due else shared.services.deadlines.left_ms(self, self._wait_ms)
        reply = fetch.serve(
            shared.services,
            self.context(),
            cast(wire.Options, self._reader.options)._replace(max_wait_ms=left_ms),
            FetchContext(fetch_session, is_full=fetch_session.responds_with_idle_partitions),
            lambda response: cast(FetchResponse, shared.finish(self, response)),
        )
        self._stop_waiting()
        if isinstance(reply, asyncio.Future):
            self.wait_for(reply)
        else:
            self.complete(reply)


def _resolve_replica(reader: FetchReader, partition: FetchedPartition) -> Partition | None:
    """Return the replica that may serve the partition to this reader, or None if the handler has to
    decide.
    """
    if partition.reader != reader.key:
        if partition.last_fetched_epoch >= 0:
            return None
        try:
            partition.subscribe(reader.authorized_replica(partition))
        except ProtocolError:
            return None
        partition.reader = reader.key
    replica = cast("Partition", partition.replica)
    return replica if reader.preferred_replica(replica, partition.fetch_offset) is None else None
