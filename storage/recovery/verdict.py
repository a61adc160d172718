"""Step 2 of recovery: compares what should exist with what does. Pure.

    manifest              disk                                    verdict
    listed                matches                                 intact
    listed                absent or short                         missing
    listed                other batches                           foreign
    not listed            before the tail                         deleted if recorded, or leftover
    not listed            after the end, from before a clean stop leftover
    the tail              a bad batch                             torn, damaged, unproven or missing
    lost, with its copy   any records                             unproven
    another partition's   the segments that it lists              unproven; the log stays closed
    any                   begins above the recorded start         missing or unproven

`judge` decides about whole files. `judge_bad_batches` decides while the tail is scanned.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder. They also keep a *copy* of the manifest. The *survey* is what step 1 has read from the
folder (survey.py).

A *verdict* classifies a file or a span of bytes; `Verdict` explains each one. The *tail* is the
last segment that the manifest lists, and all later files. A *damaged range* is a span of offsets
whose bytes are corrupt or missing. Such a range is later repaired from another copy. To *set aside*
a file is to rename it out of use.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from storage import names
from storage.directories.directory import StopState
from storage.manifest.manifest import Manifest, empty_segment_entry
from storage.manifest.trust import LogTrust
from storage.recovery.survey import BatchMatch, LogFolderScan, ManifestSource
from storage.segments.checked_batches import Damage
from storage.segments.entries import ManifestSegmentEntry
from storage.segments.indexes import RELATIVE_OFFSET_MAX

_OFFSETS_PER_BATCH_MAX: Final = 1 << 20  # librdkafka's limit is a million records in a batch


class Verdict(Enum):
    INTACT = "intact"
    TORN = "torn"
    """A crash has left the end unfinished. It is cut off."""
    DAMAGED = "damaged"
    """The bytes of known offsets are wrong. They become a damaged range."""
    MISSING = "missing"
    """Recorded offsets have no bytes. They become a damaged range."""
    FOREIGN = "foreign"
    """The file is another log's, or an older copy. It is set aside, and its offsets are missing."""
    DELETED = "deleted"
    """The file's removal is recorded in the manifest. Recovery completes the removal."""
    LEFTOVER = "leftover"
    """The file does not belong to the log. It is set aside."""
    UNPROVEN = "unproven"
    """Nothing that was recorded shows which data should exist here.

    The log must be compared with another replica.
    """


@dataclass(frozen=True, slots=True)
class Finding:
    """A verdict on the offsets from `base_offset` on.

    `end_offset` is exclusive, or None if it is unknown. Unless the verdict is UNPROVEN,
    `base_offset` names a segment's file.
    """

    verdict: Verdict
    base_offset: int
    end_offset: int | None
    reason: str


@dataclass(frozen=True, slots=True)
class RecoveryDecision:
    """Recovery's decision about all files of a log."""

    manifest: Manifest
    """The manifest with which the log continues: its start offsets, its trust level, and the
    segments that must exist.
    """
    findings: Sequence[Finding]
    """The verdicts on everything but the intact segments."""
    synced_offset: int
    """Everything below this offset was synced, so no crash explains a fault there."""
    needs_copy_from_leader: bool
    """Whether synced records are missing at the end, or the folder is another partition's. Nothing
    is changed then, and the log is copied again.
    """


def judge(survey: LogFolderScan) -> RecoveryDecision:
    """Return the verdicts on all files of a log, and the manifest with which the log continues."""
    if survey.other_partition is not None:
        reason = f"the folder holds the log of partition {survey.other_partition}"
        finding = Finding(Verdict.UNPROVEN, min(survey.files), None, reason)
        manifest = survey.record.changed(trust=LogTrust.UNPROVEN)
        return RecoveryDecision(manifest, [finding], synced_offset=0, needs_copy_from_leader=True)
    stale = _stale_files_after_end(survey)
    if not stale:
        return _judge_files(survey)
    current_files = {base: file for base, file in survey.files.items() if base not in stale}
    judgement = _judge_files(replace(survey, files=current_files))
    reason = "the log ended before this file at its clean stop"
    leftovers = [Finding(Verdict.LEFTOVER, base, None, reason) for base in stale]
    return replace(judgement, findings=[*judgement.findings, *leftovers])


