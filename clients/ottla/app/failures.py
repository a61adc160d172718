"""Logs failed attempts, and builds dead letters.

An *attempt* is one call of the user's handler for a record. A record that is given up becomes a
*dead letter*: a copy in a separate topic, with headers that describe the error in the format of
Spring Kafka. An `Output` is the tuple (source, topic, value, key, headers, partition).
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from functools import lru_cache
from typing import Final

from confluent_kafka import Message

from ottla.app.codecs import UndecodableError
from ottla.app.dispatch import Dispatch
from ottla.app.error_texts import describe_error
from ottla.app.errors import Reject, SendError, describe
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.outputs import ANY_PARTITION, Output
from ottla.app.records import headers_of
from ottla.dead_letters.headers import OMITTED, TIMESTAMP_TYPES, dead_letter_headers

logger = logging.getLogger("ottla.app")

_VALUE_OMITTED_HEADER: Final = (OMITTED, b"value")
"""The header that marks a dead letter whose value was left out."""
_SHORT_HEADER_BYTES_MAX: Final = 256


def report_failure(
    listener: Listener,
    services: Services,
    message: Message,
    error: BaseException,
    delay: float | None,
) -> None:
    """Log a failed attempt, and report it to the observers.

    `delay` is the seconds until the next attempt. It is None if the record becomes a dead letter,
    and infinite if a service that the handler uses seems to be down.
    """
    topic = listener.dead_letter_topic(str(message.topic()))
    has_trace = delay is None and not isinstance(error, Reject | UndecodableError | SendError)
    if delay is None:
        outcome = f"the record goes to {topic}"
    elif delay == math.inf:
        outcome = "this may be an outage, so the attempt does not count"
    else:
        outcome = f"next attempt in {delay:g} s"
    logger.log(
        logging.ERROR if delay is None else logging.WARNING,
        "listener %s failed at %s: %s; %s",
        _handler_name(listener, message),
        describe(message),
        describe_error(error, listener),
        outcome,
        exc_info=error if has_trace else None,
    )
    for observer in services.observers:
        observer.failed(listener, error, delay is not None)


def _handler_name(listener: Listener, message: Message) -> str:
    """Return the name of the record's handler, or the listener's name if no handler accepts it."""
    if listener.others:
        dispatch = _dispatch_of(listener)
        with suppress(UndecodableError):
            headers = dict(headers_of(message)) if dispatch.reads_headers else {}
            return listener.handlers[dispatch.choose(headers, message.value()) or 0].name
    return listener.name


@lru_cache(maxsize=256)
def _dispatch_of(listener: Listener) -> Dispatch:
    return Dispatch(listener.handlers)


def dead_letter(listener: Listener, message: Message, error: BaseException) -> Output:
    """Return the record with Spring's headers, addressed to its dead letter topic."""
    try:
        original_headers = headers_of(message)
    except UndecodableError:
        original_headers = None
    topic = str(message.topic())
    timestamp_type, timestamp_ms = message.timestamp()
    headers = dead_letter_headers(
        original_headers or [],
        error,
        topic=topic,
        partition=message.partition() or 0,
        offset=message.offset() or 0,
        timestamp_ms=timestamp_ms,
        timestamp_type=TIMESTAMP_TYPES[timestamp_type],
        group=listener.group,
    )
    if original_headers is None:
        headers.append((OMITTED, b"headers"))
    letter_topic = listener.dead_letter_topic(topic)
    return message, letter_topic, message.value(), message.key(), list(headers), ANY_PARTITION


def smaller(letter: Output) -> Output | None:
    """Return a smaller version of a dead letter that its topic rejects as too large.

    The first call shortens the texts of the error. The next call omits the value and long headers,
    which `ottla dlt retry` then reads from the original record. Returns None if the dead letter
    cannot shrink further.
    """
    source, topic, value, key, headers, partition = letter
    if headers is None or _VALUE_OMITTED_HEADER in headers:
        return None
    truncated = [
        (
            name,
            _truncate_header(name, text)
            if isinstance(text, bytes) and "dlt-exception" in name
            else text,
        )
        for name, text in headers
    ]
    if truncated != headers:
        return source, topic, value, key, truncated, partition
    short_headers = [
        header for header in truncated if len(header[1] or b"") <= _SHORT_HEADER_BYTES_MAX
    ]
    return source, topic, b"", key, [*short_headers, _VALUE_OMITTED_HEADER], partition


def _truncate_header(name: str, text: bytes) -> bytes:
    """Shorten a header's text. A traceback keeps its end, which names the cause."""
    size = _SHORT_HEADER_BYTES_MAX
    part = text[-size:] if name.endswith("stacktrace") else text[:size]
    return part.decode("utf-8", "ignore").encode()
