"""Compares the three indexes of one segment with its batches while these are read.

This is a part of `ottla log verify`. The *index point* is an offset in a log's checkpoint. The
indexes of segments that end at or below it are synced, and a starting broker uses them. It rebuilds
the indexes of all later segments, so a fault in those is only a warning.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from enum import Enum
from struct import Struct

from ottla.record.batch import BatchHeader
from storage import names
from storage.inspection.index_files import (
    OFFSET_ENTRY_STRUCT,
    TIME_ENTRY_STRUCT,
    TRANSACTION_ENTRY_STRUCT,
    FaultCallback,
    OffsetIndexCheck,
    TimeIndexCheck,
    TransactionIndexCheck,
    size_without_trailing_zeros,
)
from storage.inspection.report import Findings, Severity
from storage.segments.transaction_index import AbortedTransaction
from storage.vfs import OpenMode, Vfs

_REBUILD_NOTE = "; the next start rebuilds it"


class IndexTrust(Enum):
    """Whether a start trusts the saved indexes of a segment."""

    TRUSTED = "believed"  # the segment ends at or below the index point
    REBUILT = "made again"  # the segment ends above the index point
    UNKNOWN = "unknown"  # there is no checkpoint


@dataclass(slots=True)
class _FileFaultSummary:
    """The faults of one severity in one file: the first one, and the number of others."""

    message: str
    position: int | None
    more: int = 0


class SegmentIndexChecker:
    """The indexes of one segment. Call `batch` for each batch, then `finish`, and always `close`.

    Only the first fault in each file is reported, with a count of the others, since one wrong byte
    can make all later entries wrong.
    """

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        base_offset: int,
        *,
        findings: Findings,
        first_known: int,
        sealed: bool,
        trust: IndexTrust,
        recovery_point: int | None,
        stopped_cleanly: bool,
    ) -> None:
        self._vfs = vfs
        self._stem = os.path.join(folder, names.segment_name(base_offset))
        self._findings = findings
        self._sealed = sealed
        self._trust = trust
        self._stopped_cleanly = stopped_cleanly
        self._offsets: OffsetIndexCheck | None = None
        self._times: TimeIndexCheck | None = None
        self._transactions: TransactionIndexCheck | None = None
        self._aborted_count = 0
        self._faults: dict[tuple[str, Severity], _FileFaultSummary] = {}
        if self._check_index_file(names.INDEX_SUFFIX, OFFSET_ENTRY_STRUCT):
            path = self._stem + names.INDEX_SUFFIX
            self._offsets = OffsetIndexCheck(
                vfs, path, base_offset, self._reporter_for(path), exact=trust is IndexTrust.TRUSTED
            )
        if self._check_index_file(names.TIME_INDEX_SUFFIX, TIME_ENTRY_STRUCT):
            path = self._stem + names.TIME_INDEX_SUFFIX
            self._times = TimeIndexCheck(
                vfs, path, base_offset, self._reporter_for(path), exact=trust is IndexTrust.TRUSTED
            )
        self._transactions_end = recovery_point
        path = self._stem + names.TRANSACTION_INDEX_SUFFIX
        if vfs.exists(path) and self._check_index_file(
            names.TRANSACTION_INDEX_SUFFIX, TRANSACTION_ENTRY_STRUCT
        ):
            self._transactions = TransactionIndexCheck(
                vfs, path, first_known, recovery_point, self._add_transaction_fault
            )

    def batch(self, position: int, header: BatchHeader) -> None:
        """Compare the next batch of the segment with the indexes."""
        if self._offsets is not None:
            self._offsets.batch(position, header)
        if self._times is not None:
            self._times.batch(header)

    def aborted(self, found: AbortedTransaction, *, compacted: bool) -> None:
        """Compare the transaction that the last batch, an abort marker, has aborted."""
        end = self._transactions_end
        self._aborted_count += end is None or found.last_offset < end
        if self._transactions is not None:
            self._transactions.aborted(found, compacted=compacted)

    def check_abort_without_records(self, producer_id: int, marker_offset: int) -> None:
        """Note an abort marker whose transaction has no records left."""
        if self._transactions is not None:
            self._transactions.check_abort_without_records(producer_id, marker_offset)

    def finish(self) -> None:
        """End the comparison after the last batch of the segment."""
        if self._offsets is not None and (position := self._offsets.finish()) is not None:
            self._report_entries_beyond_end(names.INDEX_SUFFIX, position)
        if self._times is not None:
            if (position := self._times.finish()) is not None:
                self._report_entries_beyond_end(names.TIME_INDEX_SUFFIX, position)
            elif self._has_final_indexes and self._times.last_timestamp != self._times.largest >= 0:
                # A start uses the last entry of a sealed or closed segment as its largest
                # timestamp.
                self._report(
                    self._stem + names.TIME_INDEX_SUFFIX,
                    f"its last entry has timestamp {self._times.last_timestamp}, but the segment "
                    f"has up to {self._times.largest}",
                )
        if self._transactions is not None:
            self._transactions.finish()
        elif self._aborted_count:
            self._add_transaction_fault(
                None,
                f"missing, although the segment has {self._aborted_count} aborted transactions",
            )

    @property
    def _has_final_indexes(self) -> bool:
        """Whether the indexes should cover the whole segment, because it was sealed or closed."""
        return self._trust is IndexTrust.TRUSTED or (
            self._trust is IndexTrust.UNKNOWN and self._sealed
        )

    def _report_entries_beyond_end(self, suffix: str, position: int) -> None:
        """Report entries beyond the last batch. A crash after a truncation can leave them."""
        path = self._stem + suffix
        message = "the entries from here on are beyond the last batch"
        if self._trust is IndexTrust.TRUSTED and not self._stopped_cleanly:
            self._add_fault(Severity.WARNING, path, message + _REBUILD_NOTE, position=position)
        else:
            self._report(path, message, position)

    def close(self) -> None:
        """Add the faults to the findings, and close the files."""
        for (path, severity), faults in self._faults.items():
            more = f" (and {faults.more} more faults in this file)" if faults.more else ""
            message = faults.message + more
            self._findings.add(severity, path, message, position=faults.position)
        self._faults.clear()
        for check in (self._offsets, self._times, self._transactions):
            if check is not None:
                check.close()

    def _check_index_file(self, suffix: str, entry: Struct) -> bool:
        """Whether the file exists. A missing file and an incomplete last entry are reported."""
        path = self._stem + suffix
        if not self._vfs.exists(path):
            if self._trust is IndexTrust.TRUSTED:
                self._add_fault(Severity.WARNING, path, "missing" + _REBUILD_NOTE)
            elif self._trust is IndexTrust.UNKNOWN and self._sealed:
                self._add_fault(Severity.INFO, path, "missing" + _REBUILD_NOTE)
            return False
        file = self._vfs.open(path, OpenMode.READ)
        try:
            size, filled = file.size(), size_without_trailing_zeros(file, entry)
        finally:
            file.close()
        if size % entry.size:
            self._report(path, f"its {size} bytes are not a multiple of {entry.size}")
        elif size > filled and self._trust is IndexTrust.TRUSTED:
            self._report(path, "there are zeros from here on", filled)
        return True

    def _add_fault(
        self, severity: Severity, path: str, message: str, *, position: int | None = None
    ) -> None:
        faults = self._faults.get((path, severity))
        if faults is None:
            self._faults[path, severity] = _FileFaultSummary(message, position)
        else:
            faults.more += 1

    def _add_transaction_fault(self, position: int | None, message: str) -> None:
        # Always an error: unlike the other indexes, this one is synced with the log, up to the
        # recovery point.
        path = self._stem + names.TRANSACTION_INDEX_SUFFIX
        self._add_fault(Severity.ERROR, path, message, position=position)

    def _reporter_for(self, path: str) -> FaultCallback:
        return lambda position, message: self._report(path, message, position)

    def _report(self, path: str, message: str, position: int | None = None) -> None:
        """Add a fault: a warning if the next start rebuilds the index anyway, and otherwise an
        error.
        """
        if self._trust is IndexTrust.REBUILT:
            self._add_fault(Severity.WARNING, path, message + _REBUILD_NOTE, position=position)
        else:
            self._add_fault(Severity.ERROR, path, message, position=position)
