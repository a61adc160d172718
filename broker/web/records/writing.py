"""Produces the records of an HTTP request, without duplicates if the request is retried."""

from __future__ import annotations

import hashlib
import random
import secrets
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from broker.http.site.problems import Problem, problem_from_exception
from broker.web.user_request import UserRequest
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import partition_subject
from ottla.client.errors import DeadlineError, protocol_error, sentence
from ottla.client.model import TopicDescription
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.hashing import partition_for_key
from ottla.core.identifiers import Uuid
from ottla.core.security.acls import Operation, ResourceType
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import ProduceResponse
from ottla.record.build import BatchBuilder
from storage.producers.state import DERIVED_ID_MIN

DELIVERY_MS_MAX: Final = 12_000
ATTEMPT_MS_MAX: Final = 3_000
BATCH_BYTES: Final = 256 * 1024
"""The most bytes of keys, values and headers in one batch. A larger record gets its own batch."""
KEY_BYTES_MAX: Final = 8 * 1024
"""The longest key. Kafka's hash of a key runs in Python, and takes 0.1 ms per kB."""
IDLE_PRODUCER_IDS_MAX: Final = 10_000
_PRODUCE_VERSION: Final = 13
_ERRORS_AFTER_APPEND: Final = (
    ErrorCode.KAFKA_STORAGE_ERROR,
    ErrorCode.NETWORK_EXCEPTION,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.UNKNOWN_SERVER_ERROR,
)
"""The errors that a leader can return for a batch that it has appended."""


@dataclass(frozen=True, slots=True)
class NewRecord:
    """A record to append.

    Without a partition, the key chooses the partition. Without a timestamp, the record gets the
    current time.
    """

    value: bytes | None
    key: bytes | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()
    partition: int | None = None
    timestamp_ms: int | None = None

    @property
    def size_bytes(self) -> int:
        headers = sum(len(name) + len(value or b"") for name, value in self.headers)
        return len(self.key or b"") + len(self.value or b"") + headers


class UnfinishedWrite(Problem):
    """A write has failed, and a repeat may succeed. The caller adds how its user repeats it.

    `is_in_doubt` is true if a leader may have stored records that it has not confirmed.
    """

    def __init__(self, problem: Problem, *, is_in_doubt: bool) -> None:
        super().__init__(problem.status, problem.detail, problem.code, problem.headers)
        self.is_in_doubt = is_in_doubt


@dataclass(slots=True)
class _Batch:
    builder: BatchBuilder = field(default_factory=BatchBuilder)
    numbers: list[int] = field(default_factory=list)
    """The positions of its records in the request."""
    size_bytes: int = 0
    producer_id: int = -1
    sequence: int = 0
    data: bytearray | None = None
    """The encoded batch. It is built for the first attempt, and reused in every later attempt."""
    base_offset: int | None = None
    is_in_doubt: bool = False
    """Whether an attempt has ended without showing if the leader has stored the batch."""


