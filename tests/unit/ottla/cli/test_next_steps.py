from pathlib import Path

import pytest

from ottla.cli.terminal import next_steps
from ottla.cli.terminal.status_view import finding_json
from ottla.client.settings import target
from ottla.core.health.steps import command_step
from ottla.tools.local.doctor import Finding


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    for name in ("OTTLA_BOOTSTRAP", "OTTLA_CLUSTER", "OTTLA_DATA"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize(
    ("typed", "hint", "expected"),
    [
        ({}, "ottla topic list", "ottla topic list"),
        ({"cluster": "a", "tls": True}, "ottla doctor", "ottla doctor --cluster a --tls"),
        ({"user": "eve"}, "ottla quota set", "ottla --user eve quota set"),
        ({"bootstrap": "b:1"}, "ottla up", "ottla up"),
        ({"data": "one"}, "ottla down --delete", "ottla down --delete --data one"),
        ({"data": "one"}, "ottla up --data two", "ottla up --data two"),
        ({"data": "one"}, "ottla leader elect", "OTTLA_DATA=one ottla leader elect"),
        ({"data": "one"}, "ottla certs renew", "ottla certs renew"),
    ],
)
def test_a_hint_has_the_options_that_its_command_accepts(monkeypatch, typed, hint, expected):
    monkeypatch.setattr(target, "typed", typed)
    assert next_steps.with_cluster(f"run '{hint}' now") == f"run '{expected}' now"


def test_results_and_errors_suggest_commands_for_the_same_cluster(ottla, tmp_path):
    at = ottla.kafka.bootstrap
    assert f"'ottla topic create NAME --bootstrap {at}'" in ottla("topic", "list", "-b", at).text
    done = ottla("--bootstrap", at, "topic", "describe", "none")
    assert f"'ottla topic list --bootstrap {at}'" in done.errors
    assert f"'ottla up --data {tmp_path}'" in ottla("logs", "--data", str(tmp_path)).errors
    assert "'ottla topic create NAME'" in ottla("topic", "list").text


def test_the_shell_is_led_to_a_new_cluster_from_any_folder(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    assert next_steps.shell_setup(Path(".ottla")) == []
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "production:9092")
    assert next_steps.shell_setup(Path("[my] data")) == [
        "unset OTTLA_BOOTSTRAP",
        f"export OTTLA_DATA='{Path.cwd()}/[my] data'",
    ]


def test_the_steps_in_json_lead_to_the_same_cluster_even_with_quoted_arguments(monkeypatch):
    monkeypatch.setattr(target, "typed", {"data": "one", "user": "eve", "tls": True})
    step = command_step("run {}", "group", "describe", "a b")
    found = finding_json(Finding("cause", step.text, steps=(step,)))
    assert found["remedy"] == "run 'OTTLA_DATA=one ottla --user eve group describe 'a b' --tls'"
    assert found["steps"] == [
        {
            "action": "run",
            "text": found["remedy"],
            "command": ("ottla", "--user", "eve", "group", "describe", "a b", "--tls"),
            "environment": {"OTTLA_DATA": "one"},
        }
    ]
