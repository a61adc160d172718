from __future__ import annotations

import os
import time

import pytest

from broker.http.metrics.node import ProcessMetricsReader
from tests.support.broker.metrics_page import values


def test_a_process_reports_what_it_uses() -> None:
    reader = ProcessMetricsReader()
    before = values(reader.read())
    assert abs(before["process_start_time_seconds",] - time.time()) < 3_600
    assert 1_000_000 < before["process_resident_memory_bytes",] < 1 << 40
    assert before["process_max_fds",] >= before["process_open_fds",] > 2
    descriptors = [os.open(os.devnull, os.O_RDONLY) for _ in range(5)]
    began = time.process_time()
    while time.process_time() - began < 0.05:
        pass
    after = values(reader.read())
    for descriptor in descriptors:
        os.close(descriptor)
    assert after["process_open_fds",] == before["process_open_fds",] + 5
    assert after["process_cpu_seconds_total",] >= before["process_cpu_seconds_total",] + 0.01
    assert after["python_gc_collections_total", "2"] >= 0


@pytest.mark.parametrize("proc", ["/proc", "/nonexistent"])
def test_systems_without_proc_report_the_names_that_alerts_use(proc: str) -> None:
    found = values(ProcessMetricsReader(time.time(), proc).read())
    assert found["process_cpu_seconds_total",] > 0
    assert found["process_max_fds",] > 2
    assert abs(found["process_start_time_seconds",] - time.time()) < 3_600
