"""Converts a dashboard to Grafana's JSON, with its panels placed on the grid."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

from deploy.grafana.panels import Dashboard, Panel, Switch, Variable
from deploy.grafana.scope import CLUSTER_LABELS, restrict_to_cluster

DATASOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
_DATASOURCE_VARIABLE: Final = {
    "name": "datasource",
    "label": "Data source",
    "type": "datasource",
    "query": "prometheus",
    "current": {"text": "Prometheus", "value": "prometheus"},
}
_CHECK_SCRAPES: Final = "check the scrapes and their interval."
NO_REPORT: Final = f"No node reports this: {_CHECK_SCRAPES}"
"""What an empty graph shows, unless it has a reason of its own."""
_GRID_COLUMNS: Final = 24
_HEIGHT: Final = 8
_STAT_HEIGHT: Final = 4


def to_json(dashboard: Dashboard) -> str:
    """Return the dashboard as JSON that Grafana imports (schema version 39)."""
    variables = [
        _DATASOURCE_VARIABLE,
        *map(_cluster_variable, CLUSTER_LABELS),
        *(
            _switch(variable) if isinstance(variable, Switch) else _variable(variable)
            for variable in dashboard.variables
        ),
    ]
    value = {
        "uid": f"ottla-{dashboard.name}",
        "title": dashboard.title,
        "tags": ["ottla"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "10s",
        "time": {"from": "now-30m", "to": "now"},
        "timezone": "browser",
        "templating": {"list": variables},
        "links": [
            {
                "title": "Ottla",
                "type": "dashboards",
                "tags": ["ottla"],
                "asDropdown": True,
                "includeVars": True,
                "keepTime": True,
            }
        ],
        "panels": _lay_out(dashboard),
    }
    return json.dumps(value, indent=1, ensure_ascii=False) + "\n"


def _lay_out(dashboard: Dashboard) -> list[dict[str, Any]]:
    """Return the open panels, and below them the collapsed rows, which contain their panels."""
    ids = itertools.count(1)
    placed = _lay_out_panels(dashboard.panels, ids, y=0)
    bottom = max(panel["gridPos"]["y"] + panel["gridPos"]["h"] for panel in placed)
    for y, row in enumerate(dashboard.rows, bottom):
        placed.append(
            {
                "id": next(ids),
                "type": "row",
                "title": row.title,
                "collapsed": True,
                "gridPos": {"x": 0, "y": y, "w": _GRID_COLUMNS, "h": 1},
                "panels": _lay_out_panels(row.panels, ids, y=y + 1),
            }
        )
    return placed


def _lay_out_panels(panels: Sequence[Panel], ids: Iterator[int], *, y: int) -> list[dict[str, Any]]:
    """Place the panels from left to right, line by line, from `y` downwards."""
    placed = []
    x = row_height = 0
    for panel in panels:
        height = _STAT_HEIGHT if panel.stat else _HEIGHT
        if x + panel.width > _GRID_COLUMNS:
            x, y, row_height = 0, y + row_height, 0
        grid_position = {"x": x, "y": y, "w": panel.width, "h": height}
        placed.append(_panel(panel, next(ids), grid_position))
        x, row_height = x + panel.width, max(row_height, height)
    return placed


def _panel(panel: Panel, number: int, grid_position: dict[str, int]) -> dict[str, Any]:
    defaults: dict[str, Any] = {"unit": panel.unit, "min": 0, "noValue": NO_REPORT}
    options: dict[str, Any] = {
        "legend": {"showLegend": True, "displayMode": "list", "placement": "bottom"}
    }
    if panel.if_empty:
        defaults["noValue"] = f"{panel.if_empty}. If that is wrong, {_CHECK_SCRAPES}"
    if panel.stat:
        defaults |= {
            "noValue": "No report",
            "color": {"mode": "thresholds"},
            "thresholds": {"mode": "absolute", "steps": _threshold_steps(panel)},
        }
        options = {"reduceOptions": {"calcs": ["last"]}, "graphMode": "none"}
    return {
        "id": number,
        "type": "stat" if panel.stat else "timeseries",
        "title": panel.title,
        "description": panel.help,
        "datasource": DATASOURCE,
        "gridPos": grid_position,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "options": options,
        "targets": [
            {
                "refId": chr(ord("A") + position),
                "datasource": DATASOURCE,
                "expr": restrict_to_cluster(expression),
                "legendFormat": legend,
                # With a range query, a stat would keep the last value of a dead node.
                "instant": panel.stat,
                "range": not panel.stat,
            }
            for position, (expression, legend) in enumerate(panel.targets)
        ],
    }


def _threshold_steps(panel: Panel) -> list[dict[str, Any]]:
    """Return a stat's colour thresholds.

    Grafana shows an absent value in the colour of the first step, so that step is red.
    """
    steps: list[dict[str, Any]] = [
        {"color": "red", "value": None},
        {"color": "green", "value": panel.bad_below},
    ]
    if panel.bad_from is not None:
        steps.append({"color": "red", "value": panel.bad_from})
    return steps


def _cluster_variable(label: str) -> dict[str, Any]:
    """Return a variable with a single choice and no "All", so that no panel sums two clusters.

    The query looks back a week. label_values() covers only the dashboard's time range: a dead
    cluster would leave the list, and Grafana would show a healthy one in its place.
    """
    nodes = restrict_to_cluster("ottla_node_ready", CLUSTER_LABELS[: CLUSTER_LABELS.index(label)])
    query = f"query_result(count by ({label}) (last_over_time({nodes}[7d])))"
    return _query_variable(label, query) | {
        "regex": f'/{label}="([^"]+)"/',
        "refresh": 1,  # only when the dashboard loads: the query reads many samples
        "multi": False,
        "includeAll": False,
    }


def _variable(variable: Variable) -> dict[str, Any]:
    query = f"label_values({restrict_to_cluster(variable.metric)}, {variable.label})"
    return _query_variable(variable.name, query) | {
        "multi": True,
        "includeAll": True,
        "allValue": ".*",
        "current": {"text": "All", "value": "$__all"},
    }


def _switch(switch: Switch) -> dict[str, Any]:
    options = [
        {"text": caption, "value": value, "selected": position == 0}
        for position, (caption, value) in enumerate(switch.values.items())
    ]
    return {
        "name": switch.name,
        "label": _label(switch.name),
        "type": "custom",
        "query": ",".join(f"{caption} : {value}" for caption, value in switch.values.items()),
        "options": options,
        "current": options[0],
        # Grafana would escape the patterns of a variable with several choices.
        "multi": False,
        "includeAll": False,
    }


def _label(name: str) -> str:
    return name.replace("_", " ").capitalize()


def _query_variable(name: str, query: str) -> dict[str, Any]:
    return {
        "name": name,
        "label": _label(name),
        "type": "query",
        "datasource": DATASOURCE,
        "query": {"query": query, "refId": "A"},
        "refresh": 2,
        "sort": 1,
    }
