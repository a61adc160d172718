"""Runs an application beside a test, on the test's cluster, and restores the application after."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import threading
from collections.abc import Coroutine, Iterator
from concurrent.futures import wait
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from ottla.app.codecs import SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.sender import Sender
from ottla.app.testing.journal import Journal
from ottla.app.testing.run import Run
from ottla.app.testing.topics import Topics
from ottla.local.control import EXEMPT_CLIENT_ID

if TYPE_CHECKING:
    from ottla.app.application import App
    from ottla.testing import Cluster

_STOP_SECONDS: Final = 5.0
_LOOP_SECONDS_MAX: Final = 60.0
_OF_A_CLUSTER: Final = ("bootstrap.", "metadata.broker.", "security.", "sasl.", "ssl.", "oauth_cb")


@contextlib.contextmanager
def hosted(
    app: App, cluster: Cluster, registry: SchemaRegistry, real_delays: bool
) -> Iterator[Run]:
    """See `App.on`."""
    # With a protocol in the settings, the app ignores the users that variables name.
    access = {"security.protocol": "PLAINTEXT", **cluster.client_config}
    bootstrap, config, listeners = app.bootstrap, app.config, app.listeners
    kept = {name: value for name, value in config.items() if not name.startswith(_OF_A_CLUSTER)}
    with contextlib.ExitStack() as stack:
        app.connect(cluster.bootstrap, {**kept, **access})
        stack.callback(app.connect, bootstrap, config)
        if not real_delays:
            app.listeners = [replace(one, retry=(0.0,) * len(one.retry)) for one in listeners]
            stack.callback(setattr, app, "listeners", listeners)
        journal = Journal()
        app.observers.append(journal)
        stack.callback(app.observers.remove, journal)
        topics = stack.enter_context(contextlib.closing(Topics(cluster)))
        topics.begin(name for one in listeners for name in (*one.topics, one.to) if name)
        sender = Sender(Connection(EXEMPT_CLIENT_ID, cluster.bootstrap, access))
        stack.callback(sender.close)
        loop = _shared_loop()
        _finish(app.start(), loop)
        stack.callback(lambda: _finish(app.stop(_STOP_SECONDS), loop))
        run = Run(app, registry, sender, topics, journal, loop)
        stack.callback(run._end)
        yield run


@functools.cache
def _shared_loop() -> asyncio.AbstractEventLoop:
    """One loop for all tests: the locks and connections of a module belong to their first loop."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="ottla-app", daemon=True).start()
    return loop


def _finish(coroutine: Coroutine[Any, Any, object], loop: asyncio.AbstractEventLoop) -> None:
    future = asyncio.run_coroutine_threadsafe(coroutine, loop)
    if not wait([future], _LOOP_SECONDS_MAX).done:
        _shared_loop.cache_clear()
        raise TimeoutError(
            f"the app did not start or stop within {_LOOP_SECONDS_MAX:g} s; if a handler blocks, "
            "declare it with 'def' instead of 'async def'"
        )
    future.result()
