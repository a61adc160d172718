"""Runs and lists the tasks of tests/tasks.toml, which also explains the format.

The Makefile, .ci/run and the nightly workflow call this file before anything is installed, so it
uses only the standard library. The variables of make arrive in the environment.
"""

import argparse
import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
TABLE = "tests/tasks.toml"
KINDS = ("stage", "campaign", "benchmark", "part", "download")


class TaskError(Exception):
    """The table or the command line is wrong."""


@dataclass(frozen=True, slots=True)
class Task:
    """One entry of the table. The comment at the top of the table describes the fields."""

    name: str
    kind: str
    run: Sequence[str | list[str]]
    about: str = ""
    options: Sequence[str] = ()
    defaults: Mapping[str, str] = field(default_factory=dict)
    without: Sequence[str] = ()
    when: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    groups: Sequence[str] = ("test",)
    downloads: Sequence[str] = ()
    sources: Sequence[str] = ()
    debian: Sequence[str] = ()
    conda: Sequence[str] = ()
    gate: bool = False
    nightly: Sequence[str] = ()


class Table:
    """Reads the tasks, and turns each into shell commands for the given variables of make."""

    def __init__(self, variables: Mapping[str, str], root: Path = ROOT) -> None:
        entries = tomllib.loads((root / TABLE).read_text("utf-8"))
        self.root = root
        self.variables = {name: value for name, value in variables.items() if value.strip()}
        self.shared = entries.pop("shared")
        self.tasks = {name: _parse_task(name, entry) for name, entry in entries.items()}

    def of_kind(self, *kinds: str) -> list[Task]:
        return [task for task in self.tasks.values() if task.kind in kinds]

    def task(self, name: str) -> Task:
        """Return the task, with the fields of each `when` whose condition holds."""
        if name not in self.tasks:
            raise TaskError(f"{TABLE} has no task '{name}'")
        task = self.tasks[name]
        for condition, fields in task.when.items():
            variable, _, value = condition.partition("=")
            if variable in self.variables and value in ("", self.variables[variable]):
                task = replace(task, **fields)
        return task

    def steps(self, name: str) -> list[list[str]]:
        """Return the task's steps in order. The commands of one step run at the same time."""
        task = self.task(name)
        values = {**self.shared["defaults"], **task.defaults, **self.variables, "TASK": name}
        steps = [
            [self._expand(line, values) for line in ([step] if isinstance(step, str) else step)]
            for step in task.run
        ]
        arguments = [word for option in task.options for word in _option_words(option, values)]
        arguments += [f"--ignore={path}" for other in task.without for path in self._tests(other)]
        if arguments:
            steps[-1][-1] += f" {shlex.join(arguments)}"
        return steps

    def commands(self, *names: str) -> list[str]:
        return [line for name in names for step in self.steps(name) for line in step]

    def is_downloaded(self, name: str) -> bool:
        """Return whether the file `name` exists and is at least as new as its sources."""
        file = self.root / name
        sources = [path for pattern in self.task(name).sources for path in self.root.glob(pattern)]
        return file.exists() and all(
            path.stat().st_mtime_ns <= file.stat().st_mtime_ns for path in sources if path.is_file()
        )

    def debian_packages(self, names: Iterable[str]) -> list[str]:
        """Return `program:package` for each Debian package that the tasks need."""
        programs = self.shared["debian"]["always"] | self.shared["debian"]["on_demand"]
        packages = [*self.shared["debian"]["always"]]
        packages += [package for name in names for package in self.task(name).debian]
        return [f"{programs[package]}:{package}" for package in dict.fromkeys(packages)]

    def _tests(self, name: str) -> list[str]:
        words = " ".join(self.commands(name)).split()
        return [word for word in words if word.startswith("tests/")]

    def _expand(self, line: str, values: Mapping[str, str]) -> str:
        """Replace the placeholders. Variables come last, so that their values stay unchanged."""
        while word := re.search(r"\{([a-z_]+)\}", line):
            if word[1] not in self.shared["words"]:
                raise TaskError(f"{TABLE}: [shared.words] has no word {word[0]}")
            line = line.replace(word[0], self.shared["words"][word[1]])
        line = re.sub(r"\{(tests/\S+)\}", lambda found: self._listed_tests(found[1]), line)
        line = re.sub(r"tests/\S*\*\S*", lambda found: self._matching_files(found[0]), line)
        return re.sub(r"\{([A-Z_]+)\}", lambda found: values.get(found[1], ""), line).strip()

    def _listed_tests(self, selection: str) -> str:
        lines = (self.root / selection).read_text("utf-8").splitlines()
        return " ".join(line for line in lines if line.startswith("tests/"))

    def _matching_files(self, pattern: str) -> str:
        paths = sorted(str(path.relative_to(self.root)) for path in self.root.glob(pattern))
        if not paths:
            raise TaskError(f"{TABLE}: no file matches {pattern}")
        return shlex.join(paths)


