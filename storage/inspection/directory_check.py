"""Checks log directories for `ottla log verify`: their identity, their last stop, and every log."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import replace

from ottla.core.errors import ConfigError, DecodeError
from ottla.core.identifiers import uuid_from_text, uuid_text
from storage import names
from storage.checkpoints.cache import Checkpoints, LogKey
from storage.directories import marks
from storage.directories.directory import StopState
from storage.directories.journal_replay import read_journal
from storage.directories.kafka_directory import read_kafka_directory
from storage.errors import NewerFormat
from storage.inspection.check_inputs import CheckOptions, DirectoryFacts, ProgressCallback
from storage.inspection.leftovers import leftover_files_of_directory
from storage.inspection.log_check import LogCheck
from storage.inspection.report import DirectoryReport, LogReport, Severity
from storage.inspection.selection import LogFolder, LogSelection
from storage.inspection.stored import StoredCheckpoints, open_checkpoints
from storage.vfs import OpenMode, Vfs

CheckpointsOpener = Callable[[str], Checkpoints | None]
"""Opens the checkpoints in a log directory: the broker's database of each log's offsets and leader
epochs.
"""

_ATTEMPTS_MAX = 3
_STOP_STATE_NAMES = {
    StopState.CLEAN: "clean",
    StopState.PROCESS_CRASH: "killed",
    StopState.UNCLEAN: "unclean",
}


def check_directories(
    vfs: Vfs,
    selections: Sequence[LogSelection],
    options: CheckOptions,
    *,
    open_store: CheckpointsOpener = open_checkpoints,
    on_log: Callable[[LogFolder], None] = lambda log: None,
    progress: ProgressCallback = lambda count: None,
) -> list[DirectoryReport]:
    """Check each selected directory and its selected logs. `on_log` is called before each log is
    read.

    A broker keeps its checkpoints in the first of its log directories. The checkpoints in all of
    `selections` are therefore searched for every log. Raises OSError if a directory cannot be read.
    """
    reports = [DirectoryReport(selection.directory) for selection in selections]
    stores: list[Checkpoints] = []
    facts: list[DirectoryFacts] = []
    for selection, report in zip(selections, reports, strict=True):
        facts.append(_check_directory(vfs, selection, report))
        try:
            store = open_store(selection.directory)
        except DecodeError as error:
            message = f"not readable ({error}): the next start moves it aside and reads all logs"
            path = os.path.join(selection.directory, names.CHECKPOINTS_FOLDER)
            report.findings.add(Severity.WARNING, path, message)
            facts[-1] = replace(facts[-1], checkpoints_lost=True)
        else:
            stores += [] if store is None else [store]
    for selection, report, directory_facts in zip(selections, reports, facts, strict=True):
        for log in selection.logs:
            on_log(log)
            report.logs.append(
                _check_log(vfs, log, report, stores, directory_facts, options, progress)
            )
    return reports


def _check_directory(vfs: Vfs, selection: LogSelection, report: DirectoryReport) -> DirectoryFacts:
    """Check the identity of a directory, how it was last stopped, and which other files it has."""
    path, findings = selection.directory, report.findings
    kafka = read_kafka_directory(vfs, path)
    try:
        meta = marks.read_meta_properties(vfs, path)
    except ConfigError as error:
        if kafka is None:  # older versions of Kafka write other properties
            findings.add(Severity.ERROR, os.path.join(path, names.META_PROPERTIES), str(error))
        meta = None
    if meta is not None:
        report.cluster_id, report.node_id = meta.cluster_id, meta.node_id
        report.directory_id = uuid_text(meta.directory_id)
    report.in_use = vfs.lock_held(os.path.join(path, names.LOCK_FILE))
    state = None
    if vfs.exists(os.path.join(path, names.STOP_MARK_FILE)):
        # `suspect` means that a sync failed during the last use of the directory.
        state, suspect = marks.read_stop_state(vfs, path)
        report.stop = "failed" if suspect else _STOP_STATE_NAMES[state]
    elif kafka is not None:
        state = StopState.CLEAN if kafka.stopped_cleanly else StopState.UNCLEAN
        report.stop = _STOP_STATE_NAMES[state]
    if report.in_use:
        report.stop, state = "running", StopState.PROCESS_CRASH
        findings.add(Severity.INFO, path, "a broker uses it: the ends of its logs may change")
    elif report.stop == "failed":
        message = "a sync failed here: the next start writes the unsynced data again"
        findings.add(Severity.WARNING, path, message)
    elif report.stop in ("killed", "unclean"):
        message = "it was not stopped cleanly: the next start scans from the recovery points"
        findings.add(Severity.INFO, path, message)
    if not report.in_use and not read_journal(vfs, path)[1]:
        message = "missing or damaged: the logs may lack their newest records"
        findings.add(Severity.ERROR, os.path.join(path, names.JOURNAL_FILE), message)
    if selection.whole:
        for severity, name, message in leftover_files_of_directory(vfs.listdir(path)):
            findings.add(severity, os.path.join(path, name), message)
    return DirectoryFacts(
        state, bool(report.in_use), has_manifests=bool(meta and meta.has_manifests), kafka=kafka
    )


def _check_log(
    vfs: Vfs,
    log: LogFolder,
    directory: DirectoryReport,
    stores: Sequence[Checkpoints],
    facts: DirectoryFacts,
    options: CheckOptions,
    progress: ProgressCallback,
) -> LogReport:
    """Check one log.

    Try again if a broker changes it meanwhile, since that can look like damage.
    """
    stopped_cleanly = facts.stop is StopState.CLEAN
    try:
        for tries_left in reversed(range(_ATTEMPTS_MAX)):
            sizes_before = {} if stopped_cleanly else _segment_sizes(vfs, log.path)
            stored = _load_log_checkpoints(vfs, log, directory, stores)
            try:
                report = LogCheck(vfs, log, facts, stored, options, progress).run()
            except FileNotFoundError:  # the broker has deleted a segment and its index meanwhile
                if stopped_cleanly or not tries_left:
                    raise
                continue
            if (
                report.has_no_problems
                or stopped_cleanly
                or _segment_sizes(vfs, log.path) == sizes_before
            ):
                break
        return report
    except (OSError, NewerFormat) as error:
        report = LogReport(log.path, log.topic, log.partition, None)
        is_removed = isinstance(error, FileNotFoundError) and not vfs.exists(log.path)
        message = "removed while it was read" if is_removed else f"cannot be read: {error}"
        report.findings.add(Severity.INFO if is_removed else Severity.ERROR, log.path, message)
        return report


def _segment_sizes(vfs: Vfs, folder: str) -> dict[str, int]:
    """Return the size of each segment. Raises OSError if the folder is gone."""
    sizes = {}
    for name in vfs.listdir(folder):
        if names.base_offset_of(name) is not None:
            try:
                file = vfs.open(os.path.join(folder, name), OpenMode.READ)
            except FileNotFoundError:
                continue
            sizes[name] = file.size()
            file.close()
    return sizes


def _load_log_checkpoints(
    vfs: Vfs, log: LogFolder, directory: DirectoryReport, stores: Sequence[Checkpoints]
) -> StoredCheckpoints | None:
    """Return what the checkpoints contain about a log, or None if there are no checkpoints."""
    topic_id = marks.read_partition_metadata(vfs, log.path)
    # A folder that was renamed out of use (-damaged, -stray, …) has no topic name. Its checkpoints
    # are not loaded, because they describe the log that replaced it.
    if not stores or directory.directory_id is None or not log.topic:
        return None
    if topic_id is None:
        return StoredCheckpoints.unknown()
    key = LogKey(uuid_from_text(directory.directory_id), topic_id, log.partition)
    stored: StoredCheckpoints | None = None
    for checkpoints in stores:
        try:
            stored = StoredCheckpoints.load(checkpoints, key)
        except DecodeError as error:
            directory.findings.add(Severity.WARNING, log.path, f"its checkpoint: {error}")
        else:
            if stored.checkpoint is not None:
                break
    return stored
