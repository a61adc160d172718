"""A listener as the user declared it: the handler, its checked options, and its parameter.

The *handler* is the user's function, which is called for each record. Its return value, the
*answer*, is written to the topic `to`. A record that is given up becomes a *dead letter* in a
separate topic. A listener with `queue` reads through a share group (KIP-932) instead of a consumer
group.
"""

from __future__ import annotations

import inspect
import math
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from types import UnionType
from typing import Annotated, Any, Final, Literal, Union, get_args, get_origin

from ottla.app import signatures
from ottla.app.dependencies import Dependency, Function, Needs, Scope, all_needs, handler_needs
from ottla.app.records import Answer
from ottla.app.retries import Errors
from ottla.core.errors import ConfigError

DEFAULT_RETRY: Final = (1.0, 10.0, 60.0)
WORKERS_MAX: Final = 1_000
BATCH_MAX: Final = 2_000
"""The largest `batch`.

The metadata of an offset commit must be able to list the offsets of a whole batch
(engine/bookmark.py).
"""
_TOPIC: Final = re.compile(r"[A-Za-z0-9._-]{1,249}")


@dataclass(frozen=True, slots=True, eq=False)
class Listener:
    """A handler with its options, which `App.listener` describes.

    The constructor raises ConfigError if an option is wrong.
    """

    function: Callable[..., Any]
    topics: tuple[str, ...]
    group: str
    to: str | None = None
    workers: int = 1
    retry: tuple[float, ...] = DEFAULT_RETRY
    dead_letters: str | None = None
    batch: int | None = None
    exactly_once: bool = False
    queue: bool = False
    patterns: tuple[re.Pattern[str], ...] = ()
    retry_on: Errors = BaseException
    give_up_on: Errors = ()
    pause_on_outage: bool = True
    outage_on: Errors | None = None
    timeout: float | None = None
    rate: float | None = None
    order: Literal["key", "partition"] = "key"
    batch_wait: float = 0.0
    when: Mapping[str, str | bytes] | None = None
    ignore_unknown: bool = False
    dependencies: tuple[Dependency, ...] = ()
    scopes: tuple[Scope, ...] = ()
    """The app, followed by the nested routers down to the router that declared the listener."""
    others: tuple[Listener, ...] = ()
    """Further handlers of the same topics. Each record goes to one handler."""
    warns_of_outage: bool = False
    """Whether `pause_on_outage` is off only because a test runs the listener.

    The test then warns about errors that would pause the listener in production.
    """

    def __post_init__(self) -> None:
        if (fault := self._option_error()) is not None:
            raise ConfigError(f"listener {self.name}: {fault}")

    @property
    def name(self) -> str:
        return signatures.name_of(self.function)

    @property
    def handlers(self) -> tuple[Listener, ...]:
        """All handlers of the listener.

        Each has its own function, `to`, `when`, `timeout`, `outage_on` and dependencies.
        """
        return (self, *self.others)

    @property
    def dispatches(self) -> bool:
        """Whether each record must be matched to a handler, since the first may not accept it."""
        return bool(self.others) or self.when is not None or self.ignore_unknown

    @property
    def is_async(self) -> bool:
        """Whether the event loop runs the listener's calls.

        A plain function runs on a thread in any case.
        """
        return any(
            signatures.is_async(handler.function)
            or handler.timeout is not None
            or handler.middlewares()
            or any(needs.is_async for needs in handler.dependency_needs())
            for handler in self.handlers
        )

    def reads(self, topic: str) -> bool:
        """Return whether the listener reads this topic.

        A pattern must match the whole name. Patterns never match internal topics, dead letter
        topics or the topics of the listener's own answers.
        """
        is_excluded = (
            topic.startswith("__")
            or topic.endswith(".dlt")
            or any(topic in (handler.to, handler.dead_letters) for handler in self.handlers)
        )
        return topic in self.topics or (
            not is_excluded and any(pattern.fullmatch(topic) for pattern in self.patterns)
        )

    def dead_letter_topic(self, topic: str) -> str:
        """Return the topic that receives the dead letters of `topic`."""
        return self.dead_letters or f"{topic}.dlt"

    def needs(self) -> Needs:
        """Return what the parameters of the handler require. Raises ConfigError."""
        return handler_needs(self.function)

    def middlewares(self) -> list[Function]:
        """Return the middleware functions of all scopes, outermost first."""
        return [middleware for scope in self.scopes for middleware in scope.middlewares]

    def all_dependencies(self) -> list[Dependency]:
        """Return the dependencies from the option `dependencies` at all levels.

        Their results are not passed to the handler.
        """
        return [
            *(dependency for scope in self.scopes for dependency in scope.dependencies),
            *self.dependencies,
        ]

    def dependency_needs(self) -> list[Needs]:
        """Return the `Needs` of every dependency that a call uses. Raises ConfigError."""
        dependencies = [*self.all_dependencies(), *self.needs().dependencies.values()]
        return list(all_needs(dependencies, self.scopes))

    def check_parameters(self) -> None:
        """Raise ConfigError if Ottla cannot fill a parameter of a handler, dependency or
        middleware.
        """
        # Pairs of a parameter's name and whether it is annotated as a list of records.
        record_parameters = [
            parameter
            for needs in (self.needs(), *self.dependency_needs())
            for parameter in needs.records.items()
        ]
        for middleware in self.middlewares():
            first = next(iter(signatures.signature(middleware).parameters.values()))
            with suppress(signatures.UnresolvedError):
                if signatures.is_record(signatures.resolved(middleware, first.annotation)):
                    record_parameters.append((first.name, False))
        for name, is_list in record_parameters:
            if is_list != (self.batch is not None):
                raise ConfigError(
                    f"'{name}' receives one Record, since the listener has no batch="
                    if is_list
                    else f"with batch=, middleware and dependencies receive a list; annotate "
                    f"'{name}' as list[Record], or move it to a Router without batch listeners"
                )

    def parameter(self) -> tuple[Any, bool]:
        """Return the annotation of one value, and whether the handler expects a `Record`."""
        value = self.needs().value
        if value is None or value.annotation is value.empty:
            return bytes, False
        annotation = signatures.resolved(self.function, value.annotation)
        if self.batch is not None and (annotation := signatures.item_of(annotation)) is None:
            raise ConfigError(f"with batch=, annotate '{value.name}' as a list")
        if signatures.is_record(annotation):
            return (get_args(annotation) or (bytes,))[0], True
        return annotation, False

    def answer(self) -> Any:
        """Return the annotation of one answer if the annotation names a format.

        Otherwise return Any, so that the value decides the encoding.
        """
        annotation = self.answer_annotation()
        return annotation if _is_annotated(annotation) else Any

    def answer_annotation(self) -> Any:
        """Return the annotation of one answer, or Any if there is no annotation."""
        annotation = signatures.signature(self.function).return_annotation
        if self.to is None or annotation is inspect.Signature.empty:
            return Any
        annotation = signatures.resolved(self.function, annotation)
        if self.batch is not None:
            annotation = _unwrap_annotation(annotation, (list, Sequence))
        return _unwrap_annotation(annotation, (Answer,))

    def _option_error(self) -> str | None:
        """Return what is wrong with the options, or None."""
        return self._topic_error() or self._option_value_error() or self._option_conflict_error()

    def _topic_error(self) -> str | None:
        if not isinstance(self.dead_letters, str | None):
            return (
                f"dead_letters is the name of a topic, not {self.dead_letters!r}. To drop a "
                "record, catch the error in the handler; to keep trying, pass retry=[1, 10, ...]"
            )
        dead_letter_topics = [self.dead_letter_topic(topic) for topic in self.topics]
        output_topics = [
            topic for topic in (self.to, self.dead_letters or None) if topic is not None
        ]
        for topic in (*self.topics, *dead_letter_topics, *output_topics):
            if not is_topic_name(topic):
                advice = "use up to 249 of a-z A-Z 0-9 . _ -"
                if topic in self.topics and set(str(topic)) & set("*^"):
                    advice += ", or pass a pattern as re.compile(…)"
                return f"{topic!r} is not a topic name: {advice}"
        if not all(isinstance(pattern.pattern, str) for pattern in self.patterns):
            return "compile a pattern from a str, not from bytes"
        if self.dead_letters in self.topics:
            return "it would read its own dead letters; choose another topic for dead_letters"
        return None

    def _option_value_error(self) -> str | None:
        if not callable(self.function):
            return "a handler is a function"
        if inspect.isgeneratorfunction(self.function) or inspect.isasyncgenfunction(self.function):
            return "a handler cannot yield; return the answer, or call app.send"
        exception_classes = "an exception class, or a tuple of them"
        # For each option: whether its value is valid, and a description of the valid values.
        rules = {
            "group": (isinstance(self.group, str), "a str"),
            "workers": (
                _is_positive_int_up_to(self.workers, WORKERS_MAX),
                f"between 1 and {WORKERS_MAX}",
            ),
            "batch": (
                self.batch is None or _is_positive_int_up_to(self.batch, BATCH_MAX),
                f"between 1 and {BATCH_MAX}",
            ),
            "retry_on": (_are_exception_classes(self.retry_on), exception_classes),
            "give_up_on": (_are_exception_classes(self.give_up_on), exception_classes),
            "outage_on": (
                self.outage_on is None or _are_exception_classes(self.outage_on),
                exception_classes,
            ),
            "pause_on_outage": (isinstance(self.pause_on_outage, bool), "True or False"),
            "ignore_unknown": (isinstance(self.ignore_unknown, bool), "True or False"),
            "timeout": (self.timeout is None or _is_positive(self.timeout), "seconds above 0"),
            "rate": (self.rate is None or _is_positive(self.rate), "records a second, above 0"),
            "order": (self.order in ("key", "partition"), "'key' or 'partition'"),
            "batch_wait": (self.batch_wait == 0 or _is_positive(self.batch_wait), "seconds"),
            "when": (_are_headers(self.when), 'headers with values, as in {"type": "created"}'),
        }
        for name, (is_valid, expectation) in rules.items():
            if not is_valid:
                return f"{name} must be {expectation}, not {getattr(self, name)!r}"
        return None

    def _option_conflict_error(self) -> str | None:
        if self.batch_wait and self.batch is None:
            return "batch_wait is the time to fill a batch; pass batch= too"
        if not self.queue:
            return None
        if self.exactly_once:
            return "share groups have no transactions; choose either exactly_once or queue"
        if self.patterns:
            return "share groups have no patterns; name the topics of a queue"
        if self.order == "partition":
            return "a queue has no order; choose either order or queue"
        if self.batch_wait:
            return "a queue cannot fetch while it holds records; choose either batch_wait or queue"
        return None


