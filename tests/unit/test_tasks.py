"""tests/tasks.toml is consistent, and its runner builds and runs the commands."""

import os
import shutil
import signal
import subprocess
import sys
import tomllib

import pytest

from tests.support.paths import ROOT
from tests.tools.tasks import Table

TABLE = Table({})


def test_the_gate_has_its_five_stages():
    gate = [task.name for task in TABLE.of_kind("stage") if task.gate]
    assert gate == ["check", "test-alone", "samples", "selected", "acceptance"]


def test_everything_that_a_task_names_exists():
    groups = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["dependency-groups"]
    downloads = {task.name for task in TABLE.of_kind("download")}
    TABLE.debian_packages(TABLE.tasks)
    for name, task in TABLE.tasks.items():
        assert {*task.groups} <= {*groups}, name
        assert {*task.downloads} <= downloads, name
        for command in TABLE.commands(name):
            if command.startswith("@make "):
                targets = {word for word in command.split()[1:] if word[0].islower()}
                assert targets <= {*TABLE.tasks, "generate"}, name


@pytest.mark.parametrize(
    ("name", "variables", "end"),
    [
        ("chaos", {}, "tests.chaos --minutes 2"),
        ("chaos", {"MINUTES": "1", "SECURE": "1", "SEED": ""}, "chaos --minutes 1 --secure"),
        ("chaos", {"MINUTES": "1", "SECONDS": "0"}, "tests.chaos --seconds 0"),
        ("chaos", {"KINDS": "empty disk"}, "--kinds 'empty disk'"),
        ("chaos", {"APP": "listener"}, "tests.chaos.listener --app listener --minutes 2"),
        ("damage", {"ROUNDS": "5"}, "--times 5"),
        ("lowest", {"TESTS": "tests/a* {b}"}, "tests.lowest tests/a* {b}"),
        ("distance-sites", {}, "tests/distance --ignore=tests/distance/test_long_messages.py"),
    ],
)
def test_the_variables_of_make_become_arguments(name, variables, end):
    assert Table(variables).commands(name)[-1].endswith(end)


def test_a_variable_decides_whether_kafka_is_downloaded():
    assert Table({"CLIENT": "java"}).task("exactly-once").downloads
    assert not Table({"CLIENT": "confluent"}).task("exactly-once").downloads


@pytest.fixture
def start(tmp_path):
    """Return a function that starts the task `sample`, in a clone with a space in its path."""
    clone = tmp_path / "ottla copy"
    (clone / "tests/tools").mkdir(parents=True)
    runner = shutil.copy(ROOT / "tests/tools/tasks.py", clone / "tests/tools")

    def start(keys, *options):
        table = f'[shared]\ndefaults = {{}}\n[sample]\nkind = "part"\ngroups = []\n{keys}'
        (clone / "tests/tasks.toml").write_text(table)
        return subprocess.Popen(
            [sys.executable, "-I", "-S", runner, *options, "run", "sample"],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )

    return start


def outcome(process):
    output = process.communicate(timeout=60)[0]
    return process.returncode, output.splitlines()


@pytest.mark.process
@pytest.mark.parametrize(
    ("run", "expected"),
    [
        ('["echo a", "@exit 3", "@echo b"]', (3, ["echo a", "a"])),
        ('[["@echo a", "@echo b; exit 4"], "@echo c"]', (4, ["a", "b"])),
        ('[["@exit 5", "@echo b"], "@echo c"]', (5, ["b"])),
        ('["@kill -9 $$"]', (137, [])),
    ],
)
def test_a_task_ends_with_the_first_step_that_fails(start, run, expected):
    assert outcome(start(f"run = {run}")) == expected


@pytest.mark.process
def test_a_dry_run_only_prints(start):
    assert outcome(start('run = ["@exit 1"]', "--dry-run")) == (0, ["exit 1"])


@pytest.mark.process
def test_a_misspelled_key_is_refused(start):
    code, (message,) = outcome(start("run = []\noption = []"))
    assert code == 2
    assert "[sample] has a wrong or missing key" in message


@pytest.mark.process
def test_a_download_is_repeated_only_after_its_source_has_changed(start, tmp_path):
    keys = """run = []
        downloads = ["jars"]
        [jars]
        kind = "download"
        run = ["touch {TASK}"]
        sources = ["pom.xml"]
    """
    (tmp_path / "ottla copy/pom.xml").touch()
    assert outcome(start(keys)) == (0, ["touch jars"])
    assert outcome(start(keys)) == (0, [])
    os.utime(tmp_path / "ottla copy/jars", (0, 0))
    assert outcome(start(keys)) == (0, ["touch jars"])


@pytest.mark.process
def test_ctrl_c_lets_the_command_clean_up_and_starts_no_other(start):
    command = "@trap 'echo cleaned; exit 0' INT; echo started; while :; do sleep 0.1; done"
    process = start(f'run = ["{command}", "@echo next"]')
    assert process.stdout.readline() == "started\n"
    os.killpg(process.pid, signal.SIGINT)
    assert outcome(process) == (-signal.SIGINT, ["cleaned"])
