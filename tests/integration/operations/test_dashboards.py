"""Every panel's query runs against a real Prometheus that has a documented configuration."""

from __future__ import annotations

import json
import re
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
import yaml

from deploy.grafana.grafana_json import NO_REPORT
from ottla.testing import Cluster
from ottla.tools.local.plan import CERTIFICATES
from tests.support.cluster.dashboards import Stat, all_panels, dashboard, legend, top_row
from tests.support.cluster.prometheus import Prometheus, PrometheusWithFile
from tests.support.coordinators.commits import commit_offsets
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("prometheus")

TOKEN = "a-secret-of-some-length"
TOPIC = "__orders"
"""A user's topic that looks like an internal one."""
PARTITIONS = 3
SYNCED = {"ottla.log.write.caching": False}
"""A test cluster syncs nothing by default, which would leave the panels of syncs empty."""
UNUSED_FEATURES = (
    "cluster: (Archive|Mirrors): .*",
    "cluster: (Failed authentications|Days until certificates expire)",
    "queue: (?!Dead letters).*",
    "broker: Clients made to pause",
)
RARE_EVENTS = (
    "(cluster|broker): Errors in responses",
    "broker: Mean time of a log's sync",
    "controller: Mean time of a command",
)
MAY_BE_EMPTY = re.compile("|".join(UNUSED_FEATURES + RARE_EVENTS))
"""All other panels must have data on a cluster with a producer and a group."""


def write_manuals_config(cluster: Cluster, folder: Path) -> str:
    """Write the configuration for `ottla deploy` from the manual, and the files that it names.

    Returns Grafana's `$__rate_interval` for a data source with the default settings.
    """
    page = (ROOT / "docs/deploy/machines.md").read_text("utf-8")
    (config,) = re.findall(r"(?s)```yaml\n(scrape_configs:.*?)```", page)
    (folder / "prometheus.yml").write_text(config)
    shutil.copy(cluster.directory / CERTIFICATES / "ca.pem", folder)
    (folder / "metrics.token").write_text(TOKEN)
    groups = [
        {"targets": [cluster.http_address(node)], "labels": {"machine": f"kafka-{node}"}}
        for node in cluster.node_ids
    ]
    (folder / "prometheus-targets.json").write_text(json.dumps(groups))
    return "60s"


def write_compose_config(cluster: Cluster, folder: Path) -> str:
    """Write the configuration of docker compose, with the addresses of the cluster.

    Returns Grafana's `$__rate_interval` for the provisioned data source.
    """
    shutil.copy(ROOT / "deploy/prometheus/alerts.yml", folder)
    config = yaml.safe_load((ROOT / "deploy/prometheus/prometheus.yml").read_text("utf-8"))
    brokers, controllers = config["scrape_configs"][0]["static_configs"]
    brokers["targets"] = [cluster.http_address(node) for node in cluster.node_ids]
    controllers["targets"] = []
    (folder / "prometheus.yml").write_text(json.dumps(config))
    return "20s"


@dataclass(frozen=True)
class Viewer:
    """Looks at the dashboards while a producer writes."""

    prometheus: Prometheus
    producer: confluent_kafka.Producer
    chosen: dict[str, str]
    began: float

    def produce(self) -> None:
        for partition in range(PARTITIONS):
            self.producer.produce(TOPIC, b"x", partition=partition)
        assert self.producer.flush(60) == 0

    def present(self, key: str, **chosen: str) -> list[str]:
        return legend(self.prometheus, all_panels()[key], **self.chosen, **chosen)

    def wait_for_top_row(self, is_expected: Callable[[dict[str, Stat]], bool]) -> None:
        def has_arrived() -> bool:
            self.produce()
            return is_expected(top_row(self.prometheus))

        wait_until(has_arrived, lambda: top_row(self.prometheus), pause_seconds=0.5)

    def check_panels(self) -> None:
        """Check that each panel has data or its own reason, and that no legend repeats a name."""
        panels = all_panels()
        missing = {key for key in panels if not MAY_BE_EMPTY.fullmatch(key)}

        def all_have_data() -> bool:
            self.produce()
            missing.difference_update([key for key in missing if self.present(key)])
            return not missing

        wait_until(all_have_data, lambda: f"data in {sorted(missing)}", pause_seconds=1)
        for key, panel in panels.items():
            names = legend(self.prometheus, panel, seconds=time.time() - self.began, **self.chosen)
            assert len(set(names)) == len(names), (key, names)
            if MAY_BE_EMPTY.fullmatch(key):
                assert panel["fieldConfig"]["defaults"]["noValue"] != NO_REPORT, key


