"""The requests of clients, partitions and tools about transactions, and their results, independent
of API versions.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from broker.coordinators.transactions.interfaces import TopicPartition
from broker.coordinators.transactions.records import StoredTransaction
from controller.decisions.expressions import compile_regex
from ottla.core.errors import ErrorCode, ProtocolError

ID_PATTERN_LENGTH_MAX: Final = 4_096


@dataclass(frozen=True, slots=True)
class ProducerIdentity:
    producer_id: int
    producer_epoch: int


@dataclass(frozen=True, slots=True)
class NeedsProducerId:
    """The result of a request that needs a new producer id.

    Nothing has changed. The caller must repeat the request with `fresh_producer_id` set.
    """


@dataclass(frozen=True, slots=True)
class InitProducerRequest:
    transactional_id: str
    timeout_ms: int
    expected: ProducerIdentity | None = None
    """The identity that the producer already has (KIP-360)."""
    fresh_producer_id: int | None = None
    """An unused producer id.

    It is set only when the request is repeated after `NeedsProducerId`.
    """
    stale_producer_id_end: int = 0
    """A stored producer id below this (exclusive) is replaced. See producer.py."""


@dataclass(frozen=True, slots=True)
class AddPartitionsRequest:
    transactional_id: str
    identity: ProducerIdentity
    partitions: tuple[TopicPartition, ...]
    client_version: int
    verify_only: bool = False


@dataclass(frozen=True, slots=True)
class EndTransactionRequest:
    transactional_id: str
    identity: ProducerIdentity
    is_commit: bool
    client_version: int
    fresh_producer_id: int | None = None


@dataclass(frozen=True, slots=True)
class PreparedTransaction:
    """A transaction whose end is decided and committed. Its markers must be written."""

    transactional_id: str
    transaction: StoredTransaction


@dataclass(frozen=True, slots=True)
class TransactionListing:
    transactional_id: str
    producer_id: int
    state: str
    duration_ms: int
    """Time since the last transaction began, even if it has ended; 0 if there is none."""


def fenced_code_for_version(code: ErrorCode, *, is_new: bool) -> ErrorCode:
    """Return INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED for old request versions.

    `is_new` is True if the version supports PRODUCER_FENCED. Older clients do not know that code,
    and treat INVALID_PRODUCER_EPOCH as fatal.
    """
    if code is ErrorCode.PRODUCER_FENCED and not is_new:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    return code


def compile_id_pattern(pattern: str | None) -> Any:
    """Compile a filter of ids into an object with `fullmatch`. Returns None for no filter.

    The syntax is that of RE2, as in Kafka (KIP-1152): it matches in linear time, without back
    references and look-around. A pattern must match the whole id. Raises INVALID_REGULAR_EXPRESSION
    if it is invalid or too long.
    """
    if not pattern:
        return None
    if len(pattern) > ID_PATTERN_LENGTH_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REGULAR_EXPRESSION,
            f"the pattern has {len(pattern)} characters; {ID_PATTERN_LENGTH_MAX} are allowed",
        )
    try:
        return compile_regex(pattern)
    except ValueError as error:
        raise ProtocolError(
            ErrorCode.INVALID_REGULAR_EXPRESSION, f"{pattern!r} is not an RE2 expression"
        ) from error