def may_lack_unknown_end(survey: LogFolderScan, judgement: RecoveryDecision) -> bool:
    """Whether the newest file was removed, shortened or replaced, and nothing records its end."""
    if survey.circumstances.stop is StopState.CLEAN or not judgement.manifest.segments:
        return False
    newest = max(judgement.manifest.segments[-1].base_offset, max(survey.files, default=0))
    return any(
        finding.base_offset == newest and finding.verdict in (Verdict.MISSING, Verdict.FOREIGN)
        for finding in judgement.findings
    )


def _judge_files(survey: LogFolderScan) -> RecoveryDecision:
    """Judge the surveyed files, after the stale files beyond the log's end are left out."""
    circumstances = survey.circumstances
    manifest = _without_deleted_segments(survey, _with_recorded_log_start(survey))
    findings = [*_judge_listed_segments(survey, manifest), *_judge_unlisted_files(survey, manifest)]
    trust = max(manifest.trust, _trust_from_findings(survey, manifest, findings))
    is_current = circumstances.stop is StopState.CLEAN and not findings
    may_be_outdated = survey.source is ManifestSource.COPY and not is_current
    if is_lost := _is_manifest_lost(survey, manifest):
        first = min(survey.files)
        findings.append(Finding(Verdict.UNPROVEN, first, None, "the manifest is lost"))
        trust = LogTrust.UNPROVEN
    elif not manifest.segments and (start_findings := [*_judge_missing_start(survey, manifest)]):
        findings += start_findings
        trust = max(trust, _trust_with_missing_start(survey, start_findings))
    if circumstances.compacts and (may_be_outdated or is_lost):
        manifest = manifest.changed(deletions=None)
    recovery_point = circumstances.checkpoint.recovery_point if circumstances.checkpoint else 0
    synced_offset = max(recovery_point, _end_offset_of_listed_segments(survey, manifest, findings))
    stays_closed = _is_end_missing(survey, manifest, findings, synced_offset)
    return RecoveryDecision(manifest.changed(trust=trust), findings, synced_offset, stays_closed)


# The end of a log after a clean stop


def _stale_files_after_end(survey: LogFolderScan) -> list[int]:
    """Return the base offsets of the files beyond the log's end that predate its clean stop.

    A clean stop alone does not prove that such files are stale. Somebody may have restored the
    clean-stop file, the checkpoints and the manifest of an earlier stop together. The later files
    would then contain acknowledged records. So a file must also be older than the recorded stop.
    """
    stop_timestamp_ms = survey.circumstances.clean_stop_timestamp_ms
    if stop_timestamp_ms is None or (last := _confirmed_last_segment(survey)) is None:
        return []
    later_files = {
        base: file
        for base, file in survey.files.items()
        if base > last.base_offset and base >= last.end_offset
    }

    def is_older(timestamp_ms: int | None) -> bool:
        return timestamp_ms is not None and 0 <= timestamp_ms < stop_timestamp_ms

    # Copying a folder may reset the modification times, so record timestamps are used too. Clients
    # can choose any timestamp, so the timestamps are trusted only if no file begins exactly at the
    # log's end.
    has_gap = last.end_offset not in later_files
    if has_gap and all(is_older(file.first_timestamp_ms) for file in later_files.values()):
        return [*later_files]
    return [base for base, file in later_files.items() if is_older(file.modified_ms)]


def _confirmed_last_segment(survey: LogFolderScan) -> ManifestSegmentEntry | None:
    """Return the last segment if the manifest, the checkpoints and the file agree on its end.

    Returns None if they differ.
    """
    checkpoint, segments = survey.circumstances.checkpoint, survey.record.segments
    if segments != (survey.copy.segments if survey.copy else ()):
        return None
    last = (
        segments[-1] if segments else empty_segment_entry(0)
    )  # a log without records has no manifest
    file = survey.files.get(last.base_offset)
    is_end_confirmed = (
        checkpoint is not None
        and checkpoint.recovery_point == last.end_offset
        and last.content is not None
        and file is not None
        and (file.size, file.first, file.last)
        == (last.content.size, BatchMatch.SAME, BatchMatch.SAME)
    )
    return last if is_end_confirmed else None


