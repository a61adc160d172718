"""Describes a record of a share group, its copy in the retry topic, and the group's limits.

If a record has to wait, for a retry or for a free worker, the listener *postpones* it: it writes a
*copy* to a retry topic and acknowledges the original. A copy is *due* when its retry delay has
passed. A copy has the key, value and headers of the record. Its last header, `ottla_retry`, is the
`Progress` as JSON.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any, Final, Literal

import msgspec
from confluent_kafka import Message

from ottla.app.codecs import UndecodableError
from ottla.app.records import HeaderList, headers_of
from ottla.app.start_offsets import StartOffsets
from ottla.core.identifiers import escaped_topic_name

_RETRY_HEADER: Final = "ottla_retry"
_Int64 = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]


@dataclass(frozen=True, slots=True)
class Limits:
    """The settings of a share group, and the limits derived from them.

    The times are measured from the poll that delivered the records.
    """

    lock_seconds: float
    """How long the broker locks a delivered record for this member."""
    deliveries_max: int

    @property
    def hold_seconds(self) -> float:
        """How long a member may keep a postponed record that is not due yet.

        Such a record delays the records behind it in the retry topic.
        """
        return min(10.0, self.lock_seconds / 6)

    @property
    def worker_wait_seconds_max(self) -> float:
        """How long a record that is ready may wait for a worker."""
        return min(2.0, self.lock_seconds / 12)

    @property
    def dead_letter_delivery_count(self) -> int:
        """The delivery count at which a record becomes a dead letter.

        One more delivery remains, in case that write fails.
        """
        return max(2, self.deliveries_max - 1)


class Progress(msgspec.Struct):
    """The original position of a record and the history of its attempts."""

    partition: Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
    offset: _Int64
    timestamp: tuple[Literal[0, 1, 2], _Int64]
    """The timestamp type and the time in ms, as confluent-kafka returns them."""
    attempt: Annotated[int, msgspec.Meta(ge=1)] = 1
    is_alone: bool = False
    """Whether the handler receives the record without others, because its batch has failed."""
    copied_timestamp_ms: _Int64 = 0
    """When the copy was written, or 0 for an original record."""
    due_timestamp_ms: _Int64 = 0
    """When the retry delay ends, or 0 if there is no delay."""
    excused: Annotated[int, msgspec.Meta(ge=0)] = 0
    """How many attempts failed in an outage, and do not count."""


@dataclass(slots=True, eq=False)
class Job:
    """One delivery of a record, or of its copy in the retry topic."""

    delivered: Any
    """The record that the share consumer returned, which may be a copy."""
    original: Message
    """The record as handlers and dead letters see it."""
    progress: Progress
    fault: UndecodableError | None = None
    """The error if the headers cannot be read. The record then becomes a dead letter."""

    @property
    def delivery_count(self) -> int:
        return int(self.delivered.delivery_count() or 1)

    @property
    def identity(self) -> tuple[object, ...]:
        """The topic, partition, offset and timestamp of the delivered record.

        The timestamp distinguishes a topic from an earlier topic of the same name.
        """
        message = self.delivered
        return message.topic(), message.partition(), message.offset(), message.timestamp()

    def ready_timestamp_ms(self, limits: Limits) -> float:
        """Return when the job starts, or when it is copied again because it is not due yet."""
        held_until = self.progress.copied_timestamp_ms + 1000 * limits.hold_seconds
        return min(self.progress.due_timestamp_ms, held_until)

    def is_from_earlier_test(self, starts: StartOffsets) -> bool:
        """Return whether an earlier test has written the record, so that the listener must skip it.

        A copy may have been written during the current test, so the original's offset is checked
        too.
        """
        records: list[Any] = [self.delivered] if self.fault else [self.delivered, self.original]
        return any(
            starts.is_earlier(record.topic(), record.partition(), record.offset())
            for record in records
        )

    def shares_batch_with(self, other: Job) -> bool:
        """Return whether one call of a batch handler may receive both jobs."""
        progress, other_progress = self.progress, other.progress
        return (
            not (progress.is_alone or other_progress.is_alone)
            and (progress.partition, progress.attempt)
            == (other_progress.partition, other_progress.attempt)
            and self.original.topic() == other.original.topic()
        )

    def headers_for_retry_copy(self, timestamp_ms: int) -> HeaderList:
        progress = msgspec.structs.replace(self.progress, copied_timestamp_ms=timestamp_ms)
        return [*headers_of(self.original), (_RETRY_HEADER, msgspec.json.encode(progress))]


def read_job(message: Any, topic: str) -> Job:
    """Return the job for a record from the listener's `topic`, or from that topic's retry topic."""
    progress = Progress(message.partition(), message.offset(), message.timestamp())
    headers: Any = []
    fault = None
    try:
        headers = headers_of(message)
    except UndecodableError as error:
        fault = error
    if message.topic() == topic:
        return Job(message, message, progress, fault)
    try:
        progress = msgspec.json.decode(dict(headers[-1:]).get(_RETRY_HEADER) or b"", type=Progress)
        headers = headers[:-1]
    except msgspec.DecodeError, ValueError, RecursionError:
        fault = UndecodableError(
            f"the record is from {message.topic()}, and has no valid header {_RETRY_HEADER}; "
            f"send records to {topic}"
        )
    original = Message(
        topic=topic,
        partition=progress.partition,
        offset=progress.offset,
        key=message.key(),
        value=message.value(),
        headers=headers,
        timestamp=progress.timestamp,
    )
    return Job(message, original, progress, fault)


def retry_topic(topic: str, group: str) -> str:
    return escaped_topic_name(f"{topic}.{group}.retry")
