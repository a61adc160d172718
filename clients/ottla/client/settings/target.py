"""Chooses the cluster to which a command or an `ottla.app.App` connects, and the user.

The first of these that is present chooses the cluster:

1. `--cluster`, `--bootstrap`
2. `OTTLA_CLUSTER`, `OTTLA_BOOTSTRAP`
3. the cluster of `ottla up` in this folder
4. the cluster with a broker at 127.0.0.1:9092, through any of the ports 9092 to 9094 (discovery.py)

A command that only shows a cluster's health also accepts another cluster on these ports, and warns.

The *folder's cluster* is the local cluster that `ottla up` keeps in `.ottla` or `OTTLA_DATA`. All
other settings come from command-line options, else from environment variables, else from the
client.toml of the folder's cluster. That file also applies if the user gave an address of the
folder's cluster.

A *named cluster* (`--cluster`) has its settings in a file. Only options override them, because the
environment variables may be meant for another cluster.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from ottla.client.settings import discovery
from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import IS_POSIX, is_locked, process_started
lazy from ottla.client.settings.cluster_settings import (
    CLIENT_FILE,
    ClusterSettings,
    from_variables,
    merged,
    read_client_file,
    read_clusters_file,
    security_of,
)
lazy from ottla.core.text.terminal_input import ask_password

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from ottla.client.security import Security

DEFAULT_FOLDER = ".ottla"
STATE_FILE = "cluster.json"
DEFAULT_BOOTSTRAP = discovery.DEFAULT_ADDRESSES[0]

typed: ClusterSettings = {}
"""The connection options that the user typed on the command line.

They are global, since one process runs one command.
"""


@dataclass(frozen=True, slots=True)
class Target:
    """A cluster, and the client's identity there."""

    bootstrap: str
    security: Security | None = None
    is_local: bool = False
    """Whether the cluster was chosen because it is the folder's cluster."""


def find_target(
    bootstrap: str | None = None,
    data: Path | None = None,
    *,
    check_address: bool = True,
    only_shows: bool = False,
) -> Target:
    """Return the target of a command with this `--bootstrap`.

    `data` is the folder that the command line names. It takes precedence over a cluster that
    variables name. With `check_address`, an `address_conflict` of the folder's cluster raises
    ConfigError.

    `only_shows` is true for a command that only displays a cluster's health. If the folder's
    cluster is stopped and another cluster responds at its addresses, such a command uses the other
    cluster. It does not if `data` or OTTLA_DATA names the folder.
    """
    options = typed.copy()
    if bootstrap is not None:
        options["bootstrap"] = bootstrap
    variables = from_variables(os.environ)
    if data is not None:
        variables.pop("cluster", None)
        variables.pop("bootstrap", None)
    folder = data or data_folder()
    settings, is_local = choose(options, variables, local_settings(folder), named_cluster)
    may_replace = is_local and only_shows and data is None and not os.environ.get("OTTLA_DATA")
    # Leave out the folder's settings, so that its password is not sent to another cluster.
    if may_replace and (
        replacement := _find_cluster_at_same_addresses(folder, merged(options, variables))
    ):
        return replacement
    if is_local and check_address and (conflict := address_conflict(folder)):
        raise ConfigError(conflict)
    security = _security(settings)
    if "bootstrap" in settings:
        return Target(settings["bootstrap"], security, is_local)
    return Target(default_bootstrap(security, only_shows=only_shows), security, is_local)


def default_bootstrap(security: Security | None, *, only_shows: bool = False) -> str:
    """Return the addresses to use if nothing names a cluster."""
    first = discovery.DEFAULT_ADDRESSES[0]
    discovered = discovery.discover(discovery.DEFAULT_ADDRESSES, security)
    if discovered is None:
        address = next(filter(discovery.accepts_connections, discovery.DEFAULT_ADDRESSES), first)
        if address != first:
            warn_once(
                f"nothing listens at {first}, and the program at {address} does not serve this "
                f"client; if it is your broker, --bootstrap {address} shows why"
            )
        return first
    # The discovered cluster has a broker at the first default address.
    if discovered.owns_first:
        return discovered.bootstrap
    warn_once(
        f"nothing listens at {first}, and the cluster at {discovered.bootstrap} has no broker "
        "there; " + _usage_hint(discovered, is_shown=only_shows)
    )
    return discovered.bootstrap if only_shows else first


def _find_cluster_at_same_addresses(folder: Path, settings: ClusterSettings) -> Target | None:
    """Return the cluster that responds at the addresses of the folder's stopped cluster, if any."""
    addresses = _addresses_if_stopped(folder)
    if not addresses:
        return None
    if addresses[0] == discovery.DEFAULT_ADDRESSES[0]:
        addresses = [*dict.fromkeys([*addresses, *discovery.DEFAULT_ADDRESSES])]
    if not any(map(discovery.accepts_connections, addresses)) or _is_node_holding_lock_file(folder):
        return None
    security = _security(settings)
    discovered = discovery.discover(addresses, security)
    if discovered is None:
        return None
    warn_once(
        f"the cluster in {folder} is stopped, and another one responds; "
        + _usage_hint(discovered, is_shown=True)
    )
    return Target(discovered.bootstrap, security)


def _usage_hint(discovered: discovery.Discovered, *, is_shown: bool) -> str:
    purpose = "this command shows it. For other commands" if is_shown else "to use it"
    return f"{purpose}, set OTTLA_BOOTSTRAP={discovered.bootstrap}"


def _security(settings: ClusterSettings) -> Security | None:
    return security_of(settings, _ask_password, warn_once)


