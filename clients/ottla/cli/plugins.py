"""Loads the commands that other packages add through the entry point group ``ottla.commands``.

Each entry point refers to a `typer.Typer`. The installed packages are searched only for help, for
shell completion, and for a command name that is not built in. Plugins therefore never slow down a
built-in command.
"""

from __future__ import annotations

from functools import cache
from typing import Any
lazy from importlib.metadata import EntryPoint, entry_points

import typer

from ottla.cli.handover import SERVER_COMMANDS, server_command
from ottla.cli.options.connection_options import add_to_commands
from ottla.cli.terminal.help import Group, with_plain_help
from ottla.cli.terminal.output import fail
lazy from ottla.core.text.similar_names import unit_of

GROUP = "ottla.commands"


@cache
def installed() -> dict[str, EntryPoint]:
    """Return the entry points of the plugins, by command name."""
    return {entry.name: entry for entry in entry_points(group=GROUP)}


class PluginGroup(Group):
    """The top-level `ottla` group. It looks a name up in the built-in commands, then in plugins."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        add_to_commands(self)

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except Exception as error:  # the class of NoSuchOption depends on Typer's version
            if getattr(error, "possibilities", None) and hasattr(error, "option_name"):
                _add_time_unit_hint(error)
            raise

    def list_commands(self, ctx: Any) -> list[str]:
        built_in = super().list_commands(ctx)
        added = sorted({*installed(), *SERVER_COMMANDS})
        return built_in + [name for name in added if name not in built_in]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        command = super().get_command(ctx, cmd_name)
        if command is not None:
            return command
        if entry := installed().get(cmd_name):
            return _load_plugin(entry)
        return server_command(cmd_name) if cmd_name in SERVER_COMMANDS else None


def _add_time_unit_hint(error: Any) -> None:
    """Extend an "unknown option" error with the hint that a unit belongs in the option's value.

    For Kafka's --timeout-ms, Typer suggests --timeout. That option is in seconds, so a user who
    keeps the same number would wait 1,000 times as long.
    """
    if unit := unit_of(error.option_name):
        error.message = f"{error.message.rstrip('.')}. A unit belongs to the value, as in 24{unit}."


def _load_plugin(entry: EntryPoint) -> Any:
    try:
        app = entry.load()
    except Exception as error:  # A plugin's module can raise any exception when it is imported.
        return _failing_command(entry.name, f"'ottla {entry.name}' cannot be loaded: {error}")
    if not isinstance(app, typer.Typer):
        return _failing_command(
            entry.name, f"'ottla {entry.name}' is not a command: {entry.value} is wrong"
        )
    # Without a callback, Typer would collapse a group that has one command into that command, and
    # `ottla log dump` would become `ottla log`.
    if app.registered_callback is None:
        app.callback()(_empty_callback)
    command = typer.main.get_command(with_plain_help(app))
    command.name = entry.name
    return command


def _empty_callback() -> None:
    """Further commands."""


def _failing_command(name: str, message: str) -> Any:
    app = typer.Typer()

    @app.command(
        name,
        help="(cannot be loaded)",
        context_settings={"ignore_unknown_options": True, "allow_extra_args": True},
    )
    def broken() -> None:
        fail(message)
        raise typer.Exit(1)

    command = typer.main.get_command(app)
    command.name = name
    return command
