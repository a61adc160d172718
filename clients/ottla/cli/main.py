"""Parses and runs a command of `ottla`. The program begins in start.py.

Exit codes: 0 done, 1 failed, 2 wrong usage. An error is one sentence on standard error. A
traceback is shown only if OTTLA_DEBUG is set, since it helps only developers.
"""

from __future__ import annotations

import io
import os
import sys
import traceback
from collections.abc import Sequence
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from importlib import import_module
from typing import Annotated, TextIO
lazy from importlib.metadata import version

import typer

from ottla.cli.habits.response import resolve_arguments
from ottla.cli.options import connection_options
from ottla.cli.plugins import PluginGroup
from ottla.cli.terminal.help import with_plain_help
from ottla.cli.terminal.output import fail, flush, note, say, visible
from ottla.core.errors import OttlaError, ProtocolError
from ottla.core.text.characters import invisible_warning
lazy from ottla.cli.nodes import local

FAILED = 1
USAGE = 2
INTERRUPTED = 130

_COMMANDS = {
    "topic": ("ottla.cli.resources.topic", "Topics and records"),
    "group": ("ottla.cli.resources.group", "Topics and records"),
    "txn": ("ottla.cli.resources.txn", "Topics and records"),
    "produce": ("ottla.cli.records.produce", "Topics and records"),
    "consume": ("ottla.cli.records.consume", "Topics and records"),
    "dlt": ("ottla.cli.records.dlt", "Topics and records"),
    "schema": ("ottla.cli.resources.schema", "Topics and records"),
    "apply": ("ottla.cli.resources.apply", "Topics and records"),
    "export": ("ottla.cli.resources.export", "Topics and records"),
    "run": ("ottla.cli.run", "Applications"),
    "deploy": ("ottla.cli.nodes.deploy", "Cluster administration"),
    "backup": ("ottla.cli.recovery.backup", "Backup and mirroring"),
    "restore": ("ottla.cli.recovery.restore", "Backup and mirroring"),
    "mirror": ("ottla.cli.recovery.mirror", "Backup and mirroring"),
    "audit": ("ottla.cli.security.audit", "Cluster administration"),
    "top": ("ottla.cli.cluster.top", "Cluster administration"),
    "config": ("ottla.cli.resources.config", "Cluster administration"),
    "quota": ("ottla.cli.security.quota", "Cluster administration"),
    "user": ("ottla.cli.security.user", "Cluster administration"),
    "acl": ("ottla.cli.security.acl", "Cluster administration"),
    "broker": ("ottla.cli.cluster.broker", "Cluster administration"),
    "scrub": ("ottla.cli.cluster.scrub", "Cluster administration"),
    "clock": ("ottla.cli.cluster.clock", "Cluster administration"),
    "healing": ("ottla.cli.moves.healing", "Cluster administration"),
    "reassign": ("ottla.cli.moves.reassign", "Cluster administration"),
    "leader": ("ottla.cli.moves.leader", "Cluster administration"),
    "quorum": ("ottla.cli.cluster.quorum", "Cluster administration"),
    "upgrade": ("ottla.cli.cluster.upgrade", "Cluster administration"),
    "certs": ("ottla.cli.security.certs", "Cluster administration"),
}
"""The module of each command, and the panel of the help in which the command is listed.

A module defines either a Typer group `app`, or a function with the command's name. With a function,
it may also define a class `Command` that parses the arguments.
"""


def main() -> None:
    """Run the command line and end the process."""
    sys.exit(run_process_arguments())


