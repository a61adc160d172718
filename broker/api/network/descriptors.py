"""Keeps connections from using the file descriptors that logs and other nodes need."""

from __future__ import annotations

import errno
import os
import resource
from collections.abc import Callable
from typing import Final

RESERVE_MIN: Final = 96
GUARANTEED_CONNECTIONS: Final = 32
"""This many connections of clients may use the reserve, so that tools can always reach the node."""
_DESCRIPTORS_PER_LOG: Final = 2
"""An allowance for the files of older segments, which a log opens for readers and for syncs."""


def reserved_descriptors(limit: int, log_count: int) -> int:
    """Return how many of `limit` descriptors connections must leave free.

    Above RESERVE_MIN, the reserve is at most half of the descriptors that logs do not use.
    """
    wanted = limit // 8 + _DESCRIPTORS_PER_LOG * log_count
    left_by_logs = limit - log_count
    return max(RESERVE_MIN, min(wanted, left_by_logs // 2))


class FileDescriptorBudget:
    """The descriptors of this process. `log_count` returns the number of open logs.

    A new descriptor always has the lowest free number. Connections are accepted only while that
    number is below the process's limit less a reserve, so the numbers of the reserve stay free for
    logs and for other nodes. This needs no count of open files, and follows a limit that changes
    while the node runs.
    """

    def __init__(self, log_count: Callable[[], int] = lambda: 0) -> None:
        self._log_count = log_count

    def shortage(self, *, may_use_reserve: bool = False) -> str | None:
        """Return why no descriptor is left for another connection, or None if one is left."""
        limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        try:
            lowest_free = os.open(os.devnull, os.O_RDONLY)
        except OSError as error:
            if error.errno == errno.ENFILE:
                return "the machine has no file descriptor left (fs.file-max)"
            if error.errno == errno.EMFILE:
                return f"the process uses all of its {limit} file descriptors (ulimit -n)"
            return None
        os.close(lowest_free)
        if may_use_reserve or limit == resource.RLIM_INFINITY:
            return None
        reserved = reserved_descriptors(limit, self._log_count())
        if lowest_free < limit - reserved:
            return None
        return (
            f"the process may open {limit} files (ulimit -n), and the last {reserved} are reserved "
            "for logs"
        )
