"""The server's packages contain the alerts and dashboards, and `ottla deploy` writes them."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import yaml
from hatchling.builders.sdist import SdistBuilder
from hatchling.builders.wheel import WheelBuilder

from ottla.core.system.separate_server import ServerMissing
from ottla.tools.local import monitoring_files
from ottla.tools.local.monitoring_files import shipped_files
from tests.support.machine.cluster_folder import CLUSTER, INIT, deploy_command
from tests.support.paths import ROOT

SOURCES = {
    "alerts.yml": ROOT / "deploy/prometheus/alerts.yml",
    "kafka_names.yml": ROOT / "deploy/prometheus/kafka_names.yml",
    **{f"dashboards/{file.name}": file for file in (ROOT / "deploy/grafana/dashboards").iterdir()},
}
CONTENTS = {name: file.read_bytes() for name, file in SOURCES.items()}
CLIENTS = CLUSTER / "clients"

deploy = pytest.fixture(deploy_command)


def test_the_source_archive_has_the_files():
    included = {Path(file.path) for file in SdistBuilder(str(ROOT)).recurse_included_files()}
    assert included >= {*SOURCES.values()}


def test_the_files_are_found_where_the_wheel_installs_them(tmp_path, monkeypatch):
    for file in WheelBuilder(str(ROOT)).recurse_included_files():
        if file.distribution_path.startswith("ottla_server/monitoring/"):
            installed = tmp_path / file.distribution_path
            installed.parent.mkdir(parents=True, exist_ok=True)
            Path(file.path).copy(installed)
    monkeypatch.setattr(monitoring_files, "server_folder", lambda: str(tmp_path))
    assert shipped_files() == CONTENTS


@pytest.mark.process
def test_the_files_of_a_server_in_another_environment_are_found(monkeypatch):
    monkeypatch.setattr(monitoring_files, "server_python", lambda: sys.executable)
    assert shipped_files() == CONTENTS


def test_deploy_writes_the_job_of_the_manual_and_keeps_edited_alerts(deploy):
    deploy(INIT)
    assert {name: (CLIENTS / name).read_bytes() for name in CONTENTS} == CONTENTS
    config = (CLIENTS / "prometheus.yml").read_text()
    assert yaml.safe_load(config)["rule_files"] == ["alerts.yml"]
    assert (
        config[config.index("scrape_configs") :] in (ROOT / "docs/deploy/machines.md").read_text()
    )
    (CLIENTS / "alerts.yml").write_text("groups: []\n")
    deploy("add d.test")
    assert (CLIENTS / "alerts.yml").read_text() == "groups: []\n"


def test_deploy_without_a_server_warns_that_the_alerts_are_missing(deploy, monkeypatch):
    def no_server():
        raise ServerMissing("not installed")

    monkeypatch.setattr(monitoring_files, "server_python", no_server)
    assert "the alerts and dashboards were not written" in deploy(INIT).errors
