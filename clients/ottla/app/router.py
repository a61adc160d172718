"""Declares listeners. An app is a router that can also run them.

A *listener* consumes topics and calls a user's function, the *handler*, for each record. Routers
group listeners and nest as in FastAPI. Handlers with the same group and the same topics are merged
into one listener (dispatch.py).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from types import EllipsisType
from typing import Any, Literal

from ottla.app import signatures
from ottla.app.codecs import check_annotation
from ottla.app.dependencies import Function, checked_dependencies
from ottla.app.dispatch import Dispatch, merged
from ottla.app.listener import DEFAULT_RETRY, Listener
from ottla.app.retries import Errors, checked_delays
from ottla.core.errors import ConfigError


class Router:
    """The listeners of one module, for `App.include_router`.

    - `name`: the group of its listeners. Default: that of the app.
    - `dependencies`: they run for each call of its listeners, as in ``[Depends(check)]``.
    """

    def __init__(self, name: str = "", *, dependencies: Sequence[Any] = ()) -> None:
        self.name = name
        self.listeners: list[Listener] = []
        self.dependencies = checked_dependencies(dependencies)
        self.middlewares: list[Function] = []
        self.dependency_overrides: dict[Function, Function] = {}
        """Replaces dependencies, as in a test: ``app.dependency_overrides[get_db] = fake_db``."""
        self._declared: list[Listener] = []
        """One listener for each handler, with the options that were declared for that handler."""
        self._parents: list[Router] = []

    def include_router(self, router: Router, *, dependencies: Sequence[Any] = ()) -> None:
        """Add the listeners of a router, including those that the router declares later."""
        if not _is_router(router) or router._contains(self):
            raise ConfigError("include_router needs another Router of ottla.app")
        if dependencies:
            wrapper_router = Router(dependencies=dependencies)
            wrapper_router.include_router(router)
            router = wrapper_router
        for listener in router._declared:
            self._declare(listener)
        router._parents.append(self)

    def middleware[Handler: Callable[..., Any]](self, function: Handler) -> Handler:
        """Run ``async def around(record, call_next)`` around each call.

        The middleware that is added first is the outermost. A middleware returns ``await
        call_next(record)``, which is the handler's answer. For a listener with `batch`, `record` is
        a list.
        """
        self._check_stopped("add middleware")
        if not _is_valid_middleware(function):
            raise ConfigError(
                "write @app.middleware, without arguments, above 'async def around(record, "
                "call_next)'; for blocking code around a call, use a dependency that yields"
            )
        self.middlewares.append(function)
        return function

    def listener[Handler: Callable[..., Any]](
        self,
        topic: str | re.Pattern[str],
        *more_topics: str | re.Pattern[str],
        to: str | None = None,
        workers: int = 1,
        retry: Iterable[float | EllipsisType] = DEFAULT_RETRY,
        dead_letters: str | None = None,
        batch: int | None = None,
        exactly_once: bool = False,
        queue: bool = False,
        group: str | None = None,
        retry_on: Errors = BaseException,
        give_up_on: Errors = (),
        pause_on_outage: bool = True,
        outage_on: Errors | None = None,
        timeout: float | None = None,
        rate: float | None = None,
        order: Literal["key", "partition"] = "key",
        batch_wait: float = 0.0,
        when: Mapping[str, str | bytes] | None = None,
        ignore_unknown: bool = False,
        dependencies: Sequence[Any] = (),
    ) -> Callable[[Handler], Handler]:
        """Call the decorated function for each record, at least once and in order per key.

        The annotation of its parameter chooses the decoding. A plain `def` runs on a thread.

        - `to`: the topic for what the function returns, unless that is None. The key is kept.
        - `workers`: how many calls may run at once, for different keys.
        - `retry`: the seconds before each further attempt, if the function raises an exception.
        - `dead_letters`: the topic for records whose last attempt failed. Default: `TOPIC.dlt`.
        - `batch`: pass lists of up to this many records of one partition.
        - `exactly_once`: write the answer, the function's sends and the offset in one transaction.
        - `queue`: read as a member of a share group, without an order.
        - `group`: default: the name of the app.
        - `retry_on`, `give_up_on`: the exception classes that are retried, and those that are not.
        - `pause_on_outage`: after a connection error, pause until a single trial call succeeds.
        - `outage_on`: further exception classes that mean an outage. By default, any error that is
          not a data error can mean an outage while no call succeeds.
        - `timeout`: the seconds after which an attempt fails with a TimeoutError.
        - `rate`: the most records a second, in this process.
        - `order`: "partition" also keeps the order between different keys of a partition.
        - `batch_wait`: the seconds that a batch may wait for more records.
        - `when`: receive only the records with these headers. Other handlers can share the topic.
        - `ignore_unknown`: skip records that no handler accepts. Default: they are dead letters.
        - `dependencies`: they run for each call, as in ``[Depends(check)]``.
        """
        if not all(isinstance(name, str | re.Pattern) for name in (topic, *more_topics)):
            raise ConfigError(
                'a listener needs topics, one in each argument: @app.listener("orders", "refunds")'
            )
        if outage_on and not pause_on_outage:
            raise ConfigError("outage_on has no effect with pause_on_outage=False; remove one")
        topics = dict.fromkeys((topic, *more_topics))
        delays = checked_delays(retry)

        def register(function: Handler) -> Handler:
            self._declare(
                Listener(
                    function,
                    tuple(name for name in topics if not isinstance(name, re.Pattern)),
                    group or "",
                    to=to,
                    workers=workers,
                    retry=delays,
                    dead_letters=dead_letters,
                    batch=batch,
                    exactly_once=exactly_once,
                    queue=queue,
                    patterns=tuple(
                        pattern for pattern in topics if isinstance(pattern, re.Pattern)
                    ),
                    retry_on=_to_exception_tuple(retry_on),
                    give_up_on=_to_exception_tuple(give_up_on),
                    pause_on_outage=pause_on_outage,
                    outage_on=_to_exception_tuple(outage_on),
                    timeout=timeout,
                    rate=rate,
                    order=order,
                    batch_wait=batch_wait,
                    when=when,
                    ignore_unknown=ignore_unknown,
                    dependencies=checked_dependencies(dependencies),
                )
            )
            return function

        return register

    def _declare(self, listener: Listener) -> None:
        """Add a handler here and in all parent routers, merging it with a listener of the same
        topics.
        """
        scopes = (self, *listener.scopes)
        listener = replace(listener, group=listener.group or self.name, scopes=scopes)
        _check_handler_annotations(listener)
        peer = next(
            (other for other in self.listeners if _have_same_subscription(other, listener)), None
        )
        self._add(listener if peer is None else merged(peer, listener))
        self._declared.append(listener)
        for parent in self._parents:
            parent._declare(listener)

    def _add(self, listener: Listener) -> None:
        """Add a listener. A listener that has gained a handler replaces its earlier version."""
        other_listeners = [
            other for other in self.listeners if not _have_same_subscription(other, listener)
        ]
        for other in other_listeners:
            if other.group != listener.group:
                continue
            if shared_topics := _shared_topics(other, listener):
                fault = f"would each receive only a part of the topic {min(shared_topics)}"
            elif other.queue != listener.queue:
                fault = "cannot be in one group, since only one of them is a queue"
            else:
                continue
            raise ConfigError(
                f"the listeners {other.name} and {listener.name} {fault}; pass group= to one"
            )
        self.listeners[:] = [*other_listeners, listener]

    def _contains(self, router: Router) -> bool:
        """Return whether `router` is this router, or is included in it at any depth."""
        return router is self or any(map(self._contains, router._parents))

    def _check_stopped(self, action: str) -> None:
        """Raise OttlaError if an app that includes this router is running."""
        for parent in self._parents:
            parent._check_stopped(action)


def _is_router(value: object) -> bool:
    return isinstance(value, Router)


def _have_same_subscription(first: Listener, second: Listener) -> bool:
    first_topics, second_topics = (
        {*listener.topics, *listener.patterns} for listener in (first, second)
    )
    return first.group == second.group and first_topics == second_topics


def _shared_topics(first: Listener, second: Listener) -> set[str]:
    """Return the topics and patterns that both listeners read.

    An overlap between two different patterns is not detected.
    """
    names = {
        name for name in (*first.topics, *second.topics) if first.reads(name) and second.reads(name)
    }
    return names | {pattern.pattern for pattern in first.patterns if pattern in second.patterns}


def _to_exception_tuple(errors: Any) -> Any:
    return tuple(errors) if isinstance(errors, list | set | frozenset) else errors


def _is_valid_middleware(function: Any) -> bool:
    try:
        signatures.signature(function).bind(None, None)
    except TypeError:
        return False
    return signatures.is_async(function) and not signatures.yields(function)


def _check_handler_annotations(listener: Listener) -> None:
    try:
        check_annotation(listener.parameter()[0])
        check_annotation(listener.answer(), is_written=True)
        listener.check_parameters()
        if listener.when is not None:
            # The object is created only for the checks in its constructor.
            Dispatch(listener.handlers)
    except signatures.UnresolvedError:
        pass  # the module may define the name further down, and the start checks it again
    except ConfigError as error:
        # An undefined name inside a type is also checked again at the start.
        if not isinstance(error.__cause__, NameError):
            raise ConfigError(f"listener {listener.name}: {error}") from None