@pytest.mark.parametrize(
    ("write_config", "options"),
    [
        (
            write_manuals_config,
            {"secure": True, "settings": {"http.metrics.token": TOKEN, **SYNCED}},
        ),
        (write_compose_config, {"settings": SYNCED}),
    ],
    ids=["manual", "compose"],
)
def test_each_panel_has_data_or_says_why_not_while_healthy_and_with_a_dead_broker(
    tmp_path: Path, write_config: Callable[[Cluster, Path], str], options: dict[str, Any]
) -> None:
    with Cluster(brokers=3, topics=[f"{TOPIC}:{PARTITIONS}"], **options) as cluster:
        offsets = {(TOPIC, partition): 0 for partition in range(PARTITIONS)}
        commit_offsets(cluster.bootstrap, "billing", offsets, client_config=cluster.client_config)
        chosen = {"__rate_interval": write_config(cluster, tmp_path)}
        with PrometheusWithFile(tmp_path / "prometheus", tmp_path / "prometheus.yml") as prometheus:
            producer = confluent_kafka.Producer({**cluster.client_config, "log_level": 0})
            viewer = Viewer(prometheus, producer, chosen, time.time())

            wait_until(lambda: len(prometheus.query("up == 1")) == 3, "a scrape of each node")
            viewer.wait_for_top_row(lambda row: {stat.color for stat in row.values()} == {"green"})
            viewer.check_panels()
            check_that_internal_topics_are_hidden(viewer)
            check_that_graphs_of_unused_features_are_collapsed(viewer)

            victim = cluster.controller()
            cluster.kill(victim)
            viewer.wait_for_top_row(
                lambda row: (
                    row["Fenced"] == row["Nodes not ready"] == Stat(1, "red")
                    and row["Under-replicated"] == Stat(row["Partitions"].value, "red")
                    and (row["Problems"].value or 0) >= 3
                )
            )
            viewer.check_panels()
            assert cluster.http_address(victim) in viewer.present("cluster: Ready nodes")


def test_on_a_new_cluster_each_empty_panel_gives_its_own_reason(tmp_path: Path) -> None:
    without_reason = {
        key: panel
        for key, panel in all_panels().items()
        if panel["type"] == "stat" or panel["fieldConfig"]["defaults"]["noValue"] == NO_REPORT
    }
    with (
        Cluster(brokers=1) as cluster,
        Prometheus(tmp_path / "prometheus", [cluster.http_address(1)]) as prometheus,
    ):

        def empty_panels() -> list[str]:
            return [key for key, panel in without_reason.items() if not legend(prometheus, panel)]

        wait_until(lambda: not empty_panels(), empty_panels, pause_seconds=1)


def check_that_internal_topics_are_hidden(viewer: Viewer) -> None:
    assert viewer.present("topic: Records in") == [TOPIC]
    assert len(viewer.present("topic: Records kept")) == PARTITIONS
    variables = dashboard("topic")["templating"]["list"]
    (switch,) = (variable for variable in variables if variable["name"] == "internal_topics")
    shown = viewer.present(
        "topic: Size of one replica", internal_topics=switch["options"][1]["value"]
    )
    assert sorted(shown) == ["__consumer_offsets", TOPIC]


def check_that_graphs_of_unused_features_are_collapsed(viewer: Viewer) -> None:
    keys = [
        f"cluster: {panel['title']}"
        for panel in dashboard("cluster")["panels"]
        if panel["type"] != "row"
    ]
    assert {key for key in keys if not viewer.present(key)} <= {"cluster: Errors in responses"}
