"""The options and the admin client that all commands use to connect to a cluster.

A `Target` is the cluster to connect to: its bootstrap addresses and its security settings.
`find_target` resolves it from the options, the environment variables and the local cluster's
folder.
"""

from __future__ import annotations

from typing import Annotated

import typer

from ottla.client.settings.target import DEFAULT_BOOTSTRAP, Target, find_target
lazy from ottla.cli.terminal.output import RetryReporter
lazy from ottla.client.admin import Admin
lazy from ottla.client.options import ClientOptions
lazy from ottla.client.security import Security

TIMEOUT_SECONDS = 30.0

BootstrapOption = Annotated[
    str | None,
    typer.Option(
        "--bootstrap",
        "-b",
        metavar="HOST:PORT,…",
        help="Brokers to connect to first. Default: OTTLA_BOOTSTRAP, else the cluster of 'ottla "
        f"up' in this folder, else {DEFAULT_BOOTSTRAP} and the next two ports.",
        show_default=False,
    ),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Print JSON.")]
SettingsOption = Annotated[
    list[str] | None,
    typer.Option("--set", help="A setting of all nodes, KEY=VALUE. Repeatable."),
]
TopicArgument = Annotated[str, typer.Argument(metavar="TOPIC", help="Name of the topic.")]


def admin(at: str | Target | None, timeout: float = TIMEOUT_SECONDS) -> Admin:
    """Return an admin client for a target, or for the value of a command's `--bootstrap`."""
    target = at if isinstance(at, Target) else find_target(at)
    return Admin(target.bootstrap, options=client_options(timeout, target.security))


def client_options(
    timeout_seconds: float = TIMEOUT_SECONDS, security: Security | None = None
) -> ClientOptions:
    """Return the options of a client that reports its retries to standard error."""
    return ClientOptions.make(timeout_seconds, on_retry=RetryReporter(), security=security)
