"""Syncs the appends of many logs of one directory together (SAFETY.md, rule 67).

A *round* raises the `synced_end_offset` of its logs. It copies small appends to the directory's
journal, or else it syncs the logs' own files. Both functions block, and call `before_call` before
each wait for the disk. A failed sync takes the directory offline.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from ottla.core.errors import ProtocolError
from storage.directories.journal import JournalAppend
from storage.errors import is_resource_shortage
from storage.log.durability import UnsyncedFiles
from storage.log.log import Log
from storage.segments.write_queue import sync_segment_files
from storage.vfs.syncing import sync_folders_together

logger = logging.getLogger(__name__)


def sync_through_journal(logs: Sequence[Log], before_call: Callable[[], object]) -> list[Log]:
    """Make the written batches durable in the journal. Returns the logs that need `sync_files`."""
    journal = logs[0].directory.journal
    assert journal is not None
    appends: dict[Log, tuple[JournalAppend, int]] = {}
    remaining = []
    with journal.lock:
        for log in logs:
            truncations = log.truncations
            if (append := log.durability.journal_append(truncations)) is not None:
                appends[log] = append, truncations
            elif log.synced_end_offset < log.written_end_offset:
                remaining.append(log)
        before_call()
        if appends and not journal.append([append for append, _ in appends.values()]):
            return [*logs]
    for log, (append, truncations) in appends.items():
        log.raise_synced_end_offset(append.end_offset, truncations=truncations)
    return remaining


def sync_files(logs: Sequence[Log], before_call: Callable[[], object]) -> list[Log]:
    """Sync the logs' own files and folders.

    Returns the logs whose sync has to be repeated, because it lacked descriptors or space.
    """
    unsynced: dict[Log, UnsyncedFiles] = {}
    to_flush = []
    for log in logs:
        if log.health.usable and log.recovery_point < log.written_end_offset:
            if (files := log.durability.unsynced_files()) is None:
                to_flush.append(log)
            else:
                unsynced[log] = files
    if unsynced and not _try_syncing_together(unsynced, before_call):
        to_flush += unsynced
    return [log for log in to_flush if not _try_flush(log, before_call)]


def _try_syncing_together(
    unsynced: dict[Log, UnsyncedFiles], before_call: Callable[[], object]
) -> bool:
    """Sync the files, and then the folders. Returns False if a folder could not be opened."""
    first_log = next(iter(unsynced))
    try:
        sync_segment_files([file for each in unsynced.values() for file in each.files], before_call)
        folders = [path for each in unsynced.values() for path in each.folders]
        sync_folders_together(first_log.vfs, folders, before_call)
    except OSError as error:
        if isinstance(error, FileNotFoundError) or is_resource_shortage(error):
            return False
        first_log.directory.fail(error)
    else:
        for log, files in unsynced.items():
            log.durability.note_synced(files)
    return True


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
