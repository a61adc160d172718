"""Reads the segments of one log once, in the order of their offsets, and checks each batch.

This is a part of `ottla log verify`. A *fault* is anything wrong with a batch. A *verdict* is the
way in which the broker's recovery would classify those bytes at its next start, for example as torn
or damaged (verdicts.py). The *history* is the producer state and the leader epochs that are rebuilt
from the batches read so far (history.py). In this file, `following` is the base offset of the next
segment, or None for the last segment.
"""

from __future__ import annotations

import contextlib
import os
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from itertools import zip_longest

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader
from ottla.record.control import ControlRecordType
from storage import names
from storage.directories.directory import StopState
from storage.inspection.batch_faults import (
    has_keyless_record,
    header_faults,
    java_decompression_fault,
    record_faults,
)
from storage.inspection.batches import IN_MEMORY_BATCH_BYTES_MAX, Damage, StoredBatch, walk_batches
from storage.inspection.check_inputs import CheckOptions, DirectoryFacts, ProgressCallback
from storage.inspection.history import ProducerAndEpochRebuilder
from storage.inspection.report import Findings, LogReport, LogVerdict, Severity
from storage.inspection.segment_indexes import IndexTrust, SegmentIndexChecker
from storage.inspection.stored import StoredCheckpoints
from storage.inspection.verdicts import RecoveryVerdictPredictor
from storage.producers.state import ProducerState
from storage.recovery.verdict import Verdict
from storage.segments.checksums import RunningChecksums
from storage.segments.entries import SegmentFingerprint
from storage.segments.indexes import RELATIVE_OFFSET_MAX
from storage.vfs import OpenMode, Vfs, VfsFile

_GAPS_EXAMINED_MAX = 64  # per segment, since each gap costs a decompression