def choose(
    options: ClusterSettings,
    variables: ClusterSettings,
    local: ClusterSettings,
    named: Callable[[str], ClusterSettings],
) -> tuple[ClusterSettings, bool]:
    """Return the settings in effect, and whether they are those of the local cluster.

    `options` come from the command line, `variables` from the environment, and `local` from the
    folder's cluster. `named` looks up a named cluster. In `merged`, the first argument takes
    precedence.
    """
    name = options.get("cluster")
    if name is None and "bootstrap" not in options:
        name = variables.get("cluster")
    if name is not None:
        return merged(options, named(name)), False
    settings = merged(options, variables)
    if "bootstrap" not in settings:
        return merged(settings, local), True
    if _addresses(settings) <= _addresses(local):
        settings = merged(settings, local)
    return settings, False


def data_folder() -> Path:
    """Return the folder in which `ottla up` keeps its cluster."""
    return Path(os.environ.get("OTTLA_DATA") or DEFAULT_FOLDER)


def local_settings(folder: Path) -> ClusterSettings:
    """Return the settings of the cluster in a folder. They are empty if there is no cluster."""
    settings = read_client_file(folder / CLIENT_FILE)
    try:
        state = json.loads((folder / STATE_FILE).read_text(encoding="utf-8"))
        bootstrap = state["bootstrap"]
    except OSError, ValueError, KeyError, TypeError, RecursionError:
        return settings
    if isinstance(bootstrap, str) and bootstrap:
        settings["bootstrap"] = bootstrap  # 'ottla up --port' can change it
    return settings


def address_conflict(folder: Path) -> str | None:
    """Return a message if the folder's cluster is stopped and another program has its address.

    Local clusters have the same ports by default, and a copied folder has the same cluster id too.
    So neither the address nor the id identifies the folder's cluster, and this function checks
    whether its processes run.
    """
    address = ",".join(filter(discovery.accepts_connections, _addresses_if_stopped(folder)))
    if not address or _is_node_holding_lock_file(folder):
        return None
    return (
        f"the cluster in {folder} is stopped, and another program listens at its address; to use "
        f"that one, set OTTLA_BOOTSTRAP={address}. Otherwise stop it, and run 'ottla up'"
    )


def _addresses_if_stopped(folder: Path) -> list[str]:
    """Return the addresses of the folder's cluster if none of its recorded processes runs."""
    if not IS_POSIX:
        return []
    try:
        state = json.loads((folder / STATE_FILE).read_text(encoding="utf-8"))
        inode = folder.stat().st_ino
        # The start time distinguishes a recorded process from a later one with the same id.
        is_alive = any(process_started(pid) == started for _, pid, started in state["processes"])
        # A copied folder has another inode, and the recorded processes belong to the original.
        if is_alive and state.get("folder", inode) == inode:
            return []
        return [*state["bootstrap"].split(",")]
    except OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return []


def _is_node_holding_lock_file(folder: Path) -> bool:
    """Return whether a running node holds a lock file in the folder.

    This detects nodes that `ottla up` has not recorded, because they were started by hand or in a
    container.
    """
    return any(map(is_locked, folder.glob("node-*/*/*lock")))


def clusters_file() -> Path:
    """Return the path of the file of named clusters."""
    if chosen := os.environ.get("OTTLA_CLUSTERS_FILE"):
        return Path(chosen)
    folder = os.environ.get("XDG_CONFIG_HOME")
    return (Path(folder) if folder else Path.home() / ".config") / "ottla" / "clusters.toml"


def named_cluster(name: str) -> ClusterSettings:
    """Return the settings of a cluster in the file of named clusters, or raise ConfigError.

    A name with a slash can also be a folder with a client.toml, as `ottla deploy` writes it.
    """
    path = clusters_file()
    if "/" in name and not (path.exists() and name in read_clusters_file(path)):
        settings = local_settings(Path(name))
        if "bootstrap" not in settings:
            raise ConfigError(
                f"there is no cluster '{name}': expected a folder whose {CLIENT_FILE} has a "
                f"bootstrap address, or a name in {path}"
            )
        return settings
    hint = f"; for the folder, write './{name}'" if Path(name, CLIENT_FILE).exists() else ""
    if not path.exists():
        raise ConfigError(f"there is no cluster '{name}', since there is no file {path}{hint}")
    clusters = read_clusters_file(path)
    if name not in clusters:
        known_names = ", ".join(sorted(clusters)) or "no cluster"
        raise ConfigError(f"there is no cluster '{name}' in {path}, which has {known_names}{hint}")
    if "bootstrap" not in clusters[name]:
        raise ConfigError(f"{path} [{name}] has no bootstrap address")
    return clusters[name]


def cluster_names(incomplete: str) -> list[str]:
    """Return the named clusters that begin with `incomplete`, for completion."""
    try:
        return [name for name in read_clusters_file(clusters_file()) if name.startswith(incomplete)]
    except ConfigError:
        return []


def _addresses(settings: ClusterSettings) -> set[str]:
    text = settings.get("bootstrap", "").replace("localhost", "127.0.0.1")
    return {address.strip() for address in text.split(",")} - {""}


@cache
def _ask_password(user: str) -> str:
    """Ask for a password once, however many clients a command has."""
    if not sys.stderr.isatty():
        raise ConfigError(
            f"the user '{user}' has no password; name a file that contains it with --password-file "
            "or OTTLA_PASSWORD_FILE"
        )
    return ask_password(f"Password of {user}: ")


@cache
def warn_once(message: str) -> None:
    """Print a warning once, however often a file is read."""
    with contextlib.suppress(OSError):
        sys.stderr.write(f"warning: {message}\n")
        sys.stderr.flush()
