"""Defines `Finding`, which is one problem that `ottla doctor` reports, together with its remedy.

A remedy consists of *steps*, which are commands or manual actions. A *hint* is a finding that is
only advice. A *procedure* is the section of the manual that covers a kind of finding. This module
also has the text helpers that the checks share, and does no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from ottla.core.health.definitions import PartitionState
from ottla.core.health.problems import named
from ottla.core.health.steps import Action, Step, manual_step, remedy_text
from ottla.tools.local import procedures

FIX_CAUSES_STEP: Final = manual_step(Action.WAIT, "mend the problems above")
"""The step of a finding that is only the consequence of others."""


class FindingKind(StrEnum):
    """The kinds of findings and hints that `ottla doctor` detects itself.

    Problems that a node reports have a `ProblemKind` instead, and the two enums share no value.
    """

    CLUSTER_STOPPED = "cluster_stopped"
    NODE_STOPPED = "node_stopped"
    BROKER_CUT_OFF = "broker_cut_off"
    BROKER_DOWN = "broker_down"
    VOTER_CUT_OFF = "voter_cut_off"
    VOTER_SILENT = "voter_silent"
    CLIENT_REFUSED = "client_refused"
    ADDRESS_UNREACHABLE = "address_unreachable"
    LISTENER_MISSING = "listener_missing"
    ANONYMOUS_SUPER_USER = "anonymous_super_user"
    SEVERAL_CLUSTERS = "several_clusters"
    METADATA_LAGS = "metadata_lags"
    NODE_NOT_READY = "node_not_ready"
    NO_CONTROLLER = "no_controller"
    ISR_STUCK = "isr_stuck"
    NO_LEADER = "no_leader"
    UNDER_MIN_ISR = "under_min_isr"
    REPLICA_LAGS = "replica_lags"
    LEFTOVER_THROTTLE = "leftover_throttle"
    SHARED_MACHINE = "shared_machine"
    SHARED_RACK = "shared_rack"
    ARCHIVE_INCOMPLETE = "archive_incomplete"
    NO_BACKUP = "no_backup"
    TOPICS_WITHOUT_BACKUP = "topics_without_backup"
    LITTLE_SPACE = "little_space"
    UNSEEN = "unseen"
    OVERLOADED = "overloaded"
    METRICS_LEFT_OUT = "metrics_left_out"
    METRICS_CLOSED = "metrics_closed"
    RECORDS_WAIT = "records_wait"
    STALLED_MEMBER = "stalled_member"
    TRANSACTION_HANGS = "transaction_hangs"
    LETTERS_EXPIRE = "letters_expire"
    # The production checklist
    FEW_MACHINES = "few_machines"
    NOT_LINUX = "not_linux"
    FEW_REPLICAS = "few_replicas"
    UNSAFE_MIN_ISR = "unsafe_min_isr"
    UNCLEAN_TOPICS = "unclean_topics"
    UNSAFE_SETTING = "unsafe_setting"
    VOLATILE_DISK = "volatile_disk"
    INITIALIZE_FLAG = "initialize_flag"
    NO_CLIENT_LIMITS = "no_client_limits"
    SETTINGS_DIFFER = "settings_differ"
    CHECKLIST_UNCHECKED = "checklist_unchecked"


_PROCEDURES: Final[dict[str, str]] = {
    **dict.fromkeys(FindingKind, procedures.CHECKLIST_LINK),
    FindingKind.CLUSTER_STOPPED: procedures.NODE_DOWN_LINK,
    FindingKind.NODE_STOPPED: procedures.NODE_DOWN_LINK,
    FindingKind.BROKER_CUT_OFF: procedures.NODE_DOWN_LINK,
    FindingKind.BROKER_DOWN: procedures.NODE_DOWN_LINK,
    FindingKind.VOTER_CUT_OFF: procedures.NODE_DOWN_LINK,
    FindingKind.VOTER_SILENT: procedures.NODE_DOWN_LINK,
    FindingKind.CLIENT_REFUSED: procedures.CANNOT_CONNECT_LINK,
    FindingKind.ADDRESS_UNREACHABLE: procedures.CANNOT_CONNECT_LINK,
    FindingKind.LISTENER_MISSING: procedures.CANNOT_CONNECT_LINK,
    FindingKind.ANONYMOUS_SUPER_USER: procedures.ANONYMOUS_SUPER_USER_LINK,
    FindingKind.SEVERAL_CLUSTERS: procedures.CANNOT_CONNECT_LINK,
    FindingKind.METADATA_LAGS: procedures.NODE_NOT_READY_LINK,
    FindingKind.NODE_NOT_READY: procedures.NODE_NOT_READY_LINK,
    FindingKind.NO_CONTROLLER: procedures.NO_CONTROLLER_LINK,
    FindingKind.ISR_STUCK: procedures.NO_CONTROLLER_LINK,
    FindingKind.NO_LEADER: procedures.NO_LEADER_LINK,
    FindingKind.UNDER_MIN_ISR: procedures.NOT_IN_SYNC_LINK,
    FindingKind.REPLICA_LAGS: procedures.NOT_IN_SYNC_LINK,
    FindingKind.LEFTOVER_THROTTLE: procedures.NOT_IN_SYNC_LINK,
    FindingKind.SHARED_MACHINE: procedures.SHARED_MACHINE_OR_RACK_LINK,
    FindingKind.SHARED_RACK: procedures.SHARED_MACHINE_OR_RACK_LINK,
    FindingKind.ARCHIVE_INCOMPLETE: procedures.NO_ARCHIVE_LINK,
    FindingKind.NO_BACKUP: procedures.NO_ARCHIVE_LINK,
    FindingKind.TOPICS_WITHOUT_BACKUP: procedures.TOPICS_WITHOUT_BACKUP_LINK,
    FindingKind.LITTLE_SPACE: procedures.DISK_FULL_LINK,
    FindingKind.UNSEEN: procedures.UNCHECKED_PART_LINK,
    FindingKind.OVERLOADED: procedures.OVERLOADED_LINK,
    FindingKind.METRICS_LEFT_OUT: procedures.METRICS_LEFT_OUT_LINK,
    FindingKind.METRICS_CLOSED: procedures.METRICS_CLOSED_LINK,
    FindingKind.RECORDS_WAIT: procedures.RECORDS_WAIT_LINK,
    FindingKind.STALLED_MEMBER: procedures.STALLED_MEMBER_LINK,
    FindingKind.LETTERS_EXPIRE: procedures.LETTERS_EXPIRE_LINK,
    FindingKind.TRANSACTION_HANGS: procedures.HANGING_TRANSACTION_LINK,
}


def manual_section_for(kind: str) -> str | None:
    """Return the manual's section for a kind of finding, or None for a kind of a later release."""
    return _PROCEDURES.get(kind) or procedures.link_for_problem_kind(kind)


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem and its remedy. Build it with `with_steps`."""

    problem: str
    remedy: str
    check: str | None = field(default=None, compare=False)
    """The name of the unmet item of the checklist (checklist.py)."""
    procedure: str | None = field(default=None, compare=False)
    """The section of the manual to follow (procedures.py)."""
    kind: str = field(default="", compare=False)
    """A value of `FindingKind`, or the kind of a node's problem."""
    steps: tuple[Step, ...] = field(default=(), compare=False)
    """The steps of `remedy`. Empty only if a node has reported its problem without steps."""

    @classmethod
    def with_steps(cls, kind: FindingKind, problem: str, *steps: Step) -> Finding:
        procedure = manual_section_for(kind)
        return cls(problem, remedy_text(steps), procedure=procedure, kind=kind.value, steps=steps)

    def __str__(self) -> str:
        return f"{self.problem}; {self.remedy}"


def nodes_text(noun: str, node_ids: Collection[int]) -> str:
    """Return a text such as "broker 1", or "brokers 1, 2 and 3"."""
    names = [str(node_id) for node_id in sorted(node_ids)]
    if len(names) < 2:
        return f"{noun} {''.join(names)}"
    return f"{noun}s {', '.join(names[:-1])} and {names[-1]}"


def start_node_step(noun: str, node_ids: Collection[int], addition: str = "") -> Step:
    text = f"start {nodes_text(noun, node_ids)}{addition}"
    return manual_step(Action.START_NODE, text, node_ids=node_ids)


def partitions_text(partitions: Iterable[PartitionState]) -> str:
    """Name the first few partitions. Those of users' topics come first, as they matter most."""
    names = [f"{partition.topic}-{partition.index}" for partition in partitions]
    return named("partition", sorted(names, key=lambda name: name.startswith("_")))


def sort_user_topics_first(topics: Iterable[str]) -> list[str]:
    """Sort the names of topics, those of users first."""
    return sorted(topics, key=lambda name: (name.startswith("_"), name))
