"""Tracks which listeners the program has paused.

A *listener* calls a user's function, the *handler*, for each record. Its `Admission` is the object
that allows or blocks new calls. Each start of the app creates new admissions, so the pauses are
stored here, and last through a stop and the next start.
"""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from ottla.app.admission import Admission
from ottla.app.listener import Listener
from ottla.app.observer import Observer
from ottla.core.errors import ConfigError


class Pauses:
    """The pauses of an app's listeners. Any thread or signal handler may use this object."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self._are_all_paused = False
        # Whether single listeners are paused. These entries take precedence over `_are_all_paused`.
        self._overrides: dict[Hashable, bool] = {}
        self._admissions: dict[Listener, Admission] = {}

    def set(self, listeners: Sequence[Listener] | None, is_paused: bool) -> None:
        """Pause or resume these listeners.

        If `listeners` is None, this applies to all listeners, including those that are declared
        later.
        """
        with self.lock:
            if listeners is None:
                self._are_all_paused, self._overrides = is_paused, {}
            else:
                self._overrides.update(dict.fromkeys(map(_listener_key, listeners), is_paused))
            self._apply(listeners)

    def is_paused(self, listener: Listener) -> bool:
        return self._overrides.get(_listener_key(listener), self._are_all_paused)

    def admit(
        self, listeners: Sequence[Listener], observers: Sequence[Observer]
    ) -> dict[Listener, Admission]:
        """Create the admissions for one start of the app, and apply the pauses to them."""
        with self.lock:
            self._admissions = {listener: Admission(listener, observers) for listener in listeners}
            self._apply()
            return self._admissions

    @contextmanager
    def restoring(self) -> Iterator[None]:
        """Undo the changes of the block at its end."""
        before = self._are_all_paused, dict(self._overrides)
        try:
            yield
        finally:
            with self.lock:
                self._are_all_paused, self._overrides = before
                self._apply()

    def _apply(self, chosen: Sequence[Listener] | None = None) -> None:
        """Apply the pauses to the `chosen` listeners, or to all listeners by default.

        The other listeners must be skipped, since `Admission.resume` would also close their circuit
        breakers.
        """
        for listener, admission in self._admissions.items():
            if chosen is not None and listener not in chosen:
                continue
            if self.is_paused(listener):
                admission.pause()
            else:
                admission.resume()


def listeners_of(
    handlers: Sequence[Callable[..., Any] | str], listeners: Sequence[Listener]
) -> list[Listener] | None:
    """Return the listeners of these handlers.

    Returns None, which means all listeners, if `handlers` is empty. Raises ConfigError if a handler
    is unknown.
    """
    selected: list[Listener] = []
    for handler in handlers:
        if not (matches := [listener for listener in listeners if _has_handler(listener, handler)]):
            names = sorted(
                {declared.name for listener in listeners for declared in listener.handlers}
            )
            name = getattr(handler, "__name__", handler)
            raise ConfigError(
                f"the app has no listener {name!r}; pass a handler or its name "
                f"({', '.join(names) or 'there is none yet'}), or nothing for all listeners"
            )
        selected += matches
    return selected or None


def _has_handler(listener: Listener, handler: Callable[..., Any] | str) -> bool:
    if isinstance(handler, str):
        return handler in [declared.name for declared in listener.handlers]
    return inspect.unwrap(handler) in [
        inspect.unwrap(declared.function) for declared in listener.handlers
    ]


def _listener_key(listener: Listener) -> Hashable:
    """Return a key that also matches copies of the listener, since a test runs such copies."""
    return listener.group, listener.topics, listener.patterns
