"""Reruns a command in the Python environment of a separately installed Ottla server.

The client, which contains this command line, can be installed without the server. Some commands
need the server's code or libraries. If the server is in another environment, this process replaces
itself with that environment's `ottla`, which receives the same arguments.
"""

from __future__ import annotations

import os
import sys
from typing import Any, Final, NoReturn

import typer

from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import require_posix
lazy from ottla.core.system import installation
lazy from ottla.core.system.separate_server import python_with_libraries, server_python

SERVER_COMMANDS: Final = {
    "log": "Check, print and replay logs on disk.",
    "recover": "Recover from the loss of the controller quorum.",
}
"""The commands that the server's package adds through entry points, each with its help text."""


def reexec_for_server_code() -> None:
    """Make sure that the command runs in a process that can import the server.

    If the server is installed separately, its `ottla` replaces this process and begins the command
    again. So call this before the command changes anything or reads its input. Raises ServerMissing
    if there is no server.
    """
    require_posix()
    if (python := server_python()) and installation.server_folder() is None:
        _exec_ottla_with(python)


def reexec_for_server_libraries() -> None:
    """Rerun the command in a separately installed server's environment, to use its libraries.

    Unlike `reexec_for_server_code`, this returns normally if no server is installed.
    """
    if python := python_with_libraries():
        _exec_ottla_with(python)


def _exec_ottla_with(python: str) -> NoReturn:
    program = "from ottla.cli.main import main; main()"
    os.execv(python, [python, "-I", "-c", program, *sys.argv[1:]])


def server_command(name: str) -> Any:
    """Return a placeholder for one of `SERVER_COMMANDS`, for an environment without the server.

    The placeholder reruns the command with a separately installed server, or fails if there is
    none.
    """
    app = typer.Typer(add_completion=False)

    @app.command(
        name,
        help=SERVER_COMMANDS[name],
        add_help_option=False,
        context_settings={"ignore_unknown_options": True, "allow_extra_args": True},
    )
    def stand_in() -> None:
        reexec_for_server_code()
        raise ConfigError(
            f"the installed server lacks the command '{name}'; install it again with: "
            + installation.install_command("server")
        )

    return typer.main.get_command(app)
