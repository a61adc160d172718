"""Creates and empties the journal of a log directory, and lets the recovery points catch up.

A log counts its synced end, which a round of syncs raises (log/sync_round.py). The files of the log
may still lack these batches, and its recovery point stays behind. Every SETTLE_INTERVAL_MS, a
directory therefore *settles*: it syncs the files of such logs, raises their recovery points, and
erases the journal's entries. A deleted record so leaves the journal within a minute.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Sequence
from typing import Final

from ottla.core.errors import ProtocolError
from storage.directories.directories import Directories
from storage.directories.directory import LogDirectory
from storage.directories.journal import AppendJournal
from storage.log.log import Log
from storage.log.sync_round import sync_files
from storage.manager.directory_threads import DirectoryThreads
from storage.manager.open_logs import OpenLogs
from storage.vfs.syncing import in_groups

logger = logging.getLogger(__name__)

SETTLE_INTERVAL_MS: Final = 20_000


class JournalUpkeep:
    """The part of housekeeping that follows the rounds of syncs."""

    def __init__(
        self, logs: OpenLogs, directories: Directories, threads: DirectoryThreads, now_ms: int
    ) -> None:
        self._logs = logs
        self._directories = directories
        self._threads = threads
        self._due_ms = dict.fromkeys(directories.all, now_ms + SETTLE_INTERVAL_MS)

    async def run_due_work(self, directory: LogDirectory, now_ms: int) -> None:
        if (journal := directory.journal) is None or not directory.appendable:
            return
        if now_ms >= self._due_ms[directory]:
            self._due_ms[directory] = now_ms + SETTLE_INTERVAL_MS
            watched = self._logs.agenda(directory).watched
            logs = [log for log in watched if log.recovery_point < log.synced_end_offset]
            if logs or journal.has_entries:
                await self._threads.run(directory, _settle, journal, logs)
        # On a full disk, the journal must not keep deleted files open, or delay their removal.
        elif journal.is_half_full or (directory.free_space.full and journal.has_live_entries):
            await self._threads.run(directory, _settle, journal, None)
        if journal.has_live_entries or (journal.is_wanted and self._directories.wants_journals):
            await self._threads.run(directory, self._directories.provide_journal, directory)


def _settle(journal: AppendJournal, logs: Sequence[Log] | None) -> None:
    """Settle a directory. Without `logs`, this only frees the journal's space. Blocks."""
    entries = journal.live_entries()
    for group in in_groups(logs or ()):
        ends = [log.synced_end_offset for log in group]
        sync_files(group, lambda: None)
        for log, end_offset in zip(group, ends, strict=True):
            if log.recovery_point < end_offset:  # for example, an abort is not indexed yet
                with contextlib.suppress(ProtocolError):  # the next interval tries again
                    log.flush()
    try:
        if journal.is_open:
            journal.retire(entries)
            if logs is not None:
                journal.erase()
    except OSError as error:
        logger.warning("%s was not emptied: %s", journal.path, error)
