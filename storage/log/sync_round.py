"""Syncs the appends of many logs of one directory together (SAFETY.md, rule 67).

A *round* raises the `synced_end_offset` of its logs. For most logs, it only has to sync the file of
the active segment. A log with other unsynced changes, such as a new segment, takes a full flush.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Sequence

from ottla.core.errors import ProtocolError
from storage.log.durability import UnsyncedAppends
from storage.log.log import Log
from storage.vfs.syncing import sync_together

logger = logging.getLogger(__name__)


def sync_logs(logs: Sequence[Log], before_call: Callable[[], object]) -> list[Log]:
    """Sync what the logs have written. Blocks. `before_call` runs before each wait for the disk.

    Returns the logs whose sync has to be repeated, because it lacked descriptors or space. A failed
    sync takes the directory offline instead.
    """
    appends: dict[Log, UnsyncedAppends] = {}
    with contextlib.ExitStack() as locks:
        for log in logs:
            if (unsynced := log.durability.lock_unsynced_appends(locks)) is not None:
                appends[log] = unsynced
        _sync_appends(appends, before_call)
    return [log for log in logs if log not in appends and not _try_flush(log, before_call)]


def _sync_appends(appends: dict[Log, UnsyncedAppends], before_call: Callable[[], object]) -> None:
    try:
        sync_together([unsynced.file for unsynced in appends.values()], before_call)
    except OSError as error:
        next(iter(appends)).directory.fail(error)
        return
    for log, unsynced in appends.items():
        log.raise_synced_end_offset(unsynced.end_offset, truncations=unsynced.truncations)


def _try_flush(log: Log, before_call: Callable[[], object]) -> bool:
    """Flush a log. Returns False if that has to be repeated."""
    before_call()
    end_offset = log.written_end_offset
    try:
        log.flush()
    except ProtocolError as error:
        if log.health.usable and log.synced_end_offset < end_offset:
            logger.debug("the sync of %s will be repeated: %s", log.name, error)
            return False
    return True
