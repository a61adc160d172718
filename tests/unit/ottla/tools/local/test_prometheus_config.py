"""The file for Prometheus in the folder of a local cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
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
    assert "/prometheus.yml*" in (tmp_path / ".gitignore").read_text().split()


def test_a_token_stays_text() -> None:
    token = "\"}#:'\\-0123456789abc"
    plan = replace(PLAN, settings={"http.metrics.token": token})
    config = yaml.safe_load(prometheus_config(plan))
    assert config["scrape_configs"][0]["authorization"] == {"credentials": token}


def test_the_configuration_loads_the_alerts_beside_it(tmp_path: Path) -> None:
    assert LocalCluster.create(tmp_path, PLAN).write_prometheus_config() == []
    (rules,) = yaml.safe_load((tmp_path / "prometheus.yml").read_text())["rule_files"]
    assert "OttlaNodeDown" in (tmp_path / rules).read_text()
    assert (tmp_path / "dashboards/cluster.json").is_file()


@pytest.mark.parametrize("name", ["prometheus.yml", "alerts.yml", "dashboards/cluster.json"])
def test_an_edited_file_outlives_a_start_and_the_cluster(tmp_path: Path, name: str) -> None:
    cluster = LocalCluster.create(tmp_path, PLAN)
    cluster.write_prometheus_config()
    edited = (tmp_path / name).read_text() + "\n"
    (tmp_path / name).write_text(edited)
    assert cluster.write_prometheus_config() == []
    cluster.delete()
    left = {path: path.read_text() for path in tmp_path.rglob("*") if path.is_file()}
    assert left == {tmp_path / name: edited}


def test_a_new_version_of_an_edited_file_is_offered_until_it_is_deleted(tmp_path: Path) -> None:
    cluster = LocalCluster.create(tmp_path, PLAN)
    cluster.write_prometheus_config()
    (tmp_path / "prometheus.yml").write_text("mine")
    cluster.plan = moved(PLAN, 4092)
    for _ in range(2):
        (warning,) = cluster.write_prometheus_config()
        assert "has your changes, so Ottla's new version is in prometheus.yml.new" in warning
    assert "127.0.0.1:5092" in (tmp_path / "prometheus.yml.new").read_text()
    (tmp_path / "prometheus.yml.new").unlink()
    assert cluster.write_prometheus_config() == []
    assert (tmp_path / "prometheus.yml").read_text() == "mine"


def test_the_file_of_an_earlier_release_is_replaced(tmp_path: Path) -> None:
    header = "# Written at every start of 'ottla up'. Delete this line to keep your changes.\n"
    (tmp_path / "prometheus.yml").write_text(header)
    assert LocalCluster.create(tmp_path, PLAN).write_prometheus_config() == []
    assert (tmp_path / "prometheus.yml").read_text() == prometheus_config(PLAN)
