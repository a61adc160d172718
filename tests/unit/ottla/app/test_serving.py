"""The parts of ottla.app.serving that need no cluster."""

import asyncio
import contextlib
import logging
import os
import socket
import sys
from types import SimpleNamespace
from urllib.request import urlopen

import pytest
from prometheus_client import REGISTRY

from ottla.app import App, telemetry
from ottla.app.log import BoundedJsonFormatter, ReadableFormatter
from ottla.app.serving.runners import Runners
from ottla.app.serving.status_port import CONNECTIONS_MAX, status_port
from ottla.app.stalls import NeedsRestart
from ottla.cli.main import run
from ottla.cli.run import load_app
from ottla.client.settings import target
from ottla.core import rate_limited_log
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError, OttlaError

APP = "from ottla.app import App\napp = App('one')\n"
LOOPBACK = Address("127.0.0.1", 0)


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", sys.path[:])
    monkeypatch.setattr(target, "typed", {})
    yield tmp_path
    for name in ("mine", "mine.main"):
        sys.modules.pop(name, None)


@pytest.mark.parametrize("reference", ["mine.main:app", "mine.main", "mine/main.py"])
def test_an_app_is_found_by_its_module_or_file(project, reference):
    (project / "mine").mkdir()
    (project / "mine/__init__.py").write_text(APP)
    (project / "mine/main.py").write_text("from . import app")
    assert load_app(reference).name == "one"


@pytest.mark.parametrize(
    ("source", "arguments", "expected"),
    [
        (APP, "yours.main:app", "there is no module 'yours.main'"),
        (APP, "yours.py", "there is no file"),
        (APP, ":app", "'' is not a module"),
        (APP, "mine:ap", "called 'ap'; run mine:app"),
        (APP, "mine:app", "has no listener"),
        (APP + "two = App('two')", "mine", "several apps; run mine:app or mine:two"),
        (APP + "app.bootstrap = 'a'", "mine --cluster b", "chooses the cluster a"),
        ("app = 1", "mine:app", "mine.py has no ottla.app.App"),
        ("\nimport min", "mine:app", 'mine.py", line 2'),
        ("def (", "mine:app", "see the SyntaxError above"),
    ],
)
def test_ottla_run_explains_a_mistake(project, capsys, source, arguments, expected):
    (project / "mine.py").write_text(source)
    assert run(["run", *arguments.split()]) == 1
    errors = capsys.readouterr().err
    assert expected in errors
    assert "importlib" not in errors


@pytest.fixture
def tool(project, monkeypatch):
    """The command believes that uv has installed it as a tool."""
    (project / "uv-receipt.toml").touch()
    monkeypatch.setattr(sys, "prefix", str(project))
    monkeypatch.setattr(sys, "argv", ["ottla", "run", "mine:app"])
    monkeypatch.delenv("VIRTUAL_ENV", raising=False)


@pytest.mark.parametrize("name", [".venv", "active"])
def test_a_tool_passes_control_to_the_ottla_of_the_project(project, tool, monkeypatch, name):
    command, commands = project / name / "bin" / "ottla", []
    command.parent.mkdir(parents=True)
    command.touch(0o755)
    if name == "active":
        monkeypatch.setenv("VIRTUAL_ENV", str(project / name))
    monkeypatch.setattr(os, "execv", lambda _, words: commands.append(words))
    run(sys.argv[1:])
    (project / "uv-receipt.toml").unlink()
    run(sys.argv[1:])
    assert commands == [[str(command), "run", "mine:app"]]


def test_a_tool_explains_why_a_package_of_the_project_is_missing(project, tool, capsys):
    (project / "mine.py").write_text("import absent_driver")
    assert run(sys.argv[1:]) == 1
    assert "installed as a tool" in " ".join(capsys.readouterr().err.split())


def test_pausing_an_unknown_listener_names_the_known_ones():
    app = App("one")

    @app.listener("orders")
    def bill(order): ...

    for wrong in ("orders", print, None):
        with pytest.raises(ConfigError, match=r"no listener .* its name \(bill\)"):
            app.pause(wrong)


