from pathlib import Path

import pytest

from ottla.cli.terminal import next_steps
from ottla.client.settings import target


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
