"""Adds the options that select the user's cluster to the commands that Ottla suggests.

After ``ottla topic delete orders --cluster staging``, the hint is ``ottla topic undelete orders
--cluster staging``. Without the option, the suggested command would change another cluster, or find
none.

A `Step` is one step of a remedy that `ottla doctor` prints. It has a text, and may have a command.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from ottla.client.settings import target
lazy from ottla.core.health.steps import Step

_LOCAL_COMMANDS: Final = frozenset({"up", "down", "logs", "kill", "restart"})
_LOCAL_OR_REMOTE_COMMANDS: Final = frozenset({"status", "doctor", "console", "restore"})
_CONNECTING_COMMANDS: Final = frozenset(
    {"topic", "group", "txn", "produce", "consume", "dlt", "backup", "config", "quota", "user"}
    | {"acl", "broker", "reassign", "leader", "quorum", "upgrade", "scrub", "clock", "healing"}
    | {"mirror", "audit", "top"}
)
_QUOTED_COMMAND_PATTERN: Final = re.compile(r"(?<=')ottla [a-z][^'\n]*(?=')")

own_options: dict[str, str] = {}
"""The values of --bootstrap and --data, if the user typed them after the command's name.

A global variable is enough, because a process runs only one command.
"""


def remember(context: Any, option: Any, value: Any) -> Any:
    """Store a typed --bootstrap or --data. This is the callback of both options."""
    if context.get_parameter_source(option.name).name == "COMMANDLINE":
        own_options[option.name] = str(value)
    return value


def command(*words: str) -> str:
    """Return an `ottla` command line with these words, plus the options that select the cluster.

    The words are quoted for a shell.
    """
    end = words.index("--") if "--" in words else len(words)  # options must precede "--"
    arguments = _cluster_arguments(("ottla", *words[:end]))
    line = arguments.applied_to(f"ottla {shlex.join(words[:end])}")
    return " ".join([line, *map(shlex.quote, words[end:])])


def with_cluster(text: str) -> str:
    """Add the options that chose the cluster to each 'ottla …' in a sentence."""
    return _QUOTED_COMMAND_PATTERN.sub(lambda match: _add_cluster_options(match[0]), text)


def shell_setup(data: Path) -> list[str]:
    """Return the shell lines that point later commands to the cluster in the folder `data`."""
    lines = [f"unset {' '.join(names)}"] if (names := _overriding_variables()) else []
    if data.resolve() != target.data_folder().resolve():
        lines.append(f"export OTTLA_DATA={shlex.quote(str(data.absolute()))}")
    return lines


def _overriding_variables() -> list[str]:
    """Return the environment variables that are set and would select another cluster."""
    return [name for name in ("OTTLA_BOOTSTRAP", "OTTLA_CLUSTER") if os.environ.get(name)]


def step_with_cluster_options(step: Step) -> Step:
    """Return the step with the options that chose the cluster, in its command and in its text.

    The command may also need the variables of `step_environment`.
    """
    if not step.command:
        return replace(step, text=with_cluster(step.text))
    arguments = _cluster_arguments(step.command)
    line = shlex.join(step.command)
    # The command's arguments can contain quotes, so `with_cluster` would not find where it ends.
    # Apply that function only to the text around the command.
    surrounding_texts = map(with_cluster, step.text.split(f"'{line}'"))
    words = ("ottla", *arguments.leading, *step.command[1:], *arguments.trailing)
    return replace(
        step, text=f"'{arguments.applied_to(line)}'".join(surrounding_texts), command=words
    )


def step_environment(step: Step) -> dict[str, str]:
    """Return the environment variables that a step's command needs to reach the cluster.

    They are needed if the user chose the cluster with --data, and the command lacks that option.
    """
    return _cluster_arguments(step.command).environment if step.command else {}


@dataclass(frozen=True, slots=True)
class _ClusterArguments:
    """The environment variables and options that a suggested command needs to reach the cluster."""

    environment: dict[str, str] = field(default_factory=dict)
    leading: list[str] = field(default_factory=list)
    """The options before the command's name."""
    trailing: list[str] = field(default_factory=list)

    def applied_to(self, line: str) -> str:
        variables = [
            f"{name}={value and shlex.quote(value)}" for name, value in self.environment.items()
        ]
        leading, trailing = map(shlex.quote, self.leading), map(shlex.quote, self.trailing)
        return " ".join([*variables, "ottla", *leading, line.removeprefix("ottla "), *trailing])


def _add_cluster_options(line: str) -> str:
    return _cluster_arguments(line.split()).applied_to(line)


def _cluster_arguments(words: Sequence[str]) -> _ClusterArguments:
    """Return what the command `words` needs to reach the cluster that the user chose.

    `target.typed` has the connection options that the user typed.
    """
    name, arguments = words[1], _ClusterArguments()
    if not {"--bootstrap", "--cluster", "--data"}.isdisjoint(words):
        return arguments
    options: dict[str, object] = {**target.typed, **own_options}
    data = options.pop("data", None)
    if name in _LOCAL_COMMANDS:
        options = {}
    elif name not in _LOCAL_OR_REMOTE_COMMANDS | _CONNECTING_COMMANDS:
        return arguments
    # Put --user before the command's name. After `quota` or `acl`, it has another meaning.
    if user := options.pop("user", None):
        arguments.leading.extend(["--user", str(user)])
    if data and name in _CONNECTING_COMMANDS:
        arguments.environment.update(
            dict.fromkeys(_overriding_variables(), ""), OTTLA_DATA=str(data)
        )
    elif data:
        options["data"] = data
    for key, value in options.items():
        arguments.trailing.append(f"--{key.replace('_', '-')}")
        arguments.trailing.extend([] if value is True else [str(value)])
    return arguments
