"""Many minutes at the same rate for both systems: their latency, their stalls, and their drift.

The rate is 0.8 of the peak of the system that is measured first, which is Kafka or the peer. A peak
is measured with the same topic and the same clients (sustained_load.py), while retention already
deletes. A run that breaks off keeps the figures that it has, and says so.
"""

from __future__ import annotations

import contextlib
import math
import shutil
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tests.benchmark.compare import sustained_load
from tests.benchmark.compare.histogram import quantile_ms
from tests.benchmark.compare.perf_tools import MB
from tests.benchmark.compare.samples import Measure, Results
from tests.benchmark.compare.session import GB, Session
from tests.benchmark.compare.sustained_load import CLOSED_LOOP, LATE_MS_MAX, PAUSED, SIZE, Counters
from tests.support.waiting import attempts

MINUTES = 20.0
SHARE_OF_PEAK = 0.8
PEAK = Measure("sustained/peak", "peak with both readers", "MB/s", False)
DUE = Measure("sustained/due", "due to be sent", "MB/s", False)
TOPIC_SETTINGS = {
    "retention.bytes": str(512 << 20),
    "segment.bytes": str(128 << 20),
    "file.delete.delay.ms": "1000",
}
_DRIFT_MAX = 1.1
_WARM_UP_SECONDS, _PEAK_SECONDS, _LINE_SECONDS = 120.0, 60.0, 60.0
_DRAIN_SECONDS_MAX = 60.0
_FREE_BYTES_MIN = 5 * GB
_KEEPS_UP = 0.98  # of the records that were due in an interval


@dataclass(frozen=True, slots=True)
class Interval:
    """One printed line. Rates are records a second."""

    rate: float
    replay_rate: float
    p50_ms: float
    p99_ms: float
    p999_ms: float
    stall_ms: float
    sender_pause_ms: float
    """The sender never waits for a broker, so its longest pause is the machine's fault."""
    memory_mib: float
    """Of the largest node."""
    cores: float
    disk_gb: float
    probe_ms: float
    """The CPU time of a fixed computation. It rises when the machine itself becomes slower."""

    def __str__(self) -> str:
        latency = (
            f"p50 {self.p50_ms:.1f}, p99 {self.p99_ms:.0f}, p99.9 {self.p999_ms:.0f}, "
            f"stall {self.stall_ms:.0f} ms (sender {self.sender_pause_ms:.0f}); "
        )
        return (
            f"{self.rate * SIZE / MB:.1f} MB/s, replay {self.replay_rate * SIZE / MB:.1f}; "
            f"{latency if math.isfinite(self.p50_ms) else ''}{self.memory_mib:.0f} MiB, "
            f"{self.cores:.2f} cores, {self.disk_gb:.1f} GB; probe {self.probe_ms:.2f} ms"
        )


def run(session: Session, minutes: float = MINUTES, mb_per_second: float | None = None) -> None:
    seconds = 60 * minutes / (10 if session.is_short else 1)
    lines = max(4, round(seconds / _LINE_SECONDS))
    topic = session.new_topic(settings=TOPIC_SETTINGS)
    with sustained_load.running(session.bootstrap, topic) as (counters, check):
        watch = _Watch(session, counters, check)
        counters.rate = CLOSED_LOOP
        for _ in attempts(
            "a record at the tail reader", seconds_max=_DRAIN_SECONDS_MAX, pause_seconds=0.02
        ):
            check()
            if counters.received:
                break
        watch.interval("warm-up", min(_WARM_UP_SECONDS, seconds / 6))
        peak = watch.interval("peak", min(_PEAK_SECONDS, seconds / 9)).rate
        if watch.drain() or not peak:
            raise RuntimeError("the records of the peak did not reach the tail reader")
        session.note(PEAK, peak * SIZE / MB)
        rate = math.ceil((mb_per_second or common_rate(session.results)) * MB / SIZE)

        def measure() -> None:
            counters.rate = rate
            intervals: list[Interval] = []
            try:
                for line in range(1, lines + 1):
                    intervals.append(watch.interval(f"{line}/{lines}", seconds / lines))
                if missing := watch.drain():
                    raise RuntimeError(f"{missing} records did not reach the tail reader")
            finally:
                if intervals:
                    note(session, intervals, counters, rate, len(intervals) * seconds / lines / 60)

        session.when_warm(measure, attempts=1)


def common_rate(results: Results) -> float:
    """MB/s, from the first peak of this run."""
    return SHARE_OF_PEAK * next(one.value for one in results.samples if one.measure == PEAK.key)


