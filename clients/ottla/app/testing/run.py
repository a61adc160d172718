"""Lets a test send records to a running application and read the results.

A *run* is the duration of one ``with app.on(cluster)`` block. A *listener* calls a user's function,
the *handler*, for each record. A *dead letter* is a record that a listener gave up and wrote to a
separate topic.
"""

from __future__ import annotations

import asyncio
import time
import warnings
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, overload

from ottla.app.codecs import (
    Format,
    SchemaPending,
    SchemaRegistry,
    UndecodableError,
    codec_for,
    encode,
)
from ottla.app.errors import SendError
from ottla.app.expected_formats import ExpectedFormats, format_argument, receivers
from ottla.app.listener import Listener, is_topic_name
from ottla.app.outbox_types import event_annotation
from ottla.app.records import Headers, Key, Record, Sent, header_list, key_bytes
from ottla.app.sender import Sender
from ottla.app.serving.hosts import Host, Hosted
from ottla.app.testing.activity import AppActivity, by_topic
from ottla.app.testing.topics import POLL_SECONDS, Topics, receives
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import OttlaError
from ottla.dead_letters.failure import Failure, read_failure

TIMEOUT_SECONDS: Final = 10.0
_READ_TIMEOUT_SECONDS: Final = 0.1


class DifferenceWarning(UserWarning):
    """A method of `Run` has another result than the call of the app that it stands for."""


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """A dead letter that a test has read.

    The value is not decoded, since decoding may be what failed.
    """

    value: bytes | None
    key: str | None
    failure: Failure
    """The origin of the record, and the `exception`, `message` and `stacktrace`."""