def run_process_arguments() -> int:
    """Run the command in `sys.argv` and return its exit code."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # A character that the terminal's encoding lacks must not end a command half way.
            stream.reconfigure(errors="replace")
    # Python has None for a stream that the caller has closed. A result then fails as on a closed
    # descriptor, because /dev/null is opened for reading. Remarks are dropped.
    with (
        redirect_stdout(sys.stdout or _open_null(os.O_RDONLY)),
        redirect_stderr(sys.stderr or _open_null(os.O_WRONLY)),
    ):
        return run(sys.argv[1:])


def _open_null(flags: int) -> TextIO:
    return os.fdopen(os.open(os.devnull, flags), "w", encoding="utf-8")


def run(arguments: Sequence[str]) -> int:
    """Run one command and return its exit code."""
    try:
        for number, argument in enumerate(arguments, start=1):
            if warning := invisible_warning(f"argument {number}", argument):
                note(f"warning: {warning}.")
        load_root_group = cache(lambda name: typer.main.get_command(build_app(only=name)))
        # A command line of another tool, such as kcat, is translated into Ottla's.
        resolved_arguments = resolve_arguments(arguments, load_root_group)
        if resolved_arguments is None:
            return USAGE
        load_root_group(resolved_arguments[0] if resolved_arguments else "")(
            args=resolved_arguments, prog_name="ottla"
        )
    except typer.Exit as exit_request:
        return exit_request.exit_code
    except KeyboardInterrupt:
        return INTERRUPTED
    except SystemExit as exit_request:
        return exit_request.code if isinstance(exit_request.code, int) else FAILED
    except OttlaError as error:
        _show_traceback()
        fail(_error_text(error))
        return FAILED
    except OSError as error:
        _show_traceback()
        _report_system_error(error)
        return FAILED
    except Exception as error:
        _show_traceback()
        fail(
            f"this is a bug in Ottla: {type(error).__name__}: {error}; "
            "OTTLA_DEBUG=1 shows where it happened"
        )
        return FAILED
    finally:
        # Forget this command's connection options, in case the process runs another.
        connection_options.remember({})
    return 0


def build_app(only: str = "") -> typer.Typer:
    """Build the Typer app. Commands from other installed packages are loaded only when needed.

    If `only` names a built-in command, the modules of the other commands are not loaded.
    """
    app = typer.Typer(
        name="ottla",
        cls=PluginGroup,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(_global_options)
    if only not in _COMMANDS:
        local.register(app)
        if only in (
            command.callback.__name__ for command in app.registered_commands if command.callback
        ):
            return with_plain_help(app)
    for name in [only] if only in _COMMANDS else _COMMANDS:
        module_name, panel = _COMMANDS[name]
        module = import_module(module_name)
        if hasattr(module, "app"):
            app.add_typer(module.app, name=name, rich_help_panel=panel)
        else:
            parser = getattr(module, "Command", None)
            app.command(cls=parser, rich_help_panel=panel)(getattr(module, name))
    return with_plain_help(app)


def _show_version(is_requested: bool) -> None:
    if is_requested:
        say(f"ottla {version('ottla')}")
        raise typer.Exit


def _global_options(
    version: Annotated[
        bool,
        typer.Option("--version", is_eager=True, callback=_show_version, help="Print the version."),
    ] = False,
    cluster: connection_options.ClusterOption = None,
    bootstrap: connection_options.BootstrapOption = None,
    user: connection_options.UserOption = None,
    password_file: connection_options.PasswordFileOption = None,
    token_file: connection_options.TokenFileOption = None,
    sasl_mechanism: connection_options.MechanismOption = None,
    tls: connection_options.TlsOption = False,
    tls_ca: connection_options.TlsCaOption = None,
    tls_cert: connection_options.TlsCertOption = None,
    tls_key: connection_options.TlsKeyOption = None,
) -> None:
    """Replicated event streams that speak Kafka's protocol.

    Begin with 'ottla up', three brokers on this machine; then 'ottla topic create orders',
    'ottla produce orders' and 'ottla consume orders --from-beginning'.

    Each connection option has a variable, for example OTTLA_PASSWORD_FILE.
    """
    connection_options.remember(
        {
            "cluster": cluster,
            "bootstrap": bootstrap,
            "user": user,
            "password_file": password_file,
            "token_file": token_file,
            "sasl_mechanism": sasl_mechanism,
            "tls": tls,
            "tls_ca": tls_ca,
            "tls_cert": tls_cert,
            "tls_key": tls_key,
        }
    )


def _show_traceback() -> None:
    if os.environ.get("OTTLA_DEBUG"):
        note(traceback.format_exc().rstrip())


def _report_system_error(error: OSError) -> None:
    """Print an error of the user's files, pipes or machine that no command has explained."""
    try:
        # Rich and Typer write to standard output themselves. If that has failed, this fails again.
        flush()
    except typer.Exit:
        return
    cause = error.strerror or str(error) or type(error).__name__
    fail(visible(cause if error.filename is None else f"{error.filename}: {cause}"))


def _error_text(error: OttlaError) -> str:
    if isinstance(error, ProtocolError) and error.message:
        # A broker's message may quote names that clients chose. Escape their control characters, so
        # that a name cannot fake a further line of output.
        return f"{visible(error.message)} ({error.code.name})"
    return str(error) or type(error).__name__
