"""The lines of a plot, as SVG paths in a box of WIDTH × HEIGHT. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from broker.web.console.samples import Sample

WIDTH: Final = 300
HEIGHT: Final = 100
SECONDS_MIN: Final = 20.0


@dataclass(frozen=True, slots=True)
class Line:
    name: str
    path: str
    latest: str


@dataclass(frozen=True, slots=True)
class Plot:
    """`top` labels the upper edge, and the lower edge is 0. The right edge is the latest sample."""

    title: str
    lines: tuple[Line, ...]
    top: str
    seconds: float


def plot(
    title: str, samples: Sequence[Sample], fields: Mapping[str, str], text: Callable[[float], str]
) -> Plot:
    """`fields` maps the name of each line to a field of `Sample`. A None leaves a gap."""
    series: dict[str, list[float | None]] = {
        name: [getattr(one, field) for one in samples] for name, field in fields.items()
    }
    top = _round_up(max((v for values in series.values() for v in values if v), default=1))
    end = samples[-1].taken_seconds if samples else 0.0
    seconds = max(SECONDS_MIN, end - samples[0].taken_seconds if samples else 0.0)
    lines = []
    for name, values in series.items():
        path, is_drawing = [], False
        for sample, value in zip(samples, values, strict=True):
            if value is not None:
                x = WIDTH * (1 - (end - sample.taken_seconds) / seconds)
                point = f"{x:.1f} {HEIGHT * (1 - value / top):.1f}"
                path.append(f"L{point}" if is_drawing else f"M{point}h0")  # h0 draws a lone point
            is_drawing = value is not None
        latest = values[-1] if values else None
        lines.append(Line(name, "".join(path), "–" if latest is None else text(latest)))
    return Plot(title, tuple(lines), text(top), seconds)


def _round_up(value: float) -> float:
    """The next of 1, 2, 5, 10, 20, …"""
    power = 10.0 ** max(0, math.floor(math.log10(value)))
    return next(step * power for step in (1, 2, 5, 10) if step * power >= value)