class Run:
    """The object that `App.on` yields, with which a test sends records and reads results.

    The methods block, and their TimeoutError reports what the listeners did.
    """

    def __init__(
        self,
        app: Hosted,
        registry: SchemaRegistry,
        sender: Sender,
        topics: Topics,
        journal: AppActivity,
        loop: asyncio.AbstractEventLoop,
        host: Host | None = None,
    ) -> None:
        self._app = app
        self._registry = registry
        self._sender = sender
        self._topics = topics
        self._activity = journal
        self._loop = loop
        self._sent: Counter[str] = Counter()
        self._expected_formats = ExpectedFormats()
        self._host = host or Host()
        self._has_raised_exit = False
        self._has_ended = False

    def send(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> Sent:
        """Send a record as `App.send` does. Bytes stay unchanged.

        If the topic's listener needs a format and `format` is missing, this method uses the
        listener's format. It issues a DifferenceWarning whenever `App.send` would act differently.
        """
        self._check_running()
        if not is_topic_name(topic):
            raise SendError(f"{topic!r} is not a topic name: use up to 249 of a-z A-Z 0-9 . _ -")
        if format is None and value is not None and not isinstance(value, bytes):
            format = self._listener_format(topic, headers)
        data = _retry_until_schema_arrives(lambda: encode(value, topic, format, self._registry))
        pairs = header_list(headers)
        if difference := self._send_difference(data, key, partition, timestamp_ms):
            warnings.warn(f"run.send to {topic}: {difference}", DifferenceWarning, stacklevel=2)
        sent = self._sender.send(
            topic, data, key_bytes(key), pairs, partition, timestamp_ms
        ).result()
        self._sent[topic] += 1
        return sent

    @overload
    def next[T](self, topic: str, kind: type[T], *, timeout: float = ...) -> Record[T]: ...
    @overload
    def next(self, topic: str, kind: object = None, *, timeout: float = ...) -> Record[Any]: ...
    def next(
        self, topic: str, kind: object = None, *, timeout: float = TIMEOUT_SECONDS
    ) -> Record[Any]:
        """Return the next committed record that was written to `topic` during this run and test.

        The value has the type `kind`. The default is the annotation of the listener that writes or
        reads the topic. Without such a listener, an outbox event with a format has the type that
        was sent, and any other value is bytes. A tombstone has the value None.
        """
        __tracebackhide__ = True  # pytest then shows the line of the test
        declared = self._value_type(topic) if kind is None else kind
        decode = codec_for(declared or bytes, self._registry).decode
        raw = self._next(topic, timeout)
        if declared is None and (sent_type := event_annotation(topic, raw.headers)) is not None:
            decode = codec_for(sent_type, self._registry).decode
        try:
            value = (
                None
                if raw.value is None
                else _retry_until_schema_arrives(lambda: decode(raw.value))
            )
        except UndecodableError as error:
            raise UndecodableError(
                f"topic {topic}, partition {raw.partition}, offset {raw.offset}, "
                f"key {_decode_key(raw)!r:.100}, value {raw.value!r:.200}: {error}"
            ) from None
        if kind is None:
            self._warn_if_unreadable(topic, raw)
        headers = dict(raw.headers)
        return Record(
            value, _decode_key(raw), headers, topic, raw.partition, raw.offset, raw.timestamp
        )

    def dead_letter(self, topic: str, *, timeout: float = TIMEOUT_SECONDS) -> DeadLetter:
        """Return the next dead letter.

        `topic` is the topic of a listener, or its dead letter topic.
        """
        __tracebackhide__ = True
        listeners = self._app.listeners
        letter_topics = {
            listener.dead_letter_topic(name) for listener in listeners for name in listener.topics
        }
        letter_topics |= {listener.dead_letters for listener in listeners if listener.dead_letters}
        if topic.endswith(".dlt"):  # a pattern may match its source
            letter_topics |= {
                listener.dead_letter_topic(topic[:-4])
                for listener in self._listeners_of_topic(topic[:-4])
            }
        matches = letter_topics & {topic} or {
            listener.dead_letter_topic(topic) for listener in self._listeners_of_topic(topic)
        }
        if len(matches) != 1:
            raise OttlaError(
                f"name one of the dead letter topics {sorted(letter_topics)}, not {topic!r}"
            )
        raw = self._next(matches.pop(), timeout)
        return DeadLetter(raw.value, _decode_key(raw), read_failure(raw.headers))

    def wait(self, *, timeout: float = TIMEOUT_SECONDS) -> None:
        """Wait until the app is idle: each record since the run began is finished and committed.

        That includes what routes and listeners have sent. Paused listeners do not count.
        """
        __tracebackhide__ = True
        self._check_running()
        deadline = time.monotonic() + timeout
        while (reason := self._why_busy()) is not None:
            self._reraise_handler_exit()
            if time.monotonic() >= deadline:
                raise self._timeout_error(reason, timeout)
            time.sleep(POLL_SECONDS)

    def _listener_format(self, topic: str, headers: Headers | None) -> Format | None:
        """Return the format that a listener needs for the record, and warn if there is one."""
        if expected := self._expected_formats.first(self._app.listeners, topic, headers):
            handler, format = expected
            warnings.warn(
                f"run.send to {topic} uses the format of listener {handler.name}, which app.send "
                f"does not; pass {format_argument(format)} here, and wherever the topic is written",
                DifferenceWarning,
                stacklevel=3,
            )
            return format
        return None

    def _send_difference(
        self, data: bytes | None, key: Key, partition: int | None, timestamp_ms: int | None
    ) -> str | None:
        """Return what `App.send` would do differently with the record, or None."""
        config = self._app.config
        if partition is not None and (type(partition) is not int or partition < 0):
            return f"app.send refuses partition={partition!r}; pass None or a partition's number"
        if timestamp_ms is not None and (type(timestamp_ms) is not int or timestamp_ms <= 0):
            return f"app.send refuses timestamp_ms={timestamp_ms!r}; pass None or a positive int"
        if len(data or b"") > float(str(config.get("message.max.bytes", "inf"))):
            return "app.send refuses the value, which exceeds the app's message.max.bytes"
        partitioner = config.get("partitioner", self._sender._settings.get("partitioner"))
        is_placed_by_key = key is not None and partition is None
        if is_placed_by_key and partitioner != self._sender._settings.get("partitioner"):
            return (
                f"app.send uses the partitioner {partitioner}, and may choose another partition "
                "for the key; pass partition=, or send with the app"
            )
        return None

    def _warn_if_unreadable(self, topic: str, raw: ConsumerRecord) -> None:
        """Warn if a listener of the app cannot decode a record that the test has decoded."""
        for handler in receivers(self._app.listeners, topic, raw.headers, raw.value):
            decode = codec_for(handler.parameter()[0], self._registry).decode
            try:
                _retry_until_schema_arrives(partial(decode, raw.value))
            except UndecodableError as error:
                warnings.warn(
                    f"run.next returns a record of {topic} that listener {handler.name} makes a "
                    f"dead letter: {error}",
                    DifferenceWarning,
                    stacklevel=3,
                )

    def _why_busy(self) -> str | None:
        """Return why the app is not idle yet, or None if it is idle."""
        listeners = [
            listener
            for listener in self._app.listeners
            if not self._app._pauses.is_paused(listener)
        ]

        def is_read(topic: str) -> bool:
            return any(receives(listener, topic) for listener in listeners)

        ends = self._topics.ends(is_read)
        for listener in listeners:
            if not self._topics.has_finished(listener, ends):
                return f"listener {listener.name} did not finish"
        # A handler's sends reach their topics before its record's offset is committed. So if the
        # end offsets are still the same, no further work can be pending.
        return None if self._topics.ends(is_read) == ends else "records did not stop arriving"

    def _next(self, topic: str, timeout: float) -> ConsumerRecord:
        __tracebackhide__ = True
        self._check_running()
        self._topics.skip_earlier_tests()
        deadline = time.monotonic() + timeout
        while True:
            self._check_running()
            has_stopped = self._app._loop() is None
            if (record := self._topics.next(topic, _READ_TIMEOUT_SECONDS)) is not None:
                return record
            if has_stopped:
                self._reraise_handler_exit()
            if time.monotonic() >= deadline:
                raise self._timeout_error(f"no record arrived in {topic}", timeout)

    def _reraise_handler_exit(self) -> None:
        """Raise the SystemExit of a handler, once, after the app has stopped."""
        __tracebackhide__ = True
        if self._host.exit is not None and not self._has_raised_exit and not self._app._loop():
            self._has_raised_exit = True
            raise self._host.exit

    def _timeout_error(self, event: str, timeout: float) -> TimeoutError:
        lines = [
            f"{event} within {timeout:g} s",
            f"the test sent {by_topic(self._sent)}",
            *self._activity.lines(self._app.listeners, self._loop),
            *(f"not healthy: {problem}" for problem in self._app.problems()),
        ]
        error = TimeoutError("\n  ".join(lines))
        error.__cause__ = self._activity.last_error
        return error

    def _listeners_of_topic(self, topic: str) -> list[Listener]:
        return [listener for listener in self._app.listeners if listener.reads(topic)]

    def _value_type(self, topic: str) -> Any:
        """Return the type that the topic's writers or else its readers declare, or None."""
        writers = [
            [handler.answer_annotation() for handler in listener.handlers if handler.to == topic]
            for listener in self._app.listeners
        ]
        readers = [
            [handler.parameter()[0] for handler in listener.handlers]
            for listener in self._listeners_of_topic(topic)
        ]
        for kinds in (*writers, *readers):
            if declared_types := [kind for kind in kinds if kind not in (Any, None, type(None))]:
                if any(kind != declared_types[0] for kind in declared_types):
                    raise OttlaError(
                        f"the topic {topic} has several types; name one, as in "
                        f"run.next({topic!r}, dict)"
                    )
                return declared_types[0]
        return None

    def _end(self) -> None:
        self._has_ended = True

    def _check_running(self) -> None:
        if self._has_ended:
            raise OttlaError("the app has stopped; use the run inside 'with app.on(cluster)'")


def _decode_key(record: ConsumerRecord) -> str | None:
    return None if record.key is None else record.key.decode("utf-8", "surrogateescape")


def _retry_until_schema_arrives[T](convert: Callable[[], T]) -> T:
    deadline = time.monotonic() + 3 * TIMEOUT_SECONDS  # a broker may have to load its registry
    while True:
        try:
            return convert()
        except SchemaPending as pending:
            if time.monotonic() >= deadline:
                raise TimeoutError(str(pending)) from None
            pending.wait_sync()
