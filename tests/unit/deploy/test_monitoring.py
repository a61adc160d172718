"""Prometheus finds the nodes, in Kubernetes too, and no rule depends on how its job is called."""

from __future__ import annotations

import re
from pathlib import Path, PurePosixPath
from typing import Any

import pytest
import yaml

from deploy.grafana.dashboards import DASHBOARDS
from deploy.grafana.scope import CLUSTER_LABELS

DEPLOY = Path(__file__).parents[3] / "deploy"


def document(name: str) -> Any:
    return yaml.safe_load((DEPLOY / name).read_text("utf-8"))


def expressions() -> list[str]:
    rules = document("prometheus/alerts.yml")["groups"][0]["rules"]
    rows = [row for dashboard in DASHBOARDS for row in (dashboard, *dashboard.rows)]
    targets = [target for row in rows for panel in row.panels for target in panel.targets]
    return [rule["expr"] for rule in rules] + [expression for expression, _ in targets]


def test_the_operators_job_has_the_name_that_docker_compose_gives() -> None:
    labels = {
        name: value
        for entry in document("kubernetes/base/kustomization.yaml")["labels"]
        for name, value in entry["pairs"].items()
    }
    monitor = document("kubernetes/monitoring/pod-monitor.yaml")["spec"]
    (job,) = document("prometheus/prometheus.yml")["scrape_configs"]
    assert monitor["selector"]["matchLabels"].items() <= labels.items()
    assert labels[monitor["jobLabel"]] == job["job_name"]


@pytest.mark.parametrize("kind", ["broker", "controller"])
def test_the_operator_asks_the_port_that_has_the_metrics(kind: str) -> None:
    (endpoint,) = document("kubernetes/monitoring/pod-monitor.yaml")["spec"]["podMetricsEndpoints"]
    text = (DEPLOY / f"kubernetes/base/{kind}s.yaml").read_text("utf-8")
    pod = next(one for one in yaml.safe_load_all(text) if one["kind"] == "StatefulSet")
    template = pod["spec"]["template"]
    ports = {
        port["name"]: port["containerPort"] for port in template["spec"]["containers"][0]["ports"]
    }
    annotations = template["metadata"]["annotations"]
    assert ports[endpoint["port"]] == int(annotations["prometheus.io/port"])
    assert endpoint["path"] == "/metrics"


def test_grafanas_data_source_knows_the_scrape_interval() -> None:
    (source,) = document("grafana/provisioning/datasources/prometheus.yml")["datasources"]
    scrape_interval = document("prometheus/prometheus.yml")["global"]["scrape_interval"]
    assert source["jsonData"]["timeInterval"] == scrape_interval


def test_the_home_dashboard_of_docker_compose_is_the_clusters() -> None:
    grafana = document("../docker-compose.yml")["services"]["grafana"]
    home = PurePosixPath(grafana["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"])
    assert f"./deploy/grafana/dashboards:{home.parent}:ro" in grafana["volumes"]
    assert document(f"grafana/dashboards/{home.name}")["uid"] == "ottla-cluster"


def test_nothing_is_counted_by_extrapolation() -> None:
    """Only the trends of disks use these functions. They are estimates, and count no events."""
    extrapolation = r"\b(increase|delta)\((?!ottla_disk_(headroom|accepted)_)"
    assert not [one for one in expressions() if re.search(extrapolation, one)]


def test_a_job_name_is_never_the_only_way_to_a_node() -> None:
    for one in expressions():
        assert "job=" not in one or "ottla_node_ready" in one, one


def test_each_aggregation_and_match_of_an_alert_keeps_the_labels_of_the_cluster() -> None:
    for rule in document("prometheus/alerts.yml")["groups"][0]["rules"]:
        assert not re.search(r"\b(sum|min|max|avg|count|group)\s*\(", rule["expr"]), rule["alert"]
        for labels in re.findall(r"\b(?:by|on) ?\((.*?)\)", rule["expr"]):
            assert {*CLUSTER_LABELS} <= {*labels.split(", ")}, rule["alert"]


def test_the_manual_lists_no_recorded_name_as_missing() -> None:
    groups = document("prometheus/kafka_names.yml")["groups"]
    recorded = {rule["record"] for group in groups for rule in group["rules"]}
    page = (DEPLOY.parent / "docs/operate/monitoring.md").read_text("utf-8")
    table = page.partition("| no counterpart |")[2].partition("\n\n")[0]
    missing = set(re.findall(r"`(kafka_\w+)`", table))
    assert missing
    assert not missing & recorded


def test_prometheus_renames_no_label_of_a_metric() -> None:
    reference = (DEPLOY.parent / "docs/reference/metrics.md").read_text("utf-8")
    cells = re.findall(r"(?m)^\| `\w+` \| \w+ \|(.*?)\|", reference)
    labels = {*re.findall(r"`(\w+)`", " ".join(cells))}
    assert "role" in labels
    assert not labels & {"job", "instance", "namespace", "pod", "container", "endpoint"}
    (job,) = document("prometheus/prometheus.yml")["scrape_configs"]
    for targets in job["static_configs"]:
        assert job.get("honor_labels") or labels.isdisjoint(targets["labels"])
