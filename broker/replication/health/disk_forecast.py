"""Estimates when a disk is full, from the free space of its last hour. Pure.

Retention makes the used space a saw-tooth, and a line that is fitted to it mistakes each rising
edge for a disk that fills. So the first two thirds of a *window* of samples are compared with its
last two thirds. The disk grows only if both the highest and the lowest use have risen. A saw-tooth
fails one of these tests as soon as the window has one *release* of space. So does a short burst.

The whole hour reacts slowly to a producer that has just begun. Shorter windows therefore count too,
once the use has risen above its earlier peak by more than any release.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from ottla.protocol.calls.activity import DiskForecast, DiskTrend
from storage.directories.space_history import HISTORY_MS, SILENCE_MS_MAX, SpaceSample

SHORT_WINDOWS_MS: Final = (120_000, 300_000, 900_000, 1_800_000)
HISTORY_MS_MIN: Final = SHORT_WINDOWS_MS[0]
NOISE_DIVISOR: Final = 4
"""A rise of at most a quarter of the largest release is noise. The samples miss the tips of the
teeth, and retention deletes only whole segments.
"""
HORIZON_FACTOR: Final = 100
"""A part of the hour predicts at most this many times its own length."""


class _Growth(NamedTuple):
    bytes_per_second: int
    full_in_ms: int


def forecast_of(path: str, samples: Sequence[SpaceSample]) -> DiskForecast:
    """Return when the log directory at `path` has no space left above its reserve."""
    history_ms = samples[-1].time_ms - samples[0].time_ms if samples else 0
    if history_ms < HISTORY_MS_MIN:
        return DiskForecast(path)
    newest, releases = samples[-1], _releases(samples)
    largest_release = max(releases, default=0)
    is_saw_tooth = sum(2 * release >= largest_release for release in releases) > 1
    trusted: list[_Growth] = []
    # A disk whose use has just reached a new peak may be growing, even if no window shows it.
    older = samples[: len(samples) * 2 // 3]
    new_peak_bytes = min(sample.left_bytes for sample in older) - newest.left_bytes
    is_in_doubt = new_peak_bytes > largest_release // NOISE_DIVISOR
    for window_ms in (*(ms for ms in SHORT_WINDOWS_MS if ms < history_ms), history_ms):
        # The window begins with the last sample that is at least `window_ms` old.
        start = sum(newest.time_ms - sample.time_ms >= window_ms for sample in samples) - 1
        if (growth := _growth(samples[start:])) is None:
            continue
        left_at_earlier_peak = min(sample.left_bytes for sample in samples[: start + 1])
        if window_ms >= HISTORY_MS - SILENCE_MS_MAX:
            is_trusted = True
        elif start == 0 or newest.left_bytes < left_at_earlier_peak - largest_release:
            is_trusted = growth.full_in_ms <= HORIZON_FACTOR * window_ms
        elif is_saw_tooth:
            continue
        else:
            # A single release may be a tooth, or a topic that was deleted while the disk still
            # fills. Only a disk that is about to be full is worth a false alarm.
            is_trusted = growth.full_in_ms <= HISTORY_MS
        if is_trusted:
            trusted.append(growth)
        else:
            is_in_doubt = True
    if not trusted:
        return DiskForecast(path, DiskTrend.UNKNOWN if is_in_doubt else DiskTrend.NOT_GROWING)
    soonest = min(trusted, key=lambda growth: growth.full_in_ms)
    return DiskForecast(path, DiskTrend.GROWING, soonest.full_in_ms, soonest.bytes_per_second)


def _releases(samples: Sequence[SpaceSample]) -> list[int]:
    """Return the bytes of each release. A release may last for several samples."""
    changes = (later.left_bytes - earlier.left_bytes for earlier, later in pairwise(samples))
    return [sum(run) for is_release, run in groupby(changes, lambda size: size > 0) if is_release]


def _growth(window: Sequence[SpaceSample]) -> _Growth | None:
    """Return the growth from the window's first part to its last, or None if there is none."""
    shift = max(len(window) // 3, 1)
    first = [sample.left_bytes for sample in window[:-shift]]
    second = [sample.left_bytes for sample in window[shift:]]
    grown_bytes = min(min(first) - min(second), max(first) - max(second))
    if grown_bytes <= max(_releases(window), default=0) // NOISE_DIVISOR:
        return None
    elapsed_ms = window[shift].time_ms - window[0].time_ms
    # The disk is first full at the tip of a tooth, not at the present use.
    full_in_ms = max(min(second), 0) * elapsed_ms // grown_bytes
    return _Growth(grown_bytes * 1000 // elapsed_ms, full_in_ms)
