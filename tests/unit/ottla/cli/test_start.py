"""The entry point tunes the interpreter for common commands, and never for a user's code."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.paths import program_text

pytestmark = pytest.mark.process

COUNTING = program_text(__file__, "start_counting.py")
REPORTING = program_text(__file__, "start_reporting.py")


def run(program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-Ic", program, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("arguments", "is_tuned"),
    [(["topic", "list"], True), (["run", "topic"], False), (["plugin"], False), ([], False)],
)
def test_only_a_command_without_code_of_the_user_is_tuned(
    arguments: list[str], is_tuned: bool
) -> None:
    done = run(REPORTING, *arguments)
    assert (done.returncode, done.stdout) == (7, f"{is_tuned} {is_tuned}\n")


@pytest.mark.slow
def test_a_repeated_command_compiles_fewer_dataclasses() -> None:
    arguments = ("topic", "list", "--bootstrap", "no:port")
    without_cache, _, repeated = (
        int(run(COUNTING, module, *arguments).stdout) for module in ("main", "start", "start")
    )
    assert repeated < without_cache / 2
