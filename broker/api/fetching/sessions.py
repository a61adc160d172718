"""Incremental fetch sessions (KIP-227): the broker remembers which partitions a consumer fetches.

A request contains a session id and a session epoch:

    epoch -1            no session; the session with the given id is closed
    id 0, epoch 0       a full fetch that asks for a new session
    id n, epoch 0       the same; session n is closed first
    id n, epoch e > 0   the next request of session n; it contains only what changes

An incremental response omits the partitions that have nothing new. This module reads no clock: it
receives the time as `now_ms`, and a random generator for the ids.

The number of sessions and the number of partitions in all sessions are limited. When a limit is
reached, the session that was used longest ago is closed if it was idle for EVICTION_MS. If it was
not, the new client is served without a session, as in Kafka. Unlike Kafka, the user with the most
sessions first loses one to a user with fewer, and no user can take all partitions.
"""

from __future__ import annotations

import random
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, TypeAlias

from broker.common.fair_share import Budget, Holders
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.memory import Use, budget
from storage.pace import discard
from storage.time_slicing import paced

EVICTION_MS: Final = 120_000
SESSIONS_MAX: Final = 1_000
PARTITIONS_MAX: Final = 200_000
_PARTITION_BYTES: Final = 400
_EPOCH_MAX: Final = 2**31 - 1
NO_SESSION: Final = 0
FINAL_EPOCH: Final = -1
INITIAL_EPOCH: Final = 0

TopicKey: TypeAlias = "str | Uuid"
"""The topic's name in Fetch 0 to 12, and its id in later versions."""
PartitionKey: TypeAlias = tuple[TopicKey, int]


@dataclass(slots=True)
class FetchedPartition:
    """One partition that a client fetches, and the offsets that it last received for it."""

    topic: TopicKey
    index: int
    fetch_offset: int
    bytes_max: int
    current_leader_epoch: int
    """-1 means unchecked."""
    last_fetched_epoch: int = -1
    known_high_watermark: int | None = None
    known_log_start_offset: int | None = None

    @property
    def key(self) -> PartitionKey:
        return self.topic, self.index


class FetchSession:
    """The partitions of one session, in the order in which they are served."""

    __slots__ = (
        "by_topic_id",
        "epoch",
        "is_closed",
        "owner",
        "partitions",
        "session_id",
        "used_ms",
    )

    def __init__(
        self,
        session_id: int,
        by_topic_id: bool,
        partitions: dict[PartitionKey, FetchedPartition],
        now_ms: int,
        owner: str = "",
    ) -> None:
        self.owner = owner
        self.session_id = session_id
        self.by_topic_id = by_topic_id
        self.epoch = 1
        """The session epoch that the next request must have."""
        self.used_ms = now_ms
        self.is_closed = False
        """Whether the session is closed. The response has to report it, since the client's next
        request would not find the session."""
        self.partitions = partitions


class FetchContext:
    """The partitions that one request fetches, and which of them its response must include."""

    __slots__ = ("_is_full", "_partitions", "session")

    def __init__(
        self, session: FetchSession | None, partitions: list[FetchedPartition], is_full: bool
    ) -> None:
        self.session = session
        self._partitions = partitions
        self._is_full = is_full

    @property
    def session_id(self) -> int:
        """The session id in the response: 0 if there is no session, or if it is closed."""
        if self.session is None or self.session.is_closed:
            return NO_SESSION
        return self.session.session_id

    def __iter__(self) -> Iterator[FetchedPartition]:
        return iter(self._partitions)

    def __len__(self) -> int:
        return len(self._partitions)

    @property
    def is_full(self) -> bool:
        """Whether the response includes all partitions. Only such a response begins a session."""
        return self._is_full

    def part(self, first: int, count: int) -> list[FetchedPartition]:
        return self._partitions[first : first + count]

    def release(self) -> None:
        """Free the request's partitions, with pauses."""
        discard(self._partitions)

    def note_response(
        self,
        partition: FetchedPartition,
        *,
        is_news: bool,
        size: int,
        high_watermark: int,
        log_start_offset: int,
    ) -> bool:
        """Return whether the response includes the partition. Remember what the client then knows.

        `is_news` means that the response must include the partition, whatever the client knows.

        Partitions with records move to the end of the session's order. So all partitions get their
        turn, even if the response has no space for some of them (KIP-227, "Response contents").
        """
        if self.session is None:
            return True
        is_named = (
            self._is_full
            or is_news
            or size > 0
            or high_watermark != partition.known_high_watermark
            or log_start_offset != partition.known_log_start_offset
        )
        if is_news:
            # The next response must also include the partition, whatever its offsets are.
            partition.known_high_watermark = partition.known_log_start_offset = None
        else:
            partition.known_high_watermark = high_watermark
            partition.known_log_start_offset = log_start_offset
        if size > 0 and (held := self.session.partitions.pop(partition.key, None)) is not None:
            self.session.partitions[held.key] = held
        return is_named


