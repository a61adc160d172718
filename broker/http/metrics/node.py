"""Metrics of the whole node: version, readiness, event loop, certificates and process."""

from __future__ import annotations

import platform
import resource
from collections.abc import Iterable, Iterator
from typing import Any

from prometheus_client import CollectorRegistry, GCCollector, PlatformCollector, ProcessCollector
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)

from broker.http.metrics.families import Family, add_duration_histograms, add_samples
from broker.http.readiness import Readiness
from broker.tls.certificates import ReloadingPemValue
from ottla import __version__
from ottla.core.health.problems import ProblemKind
from ottla.core.system.operating_system import PROCESS_FOLDER
from storage.process.measures import LoopLagMonitor
from storage.process.memory import UNLIMITED, budget


def node_families(node_id: int, readiness: Readiness, lag: LoopLagMonitor) -> Iterator[Family]:
    yield add_samples(
        GaugeMetricFamily(
            "ottla_build_info",
            "Always 1. The labels name the version.",
            labels=["version", "python", "node_id"],
        ),
        [([__version__, platform.python_version(), node_id], 1)],
    )
    yield GaugeMetricFamily(
        "ottla_node_ready",
        "1 while /health/ready responds with 200.",
        int(not readiness.reasons()),
    )
    kinds = {problem.kind for problem in readiness.problems()}
    yield add_samples(
        GaugeMetricFamily(
            "ottla_node_problem",
            "1 while the node has a problem of this kind. /health/ready names cause and remedy.",
            labels=["kind"],
        ),
        [([kind.value], int(kind in kinds)) for kind in ProblemKind],
    )
    yield GaugeMetricFamily(
        "ottla_memory_used_bytes",
        "Memory of the node and its child processes, or of its container, without the page cache.",
        budget.used_bytes,
    )
    yield GaugeMetricFamily(
        "ottla_memory_limit_bytes",
        "The limit of `ottla_memory_used_bytes`. 0: there is none.",
        0 if budget.limit_bytes == UNLIMITED else budget.used_bytes + budget.free_bytes,
    )
    yield add_duration_histograms(
        HistogramMetricFamily(
            "ottla_event_loop_lag_seconds",
            "How late a timer of the event loop was, measured ten times a second.",
        ),
        [([], lag.durations)],
    )
    yield GaugeMetricFamily(
        "ottla_event_loop_lag_max_seconds",
        "The longest lag since the start.",
        lag.worst_ms / 1000,
    )
    yield CounterMetricFamily(
        "ottla_event_loop_stalls", "Lags of half a second and more.", lag.stalls
    )


# When the certificates of this node expire.


def certificate_families(certificates: Iterable[ReloadingPemValue[Any]]) -> Iterator[Family]:
    yield add_samples(
        GaugeMetricFamily(
            "ottla_certificate_expiry_timestamp_seconds",
            "When the certificate chain for clients or nodes expires, as a Unix timestamp.",
            labels=["purpose"],
        ),
        [
            ([certificate.purpose], certificate.expires_at)
            for certificate in certificates
            if certificate.expires_at is not None
        ],
    )


# Metrics of the process, its garbage collector and Python, by prometheus_client's collectors.


class ProcessMetricsReader:
    """Reads the metrics of the process. `read` makes system calls, so it runs in a thread."""

    def __init__(self, started: float = 0.0, proc: str = PROCESS_FOLDER) -> None:
        self._process = ProcessCollector(proc=proc, registry=None)
        self._python = CollectorRegistry()
        GCCollector(self._python)
        PlatformCollector(self._python)
        self._started = started

    def read(self) -> list[Metric]:
        process = [*self._process.collect()] or [*self._fallback_metrics()]
        return [*process, *self._python.collect()]

    def _fallback_metrics(self) -> Iterator[Metric]:
        """Yield basic process metrics where the library reports none, as on macOS without /proc."""
        usage = resource.getrusage(resource.RUSAGE_SELF)
        yield CounterMetricFamily(
            "process_cpu_seconds",
            "Total user and system CPU time spent in seconds.",
            usage.ru_utime + usage.ru_stime,
        )
        yield GaugeMetricFamily(
            "process_max_fds",
            "Maximum number of open file descriptors.",
            resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        )
        yield GaugeMetricFamily(
            "process_start_time_seconds",
            "Start time of the process since unix epoch in seconds.",
            self._started,
        )
