"""Decides what happens when a user types a command line of another tool, such as kcat or rpk.

The line is translated into an Ottla command. That command runs only if every option was translated
and the command is read-only. Otherwise it is printed as a hint, so a mistake in the translation
table cannot change a cluster. The messages call a translation "the closest command", unless
`equivalence` lists it as tested against the real tool.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final

from ottla.cli.habits import equivalence
from ottla.cli.habits.rules import CommandLine
from ottla.cli.habits.translation import RootGroupLoader, translate
from ottla.cli.options.safeguards import confirm_on_terminal
from ottla.cli.terminal.output import fail, note

_READ_ONLY_COMMANDS: Final = frozenset(
    {"list", "describe", "show", "status", "doctor", "logs", "consume"}
)


def resolve_arguments(arguments: Sequence[str], load_root: RootGroupLoader) -> list[str] | None:
    """Return the arguments to run, or None after reporting that the usage is wrong."""
    line = translate(arguments, load_root)
    if line is None:
        return list(arguments)
    if line.error and not line.is_translated:
        fail(line.error)
        return None
    for ambiguity in line.ambiguous_options:
        note(f"warning: {ambiguity.warning}.")
        if ambiguity.question and not line.is_translated:
            confirm_on_terminal(ambiguity.question)
    if not line.is_translated:
        return list(arguments)
    commands = [shlex.join(["ottla", *part.words]) for part in (line, *line.further_commands)]
    indented = [f"  {command}" for command in commands]
    differences = line.differences + ([f"{line.error}."] if line.error else [])
    caveats = [] if not line.command or line.has("--help") else equivalence.caveats(line)
    if not differences and _is_read_only(line):
        for caveat in line.caveats:
            note(caveat)
        if caveats:
            note(f"Running the closest command, with Ottla's output and defaults: {commands[0]}")
        elif line.command:
            note(f"Running: {commands[0]}")
        return line.words
    if reasons := dict.fromkeys(differences + caveats):
        heading = (
            "The closest commands are:" if line.further_commands else "The closest command is:"
        )
        fail("\n".join(["Ottla cannot run this as typed.", *reasons, heading, *indented]))
    else:
        fail("\n".join(["Ottla spells this differently, and has changed nothing. Run:", *indented]))
    return None


def _is_read_only(line: CommandLine) -> bool:
    if not line.command or line.has("--help"):
        return True
    # A consumer that joins a group commits offsets, so it is not read-only.
    is_member = line.command == ["consume"] and line.has("--group", "--share")
    return line.command[-1] in _READ_ONLY_COMMANDS and not is_member