class FetchSessionCache:
    """All sessions of a broker."""

    def __init__(
        self,
        source: random.Random,
        *,
        sessions_max: int = SESSIONS_MAX,
        partitions_max: int = PARTITIONS_MAX,
        eviction_ms: int = EVICTION_MS,
    ) -> None:
        self._random = source
        self._sessions_max = sessions_max
        self._partitions = Budget(budget.count_for(Use.SESSIONS, _PARTITION_BYTES, partitions_max))
        self._holders: Holders[int] = Holders()
        self._eviction_ms = eviction_ms
        self._sessions: OrderedDict[int, FetchSession] = OrderedDict()  # used longest ago first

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
    ) -> FetchContext:
        """Apply a request to its session, and return the partitions that it fetches.

        A new session counts for `owner`, a user or an address.

        Raises FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, or
        FETCH_SESSION_TOPIC_ID_ERROR if the client changed between topic names and topic ids.
        """
        if session_epoch in (FINAL_EPOCH, INITIAL_EPOCH):
            self._remove(session_id)
            session = None
            if session_epoch == INITIAL_EPOCH:
                session = self._maybe_create(by_topic_id, partitions, now_ms, owner)
            return FetchContext(session, partitions, is_full=True)
        session = self._sessions.get(session_id)
        if session is None:
            raise ProtocolError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if session.by_topic_id != by_topic_id:
            raise ProtocolError(ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR)
        if session.epoch != session_epoch:
            raise ProtocolError(ErrorCode.INVALID_FETCH_SESSION_EPOCH)
        session.epoch = session.epoch + 1 if session.epoch < _EPOCH_MAX else 1
        session.used_ms = now_ms
        self._sessions.move_to_end(session_id)
        self._update(session, partitions, forgotten)
        if not session.partitions or not self._partitions.allows(session.owner, 0):
            # The session is empty, or there are too many partitions. This request is still served,
            # and its response tells the client to start a new session.
            self._remove(session_id)
        return FetchContext(session, list(session.partitions.values()), is_full=False)

    def size(self, session_id: int) -> int:
        """The number of partitions in a session. An unknown session has none."""
        session = self._sessions.get(session_id)
        return 0 if session is None else len(session.partitions)

    def topics(self, session_id: int) -> set[TopicKey]:
        """The topics that a session fetches. An unknown session has none."""
        session = self._sessions.get(session_id)
        return set() if session is None else {topic for topic, _ in session.partitions}

    def close(self, session_id: int) -> None:
        """Close a session that its client has not learned of. An unknown id changes nothing."""
        self._remove(session_id)

    def _maybe_create(
        self, by_topic_id: bool, partitions: list[FetchedPartition], now_ms: int, owner: str
    ) -> FetchSession | None:
        by_key = {partition.key: partition for partition in paced(partitions)}
        if not partitions or not self._maybe_evict(len(partitions), now_ms, owner):
            return None
        session_id = self._random.randrange(1, _EPOCH_MAX)
        while session_id in self._sessions:
            session_id = self._random.randrange(1, _EPOCH_MAX)
        session = FetchSession(session_id, by_topic_id, by_key, now_ms, owner)
        self._sessions[session_id] = session
        self._holders.add(session_id, owner)
        self._partitions.add(owner, len(session.partitions))
        return session

    def _maybe_evict(self, partition_count: int, now_ms: int, owner: str) -> bool:
        while True:
            fits = self._partitions.allows(owner, partition_count)
            if fits and len(self._sessions) < self._sessions_max:
                return True
            oldest = next(iter(self._sessions.values()), None)
            if oldest is not None and now_ms - oldest.used_ms >= self._eviction_ms:
                self._remove(oldest.session_id)
            elif fits and (displaced := self._holders.displaced_by(owner)) is not None:
                self._remove(displaced)
            else:
                return False

    def _remove(self, session_id: int) -> None:
        session = self._sessions.pop(session_id, None)
        if session is not None:
            session.is_closed = True
            self._holders.discard(session_id)
            self._partitions.add(session.owner, -len(session.partitions))

    def _update(
        self,
        session: FetchSession,
        partitions: Iterable[FetchedPartition],
        forgotten: Iterable[PartitionKey],
    ) -> None:
        """Another request may close the session during a pause."""
        for requested in paced(partitions):
            held = session.partitions.get(requested.key)
            if held is None:
                session.partitions[requested.key] = requested
                self._partitions.add(session.owner, 0 if session.is_closed else 1)
            else:
                held.fetch_offset = requested.fetch_offset
                held.bytes_max = requested.bytes_max
                held.current_leader_epoch = requested.current_leader_epoch
                held.last_fetched_epoch = requested.last_fetched_epoch
        for key in paced(forgotten):
            if session.partitions.pop(key, None) is not None:
                self._partitions.add(session.owner, 0 if session.is_closed else -1)
