"""A node accepts the settings that the last release's files and `ottla deploy` give it."""

import re
import subprocess
from datetime import UTC, datetime

import pytest
import yaml
from ottla_server.kubernetes.prepare import prepare

from broker.server.settings.check import collect_validation_errors, validate
from broker.server.settings.loading import load_node_settings
from deploy.helm import render
from tests.support.cluster.compose_nodes import BROKERS, CONTROLLERS, run_certificates
from tests.support.cluster.kubernetes import FakeApi, release_of, settings_of
from tests.support.paths import ROOT
from tests.upgrade.releases import RELEASES, released


@pytest.fixture(scope="module")
def shipped(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    paths = ("deploy", "docker-compose.yml")
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", RELEASES[-1], *paths])
    subprocess.run(["tar", "-xf", "-", "-C", folder], input=archive, check=True)
    return folder


def assert_accepted(settings):
    assert collect_validation_errors(settings) == []
    validate(settings)  # it also reads the files


def test_the_compose_files_of_the_last_release_are_accepted(shipped, tmp_path):
    def services(path):
        text = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", (shipped / path).read_text("utf-8"))
        return yaml.safe_load(text)["services"]

    run_certificates(tmp_path)
    base, tls = services("docker-compose.yml"), services("deploy/compose/tls.yml")
    for name in (*BROKERS, *CONTROLLERS):
        for override in ({}, tls.get(name, {}).get("environment", {})):
            variables = {
                variable: str(value).replace("/certificates", str(tmp_path / "nodes" / name))
                for variable, value in (base[name]["environment"] | override).items()
            }
            assert_accepted(load_node_settings("", variables).settings)


@pytest.mark.needs("helm")
@pytest.mark.parametrize(
    "values",
    [{}, {"security": {"enabled": False}}, {"external": {"enabled": True, "host": "kafka.test"}}],
)
def test_the_chart_of_the_last_release_is_accepted(shipped, values, tmp_path, monkeypatch):
    """The folders for Kustomize are rendered from the chart, with and without security."""
    monkeypatch.setattr(render, "CHART", shipped / "deploy/helm/ottla")
    resources, api = render.render(values), FakeApi()
    prepare(api, release_of(resources), datetime.now(UTC))
    for role in ("broker", "controller"):
        number = resources["StatefulSet", f"ottla-{role}"]["spec"]["ordinals"]["start"]
        assert_accepted(settings_of(resources, "ottla", role, number, api.secrets, tmp_path / role))


def test_the_machine_folders_of_the_last_release_are_accepted(tmp_path):
    arguments = [
        "deploy",
        "init",
        "a.test",
        "b.test",
        "c.test",
        "d.test",
        "--archive",
        "s3://bucket/ottla",
    ]
    subprocess.run([released(RELEASES[-1]), *arguments], cwd=tmp_path, check=True)
    files = list(tmp_path.glob("ottla-cluster/machines/*/node.toml"))
    assert len(files) == 4
    for file in files:
        file.write_text(file.read_text().replace("/etc/ottla", str(file.parent)))
        settings = load_node_settings(str(file), {"OTTLA_SETTINGS_SHARED": "true"}).settings
        assert validate(settings) == []