def consumed_dead_letter_topics(listeners: Sequence[Listener]) -> dict[str, str]:
    """Return the topics that one listener names as `dead_letters`, and another one reads.

    The value is a topic whose letters it receives.
    """
    consumed = {topic for listener in listeners for topic in listener.topics}
    return {
        listener.dead_letters: next(iter(listener.topics), listener.dead_letters)
        for listener in listeners
        if listener.dead_letters is not None and listener.dead_letters in consumed
    }


def is_topic_name(name: object) -> bool:
    """Return whether Kafka allows this topic name."""
    return isinstance(name, str) and name not in (".", "..") and bool(_TOPIC.fullmatch(name))


def _unwrap_annotation(annotation: Any, wrappers: tuple[type, ...]) -> Any:
    """Return the annotation with each Wrapper[T] replaced by T."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin in (Union, UnionType):
        return Union[tuple(_unwrap_annotation(member, wrappers) for member in arguments)]  # noqa: UP007
    return arguments[0] if origin in wrappers and arguments else annotation


def _is_annotated(annotation: Any) -> bool:
    origin = get_origin(annotation)
    if origin in (Union, UnionType):
        return any(map(_is_annotated, get_args(annotation)))
    return origin is Annotated or hasattr(annotation, "__value__")  # a `type` alias


def _is_positive_int_up_to(value: object, maximum: int) -> bool:
    return type(value) is int and 1 <= value <= maximum


def _is_positive(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and 0 < value < math.inf


def _are_exception_classes(value: object) -> bool:
    kinds = value if isinstance(value, tuple) else (value,)
    return all(isinstance(kind, type) and issubclass(kind, BaseException) for kind in kinds)


def _are_headers(value: object) -> bool:
    return value is None or (
        isinstance(value, Mapping)
        and all(isinstance(name, str) and isinstance(value[name], str | bytes) for name in value)
    )
