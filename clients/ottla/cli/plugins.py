"""Commands that other distributions add by the entry point group ``ottla.commands``.

An entry point names a `typer.Typer`. Installed packages are searched, and plugins loaded, only for
help, completion and names that are not built in. So they never slow down a built-in command.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any

import typer

from ottla.cli.handover import SERVER_COMMANDS, server_command
from ottla.cli.options.connection_options import add_to_commands
from ottla.cli.terminal.help import Group, with_plain_help
from ottla.cli.terminal.output import fail

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

GROUP = "ottla.commands"


@cache
def installed() -> dict[str, EntryPoint]:
    """Return the entry points of the plugins, by command name."""
    from importlib.metadata import entry_points

    return {entry.name: entry for entry in entry_points(group=GROUP)}


class PluginGroup(Group):
    """The top-level group: built-in commands first, then what is installed."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        add_to_commands(self)

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except Exception as error:  # the class of NoSuchOption depends on Typer's version
            if getattr(error, "possibilities", None) and hasattr(error, "option_name"):
                _warn_of_unit(error)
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


def _warn_of_unit(error: Any) -> None:
    """Add to an error that a unit belongs in the value.

    Typer suggests --timeout for Kafka's --timeout-ms, but that option is in seconds.
    """
    from ottla.core.text.similar_names import unit_of

    if unit := unit_of(error.option_name):
        error.message = f"{error.message.rstrip('.')}. A unit belongs to the value, as in 24{unit}."


def _load_plugin(entry: EntryPoint) -> Any:
    try:
        app = entry.load()
    except Exception as error:  # A foreign module can raise any exception at its import.
        return _failing_command(entry.name, f"'ottla {entry.name}' cannot be loaded: {error}")
    if not isinstance(app, typer.Typer):
        return _failing_command(
            entry.name, f"'ottla {entry.name}' is not a command: {entry.value} is wrong"
        )
    # A callback keeps a plugin with a single command a group: `ottla log dump`.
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
