"""The metrics of applications, in prometheus-client's default registry, and their tracer.

Listeners report totals for many records at once, so the metrics add no cost per record.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from typing import Final

from prometheus_client import Counter, Gauge

from ottla.app.observer import Observer, Tracer
lazy from ottla.app.listener import Listener

TOPICS_MAX: Final = 1_000
"""The most topics that have a label of their own.

Further topics share the label `OTHER_TOPICS`, since an app may derive topic names from records, and
would then create unlimited time series.
"""
OTHER_TOPICS: Final = "(other)"

_LABELS: Final = ("app", "listener")
_HANDLED_RECORDS = Counter(
    "ottla_app_handled_records", "Records for which the handler succeeded.", _LABELS
)
_HANDLER_SECONDS = Counter("ottla_app_handler_seconds", "Time in handlers that succeeded.", _LABELS)
_FAILED_ATTEMPTS = Counter("ottla_app_failed_attempts", "Failed attempts at a record.", _LABELS)
_DEAD_LETTER_RECORDS = Counter(
    "ottla_app_dead_letter_records", "Acknowledged dead letters.", _LABELS
)
_SENT_RECORDS = Counter(
    "ottla_app_sent_records", "Acknowledged answers and sends.", ("app", "topic")
)
_OUTAGE_GAUGE = Gauge(
    "ottla_app_outage", "1 while the listener waits for the end of an outage.", _LABELS
)
_PAUSED_GAUGE = Gauge("ottla_app_paused", "1 while the program has paused the listener.", _LABELS)


class _MetricUpdateQueue(threading.local):
    """Defers a metric update that interrupts another update on the same thread.

    A signal handler may send, and the locks of prometheus-client are not reentrant.
    """

    def __init__(self) -> None:
        self._waiting: list[Callable[[], None]] = []
        self._is_running = False

    def run(self, update: Callable[[], None]) -> None:
        self._waiting.append(update)
        while self._waiting and not self._is_running:
            try:
                self._is_running = True
                if self._waiting:  # a signal handler may just have run all updates
                    next_update = self._waiting.pop()
                    next_update()
            finally:
                self._is_running = False


_metric_updates: Final = _MetricUpdateQueue()


class Metrics(Observer):
    """Updates the metrics of the application with the name `app`."""

    def __init__(self, app: str) -> None:
        self._app = app
        self._sent: dict[str, Counter] = {}

    def declare(self, listener: Listener) -> None:
        """Export the listener's metrics as zeros.

        Otherwise Prometheus would miss the first increase of each series.
        """
        for metric in (
            _HANDLED_RECORDS,
            _HANDLER_SECONDS,
            _FAILED_ATTEMPTS,
            _DEAD_LETTER_RECORDS,
            _OUTAGE_GAUGE,
            _PAUSED_GAUGE,
        ):
            metric.labels(self._app, listener.name)

    def admission(self, listener: Listener, *, is_paused: bool, is_outage: bool) -> None:
        """Export whether the listener is paused, and whether it has an outage."""
        _PAUSED_GAUGE.labels(self._app, listener.name).set(is_paused)
        _OUTAGE_GAUGE.labels(self._app, listener.name).set(is_outage)

    def handled(self, listener: Listener, records: int, seconds: float) -> None:
        _HANDLED_RECORDS.labels(self._app, listener.name).inc(records)
        _HANDLER_SECONDS.labels(self._app, listener.name).inc(seconds)

    def failed(self, listener: Listener, error: BaseException, will_retry: bool) -> None:
        _FAILED_ATTEMPTS.labels(self._app, listener.name).inc()

    def dead_lettered(self, listener: Listener, records: int) -> None:
        _DEAD_LETTER_RECORDS.labels(self._app, listener.name).inc(records)

    def sent(self, topic: str, records: int) -> None:
        _metric_updates.run(lambda: self._count_sent(topic, records))

    def _count_sent(self, topic: str, records: int) -> None:
        counter = self._sent.get(topic)
        if counter is None:
            label = topic if len(self._sent) < TOPICS_MAX else OTHER_TOPICS
            counter = self._sent[label] = _SENT_RECORDS.labels(self._app, label)
        counter.inc(records)


def configured_tracer(app: str) -> Tracer | None:
    """Return a tracer if the program has set a tracer provider, and None otherwise.

    Many libraries install OpenTelemetry's API. Its spans cost time even if nothing records them.
    """
    if "opentelemetry.trace" not in sys.modules:
        return None
    from opentelemetry import trace

    inactive_providers = (trace.ProxyTracerProvider, trace.NoOpTracerProvider)
    if isinstance(trace.get_tracer_provider(), inactive_providers):
        return None
    from ottla.app.spans import Spans

    return Spans(app)
