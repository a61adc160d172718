"""Keeps the connections of Django and the sessions of SQLAlchemy usable from call to call.

Django repairs its connections when a request begins or ends, and a listener has no requests. A
session of SQLAlchemy that outlives a call refuses all work after an error, until it is rolled back.
In both cases one dropped connection would fail all later records.

This module imports neither library unless the program has imported it.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import sys
import threading
import time
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

lazy from ottla.app.listener import Listener

_HEALTH_CHECK_INTERVAL_SECONDS: Final = 1.0
"""A connection is tested before a call if its last test is older than this.

It is also tested after a failed call.
"""
_EXTRA_CONNECTION_AGE_SECONDS: Final = 10.0
"""This time is added to CONN_MAX_AGE, whose default of 0 would cost a new connection per record."""
_CLOSE_SECONDS_MAX: Final = 2.0


def implicit_dependencies(
    listener: Listener, is_async: bool | None = None
) -> list[Callable[[], Any]]:
    """Return the generator functions that surround each call, outermost first.

    Call this function when the app starts. The generators are async if the handler is async. Plain
    generators must run in the handler's thread and context.
    """
    if is_async is None:
        function = listener.function
        candidates = (function, inspect.unwrap(function), type(function).__call__)
        is_async = any(map(inspect.iscoroutinefunction, candidates))
    dependencies: list[Callable[[], Any]] = []
    if (django := sys.modules.get("django.conf")) and django.settings.configured:
        _track_django_connections()
        dependencies.append(
            _manage_django_connections_async if is_async else _manage_django_connections
        )
    if "sqlalchemy.orm" in sys.modules:
        _track_sqlalchemy_sessions()
        dependencies.append(_roll_back_on_error_async if is_async else _roll_back_on_error)
    return dependencies


async def close_connections() -> None:
    """Close the connections of Django that calls have left open, unless a call uses them."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_CLOSE_SECONDS_MAX):
            if _idle_connections:
                await asyncio.to_thread(_close_idle)
            if _AsyncOrmThread.is_used and not _AsyncOrmThread.calls:
                from asgiref.sync import sync_to_async

                _AsyncOrmThread.is_used = False
                await sync_to_async(_close_thread_connections)()


# Django


class _WorkerThreadState(threading.local):
    """When the connections of this worker's thread are tested next, in monotonic seconds."""

    check_at = 0.0


class _AsyncOrmThread:
    """The one thread on which asgiref does the ORM work of all async handlers."""

    check_at = 0.0
    calls = 0
    is_used = False


_worker_thread_state: Final = _WorkerThreadState()
_idle_connections: Final[dict[threading.Thread, list[Any]]] = {}
"""The open connections of each thread that is between two calls."""
_idle_lock: Final = threading.Lock()
_all_connections: Final[weakref.WeakValueDictionary[int, Any]] = weakref.WeakValueDictionary()
"""The connections of all threads, since a handler may pass its ORM work to any pool of threads."""


@functools.cache
def _track_django_connections() -> None:
    from django.db.backends.signals import connection_created

    def note(connection: Any, **_: object) -> None:
        _all_connections[id(connection)] = connection

    connection_created.connect(note, weak=False)


def _schedule_health_checks() -> None:
    """Make Django test each connection that had an error before its thread uses it again."""
    for reference in _all_connections.valuerefs():
        if (
            (connection := reference()) is not None
            and connection.errors_occurred
            and not connection.in_atomic_block
        ):
            connection.health_check_enabled, connection.health_check_done = True, False


def _manage_django_connections() -> Iterator[None]:
    """Repair this thread's Django connections before and after a call."""
    thread = threading.current_thread()
    with _idle_lock:
        _idle_connections.pop(thread, None)
    try:
        if (now := time.monotonic()) >= _worker_thread_state.check_at:
            _worker_thread_state.check_at = now + _HEALTH_CHECK_INTERVAL_SECONDS
            _close_idle(only_ended=True)
            _close_unusable_connections(test=True)
        yield
    except BaseException:
        _worker_thread_state.check_at = 0.0
        _schedule_health_checks()
        raise
    finally:
        if still_open := _close_unusable_connections(test=False):
            with _idle_lock:
                _idle_connections[thread] = still_open