def test_run_inside_a_loop_names_the_alternative():
    app = App("one", config={"no.such": 1})
    app.listener("orders")(lambda order: None)

    async def main():
        app.run()

    with pytest.raises(OttlaError, match="async with app"):
        asyncio.run(main())


def test_a_record_cannot_imitate_an_event_or_control_the_terminal():
    error = ValueError("ü\x1b[2J\r\n2026 INFO forged")
    entry = logging.makeLogRecord({"msg": "failed", "exc_info": (ValueError, error, None)})
    lines = ReadableFormatter().format(entry).splitlines()
    assert lines[1:] == ["    ValueError: ü\\x1b[2J\\r", "    2026 INFO forged"]


def test_an_error_that_librdkafka_repeats_is_logged_once_in_30_seconds(monkeypatch):
    def passes(second, port):
        monkeypatch.setattr(rate_limited_log, "time", SimpleNamespace(monotonic=lambda: second))
        text = f"FAIL [a#consumer-{second}] b:{port}: refused (after {second}ms in state CONNECT)"
        entry = logging.makeLogRecord({"msg": text, "levelno": logging.ERROR})
        return bool(logging.getLogger("ottla.app.librdkafka").filter(entry))

    events = [(100, 1), (129, 1), (129, 2), (130, 1)]
    assert [passes(*event) for event in events] == [True, False, True, True]


def test_topics_beyond_the_limit_share_one_series(monkeypatch):
    monkeypatch.setattr(telemetry, "TOPICS_MAX", 1)
    counts = telemetry.Metrics("capped")
    for topic in "abcad":
        counts.sent(topic, 1)
    assert [
        REGISTRY.get_sample_value("ottla_app_sent_records_total", {"app": "capped", "topic": topic})
        for topic in ("a", "b", "(other)")
    ] == [2, None, 3]


def test_the_port_serves_metrics_beside_a_silent_client():
    with status_port(LOOPBACK, lambda: True) as address, socket.create_connection(address):
        for _ in range(CONNECTIONS_MAX + 1):
            with urlopen(f"http://{address}/metrics", timeout=30) as response:
                assert b"ottla_app_handled_records_total" in response.read()
        with pytest.raises(OSError, match="404"):
            urlopen(f"http://{address}/", timeout=30)
        with pytest.raises(ConfigError, match="choose another port"), status_port(address, bool):
            pass


def test_the_port_refuses_connections_beyond_its_limit():
    with status_port(LOOPBACK, lambda: True) as address, contextlib.ExitStack() as stack:
        for _ in range(CONNECTIONS_MAX):
            stack.enter_context(socket.create_connection(address))
        with pytest.raises(OSError):
            urlopen(f"http://{address}/health", timeout=30)


def test_each_question_of_health_has_its_own_path():
    with status_port(LOOPBACK, lambda: False, live=lambda: True) as address:
        with urlopen(f"http://{address}/health/live", timeout=30) as response:
            assert response.read() == b"ok\n"
        with pytest.raises(OSError, match="503"):
            urlopen(f"http://{address}/health", timeout=30)


def test_a_blocked_loop_first_alerts_and_then_asks_for_a_restart():
    async def create():
        return Runners()

    runners, kinds = asyncio.run(create()), []
    for seconds in (0, 31, 300):
        runners._loop_ran_at -= seconds
        kinds.append([type(problem) for problem in runners.problems()])
    assert kinds == [[], [str], [NeedsRestart]]


@pytest.mark.parametrize("formatter", [ReadableFormatter, BoundedJsonFormatter])
def test_the_log_omits_the_middle_of_a_huge_exception(formatter):
    error = ValueError(f"first {'x' * 200_000} last")
    text = formatter().format(logging.makeLogRecord({"exc_info": (ValueError, error, None)}))
    assert len(text) < 65_000
    assert all(word in text for word in ("first", "characters omitted", "last"))