class IdempotentRecordWriter:
    """Appends records with acks=all, and retries without duplicates.

    Every batch has a producer id, so the partition's leader recognises a duplicate (KIP-98). If the
    request has an idempotency key, the id is a hash of the user, that key and the records. A
    repeated request therefore builds the same batches on any broker, even after a failover, and
    receives the offsets of the first request. Only the partition's log remembers these ids, and
    storage/producers/state.py limits how many such ids a log keeps.

    Without an idempotency key, a batch borrows a random producer id from a pool. That prevents
    duplicates from the writer's own retries, but not from a repeated HTTP request. One writer
    serves all users of a broker.
    """

    def __init__(self) -> None:
        self._idle_producer_ids: OrderedDict[tuple[Uuid, int], list[tuple[int, int]]] = (
            OrderedDict()
        )
        """The idle producer ids of each partition, as (producer id, next sequence number)."""
        self._idle_id_count = 0
        self._lock = threading.Lock()

    def write(
        self,
        user: UserRequest,
        name: str,
        records: Sequence[NewRecord],
        idempotency_key: str | None,
    ) -> list[tuple[int, int]]:
        """Append the records, and return the partition and the offset of each.

        The records of one partition keep their order. After an error, some records may be stored.
        Raises UnfinishedWrite if the time has run out or the outcome is unknown.
        """
        user.require(Operation.WRITE, ResourceType.TOPIC, name)
        topic = user.topic(name, create=True)
        seed = None
        if idempotency_key is not None:
            seed = _hash_idempotent_request(user.principal, idempotency_key, records)
        batches = _split_into_batches(topic, records, seed)
        unsent_batches = {
            index: deque(partition_batches) for index, partition_batches in batches.items()
        }
        errors: list[OttlaError] = []

        def attempt() -> None:
            while unsent_batches:
                next_batches = {
                    index: partition_batches[0]
                    for index, partition_batches in unsent_batches.items()
                }
                for index, batch in next_batches.items():
                    self._encode_batch((topic.topic_id, index), batch, seed)
                failures = _send(user.cluster, topic, next_batches)
                for index, batch in next_batches.items():
                    if batch.base_offset is not None:
                        unsent_batches[index].popleft()
                        if seed is None:
                            self._release_producer_id((topic.topic_id, index), batch)
                    elif not _is_retriable(user.cluster, failures[index]):
                        errors.append(failures.pop(index))
                        unsent_batches[index].clear()
                    if not unsent_batches[index]:
                        del unsent_batches[index]
                if failures:
                    user.cluster.stale = True
                    raise next(iter(failures.values()))

        try:
            user.cluster.retry(f"producing to topic '{name}'", attempt, DELIVERY_MS_MAX)
        except OttlaError as error:
            errors.append(error)
        places = {
            number: (index, batch.base_offset + delta)
            for index, partition_batches in batches.items()
            for batch in partition_batches
            if batch.base_offset is not None
            for delta, number in enumerate(batch.numbers)
        }
        if errors:
            is_in_doubt = any(
                batch.is_in_doubt and batch.base_offset is None
                for partition_batches in batches.values()
                for batch in partition_batches
            )
            raise _to_problem(errors[0], len(places), len(records), is_in_doubt=is_in_doubt)
        return [places[number] for number in range(len(records))]

    def _encode_batch(self, key: tuple[Uuid, int], batch: _Batch, seed: bytes | None) -> None:
        """Assign a producer id and encode the batch, unless an earlier attempt has done that.

        `key` is (topic id, partition index). `seed` is the hash of a request with an idempotency
        key, or None.
        """
        if batch.data is not None:
            return
        if seed is None:
            batch.producer_id, batch.sequence = self._acquire_producer_id(key)
        else:
            # The id also depends on which records are in the batch. If partitions are added, a
            # repeated request splits its records differently, and a batch with other records must
            # not be dropped as a duplicate.
            digest = hashlib.sha256(seed + repr(batch.numbers).encode()).digest()
            batch.producer_id = DERIVED_ID_MIN | int.from_bytes(digest[:8]) >> 2
        batch.data = batch.builder.build(
            producer_id=batch.producer_id, producer_epoch=0, base_sequence=batch.sequence
        )

    def _acquire_producer_id(self, key: tuple[Uuid, int]) -> tuple[int, int]:
        """Return an idle or a new producer id for a partition, with its next sequence number."""
        with self._lock:
            idle_ids = self._idle_producer_ids.get(key)
            if not idle_ids:
                return DERIVED_ID_MIN | secrets.randbits(62), 0
            self._idle_id_count -= 1
            if len(idle_ids) == 1:
                del self._idle_producer_ids[key]
            return idle_ids.pop()

    def _release_producer_id(self, key: tuple[Uuid, int], batch: _Batch) -> None:
        """Return the producer id of a stored batch to the pool, for the partition's next batch."""
        sequence = batch.sequence + batch.builder.count
        with self._lock:
            if sequence < 1 << 30:
                self._idle_producer_ids.setdefault(key, []).append((batch.producer_id, sequence))
                self._idle_id_count += 1
            if self._idle_id_count > IDLE_PRODUCER_IDS_MAX:
                self._idle_id_count -= len(self._idle_producer_ids.popitem(last=False)[1])


