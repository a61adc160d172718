"""Refuses a tombstone that would miss its key, because the topic's producers use another hash.

Compaction works within one partition, so a tombstone in another partition deletes nothing. Ottla's
producers hash keys as Java does. Before a tombstone without a partition, they sample the newest
records of a compacted topic. A *stray* is a sampled key that is not where Java's hash puts it.

| the sample | refused tombstones |
|---|---|
| another known hash explains the strays, and more keys than Java's hash does | all |
| another known hash explains the strays, but they are a minority or too few | those of the strays |
| no known hash explains the strays, or there are none | none |
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from typing import Final

from ottla.client.configs import ConfigResource, ResourceKind, describe_configs
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.consuming.fetcher import fetch_request, fetched_partitions
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import check_code
from ottla.client.model import OffsetSpec, TopicDescription
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, OttlaError, ProtocolError
from ottla.core.hashing import JAVA_HASH, KnownHash, Placement, best_fitting_hash
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.protocol.parts import RecordsSource
from ottla.record.batch import HEADER_SIZE, whole_batches
from ottla.record.compression import decompress
from ottla.record.spans import iter_spans

_KEYS_MIN: Final = 3
"""The fewest keys that show which hash a whole topic follows."""
_EXPLAINED_SHARE_MIN: Final = 0.75
"""The share of the strays that a hash must explain. Chance explains up to half of them."""

_SAMPLE_KEYS: Final = 32
"""How many keys make a full sample."""
_PARTITIONS_MAX: Final = 16
_KEYS_PER_PARTITION_MAX: Final = 32
_KEY_BYTES_MAX: Final = 8 * 1024
_WINDOWS: Final = (32, 1_024, 32_768)
"""How many offsets before its end a partition is read. The next window follows if the sample has
too few keys, as after many tombstones or many records of one key."""
_FETCHES_PER_WINDOW_MAX: Final = 3
_FETCH_BYTES: Final = 256 * 1024
_FETCH_WAIT_MS: Final = 500
_DECOMPRESSED_BYTES_MAX: Final = 16 * 1024 * 1024

_SETTLED_MS: Final = 300_000
"""How long a settled verdict is used."""
_SPARE_SAMPLES_MAX: Final = 10
"""Any other verdict is used only once, because the next record may change it. To bound the cost of
many tombstones, at most this many samples follow each other without a pause."""
_PAUSE_FACTOR: Final = 10
"""A pause lasts this many times as long as the last sample. Its verdict is used meanwhile."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a sample."""

    other_hash: KnownHash | None = None
    strays: frozenset[bytes] | None = None
    """The keys that follow `other_hash`. None stands for all keys of the topic."""
    is_settled: bool = False
    """Whether the topic needs no check, or a full sample shows no other hash."""

    def hash_missed_by(self, key: bytes) -> KnownHash | None:
        """Return the other hash if the tombstone of this key must be refused, or else None."""
        return self.other_hash if self.strays is None or key in self.strays else None


@dataclass(frozen=True, slots=True)
class _LastSample:
    verdict: Verdict
    ended_ms: int
    pause_ms: int
    spare_count: int
    """How many samples may follow without a pause. Each `pause_ms` without a sample adds one."""

    def spare_count_at(self, now_ms: int) -> int:
        earned_count = (now_ms - self.ended_ms) // self.pause_ms
        return min(self.spare_count + earned_count, _SPARE_SAMPLES_MAX)

    def is_due(self, now_ms: int) -> bool:
        """Return whether the next tombstone needs a new sample."""
        if self.verdict.is_settled:
            return now_ms >= self.ended_ms + _SETTLED_MS
        return self.spare_count_at(now_ms) > 0


class TombstoneCheck:
    """Samples topics, and remembers the verdicts. Any thread may use it.

    `connect` returns new connections for one sample. A producer's own connections may have
    requests in flight.
    """

    def __init__(
        self, connect: Callable[[], AbstractContextManager[Cluster]], clock: Clock
    ) -> None:
        self._connect = connect
        self._clock = clock
        self._samples: dict[str, _LastSample] = {}  # by topic

    def known_verdict(self, topic: str) -> Verdict | None:
        """Return the topic's verdict without a request. Returns None if a sample is due."""
        last = self._samples.get(topic)
        return None if last is None or last.is_due(self._clock.now_ms()) else last.verdict

    def verdict(self, topic: str) -> Verdict:
        """Return the topic's verdict, and sample the topic if that is due.

        Raises OttlaError if the sample fails, unless an earlier sample has settled the verdict.
        """
        if (verdict := self.known_verdict(topic)) is not None:
            return verdict
        last, started_ms = self._samples.get(topic), self._clock.now_ms()
        spare_count = _SPARE_SAMPLES_MAX if last is None else last.spare_count_at(started_ms)
        try:
            with self._connect() as cluster:
                verdict = _examine(cluster, topic)
        except OttlaError:
            if last is None or not last.verdict.is_settled:
                raise
            verdict = last.verdict
        now_ms = self._clock.now_ms()
        pause_ms = min(_PAUSE_FACTOR * max(now_ms - started_ms, 1), _SETTLED_MS)
        self._samples[topic] = _LastSample(verdict, now_ms, pause_ms, max(spare_count - 1, 0))
        return verdict