class LogSegmentsChecker:
    """The pass over the batches of one log. It adds its findings and counts to `report`.

    It tracks what the batches read so far imply: the next offset, the `history` of epochs and
    producers, and the verdicts on the current segment.
    """

    def __init__(
        self,
        vfs: Vfs,
        report: LogReport,
        verdicts: RecoveryVerdictPredictor,
        directory: DirectoryFacts,
        stored: StoredCheckpoints | None,
        options: CheckOptions,
        progress: ProgressCallback,
    ) -> None:
        self._vfs = vfs
        self._folder = report.folder
        self._report = report
        self._verdicts = verdicts
        self._directory = directory
        self._stored = stored
        self._checkpoint = None if stored is None else stored.checkpoint
        self._stopped_cleanly = directory.stop is StopState.CLEAN
        self._options = options
        self._progress = progress
        self._next_offset = 0
        self._gaps_examined = 0
        self.has_interrupted_swap = any(
            name.endswith(names.SWAP_SUFFIX) for name in verdicts.survey.names
        )
        """Whether a compaction without a manifest was interrupted while it replaced segments."""
        self._previous_batch: tuple[str, StoredBatch] | None = (
            None  # the last batch that was read, and the path of its file
        )
        self._get_bad_batch_verdicts: Callable[[], list[LogVerdict]] = (
            list  # computes the current segment's verdicts at its first call
        )
        self._unreported_verdicts: list[LogVerdict] = []  # verdicts that no finding mentions yet
        self._final_verdict: LogVerdict | None = None  # the verdict that ends the log early

    def run(
        self,
        first_offset: int,
        bases: Mapping[int, bool],
        snapshots: Mapping[int, ProducerState | None],
    ) -> int:
        """Check the segments, and return the log end offset.

        `bases` has their base offsets in ascending order, and whether each segment is to be read.
        """
        self._next_offset = first_offset
        self._reset_producers_and_epochs(first_offset, snapshots)
        is_contiguous = True
        for base_offset, following in zip_longest(bases, [*bases][1:]):
            if not bases[base_offset]:
                is_contiguous = base_offset < first_offset
                continue
            if not is_contiguous:
                self._next_offset = base_offset
                self._reset_producers_and_epochs(base_offset, {})
            is_contiguous = self._check_segment(base_offset, following)
        return self._next_offset

    def _reset_producers_and_epochs(
        self, offset: int, snapshots: Mapping[int, ProducerState | None]
    ) -> None:
        """Start a new history at `offset`, since nothing is known about earlier batches."""
        self._first_known_offset = offset
        self.history = ProducerAndEpochRebuilder(offset, snapshots)

    # Batches

    def _check_segment(self, base_offset: int, following: int | None) -> bool:
        """Check one segment. Returns False if a running broker has removed it meanwhile."""
        report, path = self._report, self._verdicts.path_of(base_offset)
        try:
            file = self._vfs.open(path, OpenMode.READ)
        except FileNotFoundError:
            if os.path.basename(path) in self._vfs.listdir(self._folder):
                raise
            self._report.note(Severity.INFO, path, "the broker removed it before it could be read")
            return False
        with contextlib.closing(file):
            size, leader_epoch = file.size(), self.history.last_epoch
            report.size += size
            self._next_offset = max(self._next_offset, base_offset)
            self._gaps_examined, self._unreported_verdicts = 0, []
            self._get_bad_batch_verdicts = cache(
                lambda: self._verdicts_on_bad_batches(
                    file, size, base_offset, following, leader_epoch
                )
            )
            verdict_count = len(report.verdicts)
            content = self._read_segment(path, file, size, base_offset, following)
            if following is not None and following > self._next_offset:
                self._report_gap_between_segments(size, following)
        for verdict in self._unreported_verdicts:
            self._report.add_verdict(verdict)
        if self._final_verdict is None and len(report.verdicts) == verdict_count:
            has_other_content = content not in (
                None,
                self._verdicts.recorded_size_and_digest(base_offset),
            )
            if has_other_content and (
                mismatch := self._verdicts.digest_mismatch_verdict(base_offset)
            ):
                self._report.add_verdict(mismatch)
            else:
                report.verdicts.append(
                    self._verdicts.intact_verdict(base_offset, self._next_offset)
                )
        return True

    def _read_segment(
        self, path: str, file: VfsFile, size: int, base_offset: int, following: int | None
    ) -> SegmentFingerprint | None:
        """Check the batches and indexes of one segment.

        Returns the size and checksums of the part of the file that the manifest describes. Returns
        None if the manifest describes none, or if less than that part could be read.
        """
        report = self._report
        # During a pending swap, some of the indexes are already the new files.
        indexes = SegmentIndexChecker(
            self._vfs,
            self._folder,
            base_offset,
            findings=Findings()
            if self._verdicts.is_in_interrupted_swap(base_offset)
            else report.findings,
            first_known=self._first_known_offset,
            sealed=following is not None,
            trust=self._index_trust(base_offset, following),
            # If the checkpoints do not know a log, none of its indexes are trusted.
            recovery_point=report.recovery_point if self._stored is None or self._checkpoint else 0,
            stopped_cleanly=self._stopped_cleanly,
        )
        recorded_content = self._verdicts.recorded_size_and_digest(base_offset)
        sums = RunningChecksums.empty(
            base_offset, has_blocks=recorded_content is not None and recorded_content.has_blocks
        )
        try:
            for batch in self._check_batches(path, file, size, base_offset, following, indexes):
                if recorded_content is not None and sums.size < recorded_content.size:
                    for part in batch.parts(file):
                        sums.add_bytes(part)
                    sums.add(batch.header, b"")
            indexes.finish()
        except Damage as damage:
            if following is not None and self._is_segment_removed(following):
                self._report.note(Severity.INFO, path, "the broker compacted it while it was read")
            else:
                unread_bytes = size - damage.position
                message = f"{damage.cause}; {unread_bytes} bytes from here on were not read"
                self._report_fault_at(path, damage.position, self._next_offset, message)
            self._next_offset = max(self._next_offset, following or 0)
        finally:
            indexes.close()
        return (
            sums.content
            if recorded_content is not None and sums.size >= recorded_content.size
            else None
        )

    def _check_batches(
        self,
        path: str,
        file: VfsFile,
        size: int,
        base_offset: int,
        following: int | None,
        indexes: SegmentIndexChecker,
    ) -> Iterator[StoredBatch]:
        """Check each batch of a segment, and yield it.

        Raises Damage if no further batch can be read.
        """
        for batch in walk_batches(file, 0, size):
            header, position = batch.header, batch.position
            if following is not None and header.next_offset > following:
                raise Damage(
                    position,
                    f"a batch with offsets {header.base_offset} to {header.last_offset} reaches "
                    f"into the next segment, which begins at {following}",
                )
            if header.last_offset - base_offset > RELATIVE_OFFSET_MAX:
                raise Damage(position, f"a batch ends at offset {header.last_offset}, too far away")
            if header.base_offset > self._next_offset:
                self._report_gap(path, position, header.base_offset)
            self._check_batch(path, batch)
            indexes.batch(position, header)
            if batch.crc_ok and batch.data is not None:
                self._apply_to_producers_and_epochs(path, position, header, batch.data, indexes)
            self._next_offset = max(self._next_offset, header.next_offset)
            self._progress(header.size)
            self._previous_batch = (path, StoredBatch(position, header, batch.crc_ok, None))
            yield batch

    def _check_batch(self, path: str, batch: StoredBatch) -> None:
        """Check one batch, by itself and compared with the batch before it."""
        report, header = self._report, batch.header
        report.batches += 1
        report.records += max(0, header.record_count)
        if header.record_count <= header.last_offset_delta:
            if header.base_offset < report.recorded_start_offset:
                report.is_erased = True
            else:
                report.thinned += 1
        faults = list(header_faults(header, self._next_offset, self.history.last_epoch))
        if not batch.crc_ok:
            faults.append("its CRC is wrong")
        elif self._options.deep:
            if batch.data is None:
                faults.append(f"its {header.size} bytes are too many to read its records")
            else:
                try:
                    faults += record_faults(header, batch.data)
                except DecodeError as error:
                    self._report_unreadable(path, batch, f"its records cannot be read: {error}")
                else:
                    if cause := java_decompression_fault(header, batch.data):
                        self._report_unreadable(
                            path, batch, f"Java clients cannot read its records: {cause}"
                        )
        for fault in faults:
            self._report_fault_at(
                path, batch.position, header.base_offset, f"a batch is damaged: {fault}"
            )

    def _report_unreadable(self, path: str, batch: StoredBatch, cause: str) -> None:
        """Report an error even if the batch is not synced, since no start repairs it."""
        header = batch.header
        message = (
            f"the batch with offsets {header.base_offset} to {header.last_offset} has "
            f"a valid CRC, but {cause}"
        )
        self._report.note(Severity.ERROR, path, message, batch.position, header.base_offset)

    def _apply_to_producers_and_epochs(
        self,
        path: str,
        position: int,
        header: BatchHeader,
        data: memoryview,
        indexes: SegmentIndexChecker,
    ) -> None:
        """Apply a batch to the history, and compare an abort marker with the transaction index."""
        compacted = self._report.compacted or self._report.is_erased
        try:
            marker, aborted = self.history.note(header, data, compacted=compacted)
        except DecodeError as error:
            self._report_fault_at(path, position, header.base_offset, f"a control batch: {error}")
            return
        if aborted is not None:
            indexes.aborted(aborted, compacted=compacted)
        elif marker is not None and marker.control_type is ControlRecordType.ABORT:
            indexes.check_abort_without_records(header.producer_id, marker.offset)

    def _report_gap_between_segments(self, size: int, following: int) -> None:
        """Report that a segment of `size` bytes ends before the next one begins.

        Kafka's compaction leaves such gaps. Ottla's does not, so in Ottla's logs they are faults.
        """
        path = self._verdicts.path_of(following)
        if self.has_interrupted_swap or not (self._checkpoint or self._verdicts.has_manifest):
            self._get_bad_batch_verdicts = list
            self._report_gap(path, 0, following)
            return
        self._report.gaps += 1
        message = f"the segment before ends at offset {self._next_offset}, but this begins later"
        self._report_fault(self._verdict_at(size), path, 0, following, message)

    def _report_gap(self, path: str, position: int, offset: int) -> None:
        """Report that the offsets up to `offset` are missing.

        Compaction leaves gaps, but it also removes records without a key. If such a record is
        before the gap, something else caused the gap."""
        self._report.gaps += 1
        message = f"offsets {self._next_offset} to {offset - 1} are missing"
        if not self._options.gaps_allowed:
            self._report_fault_at(path, position, offset, message)
        elif self._previous_has_keyless_record():
            message += ", after records without keys: no compaction did this"
            self._report_fault_at(path, position, offset, message)

    def _previous_has_keyless_record(self) -> bool:
        """Whether the last batch has a record without a key.

        Returns False if that was not checked.
        """
        self._gaps_examined += 1
        if self._previous_batch is None or self._gaps_examined > _GAPS_EXAMINED_MAX:
            return False
        path, batch = self._previous_batch
        if batch.header.size > IN_MEMORY_BATCH_BYTES_MAX:
            return False
        file = self._vfs.open(path, OpenMode.READ)
        try:
            data = file.pread(batch.header.size, batch.position)
        finally:
            file.close()
        return len(data) == batch.header.size and has_keyless_record(batch.header, data)

    # Severity of faults

    def _is_segment_removed(self, base_offset: int) -> bool:
        name = names.segment_name(base_offset) + names.LOG_SUFFIX
        return name not in self._vfs.listdir(self._folder)

    def _index_trust(self, base_offset: int, following: int | None) -> IndexTrust:
        """Return whether the next start would use the segment's saved indexes, or rebuild them."""
        if self._checkpoint is None:
            synced_offset = self._report.recovery_point or 0
            may_be_unsynced = following is None or following > synced_offset
            is_killed = self._directory.stop not in (None, StopState.CLEAN)
            is_rebuilt = self._stored is not None or (is_killed and may_be_unsynced)
            return IndexTrust.REBUILT if is_rebuilt else IndexTrust.UNKNOWN
        if following is None:  # only a clean stop saves the indexes of the last segment
            is_trusted = self._stopped_cleanly and self._checkpoint.index_point > base_offset
        else:
            is_trusted = following <= self._checkpoint.index_point
        return IndexTrust.TRUSTED if is_trusted else IndexTrust.REBUILT

    def _verdicts_on_bad_batches(
        self, file: VfsFile, size: int, base_offset: int, following: int | None, leader_epoch: int
    ) -> list[LogVerdict]:
        """Return the verdicts on a segment's bad batches.

        This reads the segment again, so it is called only after a fault.
        """
        if self._final_verdict is not None:
            return []
        judged = self._verdicts.verdicts_on_bad_batches(
            file, size, base_offset, following, leader_epoch
        )
        # A verdict of size 0 is a gap after the segment. In a log that another program wrote, its
        # compaction left that gap, and a start closes it, so the verdict is dropped.
        is_ottla_log = self._checkpoint is not None or self._verdicts.has_manifest
        verdicts = [verdict for verdict in judged if is_ottla_log or verdict.size != 0]
        if verdicts and verdicts[-1].end_offset is None:
            self._final_verdict = verdicts[-1]
        self._unreported_verdicts = [*verdicts]
        return verdicts

    def _verdict_at(self, position: int) -> LogVerdict | None:
        """Return the verdict on the byte at `position` of the current segment, or None."""
        verdicts = self._get_bad_batch_verdicts()
        number = bisect_right(verdicts, position, key=lambda verdict: verdict.position or 0)
        if number and verdicts[number - 1].covers(position):
            return verdicts[number - 1]
        return None if verdicts and verdicts[-1] is self._final_verdict else self._final_verdict

    def _report_fault_at(self, path: str, position: int, offset: int, message: str) -> None:
        """Report a fault in the current segment, with the verdict on the byte at `position`."""
        self._report_fault(self._verdict_at(position), path, position, offset, message)

    def _report_fault(
        self, verdict: LogVerdict | None, path: str, position: int, offset: int, message: str
    ) -> None:
        """Add a finding for a fault, with its verdict.

        A fault in synced data is always an error.
        """
        recovery_point = self._report.recovery_point
        if self._directory.kafka is None and (self._stored or self._verdicts.has_manifest):
            recovery_point = self._verdicts.synced_offset
        is_unsynced = recovery_point is not None and self._next_offset >= recovery_point
        is_error = not is_unsynced
        if verdict is not None:
            # Kafka truncates its log at any fault that is not synced.
            is_error |= verdict.severity is Severity.ERROR and self._directory.kafka is None
            message = f"{message}; {verdict}"
            if verdict in self._unreported_verdicts:
                self._unreported_verdicts.remove(verdict)
                self._report.verdicts.append(verdict)
            if verdict.verdict is Verdict.TORN and self._directory.in_use:
                message += ", unless the broker is writing it at this moment"
        elif is_unsynced:
            message += f"; above the recovery point {recovery_point}"
        self._report.note(
            Severity.ERROR if is_error else Severity.WARNING, path, message, position, offset
        )
