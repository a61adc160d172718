"""The file for Prometheus in the folder of a local cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import yaml

from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, moved, plan_ports
from ottla.tools.local.prometheus import prometheus_config

PLAN = ClusterPlan("id", plan_ports(2, 7092))


def test_the_targets_follow_the_ports_and_the_file_goes_with_the_cluster(tmp_path: Path) -> None:
    cluster = LocalCluster.create(tmp_path / "data", PLAN)
    cluster.write_prometheus_config()
    cluster.plan = moved(PLAN, 4092)
    cluster.write_prometheus_config()
    file = cluster.directory / "prometheus.yml"
    (job,) = yaml.safe_load(file.read_text())["scrape_configs"]
    assert job["static_configs"] == [{"targets": ["127.0.0.1:5092", "127.0.0.1:5093"]}]
    assert file.stat().st_mode & 0o777 == 0o600
    cluster.delete()
    assert not cluster.directory.exists()


def test_a_file_of_the_user_is_neither_replaced_nor_deleted(tmp_path: Path) -> None:
    (tmp_path / "prometheus.yml").write_text("scrape_configs: []\n")
    cluster = LocalCluster.create(tmp_path, PLAN)
    cluster.write_prometheus_config()
    cluster.delete()
    assert (tmp_path / "prometheus.yml").read_text() == "scrape_configs: []\n"


def test_git_ignores_the_file_in_the_folder_of_an_earlier_release(tmp_path: Path) -> None:
    cluster = LocalCluster.create(tmp_path, PLAN)
    (tmp_path / ".gitignore").write_text("/.gitignore\n/cluster.*\n/node-*/\n")
    cluster.write_prometheus_config()
    assert "/prometheus.yml" in (tmp_path / ".gitignore").read_text().split()


def test_a_token_and_a_path_stay_text() -> None:
    token, rules = "\"}#:'\\-0123456789abc", Path("/my files: #1/alerts.yml")
    plan = replace(PLAN, settings={"http.metrics.token": token})
    config = yaml.safe_load(prometheus_config(plan, rules))
    assert config["scrape_configs"][0]["authorization"] == {"credentials": token}
    assert config["rule_files"] == [str(rules)]
    assert "rule_files" not in yaml.safe_load(prometheus_config(plan, None))
