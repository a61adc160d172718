"""`.ci/run` chooses its stages and remembers their passes. All programs that it runs are fakes."""

import os
import re
import shutil
import signal
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.needs("bash", "git")]

STAGES = ["check", "faults-machines", "faults-under-load", "docs"]
TABLE = """
[shared.debian]
always = { curl = "curl" }
on_demand = { fake-package = "ottla-missing-program" }
"""
TABLE += "".join(f'[{name}]\nkind = "stage"\nrun = []\n' for name in STAGES)
TABLE = TABLE.replace("[check]", "[check]\ngate = true")
MAKE = """[ $1 = install ] && exit
echo "make $1"
[ $1 != "$EDITING" ] || echo edited >>source
[ $1 != "$INTERRUPTED" ] || kill -INT $PPID
[ $1 != "$FAILING" ]
"""


def accept_ctrl_c():
    """A test run in the background ignores SIGINT, and bash cannot trap an ignored signal."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


@pytest.fixture
def clone(tmp_path):
    folder = tmp_path / "clone"
    for name in (".ci/run", ".ci/.gitignore", "tests/tools/tasks.py"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    (folder / "tests/tasks.toml").write_text(TABLE)
    (folder / "source").write_text("first")
    shutil.copy(ROOT / ".python-version", folder)
    subprocess.run(["git", "init", "-q", folder], check=True)
    return folder


@pytest.fixture
def run(clone, tmp_path):
    """Returns the exit code, and the stages that ran."""
    programs = dict.fromkeys(["curl", "pg_ctl"], "")
    programs |= {"apt-get": "exit 1", "python3.15": f'exec "{sys.executable}" "$@"'}
    programs |= {"make": MAKE}
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}")
        (tmp_path / name).chmod(0o755)

    def run(*arguments, **variables):
        environment = os.environ | variables | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        command = ["bash", clone / ".ci/run", *arguments]
        done = subprocess.run(
            command, env=environment, capture_output=True, text=True, preexec_fn=accept_ctrl_c
        )
        return done.returncode, re.findall(r"^make (\S+)", done.stdout, re.M)

    return run


def test_without_arguments_only_the_gate_runs(run):
    assert run() == (0, ["check"])


def test_a_broken_table_fails_the_gate(run, clone):
    (clone / "tests/tasks.toml").write_text(TABLE + "gates = true")
    assert run() == (2, [])


def test_a_debian_package_is_needed_only_by_the_stages_that_name_it(run, clone):
    (clone / "tests/tasks.toml").write_text(TABLE + 'debian = ["fake-package"]')
    assert run("check") == (0, ["check"])
    assert run("docs") == (1, [])


def test_all_repeats_only_the_stages_that_have_not_passed(run):
    assert run("all", FAILING="faults-machines") == (1, STAGES)
    assert run("all") == (0, ["faults-machines"])
    assert run("all") == (0, [])


def test_all_resumes_with_the_stage_that_was_interrupted(run):
    assert run("all", INTERRUPTED="faults-machines") == (130, STAGES[:2])
    assert run("all") == (0, STAGES[1:])


def test_after_a_change_only_continue_counts_earlier_passes(run, clone):
    run("all", FAILING="docs")
    (clone / "source").write_text("mended")
    assert run("continue") == (0, ["docs"])
    assert run("all") == (0, STAGES[:-1])


def test_a_pass_does_not_count_if_a_file_changed_meanwhile(run):
    run("all", EDITING="docs")
    assert run("continue") == (0, ["docs"])


def test_named_stages_always_run_and_a_failure_revokes_the_pass(run):
    run("all")
    assert run("faults", FAILING="faults-under-load") == (1, STAGES[1:3])
    assert run("all") == (0, ["faults-under-load"])


def test_an_unknown_stage_is_refused_before_any_runs(run):
    assert run("docs", "fault") == (2, [])
