"""Reads from the headers of a dead letter which record failed, and why. Pure logic.

    kafka_dlt-*        Spring's DeadLetterPublishingRecoverer and ottla.app; see headers.py
    kafka_original-*   Spring's @RetryableTopic: the same values under other names
    __dlq.errors.*     share groups (KIP-1191); see core/share_letters.py

A *dead letter*, or *letter*, is a record in a dead letter topic. Any producer can write these
headers. A missing or damaged value is None, never an exception.

A letter also has the headers of its record, which can be of any of these kinds. Each writer appends
its own headers, so a share group's headers count only if none of Spring's follows them.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from ottla.core import share_letters
from ottla.core.share_letters import Copy
from ottla.dead_letters import headers as names
from ottla.dead_letters.headers import Header

_SPRING_RETRY_HEADER_PREFIXES = (
    "kafka_original-",
    "kafka_exception-",
    "kafka_key-exception-",
    "retry_topic-",
)
_SPRING_WRAPPER_EXCEPTION = "org.springframework.kafka.listener.ListenerExecutionFailedException"
_DIGITS_MAX = 18  # fits an int64


@dataclass(frozen=True, slots=True)
class Failure:
    """The failure that a dead letter describes.

    The topic, partition, offset, timestamp and headers are those of the original record.
    """

    topic: str | None = None
    partition: int | None = None
    offset: int | None = None
    timestamp_ms: int | None = None
    headers: tuple[Header, ...] = ()
    group: str | None = None
    exception: str | None = None
    message: str | None = None
    stacktrace: str | None = None
    is_share_group: bool = False
    has_whole_record: bool = True
    """Whether the letter contains the complete original record.

    If not, a retry reads that record from its topic.
    """
    topic_id: str | None = None
    """The id of the original topic. Only a share group's letter has this and the next fields."""
    has_key_and_value: bool | None = None
    """Whether the letter's key and value are a copy. It is None if the letter does not state it."""
    retention_start_ms: int | None = None
    """In a letter without a copy: the time from which the record's retention counts."""
    retention_ms: int | None = None
    """In a letter without a copy: the retention that its topic had, or -1 for none."""


def has_copy(failure: Failure, key: bytes | None, value: bytes | None) -> bool:
    """Return whether the key and value of a share group's letter are those of its record."""
    if failure.has_key_and_value is not None:
        return failure.has_key_and_value
    return failure.is_share_group and (key, value) != (None, None)


def read_failure(headers: Sequence[Header]) -> Failure:
    """Return the latest failure that the headers of a letter describe."""
    for index in reversed(range(len(headers))):
        name = headers[index][0]
        if name == share_letters.TOPIC:
            return _read_share_failure(dict(headers[index:]), tuple(headers[:index]))
        if name.startswith((names.PREFIX, *_SPRING_RETRY_HEADER_PREFIXES)):
            break
    last_values = dict(headers)
    if names.ORIGINAL_TOPIC in last_values:
        return _read_spring_failure(
            names.PREFIX, last_values, last_values, _headers_before_failure(headers)
        )
    if "kafka_original-topic" in last_values:
        # The record has passed through retry topics, and each has appended `original-*` headers.
        # The first values describe the topic that the listener consumes.
        record_headers = tuple(
            header
            for header in headers
            if not header[0].startswith((names.PREFIX, *_SPRING_RETRY_HEADER_PREFIXES))
        )
        return _read_spring_failure("kafka_", dict(reversed(headers)), last_values, record_headers)
    return _read_spring_failure(names.PREFIX, last_values, last_values, tuple(headers))


def _read_share_failure(
    values: dict[str, bytes | None], record_headers: tuple[Header, ...]
) -> Failure:
    """Read the headers that the broker has added, whose values are `values`."""
    copy, retention = values.get(share_letters.COPY), values.get(share_letters.RETENTION_MS)
    copies = (Copy.WHOLE.value, Copy.WITHOUT_HEADERS.value)
    return Failure(
        topic=_decode_text(values[share_letters.TOPIC]),
        partition=_decode_decimal(values.get(share_letters.PARTITION)),
        offset=_decode_decimal(values.get(share_letters.OFFSET)),
        timestamp_ms=_decode_decimal(values.get(share_letters.TIMESTAMP)),
        headers=record_headers,
        group=_decode_text(values.get(share_letters.GROUP)),
        message=_decode_text(values.get(share_letters.MESSAGE)),
        is_share_group=True,
        has_whole_record=copy == Copy.WHOLE.value,
        topic_id=_decode_text(values.get(share_letters.TOPIC_ID)),
        has_key_and_value=None if copy is None else copy in copies,
        retention_start_ms=_decode_decimal(values.get(share_letters.RETENTION_START)),
        retention_ms=-1 if retention == b"-1" else _decode_decimal(retention),
    )


def _read_spring_failure(
    prefix: str,
    origin: dict[str, bytes | None],
    last_values: dict[str, bytes | None],
    record_headers: tuple[Header, ...],
) -> Failure:
    """Read Spring's headers whose names begin with `prefix`.

    `origin` has the header values that locate the original record, and `last_values` has the last
    value of each header.
    """

    def about_exception(name: str) -> str | None:
        key_exception_value = last_values.get(f"{prefix}key-exception-{name}")
        return _decode_text(last_values.get(f"{prefix}exception-{name}", key_exception_value))

    exception = about_exception("fqcn")
    if exception == _SPRING_WRAPPER_EXCEPTION:
        exception = about_exception("cause-fqcn") or exception
    return Failure(
        topic=_decode_text(origin.get(prefix + "original-topic")),
        partition=_decode_big_endian(origin.get(prefix + "original-partition"), 4),
        offset=_decode_big_endian(origin.get(prefix + "original-offset"), 8),
        timestamp_ms=_decode_big_endian(origin.get(prefix + "original-timestamp"), 8),
        headers=record_headers,
        group=_decode_text(origin.get(names.ORIGINAL_GROUP)),
        exception=exception,
        message=about_exception("message"),
        stacktrace=about_exception("stacktrace"),
        has_whole_record=names.OMITTED not in last_values,
    )


def _headers_before_failure(headers: Sequence[Header]) -> tuple[Header, ...]:
    """Return the headers that the record had before its latest failure.

    Only the last dead letter header of each name is removed. If the failed record was itself a dead
    letter, its earlier headers are thus kept.
    """
    last_index = {name: index for index, (name, _) in enumerate(headers)}
    return tuple(
        (name, value)
        for index, (name, value) in enumerate(headers)
        if not (name.startswith((names.PREFIX, "ottla_dlt-")) and last_index[name] == index)
    )


def _decode_text(value: bytes | None) -> str | None:
    return None if value is None else value.decode(errors="backslashreplace")


def _decode_big_endian(value: bytes | None, size_bytes: int) -> int | None:
    if value is None or len(value) != size_bytes:
        return None
    number = int.from_bytes(value, "big", signed=True)
    return number if number >= 0 else None


def _decode_decimal(value: bytes | None) -> int | None:
    return int(value) if value and value.isdigit() and len(value) <= _DIGITS_MAX else None
