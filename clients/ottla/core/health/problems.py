"""The bad states of a node that need an operator, each with its cause and its remedy.

Each component of a node that can detect such a state has a method `problems`, which yields a
`Problem` as long as the state lasts. The node logs each one, and reports it at /health/ready and as
the metric `ottla_node_problem`. Each kind has an alert in deploy/prometheus/alerts.yml and a link
in tools/local/procedures.py.

The *archive* is the store for backups and tiered topics. A *scrub* is a background read of stored
data that verifies checksums. Data is *set aside* if it is moved out of the log and kept for an
operator, instead of being deleted.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final

from ottla.core.health.steps import Step, printable, remedy_text, steps_as_json, steps_from_json

NAMES_MAX: Final = 3
"""The most names that `named` lists before it abbreviates."""
AUDIT_LOG_SUBJECT: Final = "the audit log"
"""The first words in the cause of each problem of the audit log. Its readers look for them."""
PROBLEMS_SETTING: Final = "ottla.problems"
"""A broker reports its problems as JSON to a DescribeConfigs that asks for this name."""
_REPORTED_PROBLEMS_MAX: Final = 50
_REPORT_BYTES_MAX: Final = 32_767
"""The longest string that every version of Kafka's protocol can carry."""


class ProblemKind(Enum):
    """The kinds of problems. Their values are the label `kind` of the metric."""

    DIRECTORY_MISSING = "directory_missing"
    """Partitions wait for a log directory that this broker lacks, or a disk is not mounted."""
    LOG_DAMAGED = "log_damaged"
    """Partitions have no leader, and their logs on this broker are damaged."""
    RECORDS_DAMAGED = "records_damaged"
    """A range of offsets is damaged on this broker, and could not be repaired so far."""
    DISK_DAMAGES_DATA = "disk_damages_data"
    SCRUB_OVERDUE = "scrub_overdue"
    """No scrub of a folder has finished for two intervals, or the last one left something out."""
    BYTES_SET_ASIDE = "bytes_set_aside"
    """Log recovery has truncated bytes that were not an unfinished write, and has saved them. Or an
    operator has given up damaged bytes, which are saved too.
    """
    RECORDS_LOST = "records_lost"
    """A replica has continued without some records, and no operator has accepted that loss."""
    COMPACTION_WAITS = "compaction_waits"
    """A leader has long been unable to remove expired tombstones or transaction markers, because
    another replica still needs them.
    """
    BACKGROUND_WORK_FAILS = "background_work_fails"
    """A background task keeps failing, such as compaction or the renewal of a certificate."""
    HEALING_BLOCKED = "healing_blocked"
    """The active controller cannot replace the replicas of a dead broker, or fill a new one."""
    MOVE_BLOCKED = "move_blocked"
    """A reassignment, or a placement goal that an operator has set, cannot finish."""
    MOVE_PAUSED = "move_paused"
    """A throttle of 0 keeps this broker from copying, or a move between its disks lacks space."""
    CLOCK_DIFFERS = "clock_differs"
    """The wall clock of this broker, or of a controller, differs from the cluster's time."""
    CLOCK_UNCONFIRMED = "clock_unconfirmed"
    """Retention and expiry ignore a jump of time that no majority of controllers confirms."""
    DUPLICATE_NODE_ID = "duplicate_node_id"
    """Another process runs with the id of this node."""
    UNKNOWN_QUORUM = "unknown_quorum"
    """The controllers do not know the data of this broker."""
    FOREIGN_CONTROLLER = "foreign_controller"
    """A configured controller address belongs to a node of another cluster."""
    NO_QUORUM = "no_quorum"
    """No controller is active."""
    NOT_A_VOTER = "not_a_voter"
    """This controller runs, but is not one of the quorum's voters."""
    CONTROLLER_STUCK = "controller_stuck"
    """The disk or the quorum thread of this controller makes no progress."""
    METADATA_REMOVED = "metadata_removed"
    """The metadata folder of this controller was removed or unmounted while it runs."""
    CERTIFICATE_REFUSED = "certificate_refused"
    """The certificate for clients does not cover a name that this broker advertises."""
    DISK_FULL = "disk_full"
    DISK_LOW = "disk_low"
    """The disk of a log directory or metadata folder has few bytes or inodes left."""
    DISK_SLOW = "disk_slow"
    """Writes to a log directory have taken 200 ms or more for several seconds."""
    NO_SPACE_FOR_JOURNAL = "no_space_for_journal"
    """A log directory syncs each log separately, because its disk has no space for a journal."""
    LOG_DIRECTORY_OFFLINE = "log_directory_offline"
    OUT_OF_DESCRIPTORS = "out_of_descriptors"
    MEMORY_SHORT = "memory_short"
    """The node is near its memory limit, and slows or refuses clients."""
    FILES_REPLACED = "files_replaced"
    """The installed program differs from the one with which this node started."""
    BROKER_UNREACHABLE = "broker_unreachable"
    """This broker cannot replicate with a broker that the controller reports as alive."""
    BROKER_ISOLATED = "broker_isolated"
    """This broker cannot confirm that it still leads its partitions, and refuses clients."""
    REQUESTS_REFUSED = "requests_refused"
    """A partition or a coordinator of this broker has returned a retriable error for a minute."""
    UNKNOWN_LOGS = "unknown_logs"
    """A log directory contains logs of topics that have never existed in the cluster's metadata."""
    UNDELETED_LOG_MISSING = "undeleted_log_missing"
    """A deleted topic was brought back, but this broker lacks the folders of its partitions, which
    have no leader.
    """
    LOG_SET_ASIDE = "log_set_aside"
    """A log directory contains committed records that the partition's leader lacks."""
    TOO_MANY_PRODUCERS = "too_many_producers"
    TOO_MANY_IDLE_GROUPS = "too_many_idle_groups"
    """The offsets of unused groups approach the limit above which this broker deletes groups."""
    INTERNAL_TOPIC_MISSING = "internal_topic_missing"
    """Clients need a coordinator's topic, and this broker cannot create it."""
    ARCHIVE_BEHIND = "archive_behind"
    """Records do not reach the archive, or no restore point can be made."""
    ARCHIVE_FOREIGN = "archive_foreign"
    """The archive belongs to another cluster."""
    ARCHIVE_DAMAGED = "archive_damaged"
    """An object of the archive is missing, or is not what its manifest says."""
    RESTORE_STALLED = "restore_stalled"
    """This broker cannot build the log of a restored replica."""
    MIRROR_STOPPED = "mirror_stopped"
    """A mirrored topic cannot follow its source until an operator decides."""
    MIRROR_BEHIND = "mirror_behind"
    """A mirror link fails or is paused, or its lag is high or unknown."""
    MIRROR_SOURCE_WRITTEN = "mirror_source_written"
    """A mirrored topic was promoted to a normal topic, and its source has records that this cluster
    lacks.
    """


