"""Generates the dashboards in dashboards/ from the modules in definitions/.

Run it with `python -m deploy.grafana.dashboards` or `make generate`. Grafana's JSON is long and
repetitive: panels differ only in title, expression and unit. The files are committed, and a test
regenerates and compares them. Other tests run every expression against a Prometheus that scrapes
a cluster. scope.py restricts each expression to one cluster.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from deploy.grafana.definitions.broker import BROKER
from deploy.grafana.definitions.cluster import CLUSTER
from deploy.grafana.definitions.controller import CONTROLLER
from deploy.grafana.definitions.group import GROUPS
from deploy.grafana.definitions.queue import QUEUES
from deploy.grafana.definitions.topic import TOPICS
from deploy.grafana.grafana_json import to_json

FOLDER: Final = Path(__file__).parent / "dashboards"
DASHBOARDS: Final = (CLUSTER, BROKER, TOPICS, GROUPS, QUEUES, CONTROLLER)


def main() -> None:
    for dashboard in DASHBOARDS:
        (FOLDER / f"{dashboard.name}.json").write_text(to_json(dashboard), "utf-8")


if __name__ == "__main__":
    main()
