"""Imports the Raft library pysyncobj, checks its exact version, and disables its unsafe parts.

No other module imports the library.

This folder relies on the inner workings of one release, so the import fails with any other release.
(0.3.15 and earlier persist neither term nor vote.) Three parts are disabled here: the log file that
the library would open, every pickle that it would read or write, and its wake-up pipe, which
nothing closes. syncobj_adapter.py presents the remaining parts to the engine.
"""

from __future__ import annotations

import time
from typing import Any, NamedTuple

import pysyncobj.syncobj as syncobj
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

from ottla.core.errors import ConfigError, InvariantError

__all__ = [
    "NO_OP",
    "REGULAR",
    "Node",
    "SyncObj",
    "SyncObjConf",
    "Transport",
    "now",
    "syncobj",
]

SUPPORTED_PYSYNCOBJ_VERSION = "0.3.17"
REGULAR, NO_OP = b"\x00", b"\x01"  # the first byte of an entry


def require_supported_version(version: str) -> None:
    """Raise ConfigError for every release except the one whose faults are known."""
    if version != SUPPORTED_PYSYNCOBJ_VERSION:
        raise ConfigError(
            f"pysyncobj {version} is installed, but the controller quorum is safe only with "
            f"{SUPPORTED_PYSYNCOBJ_VERSION}: install pysyncobj=={SUPPORTED_PYSYNCOBJ_VERSION}"
        )


class Node(NamedTuple):
    """Identifies a node to the library.

    It replaces the library's class, which runs Python code for every hash and comparison.
    """

    id: int


class _NoPickle:
    """Replaces `pickle` in the library, because loading a pickle runs code that its author
    chose."""

    def __getattr__(self, name: str) -> Any:
        raise InvariantError(f"pysyncobj used pickle.{name}, which is disabled")


def now() -> float:
    """Return the library's clock in seconds. Tests replace `syncobj.monotonicTime`."""
    return float(syncobj.monotonicTime())


require_supported_version(VERSION)
syncobj.createJournal = lambda raft_log: raft_log  # `journalFile` holds our RaftLog itself
syncobj.Node = Node
syncobj.monotonicTime = time.monotonic
syncobj.pickle = _NoPickle()
syncobj.PIPE_NOTIFIER_ENABLED = False
