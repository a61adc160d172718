"""Every test belongs to a stage of `.ci/run all`, and its folder says to which."""

import re
import subprocess

import pytest

from tests.support.paths import ROOT, matching
from tests.tools.tasks import Table

pytestmark = [pytest.mark.process, pytest.mark.needs("bash", "git")]

RUN_ELSEWHERE = {
    "clients/python-shop/test_shop.py",
    "tests/benchmark/turns/test_*.py",
    "tests/projects/*/test_*.py",
}
REPEATING_STAGES = {
    "check",
    "test-alone",
    "samples",
    "selected",
    "macos",
    "lowest",
}
"""These repeat a part of the other stages."""


def output(*command):
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout


def files(*patterns):
    listed = output("git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns)
    assert listed, f"no file matches {patterns}"
    return [name for name in listed.splitlines() if (ROOT / name).exists()]


def test_every_test_is_in_a_file_that_a_stage_runs_whole():
    matching(*RUN_ELSEWHERE)
    stages = set(output("bash", ".ci/run", "list").split()) - REPEATING_STAGES
    commands = re.findall(r"-m pytest ([^;&\n]*)", "\n".join(Table({}).commands(*stages)))
    words = {word for command in commands for word in command.split()}
    assert not words & {"-m", "-k", "--deselect"}
    assert {word.partition("=")[2] for word in words if word.startswith("--ignore")} <= words
    folders = tuple(f"{word}/" for word in words if word.startswith("tests/"))
    tests = set(files("*/test_*.py", "*_test.py")) - set(files(*RUN_ELSEWHERE))
    without_stage = sorted(name for name in tests if not f"{name}/".startswith(folders))
    assert without_stage == [], "move them to the folder of a stage: see tests/README.md"


def test_no_file_imports_from_a_test():
    imports = re.compile(r"^ *(from|import) tests\b.*\b(test_\w+|conftest)\b", re.M)
    found = [
        name for name in files("tests/*.py") if imports.search((ROOT / name).read_text("utf-8"))
    ]
    assert found == [], "move what they share to tests/support/"
