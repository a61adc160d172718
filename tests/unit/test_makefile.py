"""The targets of the Makefile."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.tools.tasks import Table

pytestmark = pytest.mark.process

ROOT = Path(__file__).parents[2]
RELEASED = """
bench bench-compare bench-console bench-listener bench-partitions bench-scale bench-silence
bench-storage browser chaos check clean compatibility compose conformance damage down exactly-once
faults format generate help package property-long reassign simulate simulate-planted
simulate-quorum spring streams test up upgrade upgrade-test version
""".split()  # noqa: SIM905


def make(*arguments):
    return subprocess.run(["make", *arguments], cwd=ROOT, capture_output=True, text=True)


@pytest.mark.slow
def test_the_targets_of_released_versions_stay():
    found = make("-n", *RELEASED)
    assert found.returncode == 0, found.stderr
    assert "Nothing to be done" not in found.stdout


@pytest.mark.parametrize(
    ("target", "what", "runs"),
    [("bench", "storage", "bench-storage"), ("campaign", "chaos", "chaos")],
)
def test_what_chooses_a_target(target, what, runs):
    assert runs in make("-n", target, f"WHAT={what}").stdout.split()


@pytest.mark.parametrize(("target", "listed"), [("bench", "storage"), ("campaign", "chaos")])
def test_an_unknown_name_is_refused_with_the_known_ones(target, listed):
    found = make(target, "WHAT=clean-up")
    assert found.returncode == 2
    assert listed in found.stdout.split()


def test_an_unknown_target_is_refused_with_a_pointer_to_the_help():
    found = make("chaoss")
    assert found.returncode == 2
    assert "no target or file 'chaoss'. See 'make help'" in found.stderr


def test_the_help_describes_the_targets_of_the_makefile_and_of_the_table():
    lines = [line.split(maxsplit=1) for line in make("help").stdout.splitlines()]
    assert ["down", "Stop the brokers; the data stays"] in lines
    assert ["test", Table({}).task("test").about] in lines


def test_every_task_of_the_table_is_a_target():
    database = make("--question", "--print-data-base", "groups").stdout
    assert re.search(r"^TASKS := (.*)", database, re.M)[1].split() == [*Table({}).tasks]


def test_a_dry_run_prints_the_commands_with_the_variables():
    found = make("-n", "kafka-suite-groups", "ONLY=A*", "WORKERS=2")
    assert "tests.kafka_suite --workers 2 --part groups --only 'A*'\n" in found.stdout


def test_all_files_name_the_same_python():
    version = (ROOT / ".python-version").read_text("utf-8").strip()
    for name, line in {
        "Makefile": f"PYTHON_VERSION := {version}",
        "pyproject.toml": f'requires-python = ">={version}"',
        "clients/pyproject.toml": f'requires-python = ">={version}"',
        "deploy/Dockerfile": f"ARG PYTHON_IMAGE=python:{version}-slim",
    }.items():
        assert line in (ROOT / name).read_text("utf-8").splitlines()


def test_clean_deletes_nothing_outside_a_clone_with_a_space_in_its_name(tmp_path):
    for name in ("ottla", "ottla copy/.kafka-jars", "ottla copy/.ottla"):
        (tmp_path / name).mkdir(parents=True)
    assert make("-C", tmp_path / "ottla copy", "-f", ROOT / "Makefile", "clean").returncode == 0
    assert {path.name for path in tmp_path.rglob("*")} == {"ottla", "ottla copy", ".ottla"}


@pytest.mark.slow
def test_a_moved_clone_is_installed_again(tmp_path):
    def up(folder, option):
        return make("-C", folder, "-f", ROOT / "Makefile", option, "up", "VENV=.venv").stdout

    clone = tmp_path / "clone"
    for name in (".venv/pyvenv.cfg", "clients/pyproject.toml", "pyproject.toml", "constraints.txt"):
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).touch()
    up(clone, "--touch")
    assert "install.py" not in up(clone, "--dry-run")
    assert "install.py" in up(clone.rename(tmp_path / "moved"), "--dry-run")


@pytest.mark.slow
@pytest.mark.parametrize("target", ["up", "down"])
def test_running_brokers_stop_before_their_libraries_are_replaced(tmp_path, target):
    for name in (".ottla/cluster", "clients/pyproject.toml", "pyproject.toml", "constraints.txt"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (tmp_path / ".venv/bin/pip").write_text(f"#!{tmp_path.resolve()}/.venv/bin/python\n")
    for name, script in {"ottla": 'echo "$1" >>calls', "python": "true"}.items():
        (tmp_path / ".venv/bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / ".venv/bin" / name).chmod(0o755)
    for _ in range(2):  # the second run has nothing to install
        make("-C", tmp_path, "-f", ROOT / "Makefile", target, "INSTALL=echo >>calls install")
    calls = [line.split()[0] for line in (tmp_path / "calls").read_text().splitlines()]
    assert calls == ["down", "install", target, target]


def python_that_make_chooses(folder, commands):
    """`commands` has the version that each command reports, or None if the command fails."""
    for name, version in commands.items():
        pretend = f"import sys; sys.version_info = {version}; exec(sys.argv[2])"
        script = f'exec "{sys.executable}" -I -c "{pretend}" "$@"' if version else "exit 127"
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    (folder / "show.mk").write_text("show:\n\t@echo $(PYTHON)\n")
    (folder / "echo").symlink_to(shutil.which("echo"))
    return subprocess.run(
        [shutil.which("make"), "-f", ROOT / "Makefile", "-f", "show.mk", "show"],
        cwd=folder,
        env={"PATH": os.fspath(folder)},
        capture_output=True,
        text=True,
        check=True,
    ).stdout.strip()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "chosen"),
    [
        ({"python3": (3, 11), "python3.15": (3, 15)}, "python3.15"),
        ({"python3.15": None, "python3": (3, 15)}, "python3"),  # a shim of pyenv
        ({"python3": (3, 16)}, "python3"),
        ({"python3": (3, 14)}, ""),
        ({".venv/bin/python": (3, 16), "python3.15": (3, 15)}, ".venv/bin/python"),
        ({".venv/bin/python": (3, 14), "python3.15": (3, 15)}, "python3.15"),
    ],
)
def test_a_new_environment_gets_a_supported_python_that_runs(tmp_path, commands, chosen):
    assert python_that_make_chooses(tmp_path, commands) == chosen
