"""The connection options, which choose the cluster and the user to log in as.

They are options of `ottla` itself, and each command that connects to a cluster accepts them too, as
in ``ottla topic list --cluster staging``. Their values are stored in `target.typed` instead of
being passed to the command.

If a command has an option of the same name, the command's meaning wins. In ``ottla quota set --user
alice``, alice is the user whose quota is set, not the user who logs in.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Annotated, Any, Final, cast

import typer

from ottla.cli.terminal import next_steps
from ottla.client.settings import target
lazy from ottla.client.settings.cluster_settings import ClusterSettings

PANEL: Final = "Connection"
_OPTION_IN_COMMAND_HELP: Final = "cluster"
"""The only connection option that each command's help lists. `ottla --help` lists them all."""


def _option(name: str, metavar: str, meaning: str) -> Any:
    return typer.Option(name, metavar=metavar, help=meaning, rich_help_panel=PANEL)


ClusterOption = Annotated[
    str | None,
    typer.Option(
        "--cluster",
        metavar="NAME",
        help="A cluster that ~/.config/ottla/clusters.toml describes, or ./FOLDER of "
        "'ottla deploy'.",
        rich_help_panel=PANEL,
        autocompletion=target.cluster_names,
    ),
]
BootstrapOption = Annotated[
    str | None, _option("--bootstrap", "HOST:PORT,…", "Brokers to connect to first.")
]
UserOption = Annotated[str | None, _option("--user", "NAME", "Your user.")]
PasswordFileOption = Annotated[
    str | None,
    _option("--password-file", "FILE", "File with your password. Default: ask for it."),
]
TokenFileOption = Annotated[
    str | None, _option("--token-file", "FILE", "File with a bearer token, instead of a user.")
]
MechanismOption = Annotated[
    str | None,
    _option("--sasl-mechanism", "NAME", "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 (default)."),
]
TlsOption = Annotated[
    bool,
    typer.Option(
        "--tls",
        help="Encrypt, and trust the authorities of this machine.",
        rich_help_panel=PANEL,
    ),
]
TlsCaOption = Annotated[
    str | None, _option("--tls-ca", "FILE", "Encrypt, and trust the authorities in this PEM file.")
]
TlsCertOption = Annotated[
    str | None, _option("--tls-cert", "FILE", "Your certificate as a PEM file.")
]
TlsKeyOption = Annotated[str | None, _option("--tls-key", "FILE", "Its key as a PEM file.")]


def remember(options: dict[str, Any]) -> None:
    """Store the connection options that precede the command. None and False mean not given."""
    given_options = {name: value for name, value in options.items() if value}
    target.typed = cast("ClusterSettings", given_options)
    next_steps.own_options.clear()


def add_to_commands(group: Any) -> None:
    """Add the group's connection options to each of its commands that connects to a cluster."""
    shared_options = [
        option for option in group.params if getattr(option, "rich_help_panel", None) == PANEL
    ]
    for command in _leaf_commands(group):
        for parameter in command.params:
            if parameter.name in ("bootstrap", "data"):
                parameter.callback = next_steps.remember
        if any(parameter.name == "bootstrap" for parameter in command.params):
            taken_names = {option for parameter in command.params for option in parameter.opts}
            command.params += [
                _copy_option_for_command(option)
                for option in shared_options
                if taken_names.isdisjoint(option.opts)
            ]


def _leaf_commands(group: Any) -> Iterator[Any]:
    for command in group.commands.values():
        if hasattr(command, "commands"):
            yield from _leaf_commands(command)
        else:
            yield command


def _copy_option_for_command(option: Any) -> Any:
    """Return a copy of a connection option, to add to a command.

    The copy stores its value in `target.typed`, and does not pass it to the command's function.
    """
    repeated = copy.copy(option)
    repeated.expose_value = False
    repeated.hidden = option.name != _OPTION_IN_COMMAND_HELP
    repeated.callback = _store_option
    return repeated


def _store_option(_: Any, option: Any, value: Any) -> Any:
    if value:
        target.typed.update(cast("ClusterSettings", {option.name: value}))
    return value
