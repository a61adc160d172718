"""Queries a Prometheus with the committed dashboards, the way Grafana does."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

import promql_parser

from deploy.grafana.dashboards import FOLDER
from deploy.grafana.definitions.topic import INTERNAL_TOPICS
from deploy.grafana.panels import WITHOUT_NAN
from tests.support.cluster.prometheus import Prometheus

_DEFAULTS: Final = {
    "job": "ottla",
    "namespace": "",
    "cluster": "",
    "instance": ".*",
    "topic": ".*",
    "group": ".*",
    "share_group": ".*",
    "internal_topics": INTERNAL_TOPICS,
    "__rate_interval": "20s",
}
"""The variables' values for the shipped prometheus.yml."""


@dataclass(frozen=True, slots=True)
class Stat:
    value: float | None
    color: str


def dashboard(name: str) -> Any:
    return json.loads((FOLDER / f"{name}.json").read_text("utf-8"))


def panels(name: str) -> list[Any]:
    """Return the graphs and stats of a dashboard, also those in collapsed rows."""
    return [panel for item in dashboard(name)["panels"] for panel in item.get("panels", [item])]


def all_panels() -> dict[str, Any]:
    """Return the panels of all dashboards, under keys such as "cluster: Brokers"."""
    return {
        f"{file.stem}: {panel['title']}": panel
        for file in sorted(FOLDER.glob("*.json"))
        for panel in panels(file.stem)
    }


def filled(expression: str, **chosen: str) -> str:
    """Return the expression with the values of its variables."""
    return re.sub(r"\$(\w+)", lambda found: (_DEFAULTS | chosen)[found[1]], expression)


def queries(**chosen: str) -> list[tuple[str, str]]:
    """Return (panel, PromQL) for all dashboards.

    Means and quantiles keep their NaN, so a query has a result whenever its metrics exist.
    """
    return [
        (key, filled(target["expr"], **chosen).removesuffix(WITHOUT_NAN))
        for key, panel in all_panels().items()
        for target in panel["targets"]
    ]


def legend(prometheus: Prometheus, panel: Any, *, seconds: float = 0, **chosen: str) -> list[str]:
    """Return the names of the lines that a panel draws for the last `seconds`."""
    end = time.time()
    names = []
    for target in panel["targets"]:
        start = end if target["instant"] else end - seconds
        for series in prometheus.query_range(filled(target["expr"], **chosen), start, end):
            assert "NaN" not in {value for _, value in series["values"]}, (panel["title"], series)
            names.append(_line_name(target["legendFormat"], series["metric"]))
    return names


def _line_name(template: str, labels: dict[str, str]) -> str:
    return re.sub(r"\{\{(\w+)\}\}", lambda found: labels.get(found[1], ""), template)


def color(panel: Any, value: float | None) -> str:
    """Return a stat's colour. Without a value, Grafana uses the first step."""
    first, *others = panel["fieldConfig"]["defaults"]["thresholds"]["steps"]
    reached = [step for step in others if value is not None and value >= step["value"]]
    return str([first, *reached][-1]["color"])


def top_row(prometheus: Prometheus, **chosen: str) -> dict[str, Stat]:
    """Return the stats of "Ottla / Cluster" by title."""
    row = {}
    for panel in panels("cluster"):
        if panel["type"] == "stat":
            (target,) = panel["targets"]
            assert target["instant"], "a range query shows the last value of a dead node"
            found = prometheus.query(filled(target["expr"], **chosen))
            assert len(found) <= 1, found
            value = float(found[0]["value"][1]) if found else None
            row[panel["title"]] = Stat(value, color(panel, value))
    return row


def choices(prometheus: Prometheus, name: str, **chosen: str) -> set[str]:
    """Return the list of the variable `job`, `namespace` or `cluster`."""
    variables = dashboard("cluster")["templating"]["list"]
    (variable,) = (variable for variable in variables if variable["name"] == name)
    expression = variable["query"]["query"].removeprefix("query_result")
    labels = [
        f'{label}="{value}"'
        for series in prometheus.query(filled(expression, **chosen))
        for label, value in series["metric"].items()
    ]
    return set(re.findall(variable["regex"].strip("/"), ", ".join(labels)))


def selectors(expression: Any) -> Iterator[dict[str, str]]:
    """Yield the label matchers of each selector in a parsed PromQL expression."""
    if isinstance(expression, promql_parser.VectorSelector):
        yield {matcher.name: matcher.value for matcher in expression.matchers.matchers}
    parts = [getattr(expression, name, None) for name in ("expr", "lhs", "rhs", "vector_selector")]
    for part in filter(None, [*parts, *getattr(expression, "args", ())]):
        yield from selectors(part)
