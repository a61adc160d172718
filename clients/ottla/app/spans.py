"""Spans of OpenTelemetry, named by its conventions for messaging and for Kafka.

The context travels in headers, in the format of the program's propagator (default: `traceparent`).
The span of one record is a child of the sender's span. The span of a batch links to its senders.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from opentelemetry import context, propagate, trace
lazy from confluent_kafka import Message

from ottla import __version__
from ottla.app.codecs import UndecodableError
from ottla.app.error_texts import describe_error, error_message, format_traceback
from ottla.app.errors import logs_content
from ottla.app.records import headers_of
lazy from ottla.app.listener import Listener
lazy from ottla.app.records import HeaderList

_LINKS_MAX: Final = 128  # the SDK's default limit
_KEY_BYTES_MAX: Final = 256


class Spans:
    """The `Tracer` of the application with the name `app`."""

    def __init__(self, app: str) -> None:
        self._app = app
        self._tracer = trace.get_tracer("ottla.app", __version__)

    @contextmanager
    def handling(
        self, listener: Listener, messages: Sequence[Message], attempt: int
    ) -> Iterator[None]:
        attributes: dict[str, str | int] = {
            "messaging.consumer.group.name": listener.group,
            "ottla.listener": listener.name,
            "ottla.attempt": attempt,
        }
        sender_contexts = [
            _extract_trace_context(listener, message) for message in messages[:_LINKS_MAX]
        ]
        sender_spans = [
            trace.get_current_span(origin).get_span_context() for origin in sender_contexts
        ]
        links = [trace.Link(sender) for sender in sender_spans if sender.is_valid]
        if listener.batch is None:
            attributes |= _record_attributes(messages[0])
        else:
            attributes["messaging.batch.message_count"] = len(messages)
        topics = {message.topic() for message in messages}
        topic = topics.pop() if len(topics) == 1 else None
        # Attaching the context passes its baggage on too.
        token = context.attach(sender_contexts[0] if listener.batch is None else context.Context())
        try:
            with self._span("process", trace.SpanKind.CONSUMER, topic, attributes, links, listener):
                yield
        finally:
            context.detach(token)

    @contextmanager
    def sending(self, topic: str, headers: HeaderList) -> Iterator[None]:
        with self._span("send", trace.SpanKind.PRODUCER, topic, {}):
            carrier: dict[str, str] = {}
            propagate.inject(carrier)
            # A handler may forward the headers of its record, which contain an older trace context.
            # Replace those headers.
            headers[:] = [header for header in headers if header[0] not in carrier]
            headers.extend((name, value.encode()) for name, value in carrier.items())
            yield

    @contextmanager
    def _span(
        self,
        operation: str,
        kind: trace.SpanKind,
        topic: str | None,
        attributes: dict[str, str | int],
        links: Sequence[trace.Link] = (),
        listener: Listener | None = None,
    ) -> Iterator[None]:
        attributes |= {
            "messaging.system.name": "kafka",
            "messaging.system": "kafka",  # for tools that follow earlier conventions
            "messaging.operation.name": operation,
            "messaging.operation.type": operation,
            "messaging.client.id": self._app,
        }
        if topic is not None:
            attributes["messaging.destination.name"] = topic
        name = operation if topic is None else f"{operation} {topic}"
        # The SDK's own report of an exception has its whole message, which can quote the record.
        with self._tracer.start_as_current_span(
            name,
            None,
            kind,
            attributes,
            links,
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except Exception as error:
                if span.is_recording():
                    _record_error(span, error, listener)
                raise


def _record_error(span: trace.Span, error: Exception, listener: Listener | None) -> None:
    kind = type(error)
    span.set_attribute("error.type", kind.__qualname__)
    span.set_status(trace.Status(trace.StatusCode.ERROR, describe_error(error, listener)))
    span.add_event(
        "exception",
        {
            "exception.type": f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins."),
            "exception.message": error_message(error, listener),
            "exception.stacktrace": format_traceback(error, listener),
        },
    )


def _extract_trace_context(listener: Listener, message: Message) -> context.Context:
    """Return the sender's trace context.

    The context is empty if the headers lack it or it is damaged.
    """
    try:
        carrier = {
            name: value.decode("utf-8", "replace")
            for name, value in headers_of(message)
            if value is not None
        }
        return propagate.extract(carrier, context.Context())
    except UndecodableError:
        _, wants_record = listener.parameter()
        if wants_record:  # the record would also fail without tracing
            raise
        return context.Context()
    except Exception:  # any producer writes headers, and tracing must not fail a record
        return context.Context()


def _record_attributes(message: Message) -> dict[str, str | int]:
    attributes: dict[str, str | int] = {
        "messaging.destination.partition.id": str(message.partition()),
        "kafka.offset": message.offset() or 0,
    }
    if logs_content() and (key := message.key()) is not None:
        text = key[:_KEY_BYTES_MAX].decode("utf-8", "backslashreplace")
        attributes["kafka.message.key"] = text
    if message.value() is None:
        attributes["kafka.message.tombstone"] = True
    return attributes
