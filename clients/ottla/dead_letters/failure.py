"""Reads from the headers of a dead letter which record failed, and why. Pure logic.

    kafka_dlt-*        Spring's DeadLetterPublishingRecoverer and ottla.app; see headers.py
    kafka_original-*   Spring's @RetryableTopic: the same values under other names
    __dlq.errors.*     share groups (KIP-1191); numbers are decimal text

A *dead letter*, or *letter*, is a record in a dead letter topic. Any producer can write these
headers. A missing or damaged value is None, never an exception.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from ottla.dead_letters import headers as names
from ottla.dead_letters.headers import Header

_SHARE_HEADER_PREFIX = "__dlq.errors."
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


def read_failure(headers: Sequence[Header]) -> Failure:
    """Return the latest failure that the headers of a letter describe."""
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
    if _SHARE_HEADER_PREFIX + "topic" in last_values:
        return Failure(
            topic=_decode_text(last_values[_SHARE_HEADER_PREFIX + "topic"]),
            partition=_decode_decimal(last_values.get(_SHARE_HEADER_PREFIX + "partition")),
            offset=_decode_decimal(last_values.get(_SHARE_HEADER_PREFIX + "offset")),
            group=_decode_text(last_values.get(_SHARE_HEADER_PREFIX + "group")),
            message=_decode_text(last_values.get(_SHARE_HEADER_PREFIX + "message")),
            is_share_group=True,
            has_whole_record=False,
        )
    return _read_spring_failure(names.PREFIX, last_values, last_values, tuple(headers))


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