# The start


def _with_recorded_log_start(survey: LogFolderScan) -> Manifest:
    """Return the manifest with the recorded log start.

    The checkpoints may have a later start than the folder.
    """
    record, copy, checkpoint = survey.record, survey.copy, survey.circumstances.checkpoint
    start = checkpoint.log_start_offset if checkpoint else 0
    # An older release changes the checkpoint's log start offset without updating the manifest's
    # copy. Ignore such an outdated copy.
    copy = copy if copy is not None and copy.start_offset == start else None
    deleted_below = copy.deleted_below if copy else start
    if survey.source is not ManifestSource.MARKERS:
        is_copy_outdated = (copy.resets if copy else 0) < record.resets
        return record if is_copy_outdated else record.started_at(start, deleted_below)
    removed_below = min(record.start_offset, min(survey.files, default=0))
    if removed_below > start:
        return record.changed(start_offset=removed_below, deleted_below=removed_below)
    trust = copy.trust if copy else LogTrust.SOUND
    return record.changed(start_offset=start, deleted_below=deleted_below, trust=trust)


def _without_deleted_segments(survey: LogFolderScan, manifest: Manifest) -> Manifest:
    """Drop faulty segments whose records are all deleted, since nothing needs them."""
    for entry in reversed(manifest.segments[:-1]):
        is_deleted = entry.end_offset <= manifest.deleted_below
        if is_deleted and _verdict_on_listed_segment(survey, entry, is_last=False) is not None:
            return manifest.without_segments_below(entry.end_offset)
    return manifest


def _judge_missing_start(survey: LogFolderScan, manifest: Manifest) -> Iterator[Finding]:
    """Yield verdicts on the offsets between the recorded start and the first file.

    Call this only if the manifest lists no segment.
    """
    circumstances, start = survey.circumstances, manifest.start_offset
    first = min(survey.files, default=start)
    if start >= first:
        return
    checkpoint = circumstances.checkpoint
    if circumstances.is_replicated and checkpoint and first <= checkpoint.recovery_point:
        # The log start may lie inside a batch, and a repair writes whole batches.
        for base in range(max(0, start - _OFFSETS_PER_BATCH_MAX), first, RELATIVE_OFFSET_MAX):
            end = min(base + RELATIVE_OFFSET_MAX, first)
            yield Finding(Verdict.MISSING, base, end, "the first segments were removed")
    else:
        yield Finding(Verdict.UNPROVEN, start, first, "no deletion of these records is recorded")


def _trust_with_missing_start(survey: LogFolderScan, gap: Sequence[Finding]) -> LogTrust:
    if gap[0].verdict is Verdict.MISSING:
        return LogTrust.SHORTENED
    return LogTrust.SOUND if is_externally_added_log(survey) else LogTrust.START_UNPROVEN


def is_externally_added_log(survey: LogFolderScan) -> bool:
    """Whether the log was put into a cleanly stopped directory, and Ottla has never opened it."""
    circumstances = survey.circumstances
    return (
        survey.source is ManifestSource.MARKERS
        and circumstances.checkpoint is None
        and circumstances.stop is StopState.CLEAN
        and not circumstances.checkpoints_lost
    )


def _is_manifest_lost(survey: LogFolderScan, manifest: Manifest) -> bool:
    """Whether the log should have a manifest, but neither a valid file nor its copy was found."""
    circumstances, checkpoint = survey.circumstances, survey.circumstances.checkpoint
    if survey.source is not ManifestSource.MARKERS or not any(
        file.size for file in survey.files.values()
    ):
        return False
    # The file is created by a rename, so a crash cannot explain an invalid manifest.
    if names.MANIFEST_FILE in survey.names:
        return True
    if not circumstances.expects_manifest or (checkpoint and checkpoint.recovery_point):
        return False  # the log still uses the marker files of `metadata.version` below 29
    # A log gets its manifest with its first sync, about a second after its first record.
    may_be_young = circumstances.stop is not StopState.CLEAN and not circumstances.checkpoints_lost
    return not may_be_young or min(survey.files) > manifest.start_offset


