"""Reads an *archive*, the folder or bucket with a cluster's backups, without a running broker.

The code for that is in the server's package, which registers it as an entry point. This module
declares its interface and loads it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Protocol, cast
lazy from importlib.metadata import entry_points

from ottla.core.errors import ConfigError
from ottla.core.system.installation import install_command
from ottla.protocol.calls.backup import RestorePlan, RestorePoint, RestoreRequest

OnProgress = Callable[[int, int], None]


class OfflineArchive(Protocol):
    """The functions of `ottla_server.archive`.

    A result of type `Any` is one of the server's dataclasses, which the client does not import.
    """

    def list_points(self, url: str, cluster_id: str | None) -> list[RestorePoint]: ...
    def plan(self, url: str, request: RestoreRequest, broker_count: int) -> RestorePlan: ...
    def verify(
        self, url: str, cluster_id: str | None, point: str | None, on_progress: OnProgress
    ) -> Any: ...
    def convert(
        self, directories: Sequence[Path], url: str | None, on_progress: OnProgress
    ) -> Any: ...


def offline_archive() -> OfflineArchive:
    """Load the server's functions for archives.

    Call `reexec_for_server_code` first, which handles a server that is missing or installed
    separately.
    """
    for entry in entry_points(group="ottla.server", name="archive"):
        return cast(OfflineArchive, entry.load())
    raise ConfigError(
        "the installed server is older than this command line; upgrade it with: "
        + install_command("server")
    )
