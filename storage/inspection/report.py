"""The findings of an inspection as data, for `show` and for JSON. Pure.

There are three severities:

- ERROR: a state that no crash leaves behind (see storage/README.md), such as damage below the
  recovery point, or records and entries that contradict each other.
- WARNING: a state that a crash or a working broker may leave. The message says what the next start
  does about it.
- INFO: useful to know, but no fault.

A *verdict* is the way in which the broker's recovery would classify a range of offsets at its next
start, for example as intact, torn or damaged.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from storage.manifest.trust import LogTrust
from storage.recovery.verdict import Verdict

FINDINGS_PER_SEVERITY_MAX = 100
"""The most findings of each severity in one folder. Further findings are counted but not kept."""


class Severity(Enum):
    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


@dataclass(frozen=True, slots=True)
class Finding:
    """One finding. `position` is a byte position in the file, `offset` that of a record."""

    severity: Severity
    path: str
    message: str
    position: int | None = None
    offset: int | None = None

    def as_json(self) -> dict[str, Any]:
        return {
            "severity": self.severity.value,
            "path": self.path,
            "position": self.position,
            "offset": self.offset,
            "message": self.message,
        }


@dataclass(frozen=True, slots=True)
class LogVerdict:
    """Recovery's verdict on the offsets from `base_offset` on.

    `end_offset` is exclusive, or None if the verdict reaches to the end of the file or the log.
    `position` and `size` locate the bytes in the file, if the verdict concerns only a part of it.
    """

    verdict: Verdict
    severity: Severity
    path: str
    base_offset: int
    end_offset: int | None
    reason: str
    next_start: str
    position: int | None = None
    size: int | None = None

    def covers(self, position: int) -> bool:
        """Whether the verdict concerns this byte of its file. A verdict of size 0 covers the byte
        at its own position.
        """
        if self.position is None or position < self.position:
            return False
        return self.size is None or position < self.position + max(self.size, 1)

    def __str__(self) -> str:
        offsets = f"from offset {self.base_offset} on"
        if self.end_offset == self.base_offset:
            offsets = f"before offset {self.base_offset}"
        elif self.end_offset is not None:
            offsets = f"at offsets {self.base_offset} to {self.end_offset - 1}"
        return f"{self.verdict.value} {offsets}: {self.next_start}"

    def as_json(self) -> dict[str, Any]:
        return {
            "verdict": self.verdict.value,
            "path": self.path,
            "position": self.position,
            "base_offset": self.base_offset,
            "end_offset": self.end_offset,
            "reason": self.reason,
            "next_start": self.next_start,
        }


class Findings:
    """The findings of one folder, limited in number. `counts` includes all of them."""

    __slots__ = ("_kept", "counts")

    def __init__(self) -> None:
        self._kept: list[Finding] = []
        self.counts = dict.fromkeys(Severity, 0)

    def add(
        self,
        severity: Severity,
        path: str,
        message: str,
        *,
        position: int | None = None,
        offset: int | None = None,
    ) -> None:
        self.counts[severity] += 1
        if self.counts[severity] <= FINDINGS_PER_SEVERITY_MAX:
            self._kept.append(Finding(severity, path, message, position, offset))

    @property
    def kept(self) -> list[Finding]:
        """Return the first `FINDINGS_PER_SEVERITY_MAX` findings of each severity, in order of
        discovery.
        """
        return list(self._kept)

    @property
    def errors(self) -> int:
        return self.counts[Severity.ERROR]

    @property
    def omitted_count(self) -> int:
        """Return the number of findings that were counted but not kept."""
        return sum(self.counts.values()) - len(self._kept)

    def as_json(self) -> dict[str, Any]:
        return {
            **{f"{severity.value}s": count for severity, count in self.counts.items()},
            "findings": [finding.as_json() for finding in self._kept],
        }


@dataclass(slots=True)
class LogReport:
    """The result for one log.

    `first_offset` and `log_start_offset` are inclusive, all other offsets exclusive.
    """

    folder: str
    topic: str
    partition: int
    topic_id: str | None
    segments: int = 0
    size: int = 0
    batches: int = 0
    records: int = 0
    first_offset: int = 0
    log_end_offset: int = 0
    log_start_offset: int | None = None
    recorded_start_offset: int = 0
    """The log start offset of the manifest or the checkpoints, whichever is higher."""
    is_erased: bool = False
    """Whether batches below `recorded_start_offset` have lost their records."""
    recovery_point: int | None = None
    high_watermark: int | None = None
    gaps: int = 0  # places where offsets are missing between two batches
    thinned: int = 0  # batches with fewer records than offsets
    manifest_generation: int | None = None  # None without a manifest
    trust: LogTrust = LogTrust.SOUND  # judged from the manifest and file list, not from batches
    verdicts: list[LogVerdict] = field(default_factory=list)  # ascending
    findings: Findings = field(default_factory=Findings)

    @property
    def has_no_problems(self) -> bool:
        """Whether there is neither an error nor a warning."""
        counts = self.findings.counts
        return not counts[Severity.ERROR] and not counts[Severity.WARNING]

    @property
    def compacted(self) -> bool:
        """Whether records are missing in the way in which compaction removes them."""
        return bool(self.gaps or self.thinned)

    def as_json(self) -> dict[str, Any]:
        return {
            "folder": self.folder,
            "topic": self.topic,
            "partition": self.partition,
            "topic_id": self.topic_id,
            "segments": self.segments,
            "bytes": self.size,
            "batches": self.batches,
            "records": self.records,
            "first_offset": self.first_offset,
            "log_start_offset": self.log_start_offset,
            "recovery_point": self.recovery_point,
            "high_watermark": self.high_watermark,
            "log_end_offset": self.log_end_offset,
            "gaps": self.gaps,
            "thinned_batches": self.thinned,
            "manifest_generation": self.manifest_generation,
            "standing": self.trust.name.lower(),
            "verdicts": [verdict.as_json() for verdict in self.verdicts],
            **self.findings.as_json(),
        }

    def note(
        self,
        severity: Severity,
        path: str,
        message: str,
        position: int | None = None,
        offset: int | None = None,
    ) -> None:
        """Add a finding about a file or the folder of this log."""
        self.findings.add(severity, path, message, position=position, offset=offset)

    def add_verdict(self, verdict: LogVerdict) -> None:
        """Add a verdict, and a finding that explains it."""
        self.verdicts.append(verdict)
        self.note(verdict.severity, verdict.path, f"{verdict.reason}; {verdict}", verdict.position)


@dataclass(slots=True)
class DirectoryReport:
    """The result for one of `log.dirs`, or for the parent of partition folders that were given."""

    path: str
    cluster_id: str | None = None
    node_id: int | None = None
    directory_id: str | None = None
    stop: str = "unknown"
    in_use: bool | None = None  # None if this machine cannot determine it
    logs: list[LogReport] = field(default_factory=list)
    findings: Findings = field(default_factory=Findings)

    def as_json(self) -> dict[str, Any]:
        return {
            "path": self.path,
            "cluster_id": self.cluster_id,
            "node_id": self.node_id,
            "directory_id": self.directory_id,
            "stop": self.stop,
            "in_use": self.in_use,
            "logs": [log.as_json() for log in self.logs],
            **self.findings.as_json(),
        }