# Listed and unlisted segments


def _judge_listed_segments(survey: LogFolderScan, manifest: Manifest) -> Iterator[Finding]:
    for entry in manifest.segments:
        is_last = entry is manifest.segments[-1]
        if (judged := _verdict_on_listed_segment(survey, entry, is_last=is_last)) is not None:
            verdict, reason = judged
            yield Finding(verdict, entry.base_offset, entry.end_offset, reason)


def _verdict_on_listed_segment(
    survey: LogFolderScan, entry: ManifestSegmentEntry, *, is_last: bool
) -> tuple[Verdict, str] | None:
    """Return a verdict and its reason, or None if the file's size and ends show no fault."""
    file, content = survey.files.get(entry.base_offset), entry.content
    if file is None:
        return Verdict.MISSING, "the file was removed"
    if not file.size and entry.end_offset > entry.base_offset:
        return Verdict.MISSING, "the file is empty"
    if content is None:
        return None
    if BatchMatch.OTHER in (file.first, file.last):
        return Verdict.FOREIGN, "the file has other batches than were written"
    size_reason = f"the file has {file.size} bytes, not {content.size}"
    if file.size < content.size:
        # The file may be a copy from before a compaction. Such a copy may begin with the same
        # batch, and would bring deleted keys back.
        may_be_older = survey.circumstances.compacts and survey.circumstances.is_replicated
        return (Verdict.FOREIGN if may_be_older else Verdict.MISSING), size_reason
    if file.size > content.size and file.last is not BatchMatch.SAME and not is_last:
        return Verdict.FOREIGN, size_reason
    return None


def _judge_unlisted_files(survey: LogFolderScan, manifest: Manifest) -> Iterator[Finding]:
    """Yield verdicts on the files below the synced offset that the manifest does not list."""
    listed = {entry.base_offset for entry in manifest.segments}
    first = min(listed, default=0)
    for base_offset in survey.files:
        if base_offset in listed or base_offset >= manifest.synced_offset:
            continue
        if base_offset < first <= manifest.deleted_below:
            yield Finding(Verdict.DELETED, base_offset, None, "its records are deleted")
        else:
            yield Finding(Verdict.LEFTOVER, base_offset, None, "the manifest does not list it")


def _trust_from_findings(
    survey: LogFolderScan, manifest: Manifest, findings: Sequence[Finding]
) -> LogTrust:
    """Return how far the log can be trusted, given the findings.

    A range in the middle is repaired while the replica serves. Other faults may also have lost the
    newest records or a newer log start, so the replica must first compare its log with a leader's.
    The replica must also compare its log if a range ends above the recovery point, because the
    checkpoint then lacks the range's leader epochs.
    """
    if survey.source is ManifestSource.COPY:
        return LogTrust.SHORTENED
    outermost_bases = {
        entry.base_offset for entry in (*manifest.segments[:1], *manifest.segments[-1:])
    }
    checkpoint = survey.circumstances.checkpoint
    recovery_point = checkpoint.recovery_point if checkpoint else 0
    for finding in findings:
        if (finding.end_offset or 0) > recovery_point:
            return LogTrust.SHORTENED
        is_new = finding.verdict is Verdict.FOREIGN or finding.base_offset not in survey.files
        if is_new and finding.base_offset in outermost_bases:
            return LogTrust.SHORTENED
    return LogTrust.SOUND


def _end_offset_of_listed_segments(
    survey: LogFolderScan, manifest: Manifest, findings: Sequence[Finding]
) -> int:
    """Return the end offset of the listed segments.

    On the only replica, the damaged range of a missing or foreign last segment reaches to the next
    file. That replica would otherwise mistake the gap for a torn end, and give up the later
    segments.
    """
    if survey.circumstances.is_replicated or not manifest.segments:
        return manifest.synced_offset
    last = manifest.segments[-1]
    if not any(finding.base_offset == last.base_offset for finding in findings):
        return last.end_offset
    return min((base for base in survey.files if base >= last.end_offset), default=last.end_offset)


