"""The phases of a transactional producer, and what an error means for it.

    UNINITIALIZED ──init──▶ READY ──begin──▶ IN_TRANSACTION ──commit──▶ COMMITTING ──▶ READY
                                               │         │                  │
                                               │         └──abort──┐        │ TRANSACTION_ABORTABLE
                                               ▼                   ▼        ▼
                                          ABORTABLE_ERROR ──▶ ABORTING   ABORTABLE_ERROR
                                                                   └──▶ READY
    any ── fenced, or refused for good ──▶ FATAL_ERROR

If the response to a commit or an abort does not arrive in time, the producer stays in COMMITTING or
ABORTING. The outcome is unknown, and only the same request may be repeated. Error codes have the
same classes as in the Java client (TransactionManager). Pure logic.
"""

from __future__ import annotations

from enum import Enum

from ottla.client.errors import (
    ClientError,
    FatalTransactionError,
    ProducerFencedError,
    TransactionAbortableError,
    UnsupportedApiError,
    sentence,
)
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError


class Phase(Enum):
    """A phase of the producer.

    Its value ends the error message for a call that the phase forbids.
    """

    UNINITIALIZED = "has no producer id yet: call init_transactions() first"
    READY = "is in no transaction: call begin() first"
    IN_TRANSACTION = "is in a transaction: commit() or abort() it first"
    COMMITTING = "is committing, and its outcome is not known: call commit() again"
    ABORTING = "is aborting, and its outcome is not known: call abort() again"
    ABORTABLE_ERROR = "has a transaction that failed: abort() it first"
    FATAL_ERROR = "can only be closed"


_FENCED_ERRORS = frozenset({ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH})
_ABORTABLE_ERRORS = frozenset(
    {
        ErrorCode.TRANSACTION_ABORTABLE,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.OPERATION_NOT_ATTEMPTED,
        ErrorCode.UNKNOWN_PRODUCER_ID,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.FENCED_MEMBER_EPOCH,
        ErrorCode.STALE_MEMBER_EPOCH,
    }
)
"""Error codes of coordinators after which the producer can continue, once it has aborted."""
_FATAL_PRODUCE_ERRORS = frozenset(
    {
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.UNSUPPORTED_VERSION,
    }
)


def meaning_of_refusal(error: OttlaError) -> ClientError:
    """Convert a coordinator's error, or a missed deadline, into a fatal or abortable error."""
    if isinstance(error, FatalTransactionError | TransactionAbortableError):
        return error
    text = sentence(error)
    if isinstance(error, UnsupportedApiError):
        return FatalTransactionError(f"{text}; the producer can only be closed")
    if isinstance(error, ProtocolError):
        if error.code in _FENCED_ERRORS:
            return ProducerFencedError(f"{text}; this one can only be closed")
        if error.code not in _ABORTABLE_ERRORS:
            return FatalTransactionError(f"{text}; the producer can only be closed")
    return _abortable_error(text)


def meaning_of_lost_records(error: OttlaError) -> ClientError:
    """Convert the error of a failed batch into a fatal or abortable error.

    INVALID_PRODUCER_EPOCH from a partition is only abortable. The coordinator also raises the epoch
    when a transaction times out, so this error does not prove that another producer has taken over.
    The response to the abort reveals whether the producer is fenced.
    """
    if isinstance(error, FatalTransactionError | TransactionAbortableError):
        return error
    text = sentence(error)
    if isinstance(error, ProtocolError) and error.code in _FATAL_PRODUCE_ERRORS:
        return FatalTransactionError(f"{text}; the producer can only be closed")
    return _abortable_error(text)


def _abortable_error(problem: str) -> TransactionAbortableError:
    message = f"{problem}; abort() the transaction and begin() a new one"
    return TransactionAbortableError(message, problem=problem)


class TransactionState:
    """The phase, and the error that led to an error phase."""

    def __init__(self, subject: str) -> None:
        self.phase = Phase.UNINITIALIZED
        self.failure: ClientError | None = None
        self._subject = subject

    def require(self, *phases: Phase) -> None:
        """Raise ClientError unless the phase is one of `phases`. In an error phase, raise its
        error."""
        if self.phase in phases:
            return
        if self.failure is not None:
            raise self.failure
        raise ClientError(f"{self._subject} {self.phase.value}")

    def enter(self, phase: Phase) -> None:
        """Change the phase. READY and IN_TRANSACTION clear an earlier error."""
        self.phase = phase
        if phase in (Phase.READY, Phase.IN_TRANSACTION):
            self.failure = None

    def fail(self, failure: ClientError) -> None:
        """Enter the error phase that matches `failure`.

        A fatal error replaces an abortable error, and is never replaced itself. An abortable error
        is recorded only in the phases IN_TRANSACTION and COMMITTING.
        """
        if self.phase is Phase.FATAL_ERROR:
            return
        if isinstance(failure, FatalTransactionError):
            self.phase, self.failure = Phase.FATAL_ERROR, failure
        elif self.phase in (Phase.IN_TRANSACTION, Phase.COMMITTING):
            self.phase, self.failure = Phase.ABORTABLE_ERROR, failure
