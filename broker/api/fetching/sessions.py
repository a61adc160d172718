"""Incremental fetch sessions (KIP-227): the broker remembers which partitions a consumer fetches.

A request contains a session id and a session epoch:

    epoch -1            no session; the session with the given id is closed
    id 0, epoch 0       a full fetch that asks for a new session
    id n, epoch 0       the same; session n is closed first
    id n, epoch e > 0   the next request of session n; it contains only what changes

An incremental response omits the partitions that have nothing new. This module reads no clock: it
receives the time as `now_ms`, and a random generator for the ids.

The number of sessions and the number of partitions in all sessions are limited. When a limit is
reached, the session that was used longest ago is closed if it was idle for
SESSION_EVICTABLE_AFTER_MS. If it was not, the new client is served without a session, as in Kafka.
Unlike Kafka, the cache is shared fairly: before a user is denied a session, a session of the user
with the most sessions is closed if that user has clearly more. No user can take all partitions.

An *implicit* session is one that the broker keeps for a connection whose client does not use
sessions (implicit_session.py). A *fetcher* is a client id together with a host. The type `Session`
is the state of a client's connection, and is not a fetch session.
"""

from __future__ import annotations

import asyncio
import random
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

from broker.api.fetching.fetched_partitions import (
    NO_SESSION,
    FetchedPartition,
    FetcherKey,
    FetchSession,
)
from broker.api.fetching.history import FetchHistory
from broker.api.fetching.implicit_session import ImplicitSession
from broker.api.fetching.wire import PartitionKey, TopicKey
from broker.ports.fair_share import FairShareBudget, ItemsByOwner, fair_share_owner
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.memory import BufferKind, budget
from storage.process.slicing import paced
lazy from broker.api.fetching.wire import Codec, EncodedTopic
lazy from broker.api.security.session import Session
lazy from broker.replication.interfaces import ConsumerVisibleOffsets

SESSION_EVICTABLE_AFTER_MS: Final = 120_000
SESSIONS_MAX: Final = 1_000
CACHED_PARTITIONS_MAX: Final = 200_000
_MEMORY_BYTES_PER_PARTITION: Final = 700
_EPOCH_MAX: Final = 2**31 - 1
FINAL_EPOCH: Final = -1
"""The session epoch of a request that uses no session."""
INITIAL_EPOCH: Final = 0
"""The session epoch of a request that asks for a new session."""
_get_partition_bytes: Final = itemgetter(1)


class FetchContext(NamedTuple):
    """The session of one request."""

    session: FetchSession
    is_full: bool
    """Whether the response includes all partitions. Only such a response begins a session."""

    @property
    def session_id(self) -> int:
        return self.session.session_id

    def note_response(
        self, partition: FetchedPartition, offsets: ConsumerVisibleOffsets | None, size: int
    ) -> bool:
        """Return whether the response must include the partition, and store `offsets` as the values
        that the client has received.

        `size` is the bytes of its records. If `offsets` is None, as after an error, both this
        response and the next include the partition.
        """
        previous_offsets, partition.known = partition.known, offsets
        if size > 0:
            self.session.move_to_end_of_order(partition)
        return self.is_full or size > 0 or offsets is None or offsets != previous_offsets


