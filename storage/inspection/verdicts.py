"""Predicts for `ottla log verify` what recovery would do with a log at the next start.

A *survey* is what recovery reads from a log's folder: its files, and the manifest that lists its
segments. A *verdict* is recovery's classification of a file or a range of offsets, such as intact,
torn or damaged. `_NEXT_START_TEXTS` says what follows from each. Nothing is changed on the disk.

Recovery acts differently if the partition has no other replica, which this tool cannot know. It
assumes that there are other replicas, and its texts add what happens to an only replica.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from crc32c import crc32c

from storage import names
from storage.directories.directory import StopState
from storage.inspection.report import LogVerdict, Severity
from storage.manifest.trust import LogTrust
from storage.recovery.log_tail import measure_bad_batches
from storage.recovery.survey import LogFolderScan, ManifestSource, RecoveryContext, scan_log_folder
from storage.recovery.verdict import Finding, Verdict, judge, judge_bad_batches
from storage.segments.checked_batches import CHUNK_BYTES, BatchWalker, Damage
from storage.segments.entries import SegmentFingerprint, TransactionIndexChecksum
from storage.vfs import Vfs, VfsFile, read_file

_FOLDER_SCAN_ATTEMPTS_MAX: Final = 5
_REPAIR_TEXT: Final = "the broker repairs them from another replica or the archive"
_NEXT_START_TEXTS: Final = {
    Verdict.INTACT: "the next start keeps it",
    Verdict.TORN: "the next start truncates the log here, and keeps the bytes in a .torn file",
    Verdict.DAMAGED: _REPAIR_TEXT,
    Verdict.MISSING: _REPAIR_TEXT,
    Verdict.FOREIGN: f"the next start renames the file to *.replaced, and {_REPAIR_TEXT}",
    Verdict.DELETED: "the next start removes the file",
    Verdict.LEFTOVER: "the next start renames the file to *.replaced",
    Verdict.UNPROVEN: "the next start truncates the log here, and keeps the bytes in a .cut file",
}
_TORN_SEALED_TEXT: Final = "the next start moves these bytes to a .torn file"
_SCRUB_TEXT: Final = (
    f"the next scrub or compaction renames the file to *.replaced, and {_REPAIR_TEXT}"
)
_COPY_FROM_LEADER_TEXT: Final = "the next start copies the log anew from its leader"
_ONLY_REPLICA_TEXT: Final = "the only replica serves what it has"


def scan_folder_until_stable(
    vfs: Vfs, folder: str, circumstances: RecoveryContext
) -> LogFolderScan:
    """Return a survey during which no running broker has changed the folder.

    A broker writes the manifest before it changes a listed file. So a survey is consistent if the
    next survey finds the same manifest and the same segments.
    """
    previous: LogFolderScan | None = None
    for _ in range(_FOLDER_SCAN_ATTEMPTS_MAX):
        with contextlib.suppress(FileNotFoundError):
            survey = scan_log_folder(vfs, folder, circumstances)
            if circumstances.stop is StopState.CLEAN:
                return survey
            if previous and (previous.record, [*previous.files]) == (
                survey.record,
                [*survey.files],
            ):
                return previous
            previous = survey
    return scan_log_folder(vfs, folder, circumstances)


class RecoveryVerdictPredictor:
    """Computes recovery's verdicts on one log.

    `synced_offset` is a recovery point from a source that recovery does not read, such as Kafka's
    checkpoint file.
    """

    def __init__(
        self, vfs: Vfs, folder: str, circumstances: RecoveryContext, synced_offset: int = 0
    ) -> None:
        self._vfs = vfs
        self._folder = folder
        self._circumstances = replace(circumstances, is_replicated=True)
        self.survey = scan_folder_until_stable(vfs, folder, self._circumstances)
        self.judgement = judge(self.survey)
        self.synced_offset = max(self.judgement.synced_offset, synced_offset)
        self.has_manifest = self.survey.source is not ManifestSource.MARKERS
        self._entries = {entry.base_offset: entry for entry in self.judgement.manifest.segments}

    def path_of(self, base_offset: int) -> str:
        """Return the path of a segment's file. It ends in `.cleaned` if a crash interrupted the
        swap of a compacted segment.
        """
        path = os.path.join(self._folder, names.segment_name(base_offset) + names.LOG_SUFFIX)
        return path + names.CLEANED_SUFFIX * self.is_in_interrupted_swap(base_offset)

    def is_in_interrupted_swap(self, base_offset: int) -> bool:
        """Whether this segment is a compacted one whose interrupted swap the next
        start completes.
        """
        swap = self.survey.record.pending_swap
        return self.survey.completes_swap and swap is not None and swap[0] == base_offset

    def verdicts_on_files(self) -> Iterator[LogVerdict]:
        """Yield the verdicts on whole files.

        A file that is too short is left to `verdicts_on_bad_batches`, which finds its end.
        """
        for finding in self.judgement.findings:
            file = self.survey.files.get(finding.base_offset)
            if finding.verdict is not Verdict.MISSING or not (file and file.size):
                yield self._verdict_on_file(finding)

    def _verdict_on_file(self, finding: Finding) -> LogVerdict:
        verdict, base_offset, manifest = (
            finding.verdict,
            finding.base_offset,
            self.judgement.manifest,
        )
        path, next_start = self.path_of(base_offset), _NEXT_START_TEXTS[verdict]
        severity = {Verdict.DELETED: Severity.INFO, Verdict.LEFTOVER: Severity.WARNING}.get(
            verdict, Severity.ERROR
        )
        if verdict is Verdict.UNPROVEN:
            path, next_start = self._folder, f"{_COPY_FROM_LEADER_TEXT}; {_ONLY_REPLICA_TEXT}"
            if manifest.trust is LogTrust.START_UNPROVEN:
                next_start = (
                    f"{_COPY_FROM_LEADER_TEXT}, unless the leader has deleted them; "
                    f"{_ONLY_REPLICA_TEXT}"
                )
        # Offsets are missing before the first file.
        if finding.end_offset is not None and not manifest.segments:
            path, base_offset = self._folder, max(base_offset, manifest.start_offset)
            if self._circumstances.stop is not StopState.CLEAN:
                severity = Severity.WARNING  # a crash can lose the record of a deletion
        if self.judgement.needs_copy_from_leader:
            next_start = self._lost_end_text
        return LogVerdict(
            verdict, severity, path, base_offset, finding.end_offset, finding.reason, next_start
        )

    @property
    def _lost_end_text(self) -> str:
        """What the next start does with a log that lacks synced records at its end."""
        only_replica_text = (
            _ONLY_REPLICA_TEXT if self.has_manifest else "the only replica stays closed"
        )
        return f"{_COPY_FROM_LEADER_TEXT}; {only_replica_text}"

    def intact_verdict(self, base_offset: int, end_offset: int) -> LogVerdict:
        path, verdict = self.path_of(base_offset), Verdict.INTACT
        reason, next_start = "no fault was found", _NEXT_START_TEXTS[verdict]
        return LogVerdict(verdict, Severity.INFO, path, base_offset, end_offset, reason, next_start)

    def short_log_verdict(self, end_offset: int) -> LogVerdict:
        """Return the verdict on a log that ends at `end_offset`, below `synced_offset`."""
        return LogVerdict(
            Verdict.MISSING,
            Severity.ERROR,
            self._folder,
            end_offset,
            self.synced_offset,
            "the log ends below what was synced",
            self._lost_end_text,
        )

    def verdicts_on_bad_batches(
        self, file: VfsFile, size: int, base_offset: int, following: int | None, leader_epoch: int
    ) -> Iterator[LogVerdict]:
        """Yield the verdicts on the bad batches in a segment, in order.

        `following` is the base offset of the next segment, if there is one. `leader_epoch` is the
        last leader epoch before the segment.
        """
        circumstances, path = self._circumstances, self.path_of(base_offset)
        batches = BatchWalker(
            file,
            size,
            base_offset,
            following,
            compacts=circumstances.compacts or not self.has_manifest,
            window_bytes=CHUNK_BYTES,
        )
        batches.recovery_point = self.synced_offset
        has_later_bytes = any(
            segment_file.size
            for base, segment_file in self.survey.files.items()
            if base > base_offset
        )
        end, offset = 0, base_offset
        for position, item in batches.walk(resolves=True, leader_epoch=leader_epoch):
            end, offset = position + item.size, item.next_offset
            if not isinstance(item, Damage):
                continue
            judged = judge_bad_batches(
                measure_bad_batches(batches, item, is_last_file=not has_later_bytes),
                circumstances.stop,
                self.synced_offset,
                checkpoints_lost=circumstances.checkpoints_lost,
            )
            end, offset = position, item.base_offset
            if (kept := judged.kept) is not None:
                end, offset = position + kept.size, kept.end_offset
                yield self._damaged_range_verdict(base_offset, kept, size)
            if judged.verdict is Verdict.MISSING:
                yield replace(self.short_log_verdict(offset), path=path, position=end)
                return
            if judged.verdict is not Verdict.DAMAGED:
                if end < size or following not in (None, offset):
                    verdict, next_start = judged.verdict, _NEXT_START_TEXTS[judged.verdict]
                    yield LogVerdict(
                        verdict, Severity.WARNING, path, offset, None, item.reason, next_start, end
                    )
                return
        if end < size:
            reason = "bytes follow the segment's last batch"
            yield LogVerdict(
                Verdict.TORN, Severity.WARNING, path, offset, offset, reason, _TORN_SEALED_TEXT, end
            )

    def _damaged_range_verdict(self, base_offset: int, damage: Damage, size: int) -> LogVerdict:
        """Return the verdict on a damaged range of a file of `size` bytes: MISSING or DAMAGED."""
        content = self.recorded_size_and_digest(base_offset)
        is_cut = content is not None and damage.position + damage.size == size < content.size
        verdict = Verdict.MISSING if is_cut or not damage.size else Verdict.DAMAGED
        return LogVerdict(
            verdict,
            Severity.ERROR,
            self.path_of(base_offset),
            damage.base_offset,
            damage.end_offset,
            damage.reason,
            self._lost_end_text if self.judgement.needs_copy_from_leader else _REPAIR_TEXT,
            damage.position,
            damage.size,
        )

    def recorded_size_and_digest(self, base_offset: int) -> SegmentFingerprint | None:
        """Return the size and digest that the log manifest records for a segment, or None."""
        entry = self._entries.get(base_offset)
        return entry.content if entry else None

    def digest_mismatch_verdict(self, base_offset: int) -> LogVerdict | None:
        """Return the verdict on a segment whose batches contradict its digest.

        Returns None if a running broker has changed the segment and its digest meanwhile.
        """
        entry = self._entries[base_offset]
        if self._scan_folder_again().record.entry_at(base_offset) != entry:
            return None
        has_blocks = entry.content is not None and entry.content.has_blocks
        what = "the digest of its bytes" if has_blocks else "the digest of its batch headers"
        return LogVerdict(
            Verdict.FOREIGN,
            Severity.ERROR,
            self.path_of(base_offset),
            base_offset,
            entry.end_offset,
            f"{what} differs from the manifest",
            _SCRUB_TEXT,
        )

    def wrong_transaction_indexes(self) -> list[str]:
        """Return the paths of the transaction indexes that contradict their checksums."""
        sums = self.survey.transaction_index_checksums
        wrong_bases = [
            base_offset
            for base_offset in self.survey.files
            if base_offset in sums
            and not self.is_in_interrupted_swap(base_offset)
            and not self._index_matches_checksum(base_offset, sums[base_offset])
        ]
        current_sums = self._scan_folder_again().transaction_index_checksums if wrong_bases else {}
        return [
            self._index_path(offset)
            for offset in wrong_bases
            if current_sums.get(offset) == sums[offset]
        ]

    def _index_matches_checksum(self, base_offset: int, checksum: TransactionIndexChecksum) -> bool:
        try:
            entries = read_file(self._vfs, self._index_path(base_offset))[: checksum.size]
        except FileNotFoundError:
            entries = b""
        return checksum == (len(entries), crc32c(entries))

    def _index_path(self, base_offset: int) -> str:
        name = names.segment_name(base_offset) + names.TRANSACTION_INDEX_SUFFIX
        return os.path.join(self._folder, name)

    def _scan_folder_again(self) -> LogFolderScan:
        """Return a new survey, unless the stop was clean, so that nothing can have changed."""
        if self._circumstances.stop is StopState.CLEAN:
            return self.survey
        return scan_folder_until_stable(self._vfs, self._folder, self._circumstances)
