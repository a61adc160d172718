"""Renders the Prometheus page `/metrics` without blocking the event loop for long.

The work is split into *slices* of about a millisecond, and other tasks run between two slices.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)

from broker.http.metrics.exposition import Encoder, encode_page_in_chunks, negotiate_format
from broker.http.metrics.families import Family, add_duration_histograms
from broker.http.metrics.node import ProcessMetricsReader
from broker.http.routes import HttpRequest, HttpResponse
from storage.process.measures import DurationHistogram

SLICE_NS: Final = 1_000_000
"""After this time, a scrape lets the event loop do other work."""

Collector = Callable[[], Iterable[Family | None]]
"""A function that yields metric families, and None where the event loop may do other work."""


class MetricsPage:
    """Renders the metrics of all collectors of a node.

    Collectors run on the event loop, and may be generators. Other tasks run between their yields,
    so a collector must tolerate changes to the data over which it iterates.
    """

    def __init__(self, collectors: Sequence[Collector], started: float) -> None:
        """`collectors` may grow later. `started` is when the process started, in seconds."""
        self._collectors = collectors
        self._lock = asyncio.Lock()
        self._process = ProcessMetricsReader(started)
        self.loop_time = DurationHistogram()
        """How long the slices of scrapes occupied the event loop."""
        self._longest_ns = 0
        self._cpu_ns = 0
        self._scrapes = 0

    async def respond(self, request: HttpRequest) -> HttpResponse:
        """Serve the route. Only one page is rendered at a time, and other requests wait."""
        encode, content_type = negotiate_format(request.headers.get("accept"))
        async with self._lock:
            body = await self._render_page(encode)
        return HttpResponse(200, body, content_type)

    async def _render_page(self, encode: Encoder) -> bytes:
        self._scrapes += 1
        process_metrics = await asyncio.to_thread(self._process.read)
        chunks: list[bytes] = []
        longest_ns = 0
        slice_began_ns, cpu_began_ns = time.perf_counter_ns(), time.thread_time_ns()
        for piece in encode_page_in_chunks(self._families(process_metrics), encode):
            chunks.append(piece)
            if time.perf_counter_ns() - slice_began_ns >= SLICE_NS:
                longest_ns = max(longest_ns, self._record_time_slice(slice_began_ns, cpu_began_ns))
                await asyncio.sleep(0)
                slice_began_ns, cpu_began_ns = time.perf_counter_ns(), time.thread_time_ns()
        body = b"".join(chunks)
        self._longest_ns = max(longest_ns, self._record_time_slice(slice_began_ns, cpu_began_ns))
        return body

    def _record_time_slice(self, began_ns: int, cpu_began_ns: int) -> int:
        """Count a slice. Return how long it occupied the loop, in ns.

        On a busy machine, this is more than the CPU time of the slice.
        """
        took_ns = time.perf_counter_ns() - began_ns
        self.loop_time.note(took_ns)
        self._cpu_ns += time.thread_time_ns() - cpu_began_ns
        return took_ns

    def _families(self, process: list[Metric]) -> Iterator[Family | None]:
        for collector in self._collectors:
            yield from collector()
        yield from process
        yield CounterMetricFamily(
            "ottla_metrics_scrapes", "Pages of metrics that were made.", self._scrapes
        )
        yield CounterMetricFamily(
            "ottla_metrics_scrape_cpu_seconds", "CPU time that pages took.", self._cpu_ns / 1e9
        )
        yield add_duration_histograms(
            HistogramMetricFamily(
                "ottla_metrics_scrape_slice_seconds",
                "Time for which one slice of a scrape occupied the event loop.",
            ),
            [([], self.loop_time)],
        )
        yield GaugeMetricFamily(
            "ottla_metrics_scrape_slice_max_seconds",
            "The longest slice of the previous scrape. All other work waited for this time.",
            self._longest_ns / 1e9,
        )