_WARNING_KINDS: Final = frozenset(
    {
        ProblemKind.RECORDS_DAMAGED,
        ProblemKind.DISK_DAMAGES_DATA,
        ProblemKind.SCRUB_OVERDUE,
        ProblemKind.BYTES_SET_ASIDE,
        ProblemKind.RECORDS_LOST,
        ProblemKind.COMPACTION_WAITS,
        ProblemKind.BACKGROUND_WORK_FAILS,
        ProblemKind.HEALING_BLOCKED,
        ProblemKind.MOVE_BLOCKED,
        ProblemKind.MOVE_PAUSED,
        ProblemKind.CLOCK_DIFFERS,
        ProblemKind.CLOCK_UNCONFIRMED,
        ProblemKind.DUPLICATE_NODE_ID,
        ProblemKind.UNKNOWN_QUORUM,
        ProblemKind.FOREIGN_CONTROLLER,
        ProblemKind.BROKER_UNREACHABLE,
        ProblemKind.REQUESTS_REFUSED,
        ProblemKind.CERTIFICATE_REFUSED,
        ProblemKind.DISK_LOW,
        ProblemKind.DISK_SLOW,
        ProblemKind.NO_SPACE_FOR_JOURNAL,
        ProblemKind.MEMORY_SHORT,
        ProblemKind.FILES_REPLACED,
        ProblemKind.UNKNOWN_LOGS,
        ProblemKind.UNDELETED_LOG_MISSING,
        ProblemKind.LOG_SET_ASIDE,
        ProblemKind.TOO_MANY_PRODUCERS,
        ProblemKind.TOO_MANY_IDLE_GROUPS,
        ProblemKind.INTERNAL_TOPIC_MISSING,
        ProblemKind.ARCHIVE_BEHIND,
        ProblemKind.ARCHIVE_FOREIGN,
        ProblemKind.ARCHIVE_DAMAGED,
        ProblemKind.RESTORE_STALLED,
        ProblemKind.MIRROR_STOPPED,
        ProblemKind.MIRROR_BEHIND,
        ProblemKind.MIRROR_SOURCE_WRITTEN,
    }
)
"""The kinds of problems with which a node still counts as ready."""


