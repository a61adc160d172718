"""The parts of a dashboard, and functions that build the queries of its graphs.

Each of these functions aggregates by exactly the labels that its legend shows, so no legend has a
name twice. `where` is a list of PromQL label matchers.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

RATE_INTERVAL: Final = "$__rate_interval"
WITHOUT_NAN: Final = " >= 0"
"""Removes the NaN of a mean or quantile without events. Grafana would draw an empty grid for it,
and not the panel's `if_empty`.
"""

Target = tuple[str, str]
"""A PromQL expression and its legend."""


@dataclass(frozen=True, slots=True)
class Panel:
    """A graph, or a stat that shows the present value.

    `help` says what is normal, and what to do otherwise. `unit` is Grafana's name for the unit.
    `if_empty` is the reason why a healthy cluster may have no data for the panel.

    A stat is green from `bad_below` (inclusive) to `bad_from` (exclusive). Otherwise it is red,
    also without data.
    """

    title: str
    targets: Sequence[Target]
    help: str
    unit: str = "short"
    if_empty: str = ""
    stat: bool = False
    bad_from: float | None = None
    bad_below: float = 0
    width: int = 8


@dataclass(frozen=True, slots=True)
class CollapsedRow:
    """A collapsed row with the panels of a feature that is off by default."""

    title: str
    panels: Sequence[Panel]


@dataclass(frozen=True, slots=True)
class Variable:
    """A choice at the top of a dashboard: the values of `label` in `metric`.

    Links pass all variables on, so a name must have one meaning in all dashboards.
    """

    name: str
    metric: str
    label: str


@dataclass(frozen=True, slots=True)
class Switch:
    """A choice among fixed values, by their captions. The first is the default."""

    name: str
    values: dict[str, str]


@dataclass(frozen=True, slots=True)
class Dashboard:
    name: str
    title: str
    panels: Sequence[Panel]
    variables: Sequence[Variable | Switch] = ()
    rows: Sequence[CollapsedRow] = ()


def stat(title: str, expression: str, text: str, *, width: int = 2, **options: Any) -> Panel:
    return Panel(title, [(expression, "")], text, stat=True, width=width, **options)


def highest(expression: str, legend: str) -> Target:
    return _aggregate("max", expression, legend), legend


def total(expression: str, legend: str) -> Target:
    return _aggregate("sum", expression, legend), legend


def rate(counter: str, legend: str, where: str = "") -> Target:
    return total(f"rate({counter}{{{where}}}[{RATE_INTERVAL}])", legend)


def growth(counter: str, legend: str, where: str = "") -> Target:
    """Return a counter's growth within the rate interval, in whole numbers.

    increase() would extrapolate, and show 1.2 elections.
    """
    series = f"{counter}{{{where}}}"
    return total(f"{series} - min_over_time({series}[{RATE_INTERVAL}])", legend)


def mean(sum_counter: str, event_counter: str, legend: str, where: str = "") -> Target:
    sums, _ = rate(sum_counter, legend, where)
    events, _ = rate(event_counter, legend, where)
    return f"{sums} / {events}{WITHOUT_NAN}", legend


def percentile_99(histogram: str, legend: str, where: str = "") -> Target:
    buckets, _ = rate(f"{histogram}_bucket", legend + "{{le}}", where)
    return f"histogram_quantile(0.99, {buckets}){WITHOUT_NAN}", legend


def only_ottla_nodes(expression: str) -> str:
    """Restrict an expression to Ottla's nodes.

    Other programs export `process_*` and `python_*` too, even in the same job.
    """
    return f"{expression} and ignoring (generation) ottla_node_ready"


def _aggregate(operator: str, expression: str, legend: str) -> str:
    labels = ", ".join(re.findall(r"\{\{(\w+)\}\}", legend))
    return f"{operator} by ({labels}) ({expression})" if labels else f"{operator}({expression})"
