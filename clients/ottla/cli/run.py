"""`ottla run`: imports a user's `ottla.app.App`, and runs its listeners (its record handlers)."""

from __future__ import annotations

import contextlib
import importlib
import os
import shutil
import subprocess
import sys
import traceback
from enum import StrEnum
from pathlib import Path
from types import ModuleType
from typing import Annotated

import typer

from ottla.cli.options.common import BootstrapOption
from ottla.cli.options.units import seconds
from ottla.cli.terminal.output import note
from ottla.client.settings import target
from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.installation import (
    active_env_install_command,
    install_command,
    is_uv_or_pipx_tool,
)
from ottla.core.system.operating_system import IS_POSIX
lazy from ottla.app import App
lazy from ottla.app.needed_rights import grant_script
lazy from ottla.core.security.acl_words import parse_principal


class Level(StrEnum):
    """The choices of --log-level."""

    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


class Layout(StrEnum):
    """The choices of --log-format."""

    TEXT = "text"
    JSON = "json"


def run(
    reference: Annotated[
        str,
        typer.Argument(
            metavar="MODULE:APP",
            help="As in billing:app or billing.py. The only app of a module needs no name.",
        ),
    ],
    reload: Annotated[
        bool, typer.Option("--reload", help="Restart when a Python file in this folder changes.")
    ] = False,
    stop_timeout: Annotated[
        float,
        typer.Option(
            metavar="SECONDS", parser=seconds, help="How long handlers may run after a signal."
        ),
    ] = 20.0,
    metrics_port: Annotated[
        int | None,
        typer.Option(metavar="PORT", min=0, max=65535, help="Serve /metrics and /health."),
    ] = None,
    metrics_host: Annotated[
        str, typer.Option(metavar="HOST", help="The address of that port.")
    ] = "127.0.0.1",
    log_level: Annotated[Level, typer.Option(help="The lowest level to log.")] = Level.INFO,
    log_format: Annotated[Layout, typer.Option(help="The format of the log.")] = Layout.TEXT,
    rights: Annotated[
        str | None,
        typer.Option(
            metavar="USER",
            help="Do not run. Print the 'ottla acl' commands that the app needs as this user.",
        ),
    ] = None,
    sends_to: Annotated[
        list[str] | None,
        typer.Option(
            metavar="TOPIC",
            help="With --rights: a topic of app.send or of an outbox. Repeat it for each topic.",
        ),
    ] = None,
    bootstrap: BootstrapOption = None,
) -> None:
    """Run the listeners of an ottla.app.App until Ctrl-C or SIGTERM.

    The exit code is 3 if the stop left records unfinished. They are delivered again.
    """
    _use_the_project_environment()
    try:
        from ottla.app.log import printable  # noqa: PLC0415
        from ottla.app.serving import process, reloading  # noqa: PLC0415
    except ModuleNotFoundError as error:
        advice = _tool_install_advice() if is_uv_or_pipx_tool() else install_command("app")
        raise OttlaError(f"'ottla run' needs {error.name}: {advice}") from None

    if rights is not None:
        _print_rights(reference, rights, sends_to or [])
        return
    if sends_to:
        raise ConfigError("--sends-to belongs to --rights; add --rights USER, or remove it")
    if bootstrap is not None:
        target.typed["bootstrap"] = bootstrap
    # With --reload, this process only watches files, and runs the app in a child process.
    if reload and not reloading.follow_reloader():
        command = [sys.executable, *sys.orig_argv[1:]]
        reloading.run_reloading(command, stop_timeout + process.CLOSE_SECONDS_MAX, note)
        return
    app = load_app(reference)
    app_bootstrap = app.bootstrap or app.config.get("bootstrap.servers")
    if app_bootstrap and target.typed.keys() & {"bootstrap", "cluster"}:
        raise ConfigError(
            f"the code of the app chooses the cluster {app_bootstrap}; remove that address, or the "
            "options --bootstrap and --cluster"
        )
    try:
        app.run(
            stop_timeout=stop_timeout,
            metrics_port=metrics_port,
            metrics_host=metrics_host,
            log_level=log_level.value,
            log_format=log_format.value,
        )
    except SystemExit as exit_request:
        if exit_request.code is None or isinstance(exit_request.code, int):
            raise typer.Exit(exit_request.code or 0) from None
        raise OttlaError(printable(str(exit_request.code))) from None
    except OttlaError:
        raise
    # The user's code can raise any exception, so it is not reported as a bug of Ottla.
    except Exception:
        traceback.print_exc()
        raise typer.Exit(process.NOT_STARTED) from None


