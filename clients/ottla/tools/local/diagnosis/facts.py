"""The facts that `ottla doctor` has observed about a cluster. Pure.

health.py collects the facts, and doctor.py derives the problems from them. The *observer* is the
command or the web console that collects them. A *local cluster* is one that `ottla up` runs on this
machine, so that its processes can be inspected too. The *checklist* is the list of production
requirements in checklist.py.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from ottla.core.configs.broker_configs import DRAINED
from ottla.core.health.definitions import PartitionState
from ottla.core.health.host import HostReport
from ottla.core.health.load import BrokerLoad
from ottla.core.health.problems import ProblemKind, ReportedProblem
from ottla.core.health.steps import Action
from ottla.core.health.unseen import UncheckedPart
from ottla.tools.local.findings import Finding
from ottla.tools.local.reachability import DialFailure, is_loopback

HIDDEN_TOPICS_LABEL: Final = "some topics"
"""The entry of `ClusterFacts.unread` for a user who may not see every topic."""
FENCED_BROKERS_LABEL: Final = "the fenced brokers"
NOT_REGISTERED_PROBLEMS: Final = (
    ProblemKind.UNKNOWN_QUORUM,
    ProblemKind.NO_QUORUM,
    ProblemKind.DUPLICATE_NODE_ID,
)
"""The problems that explain why a running broker is no member of the cluster."""


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """One node of a local cluster."""

    node_id: int
    address: str
    process_alive: bool
    why_ended: str = ""
    has_lost_metadata: bool = False


@dataclass(frozen=True, slots=True)
class AddressFacts:
    """One address that clients use, and the result of connecting to it."""

    address: str
    broker_id: int | None
    """The broker that advertises the address, or None if the user gave the address."""
    error: str | None = None
    failure: DialFailure = DialFailure.OTHER
    """The kind of the error."""
    brokers_seen: frozenset[int] = frozenset()
    cluster_id: str | None = None
    controller_id: int | None = None


@dataclass(frozen=True, slots=True)
class BrokerPlace:
    """Where a broker runs. Brokers that advertise the same host are on one machine."""

    host: str
    rack: str | None


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """Everything that was observed about a cluster."""

    nodes: Sequence[NodeFacts] = ()
    addresses: Sequence[AddressFacts] = ()
    partitions: Sequence[PartitionState] = ()
    data_folder: str | None = None
    free_bytes: int | None = None
    asked: Sequence[str] = ()
    """The addresses that the user gave."""
    problems: Sequence[ReportedProblem] = ()
    silent_voters: Sequence[int] = ()
    """The controllers that do not respond to the active one."""
    places: Mapping[int, BrokerPlace] = field(default_factory=dict)
    """The host and rack of each broker, by broker id."""
    has_archive: Mapping[int, bool] = field(default_factory=dict)
    """Whether a broker has an archive (backup storage), for each broker whose ottla.archive.url
    could be read.
    """
    loads: Mapping[int, BrokerLoad] = field(default_factory=dict)
    """The load of each broker that has reported it, by broker id."""
    settings: Mapping[int, Mapping[str, str]] = field(default_factory=dict)
    """The settings of each broker whose settings could be read. Unset values and secrets are empty.
    """
    hosts: Mapping[int, HostReport] = field(default_factory=dict)
    topic_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """For each topic, only the settings that the checks need."""
    voter_hosts: Sequence[str] = ()
    has_quotas: bool | None = None
    stalled_members: Sequence[Finding] = ()
    """The members of groups that do not fetch their partitions."""
    waiting_records: Sequence[Finding] = ()
    """The groups that have left a record unread for long."""
    unread: Sequence[str] = ()
    """The parts of the cluster that the production checklist needs but that could not be read, such
    as "broker 2".
    """
    targets: Mapping[tuple[str, int], tuple[int, ...]] | None = None
    """The target replicas of each moving partition, or None if the cluster has not listed them."""
    throttled_brokers: Sequence[int | None] = ()
    """The brokers with a throttled rate that was set at run time. The entry None is the
    cluster-wide default.
    """
    fenced_brokers: Mapping[int, str] = field(default_factory=dict)
    """The address of each broker that is registered and fenced."""
    unseen: Sequence[UncheckedPart] = ()
    """The parts of the cluster that the health checks need but that could not be read, each with
    the reason.
    """
    voters: Mapping[int, str] = field(default_factory=dict)
    """The directory id of each voter, by node id. An unknown directory id is empty."""
    eligible: Mapping[tuple[str, int], frozenset[int]] = field(default_factory=dict)
    """The ELR and the last-known ELR of partitions without a leader, if they are known."""
    has_goals: bool = True
    """Whether the cluster accepts `ottla broker remove`, which needs metadata.version 29."""
    run_time_defaults: frozenset[str] = frozenset()
    """The settings that were set at run time for all brokers, which overrides their files."""
    hanging_transactions: frozenset[tuple[str, int]] = frozenset()
    """The partitions with an open transaction that no coordinator will end."""
    left_out_series: Mapping[int, Sequence[str]] = field(default_factory=dict)
    """By broker id, the kinds of series of which the broker's metrics leave out an active one."""
    brokers_without_token: Sequence[int] = ()
    """The brokers whose metrics refuse everyone, because they need a token and have none."""
    brokers_without_listener: frozenset[int] = frozenset()
    """The live brokers that lack the observer's listener. The partitions that they lead seem to
    have no leader.
    """

    @property
    def active_controller_id(self) -> int | None:
        reported_ids = (address.controller_id for address in self.addresses)
        return next((node_id for node_id in reported_ids if node_id is not None), None)

    @property
    def members(self) -> frozenset[int]:
        """The brokers that any responding broker lists as members of the cluster."""
        return frozenset().union(*(address.brokers_seen for address in self.addresses))

    @property
    def stopped_nodes(self) -> frozenset[int]:
        """The nodes of a local cluster whose processes do not run."""
        return frozenset(node.node_id for node in self.nodes if not node.process_alive)

    @property
    def removed_nodes(self) -> frozenset[int]:
        """The stopped local nodes that are known to be neither registered brokers nor voters."""
        if self.active_controller_id is None or not self.voters:
            return frozenset()
        if any(part.subject == FENCED_BROKERS_LABEL for part in self.unseen):
            return frozenset()
        return self.stopped_nodes.difference(self.voters, self.members, self.fenced_brokers)

    @property
    def unreachable_brokers(self) -> frozenset[int]:
        """The brokers that are stopped or serve no client.

        A broker that refuses only this user is not among them.
        """
        failed = {
            address.broker_id
            for address in self.addresses
            if address.error is not None and address.failure is not DialFailure.REFUSED_CLIENT
        }
        failed -= {address.broker_id for address in self.addresses if address.error is None}
        return self.stopped_nodes.union(broker_id for broker_id in failed if broker_id is not None)

    @property
    def live_brokers(self) -> frozenset[int]:
        return self.members - self.unreachable_brokers - self.fenced_brokers.keys()

    def brokers_maybe_fully_caught_up(self, partitions: Iterable[PartitionState]) -> set[int]:
        """Return the brokers that may have all committed records of one of these partitions."""
        return {
            replica
            for partition in partitions
            # Use the ISR. If it is empty, use the eligible leader replicas, or else all replicas.
            for replica in partition.isr
            or self.eligible.get((partition.topic, partition.index))
            or partition.replicas
        }

    def is_drained(self, broker_id: int) -> bool:
        return self.settings.get(broker_id, {}).get(DRAINED.name) == "true"

    def has_reported_problem(self, *kinds: ProblemKind) -> bool:
        """Return whether any node reports a problem of one of these kinds.

        A check then need not guess the cause of a symptom.
        """
        return any(problem.kind == kind.value for problem in self.problems for kind in kinds)

    def problem_kinds_reported_by(self, node_id: int) -> set[str]:
        """Return the kinds of the problems that this node reports about itself."""
        return {
            problem.kind
            for problem in self.problems
            if problem.node == f"node {node_id}" and not is_hint(problem)
        }

    def has_rescued_logs(self, node_id: int) -> bool:
        """Return whether the node has logs without a leader that a restart would open again."""
        return any(
            problem.node == f"node {node_id}" and is_about_rescued_logs(problem)
            for problem in self.problems
        )

    def has_responded(self, node_id: int) -> bool:
        """Return whether the node has responded to the observer, which proves that it runs."""
        fenced_address = self.fenced_brokers.get(node_id)
        return bool(self.problem_kinds_reported_by(node_id)) or any(
            address.error is None
            and (address.broker_id == node_id or address.address == fenced_address)
            for address in self.addresses
        )


def is_about_rescued_logs(problem: ReportedProblem) -> bool:
    """Return whether a broker reports logs whose removed files it has written again.

    Their remedy ends with a restart. That of any other damaged log ends with an unclean election.
    """
    return (
        problem.kind == ProblemKind.LOG_DAMAGED.value
        and bool(problem.steps)
        and problem.steps[-1].action == Action.RESTART_NODE
    )


def is_hint(problem: ReportedProblem) -> bool:
    """Return whether a problem leaves the cluster healthy, because no record is at risk.

    A missing journal only slows writes. Set-aside bytes that can simply be deleted are what `ottla
    scrub give-up` has left, or stray folders whose records their partitions have.
    """
    if problem.kind == ProblemKind.NO_SPACE_FOR_JOURNAL.value:
        return True
    actions = [step.action for step in problem.steps]
    return problem.kind == ProblemKind.BYTES_SET_ASIDE.value and actions == [Action.DELETE_FILES]


def machine_of(host: str) -> str:
    return "localhost" if is_loopback(host) else host.lower()