@dataclass(frozen=True, slots=True)
class Problem:
    """A bad state of a node, with its cause and its remedy.

    `cause` and `remedy` are clauses for people: lower case, without a final full stop. Build a
    problem with `with_steps`, so that the remedy is the text of its steps.
    """

    kind: ProblemKind
    cause: str
    remedy: str
    steps: tuple[Step, ...] = ()

    @classmethod
    def with_steps(cls, kind: ProblemKind, cause: str, *steps: Step) -> Problem:
        return cls(kind, cause, remedy_text(steps), steps)

    @property
    def is_warning(self) -> bool:
        """Whether the node still counts as ready, so that a rolling restart continues."""
        return self.kind in _WARNING_KINDS

    def as_json(self) -> dict[str, object]:
        steps = {"steps": steps_as_json(self.steps)} if self.steps else {}
        return {"kind": self.kind.value, "cause": self.cause, "remedy": self.remedy, **steps}

    def __str__(self) -> str:
        return f"{self.cause}; {self.remedy}"


@dataclass(frozen=True, slots=True)
class ReportedProblem:
    """A `Problem` as a client such as `ottla doctor` receives it.

    `kind` is a string, because a node of a later release can report new kinds.
    """

    node: str
    """The node's name, such as "node 2", or its address."""
    kind: str
    cause: str
    remedy: str
    steps: tuple[Step, ...] = ()
    """Empty if the node is of release 0.6.0 or older, or if its report had no space for them."""

    @classmethod
    def from_json(cls, node: str, fields: Mapping[str, Any]) -> ReportedProblem:
        """Read what `Problem.as_json` has written. Steps that cannot be read are left out.

        Raises KeyError or TypeError if `fields` is not a problem.
        """
        kind, cause, remedy = (printable(fields[name]) for name in ("kind", "cause", "remedy"))
        try:
            steps = steps_from_json(fields.get("steps", ()))
        except ValueError, KeyError, TypeError, OverflowError:
            steps = ()
        return cls(node, kind, cause, remedy, steps)

    def with_steps(self, *steps: Step) -> ReportedProblem:
        """Return a copy with another remedy, for a caller that knows more about the cluster than
        the reporting node.
        """
        return replace(self, remedy=remedy_text(steps), steps=steps)


def encode_problems(problems: Sequence[Problem]) -> str:
    """Return the first problems as JSON, as many as fit into a report."""
    return encode_report_within_limit(
        [problem.as_json() for problem in problems[:_REPORTED_PROBLEMS_MAX]]
    )


def encode_report_within_limit(entries: Sequence[Mapping[str, object]]) -> str:
    """Return a report with the first entries, which are results of `Problem.as_json`.

    If the report is too long, the structured steps are dropped before any problem is. Little is
    lost, because `remedy` contains the same steps as text.
    """
    reported_entries: list[Mapping[str, object]] = [
        {name: value for name, value in entry.items() if name != "steps"} for entry in entries
    ]
    while (spare_bytes := _REPORT_BYTES_MAX - len(json.dumps(reported_entries))) < 0:
        reported_entries.pop()
    for index, without_steps in enumerate(reported_entries):
        steps_bytes = len(json.dumps(entries[index])) - len(json.dumps(without_steps))
        if steps_bytes <= spare_bytes:
            reported_entries[index] = entries[index]
            spare_bytes -= steps_bytes
    return json.dumps(reported_entries)


def decode_problems(text: str, node: str = "") -> list[ReportedProblem]:
    """Decode the report of a node. Raises ValueError, KeyError or TypeError if the text is not a
    report.
    """
    return [ReportedProblem.from_json(node, fields) for fields in json.loads(text)]


def named(noun: str, names: Sequence[str]) -> str:
    """Return a count and the first names, such as "4 partitions (a-0, a-1, b-0, …)"."""
    more = ", …" if len(names) > NAMES_MAX else ""
    plural = "" if len(names) == 1 else "s"
    return f"{len(names)} {noun}{plural} ({', '.join(names[:NAMES_MAX])}{more})"
