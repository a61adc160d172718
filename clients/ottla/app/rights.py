"""The rights (ACLs) that an app uses, and the text that names them when the cluster refuses.

`ottla run --rights` and the errors build their commands from the same functions, so an error
quotes a line of that output.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from confluent_kafka import KafkaError, KafkaException

from ottla.core.security.acl_words import Resource
from ottla.core.security.acls import ResourceType
lazy from ottla.app.batch_producer import BatchProducer, Undelivered
lazy from ottla.app.connection import Connection

_GRANT_COMMAND: Final = "ottla acl allow"
_UNKNOWN_USER: Final = "USER"
"""Stands for a user whose name only the brokers know, as with a certificate or a token."""


@dataclass(frozen=True, slots=True)
class Right:
    """Operations on a resource, in the words of `ottla acl`."""

    operations: str
    resource: Resource
    is_prefix: bool = False

    def command(self, principal: str) -> str:
        """Return the shell command that grants this right."""
        words = shlex.join([principal, self.operations, str(self.resource)])
        return f"{_GRANT_COMMAND} {words}{' --prefix' if self.is_prefix else ''}"

    def __str__(self) -> str:
        operations = self.operations.replace(",", " and ")
        return f"{operations} on {self.resource}{'*' if self.is_prefix else ''}"


def on_topic(operations: str, topic: str) -> Right:
    return Right(operations, Resource(ResourceType.TOPIC, topic))


def to_read(topic: str) -> Right:
    return on_topic("read", topic)


def to_write(topic: str) -> Right:
    """Return the right to write a topic, which the first write may have to create."""
    return on_topic("write,create", topic)


def to_copy_settings(topic: str) -> Right:
    """Return the right to see a topic's size limit and retention."""
    return on_topic("describe-configs", topic)


def to_join(group: str, *, is_prefix: bool = False) -> Right:
    """Return the right to join a group, and to commit its offsets."""
    return Right("read", Resource(ResourceType.GROUP, group), is_prefix)


def to_configure(group: str) -> Right:
    return Right("describe-configs,alter-configs", Resource(ResourceType.GROUP, group))


def to_transact(owner: str) -> Right:
    """Return the right to use the transactional ids that begin with `owner` and a hyphen."""
    return Right("write", Resource(ResourceType.TRANSACTIONAL_ID, f"{owner}-"), is_prefix=True)


def on_subject(operations: str, subject: str) -> Right:
    return Right(operations, Resource(ResourceType.SUBJECT, subject))


def advice(connection: Connection, error: KafkaError | Iterable[int], *rights: Right) -> str:
    """Return the text to append to an error: the refused rights, and the commands that grant them.

    `error` is an error or several error codes, and `rights` are those that the failed step uses.
    Returns an empty text if the error refuses none of them.
    """
    refused = [right for right in dict.fromkeys(rights) if _refuses(error, right)]
    if not refused:
        return ""
    principal = f"User:{connection.common().get('sasl.username', _UNKNOWN_USER)}"
    return (
        f"; the app needs {', and '.join(map(str, refused))}; run "
        f"`{' && '.join(right.command(principal) for right in refused)}`"
    )


def write_advice(connection: Connection, error: Undelivered) -> str:
    """Return the `advice` for records that were not delivered."""
    return advice(connection, error.codes, *(to_write(output[1]) for output in error.outputs))


def note_refused_topic(producer: BatchProducer, error: Undelivered) -> None:
    """Add the code to `error` if a refused topic has failed the producer's open transaction.

    librdkafka reports such records only as purged. It keeps the cause, and raises it at the next
    call. `begin` serves as that call, because it changes nothing inside a transaction.
    """
    try:
        producer.begin()
    except KafkaException as cause:
        if cause.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED:
            error.codes.add(KafkaError.TOPIC_AUTHORIZATION_FAILED)


def explained(connection: Connection, failure: KafkaException, *rights: Right) -> KafkaException:
    """Return the failure with the `advice` in its text, or unchanged if there is no advice."""
    error = failure.args[0]
    if not (text := advice(connection, error, *rights)):
        return failure
    return KafkaException(KafkaError(error.code(), f"{error.str()}{text}", fatal=error.fatal()))


def names_a_right(text: str) -> bool:
    """Return whether the text of an error or of a problem names a missing right."""
    return _GRANT_COMMAND in text


def refuses_producer_id(error: KafkaError | Iterable[int]) -> bool:
    """Return whether a producer's error means that its user may not write any topic."""
    return _has_code(error, KafkaError.CLUSTER_AUTHORIZATION_FAILED)


def _refuses(error: KafkaError | Iterable[int], right: Right) -> bool:
    if right == to_write(right.resource.name) and refuses_producer_id(error):
        return True
    return _has_code(error, getattr(KafkaError, f"{right.resource.type.name}_AUTHORIZATION_FAILED"))


def _has_code(error: KafkaError | Iterable[int], code: int) -> bool:
    if not isinstance(error, KafkaError):
        return code in error
    # All fatal errors of librdkafka have the same code, so only their text shows the cause.
    return error.code() == code or KafkaError(code).str() in error.str()
