"""Converts a dashboard to Grafana's JSON, with its panels placed in rows."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final

from deploy.grafana.panels import Dashboard, Panel, Variable
from deploy.grafana.scope import CLUSTER_LABELS, restrict_to_cluster

DATASOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
_DATASOURCE_VARIABLE: Final = {
    "name": "datasource",
    "label": "Data source",
    "type": "datasource",
    "query": "prometheus",
    "current": {"text": "Prometheus", "value": "prometheus"},
}
_GRID_COLUMNS: Final = 24
_HEIGHT: Final = 8
_STAT_HEIGHT: Final = 4


def to_json(dashboard: Dashboard) -> str:
    """Return the dashboard as JSON that Grafana imports (schema version 39)."""
    variables = [
        _DATASOURCE_VARIABLE,
        *map(_cluster_variable, CLUSTER_LABELS),
        *map(_variable, dashboard.variables),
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
        "panels": _lay_out_panels(dashboard.panels),
    }
    return json.dumps(value, indent=1, ensure_ascii=False) + "\n"


def _lay_out_panels(panels: Sequence[Panel]) -> list[dict[str, Any]]:
    """Place the panels from left to right, row by row."""
    placed = []
    x = y = row_height = 0
    for number, panel in enumerate(panels, 1):
        height = _STAT_HEIGHT if panel.stat else _HEIGHT
        if x + panel.width > _GRID_COLUMNS:
            x, y, row_height = 0, y + row_height, 0
        grid_position = {"x": x, "y": y, "w": panel.width, "h": height}
        placed.append(_panel(panel, number, grid_position))
        x, row_height = x + panel.width, max(row_height, height)
    return placed


def _panel(panel: Panel, number: int, grid_position: dict[str, int]) -> dict[str, Any]:
    defaults: dict[str, Any] = {"unit": panel.unit, "min": 0}
    options: dict[str, Any] = {"legend": {"displayMode": "list", "placement": "bottom"}}
    if panel.stat:
        defaults |= {
            "noValue": "No data",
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


def _query_variable(name: str, query: str) -> dict[str, Any]:
    return {
        "name": name,
        "label": name.capitalize(),
        "type": "query",
        "datasource": DATASOURCE,
        "query": {"query": query, "refId": "A"},
        "refresh": 2,
        "sort": 1,
    }
