"""The pytest plugin in the project of a user."""

import re
import shlex
import subprocess
import urllib.request

import pytest

from ottla.client import Consumer
from ottla.tools.local.ports import free_ports, port_is_free
from tests.support.cluster.shell import BIN
from tests.support.paths import program_text

ENV = "ottla_env = BROKERS={bootstrap}"


def test_a_run_without_fixtures_and_variables_loads_nothing(run):
    tests = program_text(__file__, "plugin_run_without_fixtures.py")
    run("ottla_topics = orders", tests).assert_outcomes(passed=1)


def test_variables_and_a_port_are_ready_before_conftest_is_imported(run, pytester, monkeypatch):
    """kafka-junit 56: the code under test has a fixed port."""
    (port,) = free_ports(1)
    monkeypatch.setenv("BROKERS", "production.invalid")
    pytester.makeconftest(
        f"""
        import os, urllib.request
        assert os.environ["BROKERS"] == '["127.0.0.1:{port}"]'
        assert urllib.request.urlopen(os.environ["REGISTRY"] + "/subjects").read() == b"[]"
        """
    )
    pytester.maketoml(
        f"""
        [pytest]
        ottla_brokers = 1
        ottla_port = {port}
        ottla_env = ['BROKERS=["{{host}}:{{port}}"]', 'REGISTRY = "{{schema_registry_url}}" # ours']
        """
    )
    monkeypatch.setenv("PORT", str(port))
    tests = program_text(__file__, "plugin_variables_port_ready.py")
    run("", tests).assert_outcomes(passed=2)
    assert port_is_free(port)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("ottla_env = BROKERS", "such as KAFKA_BOOTSTRAP_SERVERS={bootstrap}"),
        ("ottla_env = BROKERS={servers}", "there is no {servers}"),
        ("ottla_env = A={host} B={port}", "separate lines"),
        ("addopts = --strict-config\nottla_envs = A={host}", "Unknown config option: ottla_envs"),
        (f"{ENV}\naddopts = -p test_it", "before ottla_env is set"),
        ("ottla_port = localhost:9092", "ottla_port must be a whole number"),
        (f"{ENV}\nottla_settings = num.partitons=1", "num.partitions"),
    ],
)
def test_a_mistake_in_the_settings_ends_the_run(run, settings, message):
    result = run(settings, "def test_it(): pass")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert message in result.stderr.str()


@pytest.mark.parametrize("fixture", ["imported", "late"])
def test_tests_fail_when_the_project_overwrites_a_variable(run, pytester, fixture):
    pytester.makepyfile(service="import os; os.environ['BROKERS'] = 'production.invalid'")
    tests = f"""
        import pathlib, pytest

        imported = pytest.fixture(lambda: __import__("service"), name="imported")
        late = pytest.fixture(lambda: None, name="late")

        def test_changes_it_on_purpose(monkeypatch):
            monkeypatch.setenv("BROKERS", "other.invalid")

        def test_imports({fixture}):
            import service
            pathlib.Path("has_run").touch()

        def test_comes_later():
            pass
    """
    result = run(ENV, tests)
    result.assert_outcomes(passed=1, failed=1, errors=1)
    assert "BROKERS of ottla_env has been overwritten" in result.stdout.str()
    assert (pytester.path / "has_run").exists() == (fixture == "late")


@pytest.mark.parametrize("fixture", ["ottla_cluster", "ottla_clean_cluster"])
def test_a_marker_changes_settings_for_its_test_alone(run, fixture):
    tests = program_text(__file__, "plugin_marker_changes_settings.py")
    result = run("ottla_settings = num.partitions=3", tests.replace("cluster", fixture))
    result.assert_outcomes(passed=2)


def test_tests_that_use_no_helper_keep_their_records_and_apps_are_redirected(run, monkeypatch):
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "production.invalid")
    tests = program_text(__file__, "plugin_tests_use_no.py")
    run("", tests).assert_outcomes(passed=3)


def test_a_killed_consumer_does_not_delay_the_next_test(run):
    tests = program_text(__file__, "plugin_killed_consumer_does.py")
    run(f"{ENV}\nottla_topics = orders", tests).assert_outcomes(passed=2, warnings=0)


@pytest.mark.parametrize("settings", ["", ENV])
def test_workers_share_a_cluster_that_outlives_each_of_them(run, pytester, settings):
    """pytest-docker 124, seaworthy 58: a service for each worker, or the first one removes it."""
    tests = program_text(__file__, "plugin_workers_share_cluster.py")
    run(f"ottla_shared = true\n{settings}", tests, "-n3").assert_outcomes(passed=6, failed=1)
    ports = [int(file.read_text()) for file in pytester.path.glob("*.port")]
    assert len(ports) >= 2
    assert set(ports) == {ports[0]}
    assert port_is_free(ports[0])


@pytest.mark.parametrize(("shared", "workers"), [(False, 0), (False, 1), (True, 1)])
def test_a_failure_is_reported_and_its_cluster_is_kept(run, shared, workers):
    """pytest-docker-tools 1: the service is gone before anyone can look at it."""
    tests = program_text(__file__, "plugin_failure_reported_cluster.py")
    result = run(f"ottla_shared = {shared}", tests, "--ottla-keep", f"-n{workers}")
    shown = dict(re.findall(r"^(console|bootstrap|remove it): +(.*)", result.stdout.str(), re.M))
    try:
        result.assert_outcomes(failed=1)
        result.stdout.fnmatch_lines(["*warnings of node 1*", "*WARNING*", "*{'id': 42}*"])
        with urllib.request.urlopen(shown["console"]) as page:
            assert b"Ottla" in page.read()
        with Consumer(shown["bootstrap"]) as consumer:
            consumer.assign_topic("orders", "earliest")
            assert consumer.poll(30)[0].value == b'{"id":42}'
    finally:
        subprocess.run(shlex.split(shown["remove it"]), executable=BIN / "ottla", check=True)
    assert port_is_free(int(shown["bootstrap"].split(":")[1]))


def test_a_running_service_cannot_create_a_topic_during_a_reset(run):
    """scalatest-embedded-kafka 84: a client that stayed open created the topics again."""
    tests = program_text(__file__, "plugin_running_service_cannot.py")
    run(f"{ENV}\nottla_topics = invoices mails orders:3", tests).assert_outcomes(passed=6)


def test_a_service_that_reads_the_last_record_starts_in_each_test(run):
    tests = program_text(__file__, "plugin_service_reads_last.py")
    run(f"{ENV}\nottla_topics = prices", tests).assert_outcomes(passed=2)
