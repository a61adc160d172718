"""Gives single nodes of a test cluster a wrong wall clock. The machine's clock stays as it is."""

import sys
from unittest.mock import patch

from ottla.testing import Cluster
from ottla.tools.local import processes
from tests.support.paths import program_text

YEAR_SECONDS = 365 * 86_400
_LINK = "clock-shift"
_SERVER = program_text(__file__, "wrong_clocks_server.py")


def shiftable_clocks():
    """A context. Nodes that start or restart within it obey `shift_clock`."""
    return patch.object(processes, "server_command", lambda: [sys.executable, "-Ic", _SERVER])


def shift_clock(cluster: Cluster, node_id: int, seconds: int) -> None:
    """Set a node's clock so far ahead of the true time, at once and for its later starts.

    The times of files and the checks of certificates stay true. `Cluster.advance` adds to it."""
    link = cluster.directory / f"node-{node_id}" / _LINK
    link.with_suffix(".new").symlink_to(str(seconds))
    link.with_suffix(".new").replace(link)
