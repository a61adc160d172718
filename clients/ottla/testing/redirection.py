"""Keeps the apps and the child processes of a test away from the developer's own cluster.

An `ottla.App` without an address in its code normally connects to the cluster that the developer
has configured. During a test, such apps are *redirected*: they connect to the test cluster instead.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from ottla.client.settings import redirects
from ottla.client.settings.cluster_settings import CLIENT_FILE, KEYS, read_client_file
from ottla.client.settings.redirects import Redirect
from ottla.core.errors import OttlaError
lazy from ottla.testing.cluster import Cluster

_REGISTRY_VARIABLE: Final = "OTTLA_SCHEMA_REGISTRY"


@contextmanager
def redirect_apps(cluster: Cluster) -> Iterator[Redirect]:
    """Make each `App` without an address in its code use `cluster` during the block, on any thread.

    Child processes inherit the cluster through `OTTLA_BOOTSTRAP` and its sibling variables. Blocks
    can be nested, and the innermost applies. Raises OttlaError if an app is already connected to
    another cluster and cannot be moved to this one.
    """
    redirect = Redirect(
        bootstrap=cluster.bootstrap,
        access=cluster.client_config,
        variables=_environment_variables(cluster),
        start_offsets=lambda: cluster.start_offsets,
    )
    threads = set(threading.enumerate())
    try:
        redirects.add(redirect)
        yield redirect
    finally:
        # Remember the threads that began during the block and still run.
        redirects.leftovers.update(set(threading.enumerate()) - threads)
        redirects.remove(redirect)


@contextmanager
def redirect_apps_nowhere(bootstrap: str) -> Iterator[None]:
    """Redirect apps as `redirect_apps` does, but to an address on which nothing listens."""
    unset = dict.fromkeys(f"OTTLA_{key.upper()}" for key in KEYS)
    variables = {**unset, "OTTLA_BOOTSTRAP": bootstrap}
    if _REGISTRY_VARIABLE in os.environ:
        variables[_REGISTRY_VARIABLE] = f"http://{bootstrap}"
    redirect = Redirect(bootstrap, {"bootstrap.servers": bootstrap}, variables, start_offsets=dict)
    try:
        redirects.add(redirect)
        yield
    finally:
        redirects.remove(redirect)


def _environment_variables(cluster: Cluster) -> dict[str, str | None]:
    login = read_client_file(cluster.directory.absolute() / CLIENT_FILE)
    settings = {**login, "bootstrap": cluster.bootstrap}
    variables = {
        f"OTTLA_{key.upper()}": str(settings[key]) if key in settings else None for key in KEYS
    }
    variables[_REGISTRY_VARIABLE] = None
    # A program may require the variable, so set it if the developer has set it. Leave it unset for
    # a secure cluster, because an app sends its login to the registry only if the variable is
    # unset.
    if _REGISTRY_VARIABLE in os.environ and not login:
        with suppress(OttlaError):
            variables[_REGISTRY_VARIABLE] = cluster.schema_registry_url
    return variables