class FetchSessionCache:
    """All sessions of a broker."""

    def __init__(
        self,
        source: random.Random,
        *,
        sessions_max: int = SESSIONS_MAX,
        partitions_max: int = CACHED_PARTITIONS_MAX,
        eviction_ms: int = SESSION_EVICTABLE_AFTER_MS,
        now_ms: int = 0,
    ) -> None:
        self._history = FetchHistory(now_ms)
        self._random = source
        self._sessions_max = sessions_max
        # Counts the partitions in all open sessions by owner, and limits each owner's share.
        # `budget` is the node's memory budget, which may lower the limit.
        self._partitions = FairShareBudget(
            budget.item_limit_for(BufferKind.SESSIONS, _MEMORY_BYTES_PER_PARTITION, partitions_max)
        )
        self._session_ids_by_owner: ItemsByOwner[int] = ItemsByOwner()
        self._eviction_ms = eviction_ms
        self._sessions: dict[int, FetchSession] = {}
        self._open: OrderedDict[FetchSession, None] = OrderedDict()
        """The open sessions, including implicit sessions. The least recently used session comes
        first.
        """
        self._implicit: dict[Session, ImplicitSession] = {}  # by open connection
        self._all_sessions: WeakKeyDictionary[FetchSession, None] = WeakKeyDictionary()
        """All sessions, including closed sessions whose last fetch may still wait."""

    @property
    def partition_count(self) -> int:
        return self._partitions.total

    def __len__(self) -> int:
        return len(self._sessions)

    def context(
        self,
        *,
        session_id: int,
        session_epoch: int,
        by_topic_id: bool,
        partitions: list[FetchedPartition],
        forgotten: Iterable[PartitionKey],
        now_ms: int,
        owner: str = "",
        fetcher: FetcherKey = ("", ""),
    ) -> FetchContext:
        """Apply a request to its session, and return that session in a `FetchContext`.

        A new session is charged to the share of `owner`, which is a user or an address.

        Raises FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, or
        FETCH_SESSION_TOPIC_ID_ERROR if the client changed between topic names and topic ids.
        """
        if session_epoch not in (FINAL_EPOCH, INITIAL_EPOCH):
            session = self.advance(session_id, session_epoch, by_topic_id, now_ms)
            self.update(session, partitions, forgotten)
            return FetchContext(session, is_full=False)
        self.close(session_id)
        session = FetchSession(by_topic_id, owner)
        self._register(session, fetcher, now_ms)
        for partition in paced(partitions):
            session.put(partition)
        if session_epoch == INITIAL_EPOCH:
            self._maybe_cache(session, now_ms)
        return FetchContext(session, is_full=True)

    def advance(
        self, session_id: int, session_epoch: int, by_topic_id: bool, now_ms: int
    ) -> FetchSession:
        """Begin an incremental request.

        Raises the errors of `context`, and then changes nothing.
        """
        session = self._sessions.get(session_id)
        if session is None or session.by_topic_id != by_topic_id or session.epoch != session_epoch:
            raise ProtocolError(_session_mismatch_error_code(session, by_topic_id))
        session.epoch = session.epoch + 1 if session.epoch < _EPOCH_MAX else 1
        session.used_ms = now_ms
        self._open.move_to_end(session)
        return session

    def update(
        self,
        session: FetchSession,
        partitions: Iterable[FetchedPartition],
        forgotten: Iterable[PartitionKey],
    ) -> None:
        """Add, reposition and remove the partitions that an incremental request names."""
        has_grown = False
        # `paced` lets other requests run, which may close the session.
        for requested in paced(partitions):
            if session.put(requested) is requested and not session.is_closed:
                self._partitions.add(session.owner, 1)
                has_grown = True
        for key in paced(forgotten):
            if key in session.partitions and not session.is_closed:
                self._partitions.add(session.owner, -1)
            session.forget(key)
        # `allows(owner, 0)` is False if the owner already exceeds its share.
        if not session.partitions or (has_grown and not self._partitions.allows(session.owner, 0)):
            # This request is still served. Its response tells the client to start a new session.
            self._remove(session)

    def implicit(
        self,
        client: Session,
        codec: Codec,
        committed_only: bool,
        topics: list[EncodedTopic],
        now_ms: int,
    ) -> ImplicitSession | None:
        """Apply a request without a session to the implicit session of its connection.

        Returns None if that session cannot serve the request. Its partitions count against the
        limit of all sessions.
        """
        session = self._implicit.get(client)
        if session is not None and session.waiters:
            return None
        is_usable = session is not None and session.codec is codec and not session.is_closed
        if session is None or not is_usable or session.committed_only != committed_only:
            session = self._open_implicit_session(client, codec, committed_only, now_ms)
        session.used_ms = now_ms
        self._open.move_to_end(session)
        count_before = len(session.partitions)
        added_count = (
            sum(map(len, map(_get_partition_bytes, topics))) // codec.partition_size - count_before
        )
        while added_count > 0 and not self._partitions.allows(session.owner, added_count):
            if not self._evict_unused(now_ms):
                return None
        is_complete = session.update(topics)
        if growth := len(session.partitions) - count_before:
            self._partitions.add(session.owner, growth)
            if growth > 0 and not self._partitions.allows(session.owner, 0):
                # An unfinished update has not removed the old partitions, so it can exceed the
                # limit.
                self._close(session)
                return None
        return session if is_complete and session.partitions else None

    def _open_implicit_session(
        self, client: Session, codec: Codec, committed_only: bool, now_ms: int
    ) -> ImplicitSession:
        """Replace the connection's implicit session by a new one, which closes with the
        connection.
        """
        if client not in self._implicit:
            closed = asyncio.get_running_loop().create_future()
            closed.add_done_callback(lambda _: self._close(self._implicit.pop(client)))
            client.cancel_on_close(closed)
        self._close(self._implicit.get(client))
        owner = fair_share_owner(client.principal, client.host)
        session = self._implicit[client] = ImplicitSession(codec, committed_only, owner)
        self._register(session, (client.client_id or "", client.host), now_ms)
        session.is_closed, self._open[session] = False, None
        return session

    def _register(self, session: FetchSession, fetcher: FetcherKey, now_ms: int) -> None:
        session.fetcher, session.history, session.used_ms = fetcher, self._history, now_ms
        self._all_sessions[session] = None

    def sessions_by_fetcher(self) -> dict[FetcherKey, list[FetchSession]]:
        """Return the sessions of each client, for `silent_ms`."""
        sessions_by_fetcher: dict[FetcherKey, list[FetchSession]] = {}
        for session in paced([*self._all_sessions]):
            sessions_by_fetcher.setdefault(session.fetcher, []).append(session)
        return sessions_by_fetcher

    def silent_ms(
        self,
        fetcher: FetcherKey,
        sessions: Iterable[FetchSession],
        keys: Sequence[PartitionKey],
        now_ms: int,
    ) -> int:
        """Return a lower bound for how long a client with these sessions has fetched none of
        `keys`.

        `sessions` are the client's sessions from `sessions_by_fetcher`. A fetch that still waits
        counts as a fetch at `now_ms`.
        """
        times_ms = [
            now_ms if session.waiters else session.used_ms
            for session in paced(sessions)
            if any(key in session.partitions for key in keys)
        ]
        times_ms += [self._history.fetched_ms(fetcher, key) for key in keys]
        return max(now_ms - max(times_ms), 0)

    def wake_all(self) -> None:
        """Wake all waiting fetches after a change of access rights.

        Replicas wake fetches only for their own changes.
        """
        for session in [*self._all_sessions]:
            session.wake_all()

    def size(self, session_id: int) -> int:
        """Return the number of partitions in a session, or 0 if the session is unknown."""
        session = self._sessions.get(session_id)
        return 0 if session is None else len(session.partitions)

    def topics(self, session_id: int) -> set[TopicKey]:
        """Return the topics that a session fetches. An unknown session has no topics."""
        session = self._sessions.get(session_id)
        return set() if session is None else {topic for topic, _ in session.partitions}

    def close(self, session_id: int) -> None:
        """Close a session. An unknown id changes nothing."""
        self._close(self._sessions.get(session_id))

    def _maybe_cache(self, session: FetchSession, now_ms: int) -> None:
        """Open the session and assign its id, if there is space.

        Otherwise it serves only this request.
        """
        count, owner = len(session.partitions), session.owner
        if not count or not self._maybe_evict(count, now_ms, owner):
            return
        session_id = self._random.randrange(1, _EPOCH_MAX)
        while session_id in self._sessions:
            session_id = self._random.randrange(1, _EPOCH_MAX)
        session.session_id, session.is_closed = session_id, False
        self._sessions[session_id], self._open[session] = session, None
        self._session_ids_by_owner.add(session_id, owner)
        self._partitions.add(owner, count)

    def _maybe_evict(self, partition_count: int, now_ms: int, owner: str) -> bool:
        """Close other sessions until a new one with this many partitions fits.

        Return whether it fits.
        """
        while True:
            fits = self._partitions.allows(owner, partition_count)
            if fits and len(self._sessions) < self._sessions_max:
                return True
            if self._evict_unused(now_ms):
                continue
            if not fits or (displaced := self._session_ids_by_owner.displaced_by(owner)) is None:
                return False
            self.close(displaced)

    def _evict_unused(self, now_ms: int) -> bool:
        """Close the least recently used session if it was unused long enough.

        Return whether it was.
        """
        oldest = next(iter(self._open), None)
        if oldest is None or now_ms - oldest.used_ms < self._eviction_ms:
            return False
        self._close(oldest)
        return True

    def _close(self, session: FetchSession | None) -> None:
        if session is not None:
            self._remove(session)
            session.maybe_release()

    def _remove(self, session: FetchSession) -> None:
        """Mark the session as closed and stop counting it.

        Unlike `_close`, this keeps its partitions.
        """
        if not session.is_closed:
            del self._open[session]
            self._sessions.pop(session.session_id, None)
            self._session_ids_by_owner.discard(session.session_id)
            self._partitions.add(session.owner, -len(session.partitions))
            session.session_id, session.is_closed = NO_SESSION, True


def _session_mismatch_error_code(session: FetchSession | None, by_topic_id: bool) -> ErrorCode:
    if session is None:
        return ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    if session.by_topic_id != by_topic_id:
        return ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
    return ErrorCode.INVALID_FETCH_SESSION_EPOCH
