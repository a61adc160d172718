"""The parts of a dashboard, and helpers for common expressions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

RATE_INTERVAL: Final = "$__rate_interval"

Target = tuple[str, str]
"""A PromQL expression and its legend."""


@dataclass(frozen=True, slots=True)
class Panel:
    """A graph, or a stat that shows the present value. `unit` is Grafana's name for the unit.

    A stat is green from `bad_below` (inclusive) to `bad_from` (exclusive). Otherwise it is red,
    also without data.
    """

    title: str
    targets: Sequence[Target]
    unit: str = "short"
    help: str = ""
    stat: bool = False
    bad_from: float | None = None
    bad_below: float = 0
    width: int = 8


@dataclass(frozen=True, slots=True)
class Variable:
    """A choice at the top of a dashboard: the values of `label` in `metric`."""

    name: str
    metric: str
    label: str


@dataclass(frozen=True, slots=True)
class Dashboard:
    name: str
    title: str
    panels: Sequence[Panel]
    variables: Sequence[Variable] = ()


def stat(title: str, expression: str, *, width: int = 3, **options: Any) -> Panel:
    return Panel(title, [(expression, "")], stat=True, width=width, **options)


def rate(metric: str, by: str, where: str = "") -> str:
    return f"sum by ({by}) (rate({metric}{{{where}}}[{RATE_INTERVAL}]))"


def only_ottla_nodes(expression: str) -> str:
    """Restrict an expression to Ottla's nodes.

    Other programs export `process_*` and `python_*` too, even in the same job.
    """
    return f"{expression} and ignoring (generation) ottla_node_ready"


def counter_increase(metric: str, where: str = "") -> str:
    """Return an expression for a counter's growth since the panel's last point, in whole numbers.

    increase() would extrapolate, and show 1.2 elections.
    """
    return f"{metric}{{{where}}} - min_over_time({metric}{{{where}}}[{RATE_INTERVAL}])"


def quantile(value: float, metric: str, by: str, where: str = "") -> str:
    buckets = f"sum by (le, {by}) (rate({metric}_bucket{{{where}}}[{RATE_INTERVAL}]))"
    return f"histogram_quantile({value}, {buckets})"
