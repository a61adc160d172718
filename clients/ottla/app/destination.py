"""Chooses between an app's regular cluster and a test's cluster, and selects the registry.

While a test runs, a *redirect* sends the apps of the process to the test's cluster. The *regular*
cluster is the one that the app uses outside tests. A *leftover* is a thread or task that a test
started and that still runs after the test. A leftover must not write to the regular cluster by
accident.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import Mapping
from typing import Any, Final, Protocol

from ottla.app.codecs.registry import URL_VARIABLE, SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.errors import SendError
from ottla.client.settings import redirects, target
from ottla.client.settings.redirects import Redirect

logger = logging.getLogger("ottla.app")

_REGISTRY_ACCESS_PREFIXES: Final = ("basic.auth.", "bearer.auth.", "ssl.", "proxy")
"""Prefixes of the settings for reaching the regular registry.

A test's registry does not get them.
"""


class _App(Protocol):
    name: str
    bootstrap: str | None
    config: dict[str, Any]


class Destination:
    """Creates the connections and the registries of one app."""

    def __init__(self, app: _App, registry: str | Mapping[str, Any] | None) -> None:
        self.followed_redirect = redirects.current()
        """The test redirect that the app follows.

        A running app keeps the redirect after the test's block has ended.
        """
        self.hosted_redirect: Redirect | None = None
        """The redirect of an `app.on(cluster)` block for this app.

        It applies even if the code names a bootstrap address.
        """
        self.is_after_test = False
        """Whether a test has ended, and the app has not connected to its regular cluster since."""
        self._app = app
        self._registry = {"url": registry} if isinstance(registry, str) else dict(registry or {})

    @property
    def is_explicit(self) -> bool:
        """Whether the code or the command line names the cluster."""
        # `target.typed` has the options that the user typed on the command line.
        return bool(self._bootstrap_servers or target.typed.keys() & {"bootstrap", "cluster"})

    @property
    def redirect(self) -> Redirect | None:
        """The redirect to a test's cluster, or None if the app uses its regular cluster."""
        return self.hosted_redirect or (None if self.is_explicit else self.followed_redirect)

    def connection(self) -> Connection:
        return self._connection_to(self.redirect)

    def registry(self) -> SchemaRegistry:
        """Return a new schema registry client, which has no cached ids."""
        redirect, settings = self.redirect, self._registry
        if redirect is not None and not settings.get("url"):
            settings = {
                k: value
                for k, value in settings.items()
                if not k.startswith(_REGISTRY_ACCESS_PREFIXES)
            }
        return SchemaRegistry(
            settings,
            lambda: self._connection_to(redirect).common(),
            lambda: "" if redirect else self._registry_url_from_env(),
        )

    def check_caller(self) -> None:
        """Raise SendError if the caller has outlived a test and would use the regular cluster."""
        if not (self.is_after_test or redirects.leftovers) or self.redirect or self.is_explicit:
            return
        task = asyncio.current_task() if asyncio._get_running_loop() else None
        is_leftover = (
            threading.current_thread() in redirects.leftovers or task in redirects.leftovers
        )
        is_at_exit = self.is_after_test and not threading.main_thread().is_alive()
        if is_leftover or is_at_exit:
            raise SendError(
                f"the app {self._app.name!r} refuses to use its regular cluster for a thread, task "
                "or exit handler that has outlived a test; finish that work inside the test, or "
                "pass bootstrap= to App"
            )

    def on_connected(self, connection: Connection) -> None:
        """Register the app with the test's redirect, or warn that it is back on its regular
        cluster.
        """
        if self.redirect is not None:
            self.redirect.connected.add(self._app)
        if self.is_after_test and not (self.redirect or self.is_explicit):
            self.is_after_test = False
            logger.warning(
                "a test has ended, so %s uses its regular cluster at %s",
                self._app.name,
                connection.bootstrap,
            )

    @property
    def _bootstrap_servers(self) -> str | None:
        return self._app.bootstrap or self._app.config.get("bootstrap.servers")

    def _connection_to(self, redirect: Redirect | None) -> Connection:
        app = self._app
        if redirect is None:
            return Connection(app.name, app.bootstrap, app.config)
        return Connection(app.name, redirect.bootstrap, redirect.applied_to(app.config))

    def _registry_url_from_env(self) -> str:
        """Return the registry URL from the environment, or "" if it is not set.

        A test's own variables apply only if the app names that test's cluster.
        """
        test = redirects.current()
        names_test_cluster = test is not None and test.bootstrap == self._bootstrap_servers
        variables = os.environ if names_test_cluster else redirects.regular_variables()
        return variables.get(URL_VARIABLE, "")