def _is_end_missing(
    survey: LogFolderScan, manifest: Manifest, findings: Sequence[Finding], synced_offset: int
) -> bool:
    """Whether the log stays closed because synced records are missing at its end.

    The only replica opens anyway if its folder still has a manifest or a segment. Any replica opens
    if its last file was cut short after a clean stop, since the range is then known exactly.
    """
    is_replicated = survey.circumstances.is_replicated
    if not survey.files and (is_replicated or survey.source is not ManifestSource.MANIFEST):
        return synced_offset > manifest.start_offset
    if not is_replicated or not manifest.segments:
        return False
    last = manifest.segments[-1]
    has_later_file = max(survey.files, default=0) > last.base_offset
    verdicts = [finding.verdict for finding in findings if finding.base_offset == last.base_offset]
    if not verdicts or has_later_file or synced_offset <= last.base_offset:
        return False
    file = survey.files.get(last.base_offset)
    is_cut_short = verdicts == [Verdict.MISSING] and file is not None and file.size > 0
    return not (is_cut_short and survey.circumstances.stop is StopState.CLEAN)


# The tail


@dataclass(frozen=True, slots=True)
class BadBatches:
    """Bytes in the tail that fail their checks, up to the next intact batch or the file's end."""

    damage: Damage
    whole: Damage
    """The first part of `damage`: whole batches whose number of offsets is certain."""
    is_last: bool
    """Whether no bytes follow `damage` in the log."""
    is_unfinished: bool
    """Whether the file ends within the first bad batch, as after an interrupted write."""
    is_next_batch_torn: bool
    """Whether the file ends within the batch that follows `whole`."""


@dataclass(frozen=True, slots=True)
class TailDecision:
    """The verdict on bad batches in the tail.

    With DAMAGED, the scan continues after `kept`. Any other verdict ends the log there. TORN and
    UNPROVEN concern the bytes that are cut off. MISSING means that the file was shortened.
    """

    verdict: Verdict
    kept: Damage | None = None
    """What stays in the log as a damaged range."""
    is_shortened: bool = False
    """Whether acknowledged records may be lost here, although the replica would otherwise be
    treated as complete.
    """


def judge_bad_batches(
    bad: BadBatches, stop: StopState, synced_offset: int, *, checkpoints_lost: bool
) -> TailDecision:
    """Decide whether bad bytes in the tail stay as a damaged range or end the log.

    `stop` is how the broker last stopped. After a process crash only the last write can be
    unfinished. After an unclean stop, any write above `synced_offset` may be lost.
    """
    damage, offset = bad.damage, bad.damage.base_offset
    may_lack_writes = stop is StopState.UNCLEAN
    is_crash = stop is StopState.PROCESS_CRASH
    may_be_torn = may_lack_writes or (is_crash and bad.is_last and bad.is_unfinished)
    if offset < damage.end_offset and (damage.end_offset <= synced_offset or not may_be_torn):
        return TailDecision(Verdict.DAMAGED, damage)
    kept, is_rest_unfinished, is_shortened = bad.whole, bad.is_next_batch_torn, False
    if offset < synced_offset and kept.end_offset != synced_offset:
        if is_crash and bad.is_unfinished:
            return TailDecision(Verdict.MISSING)
        if may_lack_writes or kept.end_offset < synced_offset:
            kept = replace(damage, end_offset=synced_offset)
            is_rest_unfinished, is_shortened = True, is_crash
    kept_damage = kept if kept.size and (offset < synced_offset or not may_lack_writes) else None
    if may_lack_writes:
        # Without recovery points, bytes that look like an unsynced write may be old, synced data.
        return TailDecision(Verdict.UNPROVEN if checkpoints_lost else Verdict.TORN, kept_damage)
    if is_rest_unfinished:
        return TailDecision(Verdict.TORN, kept_damage, is_shortened)
    return TailDecision(Verdict.UNPROVEN, kept_damage, is_shortened=True)
