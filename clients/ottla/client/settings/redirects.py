"""Tracks the test clusters that temporarily replace the regular cluster of this process.

A test can point the user's apps (`ottla.app.App`) at a test cluster for the length of a `with`
block. Each such replacement is a *redirect*. If several are active, the latest one applies. A
*follower* is an app that is notified when the redirect changes; it has nothing to do with
replication.

`ottla.testing.redirection` adds the redirects. The state is here so that `ottla.testing` and
`ottla.app` need not import each other.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

_CLUSTER_ACCESS_PREFIXES: Final = (
    "bootstrap.",
    "metadata.broker.",
    "security.",
    "sasl.",
    "ssl.",
    "oauth_cb",
)


@dataclass(frozen=True, slots=True, eq=False)
class Redirect:
    """The test cluster that applies during one block of a test."""

    bootstrap: str
    access: Mapping[str, str]
    """The address and the identity, as settings of librdkafka."""
    variables: Mapping[str, str | None]
    """The address and the identity, as variables for child processes. None removes a variable."""
    start_offsets: Callable[[], Mapping[str, Sequence[int]]]
    """Returns the result of the test cluster's `Cluster.start_offsets`. The call may block."""
    connected: set[object] = field(default_factory=set)
    """The apps that are connected to the test cluster.

    These references keep the apps from being garbage-collected before the end of the block
    disconnects them.
    """

    def applied_to(self, config: Mapping[str, Any]) -> dict[str, Any]:
        """Return an app's settings of librdkafka, with the address and the identity replaced."""
        other_settings = {
            name: value
            for name, value in config.items()
            if not name.startswith(_CLUSTER_ACCESS_PREFIXES)
        }
        # Always set a protocol. Without one, the app would use the user from environment variables.
        return {**other_settings, "security.protocol": "PLAINTEXT", **self.access}


class Follower(Protocol):
    """An app that switches its cluster when a test begins or ends."""

    def _follow_redirect(self) -> None:
        """Use `current()` from now on. Any thread may call this, and it may block."""


leftovers: Final[weakref.WeakSet[object]] = weakref.WeakSet()
"""The threads and tasks that began during a redirect, and have outlived it."""
_lock: Final = threading.Lock()
_active_redirects: Final[list[Redirect]] = []
_original_environment: Final[dict[str, str | None]] = {}
"""The values that the variables had before any redirect applied."""
_apps_following_redirects: Final[weakref.WeakValueDictionary[int, Follower]] = (
    weakref.WeakValueDictionary()
)


def current() -> Redirect | None:
    """Return the redirect that applies, or None if no test has redirected this process."""
    return next(reversed(_active_redirects), None)


def regular_variables() -> dict[str, str]:
    """Return the environment variables as they would be without a test's redirect.

    Apps with an address of their own use these.
    """
    variables: dict[str, str | None] = dict(os.environ)
    if (redirect := current()) is not None:
        for name, value in redirect.variables.items():
            if variables.get(name) == value:
                variables[name] = _original_environment.get(name)
    return {name: value for name, value in variables.items() if value is not None}


def watch(follower: Follower) -> None:
    """Register an app, so that it is notified whenever the current redirect changes."""
    _apps_following_redirects[id(follower)] = follower


def add(redirect: Redirect) -> None:
    """Apply a redirect. The caller must `remove` it later, even if a follower raises here."""
    _update_redirects(lambda: _active_redirects.append(redirect))


def remove(redirect: Redirect) -> None:
    """End a redirect. Blocks on different threads can end in any order."""
    _update_redirects(lambda: _active_redirects.remove(redirect))


def _update_redirects(edit: Callable[[], object]) -> None:
    """Call `edit` to change the list.

    If another redirect then applies, set its variables and notify the apps.
    """
    with _lock:
        before = current()
        edit()
        if (after := current()) is before:
            return
        if after is not None and before is None:
            _original_environment.update({name: os.environ.get(name) for name in after.variables})
        _set_environment_variables(_original_environment if after is None else after.variables)
    _notify_apps_of_redirect()


def _set_environment_variables(variables: Mapping[str, str | None]) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


def _notify_apps_of_redirect() -> None:
    with ExitStack() as calls:  # One follower's error must not keep the others from being notified.
        for reference in _apps_following_redirects.valuerefs():
            if (follower := reference()) is not None:
                calls.callback(follower._follow_redirect)
