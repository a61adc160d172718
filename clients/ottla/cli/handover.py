"""Hands a command over to the `ottla` of a server that is installed separately."""

from __future__ import annotations

import os
import sys
from typing import Any, Final, NoReturn

import typer

from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import require_posix

SERVER_COMMANDS: Final = {
    "log": "Check, print and replay logs on disk.",
    "recover": "Recover from the loss of the controller quorum.",
}
"""The commands that the server's entry points add, with their help."""


def use_server_code() -> None:
    """Make sure that the command runs in a process that can import the server.

    If the server is installed separately, its `ottla` replaces this process and begins the command
    again. So call this before the command changes anything or reads its input. Raises ServerMissing
    if there is no server.
    """
    from ottla.core.system.installation import server_folder
    from ottla.core.system.separate_server import server_python

    require_posix()
    if (python := server_python()) and server_folder() is None:
        _exec_ottla_with(python)


def use_server_libraries() -> None:
    """Hand the command over to a separately installed server, for its libraries.

    Unlike `use_server_code`, this returns if there is no server.
    """
    from ottla.core.system.separate_server import python_with_libraries

    if python := python_with_libraries():
        _exec_ottla_with(python)


def _exec_ottla_with(python: str) -> NoReturn:
    program = "from ottla.cli.main import main; main()"
    os.execv(python, [python, "-I", "-c", program, *sys.argv[1:]])


def server_command(name: str) -> Any:
    """Return the substitute for one of `SERVER_COMMANDS` where the server is not installed."""
    from ottla.core.system.installation import install_command

    app = typer.Typer(add_completion=False)

    @app.command(
        name,
        help=SERVER_COMMANDS[name],
        add_help_option=False,
        context_settings={"ignore_unknown_options": True, "allow_extra_args": True},
    )
    def stand_in() -> None:
        use_server_code()
        raise ConfigError(
            f"the installed server lacks the command '{name}'; install it again with: "
            + install_command("server")
        )

    return typer.main.get_command(app)
