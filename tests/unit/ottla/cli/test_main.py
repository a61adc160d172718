from __future__ import annotations

import os
import subprocess
import sys
from typing import Any

import pytest

from ottla import __version__
from ottla.client.admin import Admin
from ottla.core.errors import InvariantError
from tests.support.client.command_line import CommandLine
from tests.support.paths import existing_module


def test_help(ottla: CommandLine) -> None:
    for arguments in (["--help"], ["-h"], ["topic", "--help"], ["produce", "-h"], ["up", "-h"]):
        done = ottla(*arguments)
        assert done.code == 0
        assert "Usage: ottla" in done.text


@pytest.mark.parametrize(
    "command", [["topic", "create"], ["topic", "list"], ["produce"], ["consume"], ["up"], ["logs"]]
)
def test_help_has_examples(ottla: CommandLine, command: list[str]) -> None:
    shown = ottla(*command, "--help").text
    assert "Examples:" in shown
    assert f"ottla {' '.join(command)}" in shown.partition("Examples:")[2]


def test_version(ottla: CommandLine) -> None:
    assert ottla("--version").text == f"ottla {__version__}\n"


@pytest.mark.parametrize(
    "arguments", [["nonsense"], ["topic", "nonsense"], ["topic", "list", "-x"]]
)
def test_wrong_usage(ottla: CommandLine, arguments: list[str]) -> None:
    done = ottla(*arguments)
    assert done.code == 2
    assert "No such" in done.errors


def test_no_cluster(ottla: CommandLine) -> None:
    ottla.kafka.down = {1, 2, 3}
    done = ottla("topic", "list", "--bootstrap", "broker:9001")
    assert done.code == 1
    assert done.errors == (
        "error: no cluster answers at broker:9001 (connection refused): "
        "start one with 'ottla up', or name another with --bootstrap or --cluster\n"
    )


def test_a_bad_bootstrap_address(ottla: CommandLine) -> None:
    done = ottla("topic", "list", "-b", "http://broker")
    assert done.code == 1
    assert "write host:port" in done.errors


@pytest.mark.parametrize("error", [ZeroDivisionError("odd"), InvariantError("must not be")])
def test_bugs_are_sentences_too(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    def broken(*_: Any, **__: Any) -> None:
        raise error

    monkeypatch.setattr(Admin, "list_topics", broken)
    done = ottla("topic", "list")
    assert done.code == 1
    assert str(error) in done.errors
    assert "Traceback" not in done.errors
    monkeypatch.setenv("OTTLA_DEBUG", "1")
    assert "Traceback" in ottla("topic", "list").errors


def ran(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", "from ottla.cli.main import main; main()", *arguments],
        capture_output=True,
        text=True,
        check=False,
        env={**os.environ, **environment},
    )


@pytest.mark.process
def test_a_real_process() -> None:
    done = ran("topic", "list", "-b", "127.0.0.1:1")
    assert done.returncode == 1
    assert done.stdout == ""
    assert done.stderr.startswith("error: no cluster answers at 127.0.0.1:1 (connection refused)")


@pytest.mark.slow
@pytest.mark.process
def test_colours_can_be_refused() -> None:
    shown = ran("--help", NO_COLOR="1", FORCE_COLOR="1", TERM="xterm-256color").stdout
    assert "\x1b[3" not in shown


@pytest.mark.slow
@pytest.mark.process
def test_shell_completion() -> None:
    script = ran("--show-completion", _TYPER_COMPLETE_TEST_DISABLE_SHELL_DETECTION="")
    assert script.returncode in (0, 1)  # 1: no shell around this test
    words = ran(_OTTLA_COMPLETE="complete_bash", COMP_WORDS="ottla topi", COMP_CWORD="1")
    assert words.stdout.split() == ["topic"]


@pytest.mark.process
def test_help_imports_neither_client_nor_tables() -> None:
    slow = [
        *map(
            existing_module, ("ottla.client.connections.connection", "cramjam", "ssl", "rich.table")
        )
    ]
    code = (
        "import sys, typer; of_typer = set(sys.modules);"  # typer 0.15 imports rich.table itself
        "import ottla.cli.main as main; main.build_app();"
        f"print([m for m in {slow} if m in sys.modules.keys() - of_typer])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("command", ["up", "topic"])
def test_a_command_does_not_load_the_others(command: str) -> None:
    code = (
        f"import sys, ottla.cli.main as main; assert main.run(['{command}', '--help']) == 0;"
        f"assert '{existing_module('ottla.cli.security.acl')}' not in sys.modules"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