def _parse_task(name: str, entry: Mapping[str, Any]) -> Task:
    try:
        task = Task(name, **entry)
    except TypeError as error:
        raise TaskError(f"{TABLE}: [{name}] has a wrong or missing key: {error}") from None
    if task.kind not in KINDS:
        raise TaskError(f"{TABLE}: the kind of [{name}] must be one of {', '.join(KINDS)}")
    if isinstance(task.run, str):
        raise TaskError(f"{TABLE}: `run` of [{name}] must be a list of commands")
    return task


def _option_words(option: str, values: Mapping[str, str]) -> list[str]:
    """Return the arguments for the first choice of `option` whose variable is set."""
    for choice in option.split(" | "):
        flag, _, variable = choice.partition(" ")
        if variable in values:
            return [flag, values[variable]]
        if not variable and flag.removeprefix("--").upper() in values:
            return [flag]
    return []


class Runner:
    """Runs tasks, and stops at the first command that fails."""

    def __init__(self, table: Table, *, dry_run: bool) -> None:
        self._table = table
        self._dry_run = dry_run
        self._make = f"{table.variables.get('MAKE', 'make')} --no-print-directory"
        self._children: list[subprocess.Popen[bytes]] = []
        self._stop_signal: int | None = None
        for number in (signal.SIGINT, signal.SIGTERM):
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, self._on_signal)

    def run(self, name: str) -> None:
        """Install and download what the task needs, and run its commands."""
        task = self._table.task(name)
        if task.groups and task.kind != "download":
            install = f"make groups NEEDED={shlex.quote(' '.join(task.groups))}"
            if self._dry_run:
                _show(install)
            else:
                self.run_step([f"@{install}"])
        for download in task.downloads:
            self.run(download)
        if task.kind == "download" and self._table.is_downloaded(name):
            return
        for step in self._table.steps(name):
            self.run_step(step)

    def run_step(self, lines: Sequence[str]) -> None:
        """Run the commands at the same time. The output of the first appears at once."""
        commands = []
        for line in lines:
            command = line.removeprefix("@")
            if self._dry_run or command == line:
                _show(command)
            if command.startswith("make "):
                option = " -n" if self._dry_run else ""
                commands.append(self._make + option + command.removeprefix("make"))
            elif not self._dry_run:
                commands.append(command)
        codes = self._execute(commands) if commands and not self._stop_signal else []
        if self._stop_signal:  # make and the shell stop only if their child dies of the signal
            signal.signal(self._stop_signal, signal.SIG_DFL)
            signal.raise_signal(self._stop_signal)
        if failed := next((code for code in codes if code), None):
            sys.exit(failed if failed > 0 else 128 - failed)

    def _execute(self, commands: Sequence[str]) -> list[int]:
        root = self._table.root
        with contextlib.ExitStack() as stack:
            logs = [stack.enter_context(tempfile.TemporaryFile()) for _ in commands[1:]]
            self._children = [subprocess.Popen(commands[0], shell=True, cwd=root)]
            for command, log in zip(commands[1:], logs, strict=True):
                child = subprocess.Popen(
                    command, shell=True, cwd=root, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
                self._children.append(child)
            codes = [child.wait() for child in self._children]
            for log in logs:
                log.seek(0)
                sys.stdout.buffer.write(log.read())
                sys.stdout.flush()
        return codes

    def _on_signal(self, number: int, _frame: object) -> None:
        """Let the commands stop their clusters first. The terminal has sent them its Ctrl-C."""
        self._stop_signal = number
        if number == signal.SIGTERM:
            for child in self._children:
                child.terminate()


def _show(*lines: str) -> None:
    sys.stdout.writelines(f"{line}\n" for line in lines)
    sys.stdout.flush()


def _show_entry(name: str, about: str) -> None:
    _show(f"  {name:17} {about}")


def show_help(table: Table) -> None:
    """List the targets that the Makefile marks with `##`, under its headings."""
    for line in (table.root / "Makefile").read_text("utf-8").splitlines():
        if line.startswith("##@ "):
            _show("", line.removeprefix("##@ "))
        elif marked := re.fullmatch(r"([a-z -]+):.* ## (.+)", line):
            for name in marked[1].split():
                _show_entry(name, table.tasks[name].about if name in table.tasks else marked[2])


def choose(runner: Runner, tasks: Iterable[Task], what: str) -> None:
    """Run the task that WHAT names. If there is none, list those that have a description."""
    choices = {task.name.removeprefix("bench-"): task for task in tasks if task.about}
    if what in choices:
        runner.run_step([f"@make {choices[what].name}"])
        return
    for name, task in choices.items():
        _show_entry(name, task.about)
    if what != "list":
        raise TaskError(f"WHAT cannot be '{what}'; choose from the names above")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dry-run", action="store_true", help="only print the commands")
    actions = parser.add_subparsers(dest="action", required=True)
    actions.add_parser("run", help="run a task").add_argument("name")
    for action in ("help", "bench", "campaign"):
        actions.add_parser(action, help=f"do the work of `make {action}`")
    actions.add_parser("stages", help="print the stages of `.ci/run all`")
    actions.add_parser("gate", help="print the stages of the gate")
    actions.add_parser("nightly", help="print the nightly campaigns with their variables, as JSON")
    for action in ("debian", "conda"):
        text = f"print what the tasks need from {action}; the default is the nightly campaigns"
        actions.add_parser(action, help=text).add_argument("names", nargs="*")
    return parser


def main() -> None:
    arguments = _parser().parse_args()
    table = Table(os.environ)
    runner = Runner(table, dry_run=arguments.dry_run)
    nightly = [task for task in table.tasks.values() if task.nightly]
    names = getattr(arguments, "names", None) or [task.name for task in nightly]
    match arguments.action:
        case "run":
            runner.run(arguments.name)
        case "help":
            show_help(table)
        case "bench":
            choose(runner, table.of_kind("benchmark"), table.variables.get("WHAT", "machine"))
        case "campaign":
            choose(runner, table.of_kind("campaign", "stage"), table.variables.get("WHAT", "list"))
        case "stages":
            _show(" ".join(task.name for task in table.of_kind("stage")))
        case "gate":
            _show(" ".join(task.name for task in table.of_kind("stage") if task.gate))
        case "nightly":
            runs = [f"{task.name} {words}".strip() for task in nightly for words in task.nightly]
            _show(json.dumps(runs))
        case "debian":
            _show(" ".join(table.debian_packages(names)))
        case "conda":
            _show(" ".join(sorted({need for name in names for need in table.task(name).conda})))


if __name__ == "__main__":
    try:
        main()
    except TaskError as error:
        sys.stderr.write(f"error: {error}\n")
        sys.exit(2)
