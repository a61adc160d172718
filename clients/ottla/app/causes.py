"""Decides whether an outage or the record caused an exception, and whether a retry follows.

The exception comes from a user's handler. An *outage* means that a service which the handler uses,
such as a database, is down. A *dead letter* is a record that is given up and written to a separate
topic.

Exception classes are matched by the names of their bases, so that no library has to be imported.
"""

from __future__ import annotations

import errno
from contextlib import suppress
from enum import Enum, auto
from typing import Final

from confluent_kafka import KafkaError

from ottla.app.errors import CallTimeoutError, Reject, SendError, UndecodableError
from ottla.app.listener import Listener
from ottla.app.retries import Errors, delay_after


class Cause(Enum):
    OUTAGE = auto()
    RECORD = auto()
    UNKNOWN = auto()


_EXCEPTION_CHAIN_DEPTH_MAX: Final = 50
_DATABASE_DRIVER_ERRORS: Final = {"OperationalError", "InterfaceError"}
"""The names that Python's database API gives to the errors of a database connection."""
_CONNECTION_ERRORS: Final = {
    *_DATABASE_DRIVER_ERRORS,
    *("ConnectionError", "TimeoutError", "gaierror", "SSLError"),  # Python, redis, requests
    *("TransportError", "Timeout", "ClientConnectionError"),  # httpx, requests, aiohttp
    *("DisconnectionError", "ReadOnlyError", "ClusterDownError"),  # SQLAlchemy, redis
    *("ConnectionFailure", "AMQPConnectionError"),  # pymongo, pika
}
_BAD_REQUEST_ERRORS: Final = {
    "DataError",
    "InvalidURL",
    "UnsupportedProtocol",
    "LocalProtocolError",
}
"""These are data errors, although asyncpg and httpx derive them from connection errors."""
_DATA_ERRORS: Final = {
    *("LookupError", "ValueError", "TypeError", "AttributeError", "ArithmeticError"),
    *("IntegrityError", "ValidationError", "ObjectDoesNotExist", "NoResultFound"),
}
_NETWORK_ERRNOS: Final = (errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTDOWN, errno.EHOSTUNREACH)
_SQLSTATES_BY_CAUSE: Final = {
    # Connection, login, resources, shutdown, I/O, and a server that is read-only after a failover.
    # A database, table or column is missing during a restore, or before a migration.
    Cause.OUTAGE: ("08", "28", "53", "57P", "58", "25006", "3D", "42P01", "42703"),
    Cause.RECORD: ("22", "23", "54"),  # value, constraint, size
}
_HTTP_STATUSES_BY_CAUSE: Final = {
    Cause.OUTAGE: (429, 502, 503, 504),
    Cause.RECORD: (400, 409, 413, 422),
}


def is_final(listener: Listener, error: BaseException) -> bool:
    """Return whether the error makes the record a dead letter at once.

    An exception group is final if all its members are.
    """
    if isinstance(error, (Reject, UndecodableError, listener.give_up_on)):
        return True
    if isinstance(error, BaseExceptionGroup):
        return all(is_final(listener, member) for member in error.exceptions)
    return not isinstance(error, (listener.retry_on, listener.outage_on or ()))


def retry_delay(listener: Listener, error: BaseException, attempt: int) -> float | None:
    """Return the seconds until the next attempt, or None if the record becomes a dead letter."""
    return None if is_final(listener, error) else delay_after(listener.retry, attempt)


def cause_of(error: BaseException, outage_on: Errors | None) -> Cause:
    """Classify an error.

    The result is OUTAGE if any chained cause or member of an exception group indicates an outage.
    If `outage_on` is set, the result is never UNKNOWN.
    """
    cause_by_id: dict[int, Cause] = {}

    def visit(exception: BaseException | None, depth: int) -> Cause:
        if (
            exception is not None
            and id(exception) not in cause_by_id
            and depth < _EXCEPTION_CHAIN_DEPTH_MAX
        ):
            cause_by_id[id(exception)] = Cause.UNKNOWN  # causes can form a cycle
            cause_by_id[id(exception)] = classify(exception, depth + 1)
        return cause_by_id.get(id(exception), Cause.UNKNOWN)

    def classify(exception: BaseException, depth: int) -> Cause:
        if isinstance(exception, outage_on or ()):
            return Cause.OUTAGE
        # Not an outage: otherwise a record whose call always hangs would be retried for ever.
        if isinstance(exception, CallTimeoutError):
            return Cause.UNKNOWN
        if isinstance(exception, BaseExceptionGroup):
            causes = {visit(member, depth) for member in exception.exceptions}
            # One outage decides for the group. The record is at fault only if all members say so.
            return next(c for c in (Cause.OUTAGE, Cause.UNKNOWN, Cause.RECORD) if c in causes)
        direct_cause = _classify_by_code(exception) or _classify_by_class(exception)
        if (inner := exception.__cause__) is None:
            hides_context = direct_cause is Cause.RECORD and exception.__suppress_context__
            is_outage = not hides_context and visit(exception.__context__, depth) is Cause.OUTAGE
            return Cause.OUTAGE if is_outage else direct_cause
        cause = visit(inner, depth)
        # Django and SQLAlchemy wrap the driver's error, which is more exact.
        is_wrapper = (
            _error_base_class_names(exception) & _DATABASE_DRIVER_ERRORS
            and _error_base_class_names(inner) & _DATABASE_DRIVER_ERRORS
        )
        return (
            cause
            if cause is Cause.OUTAGE or direct_cause is Cause.UNKNOWN or is_wrapper
            else direct_cause
        )

    cause = visit(error, 0)
    return Cause.RECORD if cause is Cause.UNKNOWN and outage_on is not None else cause


def _classify_by_code(error: BaseException) -> Cause | None:
    """Classify by the SQLSTATE or the HTTP status. Returns None if neither decides."""
    with suppress(Exception):  # the attributes can be properties that raise
        if state := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None):
            return next(
                (c for c, codes in _SQLSTATES_BY_CAUSE.items() if state.startswith(codes)),
                Cause.UNKNOWN,
            )
        response = getattr(error, "response", error)
        status = getattr(response, "status_code", None) or getattr(response, "status", None)
        return next(
            (cause for cause, codes in _HTTP_STATUSES_BY_CAUSE.items() if status in codes), None
        )
    return None


def _classify_by_class(error: BaseException) -> Cause:
    if (names := _error_base_class_names(error)) & _BAD_REQUEST_ERRORS:
        return Cause.RECORD
    if (
        names & _CONNECTION_ERRORS
        or (isinstance(error, SendError) and error.code == KafkaError._MSG_TIMED_OUT)
        or (isinstance(error, OSError) and error.errno in _NETWORK_ERRNOS)
        # asyncio's error if several addresses failed.
        or (type(error) is OSError and "Connect call failed" in str(error))
    ):
        return Cause.OUTAGE
    return Cause.RECORD if names & _DATA_ERRORS else Cause.UNKNOWN


def _error_base_class_names(error: BaseException) -> set[str]:
    return {kind.__name__ for kind in type(error).__mro__}
