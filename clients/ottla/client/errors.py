"""The errors that a client raises. The message of each is a sentence for people."""

from __future__ import annotations

import re

from ottla.core.errors import ErrorCode, ErrorWithAdvice, OttlaError, ProtocolError


class ClientError(OttlaError):
    """The base of the client's own errors."""


class NoClusterError(ClientError, ErrorWithAdvice):
    """No bootstrap address responds, and neither does any broker that the client knows."""


class ConnectionLostError(ClientError):
    """A connection failed, was closed, or received no response in time. A retry may help."""


class UnconfirmedError(ConnectionLostError):
    """A broker's metadata may be outdated, and too few other brokers respond to confirm it."""


class AuthenticationError(ClientError):
    """The broker refused the client's user, password or token, or it expects one. A retry does not
    help."""


class LoginRefusedError(AuthenticationError):
    """The broker has checked the password or the token, and refuses it."""


class DeadlineError(ClientError):
    """An operation has reached its deadline, in spite of retries.

    A change that was sent to the cluster may still take effect.
    """


class UnsupportedApiError(ClientError):
    """The broker does not serve an API, or no version of it that this client supports."""


class DeliveryError(ClientError):
    """Some of a producer's records have failed: the cluster has not acknowledged them."""


class NotSentError(ClientError):
    """A record was not sent, because an earlier record of its partition has failed."""


class TransactionAbortableError(ClientError, ErrorWithAdvice):
    """The open transaction can only be aborted. After that the producer can be used again."""


class FatalTransactionError(ClientError):
    """The transactional producer has failed for good and can only be closed."""


class ProducerFencedError(FatalTransactionError):
    """Another producer has taken over the transactional id."""


_ERROR_PHRASES: dict[ErrorCode, str] = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "does not exist; 'ottla topic list' shows what does",
    ErrorCode.TOPIC_ALREADY_EXISTS: "already exists",
    ErrorCode.LEADER_NOT_AVAILABLE: "has no leader at the moment",
    ErrorCode.NOT_LEADER_OR_FOLLOWER: "has moved to another broker",
    ErrorCode.NOT_ENOUGH_REPLICAS: "has fewer in-sync replicas than min.insync.replicas asks for",
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: (
        "was written, but fewer replicas than min.insync.replicas asks for confirmed it"
    ),
    ErrorCode.REQUEST_TIMED_OUT: "timed out in the cluster",
    ErrorCode.MESSAGE_TOO_LARGE: "is larger than the topic's max.message.bytes allows",
    ErrorCode.INVALID_TOPIC_EXCEPTION: (
        "has an illegal name: use at most 249 ASCII letters, digits, '.', '_' and '-'"
    ),
    ErrorCode.INVALID_REPLICATION_FACTOR: (
        "asks for more replicas than there are brokers, or fewer than one"
    ),
    ErrorCode.INVALID_PARTITIONS: "asks for an impossible number of partitions",
    ErrorCode.OFFSET_OUT_OF_RANGE: "has no such offset (any more)",
    ErrorCode.COORDINATOR_NOT_AVAILABLE: "has no coordinator at the moment",
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: "is being loaded by its coordinator",
    ErrorCode.NOT_COORDINATOR: "has moved to another coordinator",
    ErrorCode.GROUP_ID_NOT_FOUND: "does not exist",
    ErrorCode.RESOURCE_NOT_FOUND: "does not exist",
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: "is not known to its coordinator",
    ErrorCode.CONCURRENT_TRANSACTIONS: "is still completing its previous transaction",
    ErrorCode.PRODUCER_FENCED: "was taken over by another producer",
    ErrorCode.INVALID_PRODUCER_EPOCH: "was taken over by another producer",
    ErrorCode.INVALID_TXN_STATE: "is in a state that does not allow this",
    ErrorCode.INVALID_PRODUCER_ID_MAPPING: "belongs to another producer id, or has expired",
    ErrorCode.TRANSACTION_ABORTABLE: "cannot be committed in this transaction, only aborted",
    ErrorCode.INVALID_TRANSACTION_TIMEOUT: (
        "asks for a longer time-out than the brokers' transaction.max.timeout.ms"
    ),
    ErrorCode.KAFKA_STORAGE_ERROR: "is on a disk that failed",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "may not be used by this client",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "may not be used by this client",
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "may not be used by this client",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "may not be used by this client",
    ErrorCode.SECURITY_DISABLED: (
        "cannot be used: the cluster has no authorizer, and every client may do everything"
    ),
    ErrorCode.UNSUPPORTED_VERSION: "needs a version of the protocol that the broker does not speak",
}
"""The phrase that follows the subject in a message, as in "topic 'orders' already exists"."""


def protocol_error(code: int, subject: str, message: str | None = None) -> ProtocolError:
    """Build the error for `code` about `subject`, for example ``topic 'orders'``.

    `message` is the text that the broker sent, if any. It replaces this client's own phrase, since
    it has more detail.
    """
    try:
        error_code = ErrorCode(code)
    except ValueError:
        return ProtocolError(
            ErrorCode.UNKNOWN_SERVER_ERROR, f"{subject}: the cluster returned error {code}"
        )
    if message:
        text = message if _names_subject(message, subject) else f"{subject}: {message}"
        return ProtocolError(error_code, text)
    phrase = _ERROR_PHRASES.get(error_code)
    if phrase is None:
        return ProtocolError(error_code, f"{subject}: the cluster returned {error_code.name}")
    return ProtocolError(error_code, f"{subject} {phrase}")


def _names_subject(message: str, subject: str) -> bool:
    """Return whether a message names `subject`, also as "Topic 'orders'" or "topic orders"."""
    unquoted = re.escape(subject.replace("'", ""))
    pattern = rf"{unquoted}(?![\w.-])"
    return subject in message or bool(re.search(pattern, message.replace("'", ""), re.IGNORECASE))


def mention_earlier_attempt(error: ProtocolError) -> None:
    """Add to an error's message that an unconfirmed attempt may be the cause of the error."""
    hint = "an earlier attempt was not confirmed, and may have made the change"
    error.message = f"{sentence(error).removesuffix('.')}; {hint}"


def check_code(code: int, subject: str, message: str | None = None) -> None:
    """Raise `protocol_error` unless `code` is 0."""
    if code:
        raise protocol_error(code, subject, message)


def sentence(error: BaseException) -> str:
    """Return the message to show to people, without the code with which a `ProtocolError`
    begins.
    """
    if isinstance(error, ProtocolError) and error.message:
        return error.message
    return str(error) or type(error).__name__
