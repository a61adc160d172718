"""The errors of applications, and how an error names a record."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ottla.core.errors import OttlaError

if TYPE_CHECKING:
    from confluent_kafka import Message

_KEY_BYTES_MAX: Final = 100


class Reject(OttlaError):
    """Raise this in a handler to make the record a dead letter without further attempts."""


class SendError(OttlaError):
    """The cluster did not acknowledge a record. After a time-out it may have stored the record."""

    def __init__(self, text: str, code: int | None = None) -> None:
        super().__init__(text)
        self.code = code
        """The code of confluent-kafka's `KafkaError`, if there is one."""


def describe(message: Message) -> str:
    """Topic, partition, offset and key of a record, safe to print."""
    return (
        f"topic {message.topic()}, partition {message.partition()}, offset {message.offset()}, "
        f"{describe_key(message.key())}"
    )


def describe_key(key: bytes | None) -> str:
    """A key in quotes, shortened and with control characters escaped."""
    if key is None:
        return "no key"
    text = key[:_KEY_BYTES_MAX].decode("utf-8", "backslashreplace")
    return f"key {text!r}{'…' if len(key) > _KEY_BYTES_MAX else ''}"
