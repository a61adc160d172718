"""The headers of a dead letter, as Spring's DeadLetterPublishingRecoverer writes them.

A *dead letter*, or *letter*, is the copy of a failed record in a dead letter topic. These headers
follow the record's own headers, in this order. All names begin with `kafka_dlt-`.

    exception-fqcn            UTF-8, the class of the exception
    exception-cause-fqcn      UTF-8, only if the exception has a cause
    exception-message         UTF-8
    exception-stacktrace      UTF-8
    original-topic            UTF-8
    original-partition        int32, big-endian
    original-offset           int64, big-endian
    original-timestamp        int64, big-endian, milliseconds; -1 if the record has none
    original-timestamp-type   CreateTime, LogAppendTime or NoTimestampType
    original-consumer-group   UTF-8

If a dead letter fails again, the exception headers are replaced and the others are appended. Spring
does not limit the size of the headers. Ottla truncates the texts, so that a long error cannot make
a letter too large.

The module also has the name of the group that remembers retries.
"""

import struct
import traceback
from collections import Counter
from collections.abc import Iterable
from typing import Literal

from ottla.core.dead_letter_topics import source_topic as source_topic

Header = tuple[str, bytes | None]
TimestampType = Literal["CreateTime", "LogAppendTime", "NoTimestampType"]

PREFIX = "kafka_dlt-"
EXCEPTION = PREFIX + "exception-fqcn"
EXCEPTION_CAUSE = PREFIX + "exception-cause-fqcn"
EXCEPTION_MESSAGE = PREFIX + "exception-message"
EXCEPTION_STACKTRACE = PREFIX + "exception-stacktrace"
ORIGINAL_TOPIC = PREFIX + "original-topic"
ORIGINAL_PARTITION = PREFIX + "original-partition"
ORIGINAL_OFFSET = PREFIX + "original-offset"
ORIGINAL_TIMESTAMP = PREFIX + "original-timestamp"
ORIGINAL_TIMESTAMP_TYPE = PREFIX + "original-timestamp-type"
ORIGINAL_GROUP = PREFIX + "original-consumer-group"

# Spring does not know this header. It marks a letter that lacks a part of a large record.
OMITTED = "ottla_dlt-omitted"

# Indexed by the type that confluent-kafka's `Message.timestamp()` returns.
TIMESTAMP_TYPES: tuple[TimestampType, ...] = ("NoTimestampType", "CreateTime", "LogAppendTime")

# All bounds are inclusive.
CLASS_NAME_BYTES_MAX = 256
MESSAGE_BYTES_MAX = 2048
STACKTRACE_BYTES_MAX = 8192
EARLIER_ORIGINS_MAX = 7

_TRUNCATION_MARK = b" [...] "


def dead_letter_headers(
    headers: Iterable[Header],
    error: BaseException,
    *,
    topic: str,
    partition: int,
    offset: int,
    timestamp_ms: int | None,
    timestamp_type: TimestampType = "CreateTime",
    group: str,
    text_bytes_max: int = STACKTRACE_BYTES_MAX,
) -> list[Header]:
    """Return all headers of the dead letter for a record with `headers` that raised `error`.

    `text_bytes_max` lowers the bounds of the message and of the stack trace, for a letter that the
    broker rejects as too large.
    """
    result = _inherited_headers(headers)
    result.append((EXCEPTION, _class_name(error)))
    if error.__cause__ is not None:
        result.append((EXCEPTION_CAUSE, _class_name(error.__cause__)))
    stacktrace = "".join(traceback.format_exception(error))
    return [
        *result,
        (
            EXCEPTION_MESSAGE,
            _truncate_middle(_error_message(error), min(text_bytes_max, MESSAGE_BYTES_MAX)),
        ),
        (
            EXCEPTION_STACKTRACE,
            _truncate_middle(stacktrace, min(text_bytes_max, STACKTRACE_BYTES_MAX)),
        ),
        (ORIGINAL_TOPIC, topic.encode()),
        (ORIGINAL_PARTITION, struct.pack(">i", partition)),
        (ORIGINAL_OFFSET, struct.pack(">q", offset)),
        (ORIGINAL_TIMESTAMP, struct.pack(">q", -1 if timestamp_ms is None else timestamp_ms)),
        (ORIGINAL_TIMESTAMP_TYPE, timestamp_type.encode()),
        (ORIGINAL_GROUP, group.encode()),
    ]


def _inherited_headers(headers: Iterable[Header]) -> list[Header]:
    """Return the headers that a new letter keeps from the failed record.

    Earlier `exception-*` headers are dropped. Of each `original-*` header, the latest
    `EARLIER_ORIGINS_MAX` values are kept.
    """
    count_by_name: Counter[str] = Counter()
    kept_headers = []
    for name, value in reversed(list(headers)):
        if name.startswith((PREFIX + "exception-", PREFIX + "key-exception-")):
            continue
        count_by_name[name] += 1
        if not name.startswith(PREFIX + "original-") or count_by_name[name] <= EARLIER_ORIGINS_MAX:
            kept_headers.append((name, value))
    return kept_headers[::-1]


def _class_name(error: BaseException) -> bytes:
    kind = type(error)
    name = f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    return _truncate_middle(name, CLASS_NAME_BYTES_MAX)


def _error_message(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # A broken __str__ must not prevent the dead letter.
        return "<exception str() failed>"


def _truncate_middle(text: str, bytes_max: int) -> bytes:
    """Encode a text as valid UTF-8 of at most `bytes_max` bytes.

    A long text loses its middle, because a traceback ends with the error.
    """
    data = text.encode(errors="backslashreplace")
    if len(data) <= bytes_max:
        return data
    half = (bytes_max - len(_TRUNCATION_MARK)) // 2
    if half <= 0:
        return b""
    return (data[:half] + _TRUNCATION_MARK + data[-half:]).decode(errors="ignore").encode()


def retry_group(dead_letter_topic: str) -> str:
    """Return the group whose committed offsets mark the retried letters.

    The same name is the transactional id of a retry.
    """
    return f"ottla-dlt.{dead_letter_topic}"
