"""The interfaces through which metrics, traces and tests observe an app.

A *listener* calls a user's function, the *handler*, for each record. An *answer* is a record that a
handler returns, and a *dead letter* is the copy of a record that was given up. An *outage* is a
failure of a service that the handler uses, during which the listener pauses.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from confluent_kafka import Message

from ottla.app.listener import Listener
from ottla.app.records import HeaderList


class Observer:
    """Receives counts. Any thread may call a method, which must neither block nor raise."""

    def handled(self, listener: Listener, records: int, seconds: float) -> None:
        """Report that the handler succeeded for `records` records, in `seconds` altogether."""

    def failed(self, listener: Listener, error: BaseException, will_retry: bool) -> None:
        """Report that one attempt at one record failed."""

    def dead_lettered(self, listener: Listener, records: int) -> None:
        """Report that the cluster acknowledged dead letters."""

    def sent(self, topic: str, records: int) -> None:
        """Report that the cluster acknowledged answers, or records of `App.send`."""


class PauseObserver(Observer):
    """An observer with which a test learns of errors that would pause a listener in production."""

    def would_pause(self, handler: Listener, error: BaseException) -> None:
        """Report an error that would have begun an outage outside the test."""


class Tracer(Protocol):
    """Creates tracing spans around calls and sends.

    A tracer costs time for each record, unlike an observer.
    """

    def handling(
        self, listener: Listener, messages: Sequence[Message], attempt: int
    ) -> AbstractContextManager[object]:
        """Return a context manager that surrounds one call, in the handler's task or thread."""

    def sending(self, topic: str, headers: HeaderList) -> AbstractContextManager[object]:
        """Return a context manager that surrounds a send or the encoding of an answer.

        Entering the context manager may add to `headers`.
        """
