"""A project has only the client. tests/package does the same with real installers."""

import subprocess
import sys
from importlib.metadata import requires
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.support.machine.separate_server import client_environment
from tests.support.paths import program_text

SERVER = str(Path(sys.executable).parent)
TEST = program_text(__file__, "separate_server_case.py")


@pytest.fixture
def run(tmp_path):
    python = client_environment(tmp_path / "venv")
    (tmp_path / "test_it.py").write_text(TEST)

    def run(*words, path=""):
        variables = {"HOME": str(tmp_path), "PATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return subprocess.run(
            [python, *words],
            cwd=tmp_path,
            env=variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=180,
        )

    return run


PYTEST = ("-m", "pytest", "-p", "ottla.pytest_plugin", "-o", "ottla_brokers=1", "test_it.py")
OTTLA = ("-c", "from ottla.cli.main import main; main()")


def test_the_client_neither_needs_the_servers_libraries_nor_has_upper_bounds():
    needs = [one for one in map(Requirement, requires("ottla")) if not one.marker]
    assert not {one.name for one in needs} & {"grpcio", "protobuf", "starlette", "uvicorn"}
    assert {bound.operator for one in needs for bound in one.specifier} == {">="}


def test_the_fixture_starts_the_server_on_the_path(run):
    done = run(*PYTEST, "-o", "ottla_secure=true", path=SERVER)
    assert "1 passed" in done.stdout, done.stdout


def test_a_command_of_the_server_gets_its_arguments_and_returns_its_exit_code(run):
    done = run(*OTTLA, "log", "verify", "--no-such-option", path=SERVER)
    assert done.returncode == 2
    assert "Usage: ottla log verify" in done.stdout


@pytest.mark.parametrize(
    "words",
    [
        PYTEST,
        (*PYTEST, "-o", "ottla_env=BROKERS={bootstrap}"),
        (*OTTLA, "up"),
        (*OTTLA, "recover", "controller"),
    ],
    ids=["fixture", "ottla_env", "up", "recover"],
)
def test_without_a_server_the_error_has_the_command_and_nothing_is_created(run, tmp_path, words):
    done = run(*words)
    assert done.returncode
    assert "is not installed; install it with: " in done.stdout
    assert "INTERNALERROR" not in done.stdout
    assert not (tmp_path / ".ottla").exists()
    assert not (tmp_path / ".local").exists()
