"""Formats the results of `ottla log verify` as text for people. Pure.

A *finding* is one error, warning or note. A *verdict* is the way in which the broker's recovery
would classify a range of offsets at its next start, for example as intact, torn or damaged.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence

from ottla.core.text.units import bytes_text
from storage.inspection.compare import ReplicaComparison
from storage.inspection.report import DirectoryReport, Finding, Findings, LogReport, Severity
from storage.recovery.verdict import Verdict

COLUMNS = (
    "log",
    "#segments",
    "#batches",
    "#records",
    "#size",
    "#start",
    "#synced",
    "#end",
    "found",
    "verdict",
)
PROBLEM_LINES_MAX = 50
"""The most lines of problems for one directory, unless the user asks for everything."""


def table_rows(directory: DirectoryReport) -> list[list[str]]:
    """Return one row for each log, with the columns of `COLUMNS`."""
    return [
        [
            os.path.basename(os.path.abspath(log.folder)),
            str(log.segments),
            str(log.batches),
            str(log.records),
            bytes_text(log.size),
            str(log.first_offset if log.log_start_offset is None else log.log_start_offset),
            "?" if log.recovery_point is None else str(log.recovery_point),
            str(log.log_end_offset),
            findings_summary(log),
            verdict_text(log),
        ]
        for log in directory.logs
    ]


def directory_line(directory: DirectoryReport) -> str:
    """Describe a directory in one line."""
    parts = [directory.path]
    if directory.node_id is not None:
        parts.append(f"node {directory.node_id} of cluster {directory.cluster_id}")
    if directory.stop == "running":
        parts.append("in use")
    elif directory.stop != "unknown":
        parts.append(f"stopped: {directory.stop}")
    return " · ".join(parts)


def finding_lines(findings: Findings) -> Iterator[str]:
    """Yield one line for each finding, the errors first."""
    for severity in Severity:
        for finding in findings.kept:
            if finding.severity is severity:
                yield _format_finding(finding)
    if findings.omitted_count:
        yield f"… and {findings.omitted_count} more of these"


def first_problem_lines(findings: Findings) -> Iterator[str]:
    """Yield the first error and the first warning, each with the number of others."""
    for severity in (Severity.ERROR, Severity.WARNING):
        first = next((finding for finding in findings.kept if finding.severity is severity), None)
        if first is not None:
            more = findings.counts[severity] - 1
            rest = f" (and {more} more {severity.value}{'s' * (more > 1)} here)" if more else ""
            yield _format_finding(first) + rest


def problem_lines(directory: DirectoryReport) -> Iterator[str]:
    """Yield the problems of a directory and its logs, in at most `PROBLEM_LINES_MAX` lines."""
    groups = [directory.findings, *(log.findings for log in directory.logs)]
    lines = [line for findings in groups for line in first_problem_lines(findings)]
    lines.sort(key=lambda line: not line.startswith(Severity.ERROR.value))
    yield from lines[:PROBLEM_LINES_MAX]
    if len(lines) > PROBLEM_LINES_MAX:
        yield f"… and {len(lines) - PROBLEM_LINES_MAX} more: use --json to see them all"


def _format_finding(finding: Finding) -> str:
    where = finding.path
    if finding.position is not None:
        where += f", byte {finding.position}"
    if finding.offset is not None:
        where += f", offset {finding.offset}"
    return f"{finding.severity.value}: {where}: {finding.message}"


def verdict_text(log: LogReport) -> str:
    """List the distinct verdicts on a log.

    A log is intact only if it has no other verdict and no error.
    """
    verdicts = {log_verdict.verdict for log_verdict in log.verdicts} - {Verdict.INTACT}
    if verdicts:
        return ", ".join(verdict.value for verdict in Verdict if verdict in verdicts)
    return "?" if log.findings.errors else Verdict.INTACT.value


def findings_summary(log: LogReport) -> str:
    """Summarize the findings of a log in a few words."""
    parts: list[str] = []
    for severity in Severity:
        if count := log.findings.counts[severity]:
            ending = "s" if count > 1 and severity is not Severity.INFO else ""
            parts.append(f"{count} {severity.value}{ending}")
    if log.compacted and not log.findings.errors:
        parts.append("compacted")
    return ", ".join(parts) or "sound"


def replica_agreement_line(comparisons: Sequence[ReplicaComparison]) -> str:
    """Return a line that reports how many pairs of replicas agree."""
    agreeing_count = sum(not comparison.differs for comparison in comparisons)
    return f"{agreeing_count} of {len(comparisons)} pairs of replicas agree"


def summary_line(directories: Sequence[DirectoryReport], differences: int) -> str:
    """Return the last line of the output."""
    logs = [log for directory in directories for log in directory.logs]
    counts = dict.fromkeys(Severity, 0)
    for findings in [log.findings for log in logs] + [d.findings for d in directories]:
        for severity, count in findings.counts.items():
            counts[severity] += count
    size = bytes_text(sum(log.size for log in logs))
    text = f"{len(logs)} logs, {size}: "
    text += f"{counts[Severity.ERROR]} errors, {counts[Severity.WARNING]} warnings"
    if differences:
        text += f", {differences} partitions differ between replicas"
    return text
