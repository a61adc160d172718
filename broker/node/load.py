"""Measures how near a broker is to its CPU limit, and which clients use its time.

The limit is one core for the thread of the event loop, so this module measures that thread. The CPU
time of the process would mislead: it includes other threads, and it stays low while a cgroup quota
or a busy machine withholds the core. The load therefore also includes the time for which the thread
waits for a core.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from broker.api.network.usage_tracker import NAME_CHARACTERS_MAX, UsageTracker
from ottla.core.health.load import WINDOW_SECONDS, BrokerLoad, ClientLoad
from ottla.core.system.operating_system import PROCESS_FOLDER
from storage.process.measures import LoopLagMonitor
from storage.process.memory_use import Cgroup, cgroups_of
from storage.process.slicing import Work

MEASUREMENT_PERIOD_SECONDS: Final = 10
REPORTED_CLIENTS_MAX: Final = 10
_CLIENTS_PER_PERIOD_MAX: Final = 50
"""The most clients that are kept for one period."""
_REPORTED_CLIENT_TIME_SHARE_MIN: Final = 0.01
"""The smallest share of the broker's time for which a client is reported by name.

Without this limit, every short-lived client of a quiet broker would create a series in Prometheus.
"""
_SCHEDSTAT_PATH: Final = Path(PROCESS_FOLDER, "thread-self/schedstat")


@dataclass(frozen=True, slots=True)
class CpuSample:
    """The CPU counters at one moment, in seconds.

    A value is None if the system does not report it, or if its file cannot be opened.
    """

    now: float
    running: float
    """The CPU time of the event loop's thread."""
    waiting: float | None = None
    """The time for which that thread was ready to run, but had no core."""
    container: float | None = None
    """The CPU time used by the cgroup with the lowest CPU quota."""
    quota_cores: float | None = None
    lag: float = 0.0
    """The sum of the event loop's measured delays. `loop_lag_sample_count` is the number of
    measurements.
    """
    loop_lag_sample_count: int = 0


class CpuReader:
    """Reads the CPU counters. Call `read` on the loop's thread.

    The files that it reads are in the kernel's memory, and never block.
    """

    def __init__(self, lag: LoopLagMonitor, cgroups: Sequence[Cgroup] | None = None) -> None:
        self._lag = lag
        self._cgroups = [*cgroups_of(controller="cpu")] if cgroups is None else cgroups

    def read(self) -> CpuSample:
        scheduled_ns = _read_integers(_SCHEDSTAT_PATH)
        quotas = filter(None, map(_read_cpu_quota, reversed(self._cgroups)))
        cores, used = min(quotas, key=lambda quota: quota[0], default=(None, None))
        return CpuSample(
            now=time.monotonic(),
            running=time.thread_time(),
            waiting=scheduled_ns[1] / 1e9 if len(scheduled_ns) > 1 else None,
            container=used,
            quota_cores=cores,
            lag=self._lag.durations.total_ns / 1e9,
            loop_lag_sample_count=self._lag.durations.count,
        )


class BrokerLoadMonitor:
    """Measures the broker's load in periods of `MEASUREMENT_PERIOD_SECONDS`.

    A report covers the periods of the last minute and the current period. The shares of clients
    omit the current period, because collecting it would visit every connection.
    """

    def __init__(self, read: Callable[[], CpuSample], tracker: UsageTracker) -> None:
        self._read, self._tracker = read, tracker
        periods = WINDOW_SECONDS // MEASUREMENT_PERIOD_SECONDS
        self._readings = deque([read()], periods + 1)
        self._clients: deque[dict[tuple[str, str], int]] = deque(maxlen=periods)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(MEASUREMENT_PERIOD_SECONDS)
            await Work(self.end_period)

    def end_period(self) -> None:
        """Store the CPU counters and the busiest clients of the period that ends."""
        used_ns = Counter[tuple[str, str]]()
        for key, usage in self._tracker.end_period().items():
            if key.user is not None and key.client_id is not None:  # not a summary row
                used_ns[key.user[:NAME_CHARACTERS_MAX], key.client_id] += round(usage.loop_ns)
        self._readings.append(self._read())
        self._clients.append(dict(used_ns.most_common(_CLIENTS_PER_PERIOD_MAX)))

    def report(self) -> BrokerLoad:
        first, last = self._readings[0], self._read()
        seconds = max(last.now - first.now, 1e-3)

        def rate(before: float | None, after: float | None) -> float:
            return 0.0 if before is None or after is None else max(after - before, 0) / seconds

        used_ns = Counter[tuple[str, str]]()
        for period in self._clients:
            used_ns.update(period)
        periods_seconds = max(self._readings[-1].now - first.now, 1e-3)
        clients = (
            ClientLoad(*client_key, ns / 1e9 / periods_seconds)
            for client_key, ns in used_ns.most_common(REPORTED_CLIENTS_MAX)
        )
        cores = last.quota_cores if first.quota_cores == last.quota_cores else None
        return BrokerLoad(
            seconds=seconds,
            running=rate(first.running, last.running),
            waiting=rate(first.waiting, last.waiting),
            quota_used=rate(first.container, last.container) / cores if cores else 0.0,
            lag_ms=1000
            * (last.lag - first.lag)
            / max(last.loop_lag_sample_count - first.loop_lag_sample_count, 1),
            clients=tuple(
                client for client in clients if client.share >= _REPORTED_CLIENT_TIME_SHARE_MIN
            ),
        )


def _read_cpu_quota(cgroup: Cgroup) -> tuple[float, float] | None:
    """Return the cores that a cgroup may use and the CPU seconds that it has used.

    Returns None if the cgroup has no quota.
    """
    if cgroup.version == 1:
        limits, usage, unit = ["cpu.cfs_quota_us", "cpu.cfs_period_us"], "cpuacct.usage", 1e9
    else:
        limits, usage, unit = ["cpu.max"], "cpu.stat", 1e6  # its first line is usage_usec
    limit = [number for name in limits for number in _read_integers(cgroup.folder / name)]
    if len(limit) != 2 or min(limit) <= 0:
        return None
    used = _read_integers(cgroup.folder / usage)  # version 1 may mount cpuacct elsewhere
    quota_us, period_us = limit
    cores = quota_us / period_us
    used_seconds = used[0] / unit if used else time.process_time()
    return cores, used_seconds


def _read_integers(file: Path) -> list[int]:
    try:
        return [int(number) for number in re.findall(rb"-?\d+", file.read_bytes())]
    except OSError:
        return []