def _print_rights(reference: str, user: str, sends_to: list[str]) -> None:
    """Print a shell script that grants the rights of an app."""
    try:
        principal = parse_principal(user)
    except ValueError as error:
        raise ConfigError(f"--rights: {error}") from None
    with contextlib.redirect_stdout(sys.stderr):  # what the module prints is no part of the script
        app = load_app(reference)
    lines = grant_script(app, principal, sends_to)
    typer.echo("\n".join(lines))


def _tool_install_advice() -> str:
    return (
        "this ottla is installed as a tool, apart from your project's packages; activate the "
        f"project's environment, and install Ottla there too: {active_env_install_command('app')}"
    )


def _use_the_project_environment() -> None:
    """Replace this process with the project's own `ottla`, if Ottla is installed as a tool.

    A *tool* installation, as by pipx or `uv tool`, has an environment of its own, and cannot import
    the packages of the user's project.
    """
    folder = Path(os.environ.get("VIRTUAL_ENV") or ".venv").absolute()
    if not is_uv_or_pipx_tool() or folder.resolve() == Path(sys.prefix).resolve():
        return
    command = shutil.which(str(folder / ("bin/ottla" if IS_POSIX else "Scripts/ottla.exe")))
    if command is None or Path(command).resolve() == Path(sys.argv[0]).resolve():
        return
    note(f"Using the project's {command}.")
    if not IS_POSIX:
        raise typer.Exit(subprocess.call([command, *sys.argv[1:]]))
    os.execv(command, [command, *sys.argv[1:]])


def load_app(reference: str) -> App:
    """Load `package.module:name` or `folder/file.py:name`, or else the module's only app.

    Raises OttlaError if there is no such app, or if the import fails. A failed import prints its
    traceback.
    """
    location, _, name = reference.partition(":")
    module = _import_module(location)
    apps = {key: value for key, value in vars(module).items() if isinstance(value, App)}
    if name in apps:
        return apps[name]
    if not name and len(set(map(id, apps.values()))) == 1:
        return next(iter(apps.values()))
    if not apps:
        file = getattr(module, "__file__", None) or location
        raise ConfigError(f'{file} has no ottla.app.App; create one with app = App("name")')
    choices = " or ".join(f"{location}:{key}" for key in apps)
    fault = f"no ottla.app.App called {name!r}" if name else "several apps"
    raise ConfigError(f"{location} has {fault}; run {choices}")


def _import_module(location: str) -> ModuleType:
    """Import a module by its name, or by the path of its file."""
    folder, name = Path.cwd(), location
    if location.endswith(".py"):
        file = Path(os.path.abspath(location))
        if not file.is_file():
            raise ConfigError(f"there is no file {file}")
        folder = next(parent for parent in file.parents if not (parent / "__init__.py").exists())
        name = ".".join(file.relative_to(folder).with_suffix("").parts)
    if not all(name.split(".")):
        raise ConfigError(
            f"{location!r} is not a module; name the app as in 'ottla run billing:app'"
        )
    sys.path.insert(0, str(folder))
    try:
        return importlib.import_module(name)
    except Exception as error:
        if isinstance(error, ModuleNotFoundError) and f"{name}.".startswith(f"{error.name}."):
            raise ConfigError(
                f"there is no module {name!r} in {folder} or among the installed packages; "
                "for app in billing.py, use 'ottla run billing:app'"
            ) from None
        _print_user_traceback(error)
        if isinstance(error, ModuleNotFoundError) and is_uv_or_pipx_tool():
            raise OttlaError(f"{location} needs {error.name}: {_tool_install_advice()}") from None
        raise OttlaError(
            f"cannot import {location}; see the {type(error).__name__} above"
        ) from None


def _print_user_traceback(error: Exception) -> None:
    """Print the traceback of a failed import, starting at the user's module."""
    trace = error.__traceback__
    while trace is not None and trace.tb_frame.f_code.co_name != "<module>":
        trace = trace.tb_next
    traceback.print_exception(type(error), error, trace)
