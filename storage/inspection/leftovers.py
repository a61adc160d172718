"""Classifies *leftovers* for `ottla log verify`: files that are no part of a live log. Pure.

Each leftover gets a severity, and a sentence that says what the next start of the broker does with
it.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator

from storage import names
from storage.directories import kafka_directory
from storage.directories.loss_verdicts import Loss, parse_verdict_name
from storage.inspection.report import Severity
from storage.manifest import marker_files
from storage.scrubbing.state import STATE_FILE_NAME

_QUORUM_RECOVERY_FILES = (
    "metadata.copy",
    "metadata.copy.previous",
    "quorum.mark",
)  # broker/node/recovery
_KAFKA_LOG_FILES = ("leader-epoch-checkpoint", "quorum-state")
_KAFKA_SNAPSHOT_SUFFIXES = (".snapshot", ".checkpoint")  # of producers, of the cluster's metadata
_DAMAGE_FILE_FINDINGS = {
    names.TORN_SUFFIX: (Severity.INFO, "an unfinished write that a start cut off; not used"),
    names.CUT_SUFFIX: (Severity.WARNING, "the end of a damaged log, which was cut off; not used"),
    names.GIVEN_UP_SUFFIX: (Severity.INFO, "damaged bytes that were given up; not used"),
    names.REPLACED_SUFFIX: (Severity.INFO, "it had taken the place of an open segment; not used"),
}

LeftoverFileFinding = tuple[Severity, str, str]
"""Severity, name, explanation."""


def leftover_files_of_log(
    found: Collection[str], bases: Collection[int], *, completes_swap: bool = False
) -> Iterator[LeftoverFileFinding]:
    """Find leftovers among the names in a log's folder. Its segments begin at `bases`.

    `completes_swap` means that the manifest records that a cleaned segment is replacing others.
    """
    segments = {names.segment_name(base) for base in bases}
    groups: dict[tuple[Severity, str, str], list[str]] = {}
    for name in sorted(found):
        stem, suffix = os.path.splitext(name)
        if name in (names.PARTITION_METADATA, names.MANIFEST_FILE):
            continue
        if suffix == names.LOG_SUFFIX and stem in segments:
            continue
        if marker_files.is_routine_marker(name) or (
            suffix in names.DERIVED_SUFFIXES and stem in segments
        ):
            continue
        severity, message = _classify_file(name, suffix, found)
        if completes_swap and suffix in (names.CLEANED_SUFFIX, *names.SEGMENT_SUFFIXES):
            severity, message = Severity.INFO, "the next start completes an interrupted compaction"
        groups.setdefault((severity, message, suffix), []).append(name)
    for (severity, message, suffix), group in groups.items():
        shown_name = group[0] if len(group) == 1 else f"*{suffix}"
        yield severity, shown_name, message if len(group) == 1 else f"{len(group)} times: {message}"


def _classify_file(name: str, suffix: str, file_names: Collection[str]) -> tuple[Severity, str]:
    if suffix in _DAMAGE_FILE_FINDINGS:
        return _DAMAGE_FILE_FINDINGS[suffix]
    if suffix in names.DERIVED_SUFFIXES:
        return Severity.WARNING, "an index without its segment; removed at the next start"
    if (meaning := marker_files.explain_marker(name, file_names)) is not None:
        return Severity.INFO, meaning
    if name == names.MOVING_MARKER:
        what = "a copy that is to replace a log in another directory; the next start completes or"
        return Severity.INFO, f"{what} removes it"
    if suffix == names.DELETED_SUFFIX:
        return Severity.INFO, "deleted; removed at the next start at the latest"
    if suffix == names.TEMPORARY_SUFFIX:
        return Severity.INFO, "an unfinished file; removed at the next start"
    if suffix == names.CLEANED_SUFFIX:
        return Severity.INFO, "an unfinished file of a compaction; removed at the next start"
    if name in _KAFKA_LOG_FILES or suffix in _KAFKA_SNAPSHOT_SUFFIXES:
        return Severity.INFO, "a file of Apache Kafka; not used here"
    return Severity.INFO, "not a file of a log; left alone"


def leftover_files_of_directory(found: Collection[str]) -> Iterator[LeftoverFileFinding]:
    """Find leftovers among the names in a log directory."""
    usual_names = (
        names.META_PROPERTIES,
        names.STOP_MARK_FILE,
        names.LOCK_FILE,
        names.CHECKPOINTS_FOLDER,
        STATE_FILE_NAME,
    )
    optional = (
        names.BALLAST_FOLDER,
        names.USED_LOGS_FILE,
        names.JOURNAL_FILE,
        names.PENDING_MOVES_FILE,
    )
    for name in sorted(found):
        if name in (*usual_names, *optional) or names.parse_log_folder_name(name) is not None:
            continue
        if name.endswith(names.DELETE_FOLDER_SUFFIX):
            yield Severity.INFO, name, "a deleted log; removed at the next start at the latest"
        elif name.endswith(names.KEPT_FOLDER_SUFFIX):
            yield Severity.INFO, name, "a log of a deleted topic; kept while it can be undeleted"
        elif name.endswith(names.STRAY_FOLDER_SUFFIX):
            what = "a log that has moved away, or whose topic is unknown; never opened"
            yield Severity.WARNING, name, what
        elif name.endswith(names.DAMAGED_FOLDER_SUFFIX):
            what = "a damaged log that was copied from its leader again, or given up; never opened"
            yield Severity.WARNING, name, what
        elif name.endswith(names.DIVERGED_FOLDER_SUFFIX):
            what = "a log with committed records that its leader lacked; never opened"
            yield Severity.WARNING, name, what
        elif name.startswith(f"{names.CHECKPOINTS_FOLDER}.damaged"):
            yield Severity.WARNING, name, "damaged checkpoints, moved aside; never opened again"
        elif name == names.DAMAGED_JOURNAL_FILE:
            yield (
                Severity.WARNING,
                name,
                "a damaged or old journal, moved aside; never opened again",
            )
        elif (verdict := parse_verdict_name(name)) is not None:
            what = "a log may have lost its newest records; removed when that log is opened"
            if verdict[1] is Loss.UNREPLAYED:
                what = "the newest records of a log whose files were absent; replayed when it opens"
            yield Severity.WARNING, name, what
        elif names.parse_unwritten_audit_name(name) is not None:
            yield (
                Severity.INFO,
                name,
                "counts unwritten audit entries; a start reports them as lost",
            )
        elif name.endswith(names.TEMPORARY_SUFFIX):
            yield Severity.INFO, name, "an unfinished file; not used"
        elif name in _QUORUM_RECOVERY_FILES:
            yield Severity.INFO, name, "needed if the controller quorum is lost; keep it"
        elif name in kafka_directory.KAFKA_FILE_NAMES:
            yield Severity.INFO, name, "a file of Apache Kafka; not used here"
        else:
            yield Severity.INFO, name, "unknown; left alone"
