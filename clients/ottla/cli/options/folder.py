"""The option `--data`, which selects the folder of a *local cluster* (one that `ottla up` runs)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from ottla.client.settings.target import DEFAULT_FOLDER, STATE_FILE, Target, find_target
from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.operating_system import IS_POSIX
lazy from ottla.tools.local.cluster import LocalCluster

DEFAULT_DATA = Path(DEFAULT_FOLDER)

DataOption = Annotated[
    Path,
    typer.Option("--data", "-d", help="Folder of the cluster.", envvar="OTTLA_DATA"),
]


def existing_cluster(data: Path) -> LocalCluster:
    """Return the cluster in a folder. Raises ConfigError if there is none."""
    cluster = LocalCluster.load(data)
    if cluster is None:
        raise ConfigError(
            f"there is no cluster in {data}; start one with 'ottla up', or name its folder with "
            "--data"
        )
    return cluster


def chosen_cluster(
    context: typer.Context,
    data: Path,
    bootstrap: str | None,
    *,
    check_address: bool = True,
    only_shows: bool = False,
) -> tuple[LocalCluster | None, Target]:
    """Return the local cluster that a command should use, and the addresses to connect to.

    The local cluster is None if the command connects to some other cluster. If `--data` is given on
    the command line, that folder must contain a cluster, and it takes precedence over environment
    variables that select another cluster. `check_address` and `only_shows` are passed to
    `find_target`.
    """
    source = context.get_parameter_source("data")
    is_typed = source is not None and source.name == "COMMANDLINE"
    target = find_target(
        bootstrap, data if is_typed else None, check_address=check_address, only_shows=only_shows
    )
    if not target.is_local or not IS_POSIX:
        return None, target
    if not is_typed and not (data / STATE_FILE).exists():
        return None, target
    return existing_cluster(data), target


def running_bootstrap(cluster: LocalCluster) -> str:
    """Return the bootstrap addresses of a cluster. Raises OttlaError if no node runs."""
    # A hidden node is one that runs in a container or on another machine.
    if not cluster.running() and not cluster.hidden():
        raise OttlaError("the cluster is stopped; start it with 'ottla up'")
    return cluster.plan.bootstrap