async def _manage_django_connections_async() -> AsyncIterator[None]:
    """Repair Django's connections around an async call.

    A switch to asgiref's thread costs as much as a query, so most calls skip the repair.
    """
    from asgiref.sync import sync_to_async

    _AsyncOrmThread.is_used = True
    _AsyncOrmThread.calls += 1
    try:
        if (now := time.monotonic()) >= _AsyncOrmThread.check_at:
            _AsyncOrmThread.check_at = now + _HEALTH_CHECK_INTERVAL_SECONDS
            # Close an old but working connection only if this is the only call. Another call may be
            # reading from a cursor of that connection.
            await sync_to_async(_close_unusable_connections)(
                test=True, may_expire=_AsyncOrmThread.calls == 1
            )
        yield
    except BaseException:
        _AsyncOrmThread.check_at = 0.0
        _schedule_health_checks()
        raise
    finally:
        _AsyncOrmThread.calls -= 1


def _close_unusable_connections(*, test: bool, may_expire: bool = True) -> list[Any]:
    """Close this thread's broken and old connections, and return the others.

    With `test`, each connection is checked, and otherwise only those that had an error. Without
    `may_expire`, old and pooled connections stay open if they work.
    """
    still_open = []
    for connection in _thread_connections():
        connection.queries_log.clear()
        is_old = (
            connection.close_at is not None
            and time.monotonic() > connection.close_at + _EXTRA_CONNECTION_AGE_SECONDS
        )
        is_pooled = connection.settings_dict["OPTIONS"].get("pool")
        if (
            (may_expire and (is_old or is_pooled))
            or connection.autocommit != connection.settings_dict["AUTOCOMMIT"]
            or ((test or connection.errors_occurred) and not connection.is_usable())
        ):
            _close(connection)
        else:
            connection.errors_occurred = False
            still_open.append(connection)
    return still_open


def _thread_connections() -> list[Any]:
    """Return this thread's open connections, except those inside an atomic block.

    An atomic block that is open between calls belongs to a test, and must stay open.
    """
    from django.db import connections

    initialized = connections.all(initialized_only=True)
    return [
        connection
        for connection in initialized
        if connection.connection is not None and not connection.in_atomic_block
    ]


def _close_thread_connections() -> None:
    for connection in _thread_connections():
        _close(connection)


def _close_idle(*, only_ended: bool = False) -> None:
    """Close the connections of threads between calls, or only those of ended threads."""
    with _idle_lock:
        for thread in [
            candidate
            for candidate in _idle_connections
            if not (only_ended and candidate.is_alive())
        ]:
            for connection in _idle_connections.pop(thread):
                connection.inc_thread_sharing()
                _close(connection)
                connection.dec_thread_sharing()


def _close(connection: Any) -> None:
    with contextlib.suppress(Exception):  # Django forgets the connection in any case
        connection.close()


# SQLAlchemy

_sessions_of_current_call: Final[ContextVar[set[Any] | None]] = ContextVar(
    "ottla_sessions", default=None
)
"""The sessions that the current call has used."""


@functools.cache
def _track_sqlalchemy_sessions() -> None:
    """Make SQLAlchemy record which sessions each call uses."""
    from sqlalchemy import event
    from sqlalchemy.orm import Session

    def note(session: Session, *_: object) -> None:
        if (used := _sessions_of_current_call.get()) is not None:
            used.add(session)

    for name in ("after_transaction_create", "before_attach", "before_commit"):
        event.listen(Session, name, note)
    event.listen(Session, "do_orm_execute", lambda state: note(state.session))


def _roll_back_on_error() -> Iterator[None]:
    """Roll back the sessions of a call that fails with a database error."""
    used_sessions: set[Any] = set()
    _sessions_of_current_call.set(used_sessions)
    try:
        yield
    except Exception as error:
        for session in _sessions_to_roll_back(used_sessions, error):
            with contextlib.suppress(Exception):  # the handler's error is more informative
                session.rollback()
        raise


async def _roll_back_on_error_async() -> AsyncIterator[None]:
    used_sessions: set[Any] = set()
    _sessions_of_current_call.set(used_sessions)
    try:
        yield
    except Exception as error:
        asyncio_module = sys.modules.get("sqlalchemy.ext.asyncio")
        for session in _sessions_to_roll_back(used_sessions, error):
            with contextlib.suppress(Exception):
                if asyncio_module and (wrapper := asyncio_module.async_session(session)):
                    await wrapper.rollback()
                else:
                    session.rollback()
        raise


def _sessions_to_roll_back(used: set[Any], error: BaseException | None) -> list[Any]:
    """Return the sessions to roll back: all `used` sessions after a database error, and none
    otherwise. After any other error a session still works, and a rollback could discard uncommitted
    work of earlier calls.
    """
    from sqlalchemy.exc import DBAPIError, PendingRollbackError

    seen = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, DBAPIError | PendingRollbackError):
            return list(used)
        seen.add(id(error))
        error = error.__cause__ or error.__context__
    return []