def refusal_text(topic: str, other_hash: KnownHash) -> str:
    """Return why a tombstone is refused. The caller adds how its user chooses the partition."""
    return (
        f"a tombstone could miss its key and delete nothing, because keys of the compacted topic "
        f"'{topic}' follow the hash of {other_hash.client} ({other_hash.setting}), not that of Java"
    )


def judge(placements: set[Placement], partition_count: int) -> Verdict:
    """Decide from a topic's sampled keys which tombstones are refused."""
    as_in_java = JAVA_HASH.explained(placements, partition_count)
    strays = placements - as_in_java
    other_hash = best_fitting_hash(placements, partition_count)
    if other_hash is JAVA_HASH:
        other_hash = best_fitting_hash(strays, partition_count)
    explained = other_hash.explained(placements, partition_count)
    if not strays or len(strays & explained) < _EXPLAINED_SHARE_MIN * len(strays):
        return Verdict(is_settled=len(placements) >= _SAMPLE_KEYS)
    if len(explained) >= _KEYS_MIN and len(explained) > len(as_in_java):
        return Verdict(other_hash)
    return Verdict(other_hash, frozenset(key for key, _ in strays & explained))


def _examine(cluster: Cluster, topic: str) -> Verdict:
    try:
        description = cluster.topic(topic, wait_ms=0)
        count = len(description.partitions)
        if count == 1 or not _is_compacted(cluster, topic):
            return Verdict(is_settled=True)
        return judge(_sample(cluster, description), count)
    except ProtocolError as error:
        if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            return Verdict(is_settled=True)
        if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return Verdict()
        raise


def _is_compacted(cluster: Cluster, topic: str) -> bool:
    """Return whether a topic is compacted. Raises ProtocolError if the broker does not know it.

    A broker may not know a new topic yet. That must not settle the verdict.
    """
    resource = ConfigResource(ResourceKind.TOPIC, topic)
    entries = describe_configs(cluster, resource, ["cleanup.policy"])
    return any(e.name == "cleanup.policy" and "compact" in (e.value or "") for e in entries)


def _sample(cluster: Cluster, topic: TopicDescription) -> set[Placement]:
    """Return the newest keys that have a value. A tombstone may itself have missed its key."""
    online = [(topic.name, p.index) for p in topic.partitions if p.leader_id is not None]
    starts = list_offsets(cluster, dict.fromkeys(online, OffsetSpec.EARLIEST))
    ends = list_offsets(cluster, dict.fromkeys(online, OffsetSpec.LATEST))
    logs = {place: range(starts[place].offset or 0, ends[place].offset or 0) for place in online}
    filled = [place for place in online if logs[place]][:_PARTITIONS_MAX]
    placements: set[Placement] = set()
    for window in _WINDOWS:
        for place in filled:
            keys = _keys_with_values(cluster, place, logs[place][-window:])
            placements |= {(key, place[1]) for key in keys}
        filled = [place for place in filled if len(logs[place]) > window]
        if len(placements) >= _SAMPLE_KEYS:
            break
    return placements


def _keys_with_values(cluster: Cluster, place: TopicPartition, offsets: range) -> deque[bytes]:
    """Read from the start of `offsets`, and return the last keys whose last record is a value."""
    keys: dict[bytes, None] = {}  # in the order of their last records
    offset = offsets.start
    for _ in range(_FETCHES_PER_WINDOW_MAX):
        data = _fetch(cluster, place, offset)
        for position, header in whole_batches(data):
            offset = header.next_offset
            if header.is_control:
                continue
            packed = data[position + HEADER_SIZE : position + header.size]
            with suppress(DecodeError):  # The other batches suffice for a sample.
                plain = decompress(packed, header.compression, _DECOMPRESSED_BYTES_MAX)
                for _, _, _, _, key, has_value in iter_spans(plain, header):
                    if key and len(key) <= _KEY_BYTES_MAX:
                        keys.pop(key, None)
                        if has_value:
                            keys[key] = None
        if offset >= offsets.stop:
            break
    return deque(keys, _KEYS_PER_PARTITION_MAX)


def _fetch(cluster: Cluster, place: TopicPartition, offset: int) -> memoryview:
    """Return batches from this offset on, or no bytes if the offset was deleted meanwhile."""
    subject = partition_subject(*place)
    results: dict[TopicPartition, memoryview] = {}

    def ask(leader_id: int, _: ByTopic) -> None:
        request = fetch_request(
            {place: offset}, partition_bytes=_FETCH_BYTES, max_wait_ms=_FETCH_WAIT_MS
        )
        response = cluster.connection(leader_id).request(ApiKey.FETCH, request, FetchResponse)
        check_code(response.error_code, subject)
        for _place, data in fetched_partitions(response):
            if data.error_code != ErrorCode.OFFSET_OUT_OF_RANGE:
                check_code(data.error_code, subject)
            assert not isinstance(data.records, RecordsSource)
            if data.error_code or data.records:
                results[place] = memoryview(data.records or b"")
        if not results:  # A quota, an archive or a new leader delays the records.
            check_code(ErrorCode.OFFSET_NOT_AVAILABLE, subject)

    ask_leaders(cluster, f"sampling the keys of {subject}", [place], results, ask)
    return results[place]
