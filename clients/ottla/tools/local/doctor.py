"""Diagnoses a cluster's health from facts that were collected earlier. This module does no I/O.

The result is a list of *findings*, each of which is one problem with its remedy. `ottla doctor`,
`ottla status` and the web console all call `diagnose`. The commands collect the facts in health.py,
and the console collects them in broker/http/site/health.py. If a part of the cluster could not be
read, that also becomes a finding. The package `diagnosis` contains the individual checks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from ottla.core.health.definitions import PartitionState
from ottla.core.health.problems import ReportedProblem
from ottla.core.health.steps import Action, command_step, manual_step
from ottla.core.health.unseen import UncheckedReason
from ottla.tools.local.diagnosis.addresses import (
    check_addresses,
    check_metadata_agreement,
    missing_listener_finding,
)
from ottla.tools.local.diagnosis.anonymous import anonymous_super_user_findings
from ottla.tools.local.diagnosis.facts import (
    HIDDEN_TOPICS_LABEL,
    AddressFacts,
    BrokerPlace,
    ClusterFacts,
    NodeFacts,
    machine_of,
)
from ottla.tools.local.diagnosis.hints import (
    backup_hints,
    load_hints,
    topics_without_backup_hints,
    urgent_hints,
)
from ottla.tools.local.diagnosis.nodes import (
    fenced_broker_findings,
    reported_problem_findings,
    stopped_node_findings,
    unresponsive_voter_findings,
)
from ottla.tools.local.diagnosis.partitions import check_partitions, defer_stale_broker_start_steps
from ottla.tools.local.diagnosis.placement import shared_machine_findings, shared_rack_findings
from ottla.tools.local.findings import Finding, FindingKind, partitions_text

__all__ = [
    "FREE_BYTES_LOW",
    "HIDDEN_TOPICS_LABEL",
    "AddressFacts",
    "BrokerPlace",
    "ClusterFacts",
    "Diagnosis",
    "Finding",
    "FindingKind",
    "NodeFacts",
    "PartitionFacts",
    "ReportedProblem",
    "backup_hints",
    "diagnose",
    "load_hints",
    "machine_of",
    "urgent_hints",
]

FREE_BYTES_LOW = 1 << 30
_STEPS_BY_UNCHECKED_REASON = {
    UncheckedReason.RIGHTS: [
        manual_step(
            Action.CHANGE_CLIENTS,
            "ask as a user with Describe and DescribeConfigs on the cluster and all topics",
        )
    ],
    UncheckedReason.NO_RESPONSE: [
        manual_step(Action.WAIT, "ask again"),
        manual_step(Action.INVESTIGATE, "check the load and the logs of the nodes").only_if(
            "if that fails too"
        ),
    ],
    UncheckedReason.OLD_VERSION: [
        manual_step(
            Action.UPGRADE_NODE, "upgrade the nodes; until then, read /health/ready of each"
        )
    ],
}

PartitionFacts = PartitionState


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """Findings, the worst first. Empty if the cluster is healthy."""

    findings: list[Finding] = field(default_factory=list)
    hints: list[Finding] = field(default_factory=list)
    """Advice that does not count against the cluster's health."""

    @property
    def healthy(self) -> bool:
        return not self.findings


def diagnose(facts: ClusterFacts, pause: Callable[[], None] = lambda: None) -> Diagnosis:
    """Return all findings, causes before consequences. `pause` is called for each partition, so
    that the caller can let other work run.
    """
    findings = [
        *stopped_node_findings(facts),
        *reported_problem_findings(facts),
        *check_addresses(facts),
    ]
    if facts.brokers_without_listener:
        # The checks below would treat these brokers as lost, and advise steps that lose records.
        findings.append(missing_listener_finding(facts))
    elif any(address.error is None for address in facts.addresses):
        findings += [
            *check_metadata_agreement(facts),
            *fenced_broker_findings(facts),
            *unresponsive_voter_findings(facts),
        ]
        findings += check_partitions(facts, pause)
        # Report shared racks only if no replicas share a machine, because one reassignment fixes
        # both.
        findings += [*shared_machine_findings(facts, pause)] or [
            *shared_rack_findings(facts, pause)
        ]
    findings += [
        *anonymous_super_user_findings(facts, is_leftover=True),
        *_check_transactions(facts),
        *_check_archives(facts),
        *_check_free_space(facts),
        *_findings_for_unchecked_parts(facts),
    ]
    return Diagnosis(
        [*defer_stale_broker_start_steps(facts, findings)],
        [*urgent_hints(facts), *backup_hints(facts), *topics_without_backup_hints(facts)],
    )


def _check_transactions(facts: ClusterFacts) -> Iterator[Finding]:
    if blocked := [p for p in facts.partitions if (p.topic, p.index) in facts.hanging_transactions]:
        yield Finding.with_steps(
            FindingKind.TRANSACTION_HANGS,
            f"consumers with read_committed wait in {partitions_text(blocked)} for a transaction "
            "that no coordinator will end, for example after a power cut",
            command_step(
                "run {}, which discards the records of that transaction",
                *("txn", "abort", "--all-hanging", "--execute"),
            ),
        )


def _check_archives(facts: ClusterFacts) -> Iterator[Finding]:
    lacking = sorted(
        broker_id for broker_id, has_archive in facts.has_archive.items() if not has_archive
    )
    if lacking and any(facts.has_archive.values()):
        text = "set the same ottla.archive.url on all brokers"
        yield Finding.with_steps(
            FindingKind.ARCHIVE_INCOMPLETE,
            f"the backup is incomplete: broker {', '.join(map(str, lacking))} has no archive",
            manual_step(Action.CHANGE_SETTINGS, text, node_ids=lacking),
            manual_step(Action.RESTART_NODE, "restart those that lack it", node_ids=lacking),
        )


def _check_free_space(facts: ClusterFacts) -> Iterator[Finding]:
    if facts.free_bytes is not None and facts.free_bytes < FREE_BYTES_LOW:
        text = "free space on that disk, and leave the cluster's own files in place"
        yield Finding.with_steps(
            FindingKind.LITTLE_SPACE,
            f"only {facts.free_bytes >> 20} MiB are free on the disk of {facts.data_folder}",
            manual_step(Action.ENLARGE_DISK, text, path=facts.data_folder or ""),
        )


def _findings_for_unchecked_parts(facts: ClusterFacts) -> Iterator[Finding]:
    for reason in UncheckedReason:
        subjects = dict.fromkeys(
            unseen.subject for unseen in facts.unseen if unseen.reason is reason
        )
        if subjects:
            problem = f"{', '.join(subjects)} could not be checked, because {reason.value}"
            yield Finding.with_steps(
                FindingKind.UNSEEN, problem, *_STEPS_BY_UNCHECKED_REASON[reason]
            )