def partition_with_leader(topic: TopicDescription, number: int) -> int:
    """Return the partition that `number` selects, or another one if that has no leader.

    If no partition has a leader, return the selected one.
    """
    selected = topic.partitions[number % len(topic.partitions)]
    if selected.leader_id is None:
        available = [partition for partition in topic.partitions if partition.leader_id is not None]
        if available:
            selected = available[number // len(topic.partitions) % len(available)]
    return selected.index


def _hash_idempotent_request(principal: str, key: str, records: Sequence[NewRecord]) -> bytes:
    """Hash a request.

    The hash includes the records. If a client reuses an idempotency key for other records by
    mistake, they are therefore stored and not dropped as duplicates.
    """
    digest = hashlib.sha256(repr((principal, key)).encode())
    for record in records:
        parts = [record.key, record.value]
        for name, value in record.headers:
            parts += name.encode(), value
        lengths = [None if part is None else len(part) for part in parts]
        digest.update(repr((record.partition, record.timestamp_ms, lengths)).encode())
        for part in parts:
            digest.update(part or b"")
    return digest.digest()


def _split_into_batches(
    topic: TopicDescription, records: Sequence[NewRecord], seed: bytes | None
) -> dict[int, list[_Batch]]:
    """Split the records into batches, by partition.

    `seed` is the hash of a request with an idempotency key. With it, the same records always give
    the same batches.
    """
    partition_count = len(topic.partitions)
    if seed is not None:
        # The choice ignores leaders. Only the partition of the first request recognises a repeat.
        keyless_partition = int.from_bytes(seed[-8:]) % partition_count
    else:
        keyless_partition = partition_with_leader(topic, random.getrandbits(62))
    timestamp_ms = time.time_ns() // 1_000_000
    batches: dict[int, list[_Batch]] = {}
    for number, record in enumerate(records):
        if len(record.key or b"") > KEY_BYTES_MAX:
            raise Problem(413, f"the key of record {number} exceeds {KEY_BYTES_MAX} bytes")
        if record.partition is not None:
            index = record.partition
            if index >= partition_count:
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                raise ProtocolError(
                    code,
                    f"topic '{topic.name}' has partitions 0 to {partition_count - 1}, not {index}",
                )
        else:
            index = (
                keyless_partition
                if record.key is None
                else partition_for_key(record.key, partition_count)
            )
        partition_batches, size_bytes = batches.setdefault(index, []), record.size_bytes
        if not partition_batches or partition_batches[-1].size_bytes + size_bytes > BATCH_BYTES:
            partition_batches.append(_Batch())
        moment_ms = timestamp_ms if record.timestamp_ms is None else record.timestamp_ms
        partition_batches[-1].builder.append(record.key, record.value, record.headers, moment_ms)
        partition_batches[-1].numbers.append(number)
        partition_batches[-1].size_bytes += size_bytes
    return batches


def _send(
    cluster: Cluster, topic: TopicDescription, batches: dict[int, _Batch]
) -> dict[int, OttlaError]:
    """Try to append one batch to each partition. Return the errors of the failed batches, by
    partition.
    """
    if cluster.stale:
        cluster.refresh([topic.name])
    current_topic = cluster.topics.get(topic.name)
    if current_topic is None or current_topic.topic_id != topic.topic_id:
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION.name
        raise Problem(404, f"topic '{topic.name}' was deleted", code)
    failures: dict[int, OttlaError] = {}
    by_leader: dict[int, list[int]] = {}
    for index in batches:
        subject = partition_subject(topic.name, index)
        failures[index] = protocol_error(ErrorCode.LEADER_NOT_AVAILABLE, subject)
        if (leader_id := current_topic.partitions[index].leader_id) is not None:
            by_leader.setdefault(leader_id, []).append(index)
    in_flight = []
    for leader_id, indexes in by_leader.items():
        data = [PartitionProduceData(index, batches[index].data) for index in indexes]
        topics = [TopicProduceData(topic.name, topic.topic_id, data)]
        # No transactional id, and acks=all.
        request = ProduceRequest(None, -1, ATTEMPT_MS_MAX, topics)
        try:
            leader = cluster.connection(leader_id)
            pending = leader.send(ApiKey.PRODUCE, request, version=_PRODUCE_VERSION)
            in_flight.append((leader, pending, indexes))
        except OttlaError as error:
            failures |= dict.fromkeys(indexes, error)
    deadline_ms = cluster.now_ms() + ATTEMPT_MS_MAX + 1_000
    for leader, pending, indexes in in_flight:
        try:
            left_ms = max(1, deadline_ms - cluster.now_ms())
            response = leader.receive(pending, ProduceResponse, left_ms)
        except OttlaError as error:
            leader.close()
            # The node refuses a request, for example for a quota, before it forwards it.
            is_refused = isinstance(error, Problem) and error.status < 500
            for index in indexes:
                batches[index].is_in_doubt |= not is_refused
            failures |= dict.fromkeys(indexes, error)
            continue
        for result in response.responses[0].partition_responses:
            if result.error_code:
                subject = partition_subject(topic.name, result.index)
                failures[result.index] = protocol_error(
                    result.error_code, subject, result.error_message
                )
                batches[result.index].is_in_doubt |= result.error_code in _ERRORS_AFTER_APPEND
            else:
                batches[result.index].base_offset = result.base_offset
                del failures[result.index]
    return failures


def _is_retriable(cluster: Cluster, error: OttlaError) -> bool:
    is_corrupt = isinstance(error, ProtocolError) and error.code is ErrorCode.CORRUPT_MESSAGE
    return cluster.may_retry(error) and not is_corrupt


def _to_problem(error: OttlaError, stored: int, total: int, *, is_in_doubt: bool) -> Problem:
    """Return the HTTP error for a write that has stored `stored` of `total` records."""
    problem = problem_from_exception(error)
    detail, code = problem.detail, problem.code
    if isinstance(error, DeadlineError):
        cause = error.__cause__
        code = (
            cause.code if isinstance(cause, ProtocolError) else ErrorCode.REQUEST_TIMED_OUT
        ).name
        if is_in_doubt and cause is not None:
            # The deadline's own text says that the write did not succeed.
            detail = f"no confirmation within {DELIVERY_MS_MAX / 1000:g} s: {sentence(cause)}"
    if stored:
        detail += f" ({stored} of the {total} records are stored)"
    problem = Problem(problem.status, detail, code, problem.headers)
    if is_in_doubt or isinstance(error, DeadlineError):
        return UnfinishedWrite(problem, is_in_doubt=is_in_doubt)
    return problem
