"""The options that guard the commands that change a cluster: `--dry-run`, `--execute` and `--yes`.

`--dry-run` only shows the change, and `--execute` makes it. Most commands make the change unless
`--dry-run` is given. Commands that change groups or abort transactions only show the change unless
`--execute` is given.

On a terminal, a command asks for confirmation before it removes records. Scripts are never asked.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterable
from typing import Annotated, TextIO

import typer

from ottla.cli.terminal.output import fail, note, visible
from ottla.core.system.operating_system import readable_terminal_path

DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the change, but do not make it.")
]
ExecuteOption = Annotated[bool, typer.Option("--execute", help="Make the change.")]


YesOption = Annotated[
    bool, typer.Option("--yes", "-y", help="Do not ask for confirmation on a terminal.")
]


def is_executed(dry_run: bool, execute: bool, *, by_default: bool) -> bool:
    """Return whether the command makes its change, rather than only showing it."""
    if dry_run and execute:
        raise typer.BadParameter("--dry-run and --execute exclude each other")
    return execute or (by_default and not dry_run)


def report_expected_refusal(reason: str, *, dry_run: bool) -> None:
    """Report that the cluster would refuse a change. With `--dry-run`, the command fails.

    A preview without `--dry-run` only prints a warning. Operators often preview a change to a group
    before they stop its consumers, and the refusal is expected then.
    """
    if dry_run:
        fail(visible(reason))
        raise typer.Exit(1)
    note(visible(f"warning: {reason}."))


def must_ask(yes: bool) -> bool:
    """Return whether to ask for confirmation: on a terminal, unless --yes was given."""
    return not yes and sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()


def confirm(lines: Iterable[str], action: str) -> None:
    """Print `lines`, ask whether to do `action`, and end the command unless the user agrees.

    If there are no lines, this returns without asking.
    """
    text = "\n".join(map(visible, lines))
    if not text:
        return
    _confirm_or_exit(f"{text}\n{visible(action)}", sys.stdin)


def confirm_on_terminal(action: str) -> None:
    """Ask for confirmation on the terminal, even if standard input is a pipe.

    Returns at once if there is no terminal.
    """
    if must_ask(yes=False):
        _confirm_or_exit(visible(action), sys.stdin)
    elif sys.stderr.isatty():
        with contextlib.suppress(OSError):
            if name := readable_terminal_path(sys.stderr.fileno()):
                with open(name, encoding="utf-8", errors="replace") as terminal:
                    _confirm_or_exit(visible(action), terminal)


def _confirm_or_exit(question: str, terminal: TextIO) -> None:
    sys.stderr.write(f"{question}? [y/N] ")
    sys.stderr.flush()
    if terminal.readline().strip().lower() not in ("y", "yes"):
        note("Nothing was changed.")
        raise typer.Exit(1)
