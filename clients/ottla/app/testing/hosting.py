"""Runs an application beside a test, on the test's cluster, and restores the application after.

The app runs on an event loop in the test's process. A *redirect* makes the other apps of the
process use the test's cluster too. A *leftover* is a thread or task that outlives the test, and is
not allowed to send to the app's regular cluster. `AppActivity` records what the listeners do, for
the messages of failed tests.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future, wait
from dataclasses import replace
from typing import Any, Final

from ottla.app.codecs import SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.environment import running_loop
from ottla.app.listener import Listener, consumed_dead_letter_topics
from ottla.app.retries import without_delays
from ottla.app.sender import Sender
from ottla.app.serving.hosts import Hosted, TestHost
from ottla.app.testing.activity import AppActivity
from ottla.app.testing.async_run import AsyncRun
from ottla.app.testing.portals import portals_to
from ottla.app.testing.run import Run
from ottla.app.testing.topics import Topics
from ottla.client.settings import redirects
from ottla.core.errors import OttlaError
from ottla.testing.redirection import redirect_apps
from ottla.tools.local.control import EXEMPT_CLIENT_ID
lazy from ottla.testing import Cluster

_STOP_SECONDS: Final = 5.0
_COROUTINE_TIMEOUT_SECONDS: Final = 30.0


class Hosting(contextlib.ContextDecorator):
    """The context manager that `App.on` returns."""

    def __init__(
        self,
        app: Hosted,
        cluster: Cluster,
        registry: Callable[[], SchemaRegistry],
        real_delays: bool,
    ) -> None:
        self._hosted = functools.partial(hosted, app, cluster, registry, real_delays)
        self._stack = contextlib.ExitStack()
        self._earlier_tasks: set[asyncio.Task[Any]] = set()

    def __enter__(self) -> Run:
        return self._stack.enter_context(self._hosted())

    def __exit__(self, *_: object) -> None:
        __tracebackhide__ = True
        self._stack.close()

    async def __aenter__(self) -> AsyncRun:
        block = self._hosted(running_loop())
        self._earlier_tasks = asyncio.all_tasks()
        entering = asyncio.ensure_future(asyncio.to_thread(self._stack.enter_context, block))
        try:
            return AsyncRun(await asyncio.shield(entering))
        except asyncio.CancelledError:  # the thread continues, and would leave the app running
            await asyncio.gather(entering, return_exceptions=True)
            await self.__aexit__()
            raise

    async def __aexit__(self, *_: object) -> None:
        __tracebackhide__ = True
        redirects.leftovers.update(asyncio.all_tasks() - self._earlier_tasks)
        await asyncio.to_thread(self._stack.close)


@contextlib.contextmanager
def hosted(
    app: Hosted,
    cluster: Cluster,
    registry: Callable[[], SchemaRegistry],
    real_delays: bool,
    loop: asyncio.AbstractEventLoop | None = None,
) -> Iterator[Run]:
    """Run the app on the test's cluster during the block, as `App.on` describes.

    This function blocks, so `loop` must belong to another thread.
    """
    bootstrap, config, listeners = app.bootstrap, app.config, app.listeners
    test_config = dict(config)
    if "group.protocol" not in test_config and not any(listener.queue for listener in listeners):
        # When a second listener joins a group, the first learns of the rebalance only at its next
        # heartbeat. Frequent heartbeats make the test start faster.
        test_config.setdefault("heartbeat.interval.ms", 100)
    if any(listener.patterns for listener in listeners):
        test_config.setdefault("topic.metadata.refresh.interval.ms", 200)
    with contextlib.ExitStack() as stack:
        loop = stack.enter_context(_suspend_running_app(app)) or loop or _shared_loop()
        stack.enter_context(app._pauses.restoring())
        app._check_stopped("change its cluster")
        redirect = stack.enter_context(redirect_apps(cluster))
        app._destination.hosted_redirect = redirect
        stack.callback(_restore_app_connection, app, bootstrap, config)
        app.connect(cluster.bootstrap, redirect.applied_to(test_config))
        if not real_delays:
            app.listeners = [_without_retry_delays(listener) for listener in listeners]
            stack.callback(setattr, app, "listeners", listeners)
        activity = AppActivity()
        app.observers.append(activity)
        stack.callback(app.observers.remove, activity)
        topics = stack.enter_context(contextlib.closing(Topics(cluster)))
        handlers = [handler for listener in listeners for handler in listener.handlers]
        names = {name for handler in handlers for name in (*handler.topics, handler.to) if name}
        topics.begin(names - consumed_dead_letter_topics(listeners).keys())  # the app creates these
        # This client id is exempt from the faults that a test injects into the cluster.
        sender = Sender(Connection(EXEMPT_CLIENT_ID, cluster.bootstrap, redirect.applied_to({})))
        stack.callback(sender.close)
        host = TestHost(_STOP_SECONDS)
        run = Run(app, registry(), sender, topics, activity, loop, host)
        # `portals_to` makes a web framework's `TestClient` run on the app's loop.
        with _run_app(app, host, loop), portals_to(loop):
            try:
                yield run
            finally:
                run._end()
        run._reraise_handler_exit()
    activity.warn_of_pauses()


@contextlib.contextmanager
def _suspend_running_app(app: Hosted) -> Iterator[asyncio.AbstractEventLoop | None]:
    """Stop the listeners for the block if a web application runs them, and yield their loop.

    Yields None if the app does not run.
    """
    loop = app._loop()
    is_tested = any(isinstance(host, TestHost) for host in app._hosts)
    if loop is None or is_tested:  # `hosted` refuses a second test
        yield None
        return
    if loop is asyncio._get_running_loop() or not loop.is_running():
        raise OttlaError(f"the app {app.name!r} runs already; use 'async with app.on(cluster)'")

    def call(coroutine: Coroutine[Any, Any, object]) -> None:
        asyncio.run_coroutine_threadsafe(coroutine, loop).result(_COROUTINE_TIMEOUT_SECONDS)

    hosts = list(app._hosts)
    call(app.stop(_STOP_SECONDS))
    try:
        yield loop
    finally:
        if loop.is_running() and app._hosts == hosts:
            call(app.start())


def _without_retry_delays(listener: Listener) -> Listener:
    """Return a copy of the listener that retries at once and never pauses for an outage."""
    retry, others = (
        without_delays(listener.retry),
        tuple(map(_without_retry_delays, listener.others)),
    )
    return replace(
        listener,
        retry=retry,
        pause_on_outage=False,
        warns_of_outage=listener.pause_on_outage,
        others=others,
    )


def _restore_app_connection(app: Hosted, bootstrap: str | None, config: dict[str, object]) -> None:
    app._destination.hosted_redirect = None
    with contextlib.suppress(OttlaError):  # the app did not stop, and `_run_app` reports that
        app.connect(bootstrap, config)


@functools.cache
def _shared_loop() -> asyncio.AbstractEventLoop:
    """Return the loop that all tests share.

    The user's module-level locks and connections are bound to the first loop that uses them, so a
    new loop for each test would break them.
    """
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, name="ottla-app", daemon=True)
    redirects.leftovers.add(thread)  # the tasks of handlers continue here after their test
    thread.start()
    return loop


@contextlib.contextmanager
def _run_app(app: Hosted, host: TestHost, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Run the app on `loop` during the block, and raise the errors of its start and stop."""
    started: Future[None] = Future()
    leave = asyncio.Event()

    async def serve() -> None:  # one task, since a task group in the app's lifespan requires that
        app._register_host(host)
        try:
            await app.start()
            started.set_result(None)
            await leave.wait()
        finally:
            await app._unregister_host(host)

    ended = asyncio.run_coroutine_threadsafe(serve(), loop)
    try:
        wait([started, ended], _COROUTINE_TIMEOUT_SECONDS, "FIRST_COMPLETED")
        if not (started.done() or ended.done()):
            raise TimeoutError(f"the app did not start within {_COROUTINE_TIMEOUT_SECONDS:g} s")
        if started.done():
            yield
    finally:
        loop.call_soon_threadsafe(leave.set)
        if not wait([ended], _COROUTINE_TIMEOUT_SECONDS).done:
            _shared_loop.cache_clear()
            raise TimeoutError(
                f"the app did not stop within {_COROUTINE_TIMEOUT_SECONDS:g} s; if a handler "
                "blocks, declare it with 'def' instead of 'async def'"
            )
        ended.result()
