"""The errors of applications and their codecs, and how an error names a record."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final

lazy from confluent_kafka import KafkaError, Message

from ottla.core.errors import ErrorCode, OttlaError

_CONTENT_VARIABLE: Final = "OTTLA_LOG_RECORD_CONTENT"
_KEY_BYTES_MAX: Final = 100
_REASON_CHARACTERS_MAX: Final = 500


class Reject(OttlaError):
    """Raise this in a handler to make the record a dead letter without further attempts."""


class CallTimeoutError(TimeoutError):
    """A call has lasted longer than the listener's `timeout`."""


class SendError(OttlaError):
    """The cluster did not acknowledge a record. After a time-out it may have stored the record."""

    def __init__(self, text: str, code: int | None = None) -> None:
        super().__init__(text)
        self.code = code
        """The code of confluent-kafka's `KafkaError`, if there is one."""


def logs_content() -> bool:
    """Return whether the user allows the log and the spans to quote keys and values."""
    return os.environ.get(_CONTENT_VARIABLE, "").lower() in ("true", "1")


def describe(message: Message) -> str:
    """Return the topic, partition and offset of a record, and its key if `logs_content`."""
    place = f"topic {message.topic()}, partition {message.partition()}, offset {message.offset()}"
    return f"{place}, {describe_key(message.key())}" if logs_content() else place


def describe_key(key: bytes | None) -> str:
    """Return whether there is a key. If `logs_content`, return the key, shortened and escaped."""
    if key is None:
        return "no key"
    if not logs_content():
        return "with a key"
    text = key[:_KEY_BYTES_MAX].decode("utf-8", "backslashreplace")
    return f"key {text!r}{'…' if len(key) > _KEY_BYTES_MAX else ''}"


def describe_delivery(error: KafkaError) -> str:
    """Explain why a record was not delivered. librdkafka drops the broker's own explanation."""
    if error.code() != ErrorCode.INVALID_RECORD:
        return str(error.str())
    return (
        f"{error.str()}; if the topic demands a schema, use a format, as in Annotated[T, Avro()], "
        "and see the broker's log for the reason; if the topic is compacted, set a key"
    )


class UndecodableError(OttlaError, ValueError):
    """The value of a record does not fit the annotation. Another attempt cannot succeed."""


class EncodeError(OttlaError, TypeError):
    """A value cannot be written in the chosen format."""

    kind: object = None
    """The type of the value, if it is known. The log may name the fields of this type."""


class SchemaRefusedError(EncodeError):
    """The registry refuses the writer's schema. The deployment is at fault, and not the value."""

    def __init__(self, text: str, register: Callable[[], None]) -> None:
        super().__init__(text)
        self.register = register
        """Offers the schema to the registry again. Raises SchemaRefusedError or SchemaPending."""

    def __reduce__(self) -> tuple[type[EncodeError], tuple[object, ...]]:
        return EncodeError, self.args  # `register` cannot be pickled


def reason(error: BaseException) -> str:
    """Return the text of a library's error as one short, printable line.

    The text may quote a record, so the log uses error_texts.py instead.
    """
    if isinstance(error, RecursionError):
        return "it is nested too deeply"
    text = " ".join(str(error)[:_REASON_CHARACTERS_MAX].split()) or type(error).__name__
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def type_name(kind: object) -> str:
    """Return the name of a type as it is written in an annotation."""
    return kind.__name__ if isinstance(kind, type) else repr(kind)