def drift(values: Sequence[float]) -> float:
    """The median of the last quarter, divided by that of the first."""
    quarter = max(1, len(values) // 4)
    return statistics.median(values[-quarter:]) / statistics.median(values[:quarter])


def note(
    session: Session, intervals: Sequence[Interval], counters: Counters, rate: int, minutes: float
) -> None:
    """Note the figures of the open loop, and whether it fell behind `rate`."""

    def cost(key: str, title: str, unit: str, value: float, limit: float | None = None) -> None:
        aim = 0.5 if key in ("p99", "stall") else None
        session.note(Measure(f"sustained/{key}", title, unit, True, aim, limit), value)

    read = statistics.mean(one.rate for one in intervals) * SIZE
    replayed = statistics.mean(one.replay_rate for one in intervals) * SIZE
    session.note(Measure("sustained/minutes", "duration", "minutes", False), minutes)
    session.note(DUE, rate * SIZE / MB)
    session.note(Measure("sustained/rate", "read at the tail", "MB/s", False), read / MB)
    title = "read from the beginning meanwhile"
    session.note(Measure("sustained/replay", title, "MB/s", False), replayed / MB)
    for name, share in (("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("worst", 1.0)):
        cost(name, f"latency, {name}", "ms", quantile_ms(counters.latencies, share))
    cost("stall", "worst stall of the tail reader", "ms", quantile_ms(counters.stalls, 1.0))
    cost("pause", "worst pause of the sender", "ms", max(one.sender_pause_ms for one in intervals))
    cost("memory", "memory of the largest node at the end", "MiB", intervals[-1].memory_mib)
    cost("disk", "largest size of all logs", "GB", max(one.disk_gb for one in intervals))
    for name, values, limit in (
        ("p50", [one.p50_ms for one in intervals], _DRIFT_MAX),
        ("p99", [one.p99_ms for one in intervals], _DRIFT_MAX),
        ("memory", [one.memory_mib for one in intervals], _DRIFT_MAX),
        ("probe", [one.probe_ms for one in intervals], None),
    ):
        cost(f"drift/{name}", f"sustained load: drift of {name}", "times", drift(values), limit)
    if read:
        cores = statistics.mean(one.cores for one in intervals)
        cost("cpu", "CPU of the nodes", "s/GB", cores / (read / GB))
    behind = sum(one.rate < _KEEPS_UP * rate for one in intervals)
    if behind or counters.skipped or counters.failed:
        session.results.failures.append(
            f"sustained: {session.system.name}, round {session.round}: the load fell behind in "
            f"{behind} of {len(intervals)} intervals. The latencies leave out {counters.skipped:,} "
            f"records that were {LATE_MS_MAX // 1000} s late and not sent, and "
            f"{counters.failed:,} that failed."
        )


@dataclass(frozen=True, slots=True)
class _Watch:
    """Observes a system and its load."""

    session: Session
    counters: Counters
    check_clients: Callable[[], None]

    def interval(self, label: str, seconds: float) -> Interval:
        system = self.session.system
        before = Counters.from_buffer_copy(self.counters)
        began, cpu = time.monotonic(), system.cpu_seconds()
        probes, memory = [], []
        while (left := began + seconds - time.monotonic()) > 0:
            self.check_clients()
            if shutil.disk_usage(system.log_directories()[0]).free < _FREE_BYTES_MIN:
                raise RuntimeError("the disk is almost full: does retention delete in time?")
            probes.append(_probe_ms())
            memory.append(max(system.resident_mib()))
            time.sleep(min(2.0, left))
        after, taken = Counters.from_buffer_copy(self.counters), time.monotonic() - began
        latencies = _since(before.latencies, after.latencies)
        found = Interval(
            rate=(after.received - before.received) / taken,
            replay_rate=(after.replayed - before.replayed) / taken,
            p50_ms=quantile_ms(latencies, 0.5),
            p99_ms=quantile_ms(latencies, 0.99),
            p999_ms=quantile_ms(latencies, 0.999),
            stall_ms=quantile_ms(_since(before.stalls, after.stalls), 1.0),
            sender_pause_ms=quantile_ms(_since(before.sender_pauses, after.sender_pauses), 1.0),
            memory_mib=statistics.median(memory),
            cores=(system.cpu_seconds() - cpu) / taken,
            disk_gb=self._disk_bytes() / GB,
            probe_ms=statistics.mean(probes),
        )
        skipped = after.skipped - before.skipped
        is_behind = skipped or found.rate < _KEEPS_UP * after.rate
        warning = f"; THE LOAD FELL BEHIND, {skipped:,} records skipped" if is_behind else ""
        print(f"  {system.name:6} {label}: {found}{warning}", flush=True)
        return found

    def drain(self) -> int:
        """Pause the sender, and wait for the readers. Return how many records the tail lacks."""
        counters = self.counters
        counters.rate = PAUSED
        deadline = time.monotonic() + _DRAIN_SECONDS_MAX
        while True:
            time.sleep(0.2)
            missing: int = max(0, counters.sent - counters.failed - counters.received)
            has_replayed = counters.replayed >= sustained_load.REPLAY_PACE * counters.sent
            if (has_replayed and not missing) or time.monotonic() > deadline:
                return missing

    def _disk_bytes(self) -> int:
        total = 0
        for directory in self.session.system.log_directories():
            for file in directory.rglob("*"):
                with contextlib.suppress(FileNotFoundError):  # retention deletes meanwhile
                    total += file.stat().st_blocks * 512
        return total


def _since(before: Sequence[int], after: Sequence[int]) -> list[int]:
    return [new - old for old, new in zip(before, after, strict=True)]


def _probe_ms() -> float:
    began = time.thread_time()
    sum(range(50_000))
    return 1000 * (time.thread_time() - began)
