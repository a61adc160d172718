"""Reads the state of a cluster through its client and HTTP ports, for `ottla status` and `ottla
doctor`.

`observe` returns the snapshot that `ottla status` prints. `observe_for_doctor` collects the *facts*
from which doctor.py derives its *findings*, which are problems with their remedies. A part of the
cluster that cannot be read is recorded as *unseen*, with the reason.

The parameter `local` is the cluster's folder if `ottla up` runs it on this machine, and otherwise
None. To *dial* an address means to connect to it. An *isolated* broker runs, but reports that it is
cut off from its cluster.

`ClusterFacts` lists such parts twice: `unseen` is for the health checks, and `unread` for the
production checklist. A *probe* is the `AddressFacts` of one dialled address.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from ottla.client import network
from ottla.client.admin import Admin
from ottla.client.administration.hidden import ask_whether_hidden
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.connections.cluster import parse_bootstrap
from ottla.client.connections.connection import Address
from ottla.client.errors import AuthenticationError, NoClusterError
from ottla.client.inspection.demotion import demoted_brokers
from ottla.client.inspection.group_progress import lags_of, positions_of_all
from ottla.client.inspection.hanging_transactions import hanging_transactions
from ottla.client.inspection.log_gaps import gaps_of
from ottla.client.inspection.stalled_members import REMEDY, stalled_members
from ottla.client.inspection.stopping import voter_states
from ottla.client.inspection.survey import (
    MIN_ISR,
    eligible_replicas,
    hosts_other_topics,
    partition_states,
    topic_settings,
    why_unseen,
    with_known_moves,
    with_moves,
)
from ottla.client.inspection.waiting_records import waiting_records
from ottla.client.model import BrokerDescription, ClusterDescription, OffsetSpec, TopicDescription
from ottla.client.quotas import QuotaEntity
from ottla.client.security import Security
from ottla.client.transactions import STATE_TOPIC, has_hidden_owner
from ottla.core.configs.topic_configs import BACKUP_ENABLE
from ottla.core.errors import OttlaError
from ottla.core.health.definitions import is_voter_absent, lagging_replicas
from ottla.core.health.gaps import Gaps, count_offsets
from ottla.core.health.host import HOST_SETTING, HostReport
from ottla.core.health.left_out_series import LACKS_TOKEN_SETTING, LEFT_OUT_SETTING
from ottla.core.health.load import LOAD_SETTING, BrokerLoad
from ottla.core.health.steps import Action, manual_step, printable
from ottla.core.health.unseen import UncheckedPart, UncheckedReason
from ottla.core.identifiers import uuid_text
from ottla.core.reassignment.throttles import LISTS, RATES
from ottla.core.system.disk_space import is_known_space
from ottla.protocol.extensions.hidden import Listing
from ottla.tools.local.archive import URL_SETTING
from ottla.tools.local.checklist import UNCLEAN
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.diagnosis.facts import FENCED_BROKERS_LABEL
from ottla.tools.local.diagnosis.hints import LETTER_SETTINGS
from ottla.tools.local.doctor import (
    HIDDEN_TOPICS_LABEL,
    AddressFacts,
    BrokerPlace,
    ClusterFacts,
    Finding,
    NodeFacts,
    ReportedProblem,
    machine_of,
)
from ottla.tools.local.findings import FindingKind
from ottla.tools.local.isolation import (
    Isolation,
    isolated_among,
    isolated_among_fenced,
    read_isolation_report,
)
from ottla.tools.local.lost_voters import lost_voters
from ottla.tools.local.plan import EVERYWHERE
from ottla.tools.local.probes import brokers_seen, cluster_at
from ottla.tools.local.reachability import DialFailure
from ottla.tools.local.readiness import problems_at, read_node_problems, why_not_ready

DIAL_SECONDS_MAX = 3.0
QUORUM_SECONDS_MAX = 2.0
QUORUM_ATTEMPTS_MAX = 2
_CLUSTER_WIDE_SOURCE = "cluster (dynamic)"
GROUPS_MAX = 1_000
"""`ottla doctor` checks at most this many groups, the stable ones first."""


def active_controller(address: str, security: Security | None = None) -> int | None:
    """Return the node that leads the controller quorum, or None if the quorum has no leader.

    The controller id in DescribeCluster and Metadata responses is only the broker to which clients
    send their admin requests. It need not be a controller at all.
    """
    return _read_quorum(address, security).leader_id


@dataclass(frozen=True, slots=True)
class _QuorumReport:
    """What one broker reports about the controllers."""

    leader_id: int | None = None
    silent_voters: Sequence[int] = ()
    hosts: Sequence[str] = ()
    unseen: UncheckedReason | None = None
    """Why the quorum could not be described, or None if it could.

    If this is set, `leader_id` is only the controller id from DescribeCluster.
    """
    voters: Mapping[int, str] = field(default_factory=dict)


def _read_quorum(address: str, security: Security | None) -> _QuorumReport:
    try:
        with Admin(address, timeout_seconds=QUORUM_SECONDS_MAX, security=security) as admin:
            try:
                quorum = admin.describe_quorum()
            except OttlaError as error:
                if (reason := why_unseen(error)) is UncheckedReason.NO_RESPONSE:
                    raise
                return _QuorumReport(admin.describe_cluster().controller_id, unseen=reason)
    except OttlaError:
        return _QuorumReport()
    listeners = ([*quorum.listeners.get(voter.node_id, {}).values()] for voter in quorum.voters)
    return _QuorumReport(
        quorum.leader_id if quorum.leader_id >= 0 else None,
        [voter.node_id for voter in voter_states(quorum) if is_voter_absent(voter.silent_ms)],
        [addresses[0].rpartition(":")[0].strip("[]") for addresses in listeners if addresses],
        voters={
            voter.node_id: uuid_text(voter.directory_id) if voter.directory_id else ""
            for voter in quorum.voters
        },
    )


def _describe_with_fenced(admin: Admin) -> ClusterDescription:
    try:
        return admin.describe_cluster(include_fenced=True)
    except ValueError:  # the request of Apache Kafka before 4.0 has no such field
        return admin.describe_cluster()


@dataclass(frozen=True, slots=True)
class BrokerRow:
    """One broker of the status. `leads`, `replicas` and `out_of_sync` are numbers of partitions."""

    broker_id: int
    address: str
    state: str
    """`up`, `stopped`, `fenced` (not an active member, though its process may run), or
    `unreachable` (a member that does not respond while no controller is active).
    """
    controller: bool
    leads: int
    replicas: int
    out_of_sync: int
    http: str | None = None
    """The ``host:port`` of the broker's health and metrics, or None if it has no known one."""
    demoted: bool = False


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """A snapshot of a cluster, for `ottla status`.

    `records` has the number of offsets by topic, which includes transaction markers and compacted
    records, but no gaps.
    """

    cluster_id: str
    bootstrap: str
    controller_id: int | None
    brokers: tuple[BrokerRow, ...]
    topics: tuple[TopicDescription, ...]
    records: Mapping[str, int]
    taken_at: float
    end_offsets: Mapping[tuple[str, int], int] = field(default_factory=dict)
    """The end offset of each partition that has a leader, by topic and partition."""
    gaps: Mapping[tuple[str, int], Gaps] = field(default_factory=dict)

    def rates(self, earlier: ClusterStatus | None) -> dict[str, float]:
        """Return the records per second of each topic since `earlier`.

        The rate is computed from the end offsets. `records` is not suitable, because it also
        changes when retention deletes records or a partition loses its leader.
        """
        if earlier is None or self.taken_at <= earlier.taken_at:
            return {}
        seconds = self.taken_at - earlier.taken_at
        appended = {topic: 0 for topic in self.records if topic in earlier.records}
        for (topic, index), end_offset in self.end_offsets.items():
            if (topic, index) in earlier.end_offsets:
                earlier_end, gaps = (
                    earlier.end_offsets[topic, index],
                    self.gaps.get((topic, index), ()),
                )
                appended[topic] += count_offsets(earlier_end, end_offset, gaps)
        return {topic: count / seconds for topic, count in appended.items()}


def observe(
    admin: Admin,
    bootstrap: str,
    local: LocalCluster | None,
    *,
    internal: bool = False,
    security: Security | None = None,
) -> ClusterStatus:
    """Request everything that the status shows. Raises OttlaError if no broker responds."""
    cluster = _describe_with_fenced(admin)
    controller_id = active_controller(bootstrap, security)
    all_topics = with_known_moves(admin, admin.list_topics(internal=True))
    topics = [topic for topic in all_topics if internal or not topic.internal]
    addresses = {
        broker.broker_id: str(Address(broker.host, broker.port)) for broker in cluster.brokers
    }
    if local is not None:
        for node in local.plan.nodes:
            addresses.setdefault(node.node_id, local.plan.address(node.node_id))
    members = {broker.broker_id for broker in cluster.brokers if not broker.fenced}
    # Without a controller, nobody fences a dead broker. Each request to it would take its time-out.
    silent: set[int] = set()
    if controller_id is None:
        silent = _silent_brokers({b: addresses[b] for b in members}, security)
    partitions = [partition for topic in all_topics for partition in topic.partitions]
    if local is None:
        http_addresses = {b: http_address_of(admin, b, addresses[b]) for b in members - silent}
    else:
        http_addresses = {
            node.node_id: local.plan.http_address(node.node_id) for node in local.plan.nodes
        }
    demoted = demoted_brokers(admin, members - silent)
    rows = []
    for broker_id in sorted(addresses):
        hosted = [p for p in partitions if broker_id in p.replicas]
        state = _broker_state(
            local, broker_id, addresses[broker_id], security, member=broker_id in members
        )
        rows.append(
            BrokerRow(
                broker_id=broker_id,
                address=addresses[broker_id],
                state="unreachable" if state == "up" and broker_id in silent else state,
                controller=broker_id == controller_id,
                leads=sum(p.leader_id == broker_id for p in partitions),
                replicas=len(hosted),
                out_of_sync=sum(broker_id in lagging_replicas(p) for p in hosted),
                http=http_addresses.get(broker_id),
                demoted=broker_id in demoted,
            )
        )
    start_offsets = _list_partition_offsets(admin, topics, OffsetSpec.EARLIEST, silent)
    end_offsets = _list_partition_offsets(admin, topics, OffsetSpec.LATEST, silent)
    gaps = gaps_of(admin.cluster, end_offsets)
    records = {topic.name: 0 for topic in topics}
    for (name, index), end_offset in end_offsets.items():
        records[name] += count_offsets(start_offsets[name, index], end_offset, gaps[name, index])
    return ClusterStatus(
        cluster_id=cluster.cluster_id,
        bootstrap=bootstrap,
        controller_id=controller_id,
        brokers=tuple(rows),
        topics=tuple(topics),
        records=records,
        taken_at=time.monotonic(),
        end_offsets=end_offsets,
        gaps=gaps,
    )


def _silent_brokers(addresses: Mapping[int, str], security: Security | None) -> set[int]:
    """Ask all brokers at once, and return those that do not respond."""
    ask = partial(cluster_at, timeout_seconds=DIAL_SECONDS_MAX, security=security)
    with ThreadPoolExecutor() as pool:
        cluster_ids = dict(zip(addresses, pool.map(ask, addresses.values()), strict=True))
    return {broker_id for broker_id, cluster_id in cluster_ids.items() if cluster_id is None}


def _broker_state(
    local: LocalCluster | None,
    broker_id: int,
    address: str,
    security: Security | None,
    *,
    member: bool,
) -> str:
    """Return the value of `BrokerRow.state`.

    If the process of a member is not found on this machine, it may run in a container or may have
    died a moment ago. Connecting to it shows which.
    """
    if local is None or not any(node.node_id == broker_id for node in local.plan.nodes):
        return "up" if member else "fenced"
    if local.process(broker_id) is None:
        return "up" if member and brokers_seen(address, security=security) else "stopped"
    return "up" if member else "fenced"


def http_address_of(admin: Admin, broker_id: int, address: str) -> str | None:
    """Return a broker's HTTP address from its settings. Clients reach the broker at `address`."""
    try:
        entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)))
    except OttlaError:
        return None
    values = {entry.name: entry.value or "" for entry in entries}
    if not (listener := values.get("http.listener")):
        return None
    if published := _published_address(values.get("http.advertised.url", ""), address):
        return published
    host, _, port = listener.rpartition(":")
    # The port is open on all addresses of the broker's machine, including the one that clients use.
    return f"{address.rpartition(':')[0]}:{port}" if host in EVERYWHERE else listener


def _published_address(url: str, broker_address: str) -> str | None:
    """Return the ``host:port`` of a broker's advertised HTTP URL, if the URL has the broker's own
    host.

    The port may be a published port of a container. Returns None for a URL on another host, which
    could be a proxy for all brokers.
    """
    match = re.fullmatch(r"http://(([^/]+):[0-9]+)/?", url.strip())
    if match is None:
        return None
    hosts = (match[2], broker_address.rpartition(":")[0])
    return match[1] if len({machine_of(host.strip("[]")) for host in hosts}) == 1 else None


def _list_partition_offsets(
    admin: Admin, topics: Sequence[TopicDescription], spec: OffsetSpec, silent: Collection[int]
) -> dict[tuple[str, int], int]:
    """Return the offset of each partition that has a leader which is not `silent`."""
    with_leader = [
        (topic.name, partition.index)
        for topic in topics
        for partition in topic.partitions
        if partition.leader_id is not None and partition.leader_id not in silent
    ]
    if not with_leader:
        return {}
    results = admin.list_offsets(dict.fromkeys(with_leader, spec))
    return {key: results[key].offset or 0 for key in with_leader}


def observe_for_doctor(
    bootstrap: str,
    local: LocalCluster | None,
    security: Security | None = None,
    http_addresses: Sequence[str] = (),
    *,
    with_groups: bool = True,
) -> ClusterFacts:
    """Connect to every address that is known or advertised, and record the results.

    `http_addresses` are the HTTP ports of further nodes. `with_groups` adds the stalled members of
    groups, which are only hints, and the hanging transactions.
    """
    facts = _probe_all_addresses(bootstrap, local, security)
    responding = [probe.address for probe in facts.addresses if probe.error is None]
    if not responding:
        return _with_problems(facts, local, http_addresses, security)
    # A broker that is cut off from the quorum has outdated metadata. Prefer a broker that reports a
    # quorum leader.
    source, quorum = responding[0], _QuorumReport()
    for address in responding[:QUORUM_ATTEMPTS_MAX]:
        if (reported := _read_quorum(address, security)).leader_id is not None:
            source, quorum = address, reported
            break
    facts = replace(
        facts,
        addresses=[replace(probe, controller_id=quorum.leader_id) for probe in facts.addresses],
        silent_voters=quorum.silent_voters,
        voters=quorum.voters,
        voter_hosts=quorum.hosts,
        unread=() if quorum.hosts else ("the controllers",),
        unseen=[UncheckedPart("the controllers", quorum.unseen)] if quorum.unseen else [],
    )
    with Admin(source, timeout_seconds=DIAL_SECONDS_MAX, security=security) as admin:
        facts = _with_topics(_with_fenced_brokers(facts, admin, security), admin)
        members = (probe for probe in facts.addresses if probe.broker_id in facts.places)
        if with_groups and all(probe.error is None for probe in members):
            facts = replace(
                _with_groups(facts, admin),
                hanging_transactions=_partitions_with_hanging_transactions(admin, facts),
            )
    facts = _with_problems(facts, local, http_addresses, security)
    leader_id = None if quorum.unseen else quorum.leader_id
    # If the active controller is not one of the listed brokers, it has not been asked for its
    # problems yet. Ask for them through a broker.
    if leader_id is not None and leader_id not in facts.places:
        facts = _with_reported_problems(
            facts, leader_id, read_node_problems(source, leader_id, security)
        )
    return _with_late_isolations(_with_broker_reports(facts, security), security)


def _probe_all_addresses(
    bootstrap: str, local: LocalCluster | None, security: Security | None
) -> ClusterFacts:
    """Dial the bootstrap addresses, the local nodes, and every address that a broker advertises."""
    nodes: list[NodeFacts] = []
    bootstrap_addresses = [str(address) for address in parse_bootstrap(bootstrap)]
    node_id_by_address: dict[str, int | None] = dict.fromkeys(bootstrap_addresses)
    if local is not None:
        lost_ids = lost_voters(local)
        for node in local.plan.nodes:
            address = local.plan.address(node.node_id)
            node_id_by_address[address] = node.node_id
            alive = local.process(node.node_id) is not None
            why_ended = "" if alive else local.why_ended(node.node_id)
            nodes.append(
                NodeFacts(node.node_id, address, alive, why_ended, node.node_id in lost_ids)
            )
    advertised: dict[str, int] = {}
    dialled: dict[str, AddressFacts] = {}
    places: dict[int, BrokerPlace] = {}
    isolated: list[Isolation] = []
    undialled = list(node_id_by_address)
    while undialled:
        address = undialled.pop(0)
        dialled[address], brokers = _probe_broker_address(address, security, isolated.append)
        for broker in brokers:
            broker_address = str(Address(broker.host, broker.port))
            advertised[broker_address] = broker.broker_id
            places[broker.broker_id] = BrokerPlace(broker.host, broker.rack)
            if broker_address not in dialled and broker_address not in undialled:
                undialled.append(broker_address)
    by_id = {**node_id_by_address, **advertised}
    folder = None if local is None else local.directory
    return ClusterFacts(
        nodes=nodes,
        addresses=[
            replace(probe, broker_id=by_id.get(probe.address)) for probe in dialled.values()
        ],
        data_folder=None if folder is None else str(folder),
        free_bytes=None if folder is None else _free_bytes(folder),
        asked=bootstrap_addresses,
        problems=[isolation.problem for isolation in isolated],
        places=places,
    )


def _responding_brokers(facts: ClusterFacts) -> dict[int, str]:
    return {
        probe.broker_id: probe.address
        for probe in facts.addresses
        if probe.error is None and probe.broker_id is not None
    }


@contextlib.contextmanager
def _record_failure_as_unchecked(subject: str, unseen: list[UncheckedPart]) -> Iterator[None]:
    """If a request in the block fails, leave the block without an error, and append `subject` and
    the reason to `unseen`.
    """
    try:
        yield
    except OttlaError as error:
        unseen.append(UncheckedPart(subject, why_unseen(error)))


def _with_fenced_brokers(
    facts: ClusterFacts, admin: Admin, security: Security | None
) -> ClusterFacts:
    """Add the fenced brokers, which ordinary metadata omits.

    Also add the problems of those that still run and report that they are isolated.
    """
    unseen, fenced = [*facts.unseen], {}
    with _record_failure_as_unchecked(FENCED_BROKERS_LABEL, unseen):
        brokers = _describe_with_fenced(admin).brokers
        fenced = {
            broker.broker_id: str(Address(broker.host, broker.port))
            for broker in brokers
            if broker.fenced
        }
    unasked = {*fenced.values()} - {probe.address for probe in facts.addresses}
    isolated = isolated_among_fenced(sorted(unasked), security)
    problems = [*facts.problems, *(isolation.problem for isolation in isolated)]
    if fenced:  # only the advice on a fenced broker depends on it
        with contextlib.suppress(OttlaError):
            facts = replace(facts, has_goals=admin.has_goals())
    return replace(facts, fenced_brokers=fenced, problems=problems, unseen=unseen)


def _with_groups(facts: ClusterFacts, admin: Admin) -> ClusterFacts:
    """Add hints for members that do not fetch their partitions, and for records that wait long."""
    with contextlib.suppress(OttlaError):
        listed = sorted(admin.list_groups(), key=lambda group: group.state != "Stable")
        positions = positions_of_all(admin, listed[:GROUPS_MAX])
        lags = lags_of(admin, positions, may_read=lambda topic: False)
        groups = [replace(group, rows=rows) for group, rows in zip(positions, lags, strict=True)]
        step = manual_step(Action.CHANGE_CLIENTS, REMEDY)
        stalled = [
            Finding.with_steps(FindingKind.STALLED_MEMBER, str(member), step)
            for member in stalled_members(admin.cluster, ((g.group, g.rows) for g in groups))
        ]
        facts = replace(facts, stalled_members=stalled)
        text = "start or repair its consumers, or delete the group if it is not used"
        step = manual_step(Action.CHANGE_CLIENTS, text)
        waiting = [
            Finding.with_steps(FindingKind.RECORDS_WAIT, printable(str(record)), step)
            for record in waiting_records(admin, groups, int(time.time() * 1_000))
        ]
        facts = replace(facts, waiting_records=waiting)
    return facts


def _partitions_with_hanging_transactions(
    admin: Admin, facts: ClusterFacts
) -> frozenset[tuple[str, int]]:
    """Return the partitions in which a transaction provably hangs.

    Nothing is provable while a coordinator is down, or without the right to read the partitions.
    """
    if all(partition.topic != STATE_TOPIC for partition in facts.partitions):
        return frozenset()
    led = [(p.topic, p.index) for p in facts.partitions if p.leader_id is not None]
    try:
        hanging = hanging_transactions(admin, led)
        producer_ids = {producer.producer_id for producer in hanging}
        hidden = {*filter(partial(has_hidden_owner, admin.cluster), producer_ids)}
    except OttlaError:
        return frozenset()
    return frozenset((p.topic, p.partition) for p in hanging if p.producer_id not in hidden)


def _with_topics(facts: ClusterFacts, admin: Admin) -> ClusterFacts:
    """Add the partitions, their reassignments and settings, and whether any quota exists."""
    unseen = [*facts.unseen]
    topics, moves, targets, settings, has_quotas = [], [], None, {}, None
    with contextlib.suppress(OttlaError):
        moves = admin.list_reassignments()  # a move can end between two requests
    with _record_failure_as_unchecked("the partitions", unseen):
        topics = admin.list_topics(internal=True)
        if _has_hidden_topics(admin, {topic.name for topic in topics}, _responding_brokers(facts)):
            unseen.append(UncheckedPart(HIDDEN_TOPICS_LABEL, UncheckedReason.RIGHTS))
    with _record_failure_as_unchecked("the reassignments", unseen):
        current = admin.list_reassignments()
        moves += current
        targets = {(move.topic, move.index): move.target for move in current}
    with _record_failure_as_unchecked("the settings of topics", unseen):
        settings = topic_settings(
            admin,
            [topic.name for topic in topics],
            [MIN_ISR, UNCLEAN, BACKUP_ENABLE, *LISTS, *LETTER_SETTINGS],
        )
        missing = {topic.name for topic in topics} - settings.keys()
        if missing and missing & {topic.name for topic in admin.list_topics(internal=True)}:
            # The missing topics still exist, so the user lacks a right.
            unseen.append(UncheckedPart(HIDDEN_TOPICS_LABEL, UncheckedReason.RIGHTS))
    with contextlib.suppress(OttlaError):
        has_quotas = bool(admin.describe_quotas(QuotaEntity({})))
    with contextlib.suppress(OttlaError):  # Apache Kafka before 3.8 lacks the request.
        facts = replace(facts, eligible=eligible_replicas(admin, topics))
    is_complete = len(unseen) == len(facts.unseen)
    partitions = (partition for topic in topics for partition in topic.partitions)
    in_sync = frozenset(r for p in partitions if p.leader_lacks_listener for r in p.isr)
    return replace(
        facts,
        brokers_without_listener=in_sync.difference(facts.members, facts.fenced_brokers),
        partitions=[*partition_states(with_moves(topics, moves), settings)],
        topic_settings=settings,
        targets=targets,
        has_quotas=has_quotas,
        unread=facts.unread if is_complete else [*facts.unread, HIDDEN_TOPICS_LABEL],
        unseen=unseen,
    )


def _has_hidden_topics(admin: Admin, known: Collection[str], broker_ids: Iterable[int]) -> bool:
    """Return whether the cluster has topics that this user may not see.

    Ottla before 0.5.0 and Apache Kafka cannot report that, so this then checks whether a broker
    stores logs of topics that are not in `known`.
    """
    cluster = admin.cluster
    is_hidden = cluster.retry(
        "checking rights", lambda: ask_whether_hidden(cluster.control(), Listing.TOPICS)
    )
    if is_hidden is not None:
        return is_hidden
    try:
        return any(hosts_other_topics(admin, broker_id, known) for broker_id in broker_ids)
    except OttlaError as error:
        if why_unseen(error) is not UncheckedReason.RIGHTS:
            raise
        return True


def _with_broker_reports(facts: ClusterFacts, security: Security | None) -> ClusterFacts:
    """Add the settings, the load and the host report of each responding broker."""
    settings, loads, hosts, unread, unseen = {}, {}, {}, [*facts.unread], [*facts.unseen]
    throttled: list[int | None] = []
    run_time_defaults: set[str] = set()
    left_out_series: dict[int, list[str]] = {}
    without_token = []
    for broker_id, address in _responding_brokers(facts).items():
        if broker_id in facts.fenced_brokers:
            continue  # A fenced broker is a finding already, and a client sends no request to it.
        with (
            _record_failure_as_unchecked(f"the settings of broker {broker_id}", unseen),
            Admin(address, timeout_seconds=DIAL_SECONDS_MAX, security=security) as admin,
        ):
            entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)))
            settings[broker_id] = {entry.name: entry.value or "" for entry in entries}
            run_time_defaults |= {
                entry.name for entry in entries if entry.source == _CLUSTER_WIDE_SOURCE
            }
            throttled += _throttled_broker_ids(admin, broker_id)
            if load := BrokerLoad.decode(_read_report_setting(admin, broker_id, LOAD_SETTING)):
                loads[broker_id] = load
            if kinds := _read_report_setting(admin, broker_id, LEFT_OUT_SETTING):
                left_out_series[broker_id] = kinds.split(",")
            if _read_report_setting(admin, broker_id, LACKS_TOKEN_SETTING):
                without_token.append(broker_id)
            if host := HostReport.decode(_read_report_setting(admin, broker_id, HOST_SETTING)):
                hosts[broker_id] = host
        if broker_id not in hosts:
            unread.append(f"broker {broker_id}")
    return replace(
        facts,
        has_archive={i: bool(s[URL_SETTING]) for i, s in settings.items() if URL_SETTING in s},
        loads=loads,
        left_out_series=left_out_series,
        brokers_without_token=without_token,
        settings=settings,
        hosts=hosts,
        run_time_defaults=frozenset(run_time_defaults),
        throttled_brokers=[*dict.fromkeys(throttled)],
        unread=unread,
        unseen=unseen,
    )


def _with_late_isolations(facts: ClusterFacts, security: Security | None) -> ClusterFacts:
    """Add the problems of brokers that responded at first, but were cut off during the check.

    A broker needs some seconds to notice that other nodes are silent. It then refuses the remaining
    requests, and only its isolation status explains why.
    """
    if all(part.reason is not UncheckedReason.NO_RESPONSE for part in facts.unseen):
        return facts
    known = {(problem.node, problem.kind) for problem in facts.problems}
    isolated = isolated_among(_responding_brokers(facts).values(), security)
    reported = (isolation.problem for isolation in isolated)
    added = [problem for problem in reported if (problem.node, problem.kind) not in known]
    return replace(facts, problems=[*facts.problems, *added])


def _throttled_broker_ids(admin: Admin, broker_id: int) -> list[int | None]:
    """Return where this broker's throttled rates were set at run time: its id, or None for the
    cluster-wide default.
    """
    owners = {"broker (dynamic)": broker_id, _CLUSTER_WIDE_SOURCE: None}
    entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)), RATES)
    return [owners[entry.source] for entry in entries if entry.source in owners]


def _read_report_setting(admin: Admin, broker_id: int, name: str) -> str:
    """Return a report that a broker offers as the value of the setting `name`, or ""."""
    entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)), [name])
    return next((entry.value or "" for entry in entries if entry.name == name), "")


def _with_problems(
    facts: ClusterFacts,
    local: LocalCluster | None,
    http_addresses: Sequence[str],
    security: Security | None,
) -> ClusterFacts:
    """Add the problems that the nodes report about themselves.

    A node that is not registered serves no clients, so only its HTTP port can report why.
    """
    responding = _responding_brokers(facts)
    addresses = {node.node_id: node.address for node in facts.nodes if node.process_alive}
    http_by_node = {i: local.plan.http_address(i) for i in addresses} if local is not None else {}
    addresses |= responding

    def report_of(node_id: int) -> list[ReportedProblem] | UncheckedReason:
        if (http := http_by_node.get(node_id)) is None:
            return read_node_problems(addresses[node_id], node_id, security)
        problems = problems_at(http, f"node {node_id}")
        return UncheckedReason.NO_RESPONSE if problems is None else problems

    with ThreadPoolExecutor() as pool:  # each paused node takes its whole time limit
        reports = dict(zip(addresses, pool.map(report_of, addresses), strict=True))
    for node_id, report in reports.items():
        # A node that does not respond to clients is a finding already.
        if node_id in responding or not isinstance(report, UncheckedReason):
            facts = _with_reported_problems(facts, node_id, report)
    return replace(facts, problems=[*facts.problems, *_problems_from_http_ports(http_addresses)])


def _with_reported_problems(
    facts: ClusterFacts, node_id: int, report: Sequence[ReportedProblem] | UncheckedReason
) -> ClusterFacts:
    """Add a node's problems. A `UncheckedReason` in their place is why they could not be read."""
    if isinstance(report, UncheckedReason):
        unseen = UncheckedPart(f"the problems of node {node_id}", report)
        return replace(facts, unseen=[*facts.unseen, unseen])
    return replace(facts, problems=[*facts.problems, *report])


def _problems_from_http_ports(http_addresses: Sequence[str]) -> Iterator[ReportedProblem]:
    for address in http_addresses:
        problems = problems_at(address, address)
        if problems is None:
            cause = "no node responds to /health/ready"
            correct = manual_step(Action.CHANGE_CLIENTS, "name the address of its http.listener")
            problems = [
                ReportedProblem(
                    address, FindingKind.ADDRESS_UNREACHABLE.value, cause, ""
                ).with_steps(
                    manual_step(Action.START_NODE, "start the node"), correct.only_if("if it runs")
                )
            ]
        elif not problems and (reasons := why_not_ready(address)):
            cause = printable(f"it is not ready ({'; '.join(reasons)})")
            wait = manual_step(Action.WAIT, "ask again in 15 s for the cause")
            problems = [
                ReportedProblem(address, FindingKind.NODE_NOT_READY.value, cause, "").with_steps(
                    wait
                )
            ]
        yield from problems


def _probe_broker_address(
    address: str, security: Security | None, on_isolated: Callable[[Isolation], None]
) -> tuple[AddressFacts, Sequence[BrokerDescription]]:
    """Ask the broker at one address for its cluster and the brokers."""
    try:
        with Admin(address, timeout_seconds=DIAL_SECONDS_MAX, security=security) as admin:
            cluster = admin.describe_cluster()
    except AuthenticationError as error:
        failure = DialFailure.REFUSED_CLIENT
        return AddressFacts(address, None, error=str(error), failure=failure), ()
    except OttlaError as error:
        if not isinstance(error, NoClusterError) and (
            isolation := read_isolation_report(address, security)
        ):
            on_isolated(isolation)
            failure = DialFailure.ISOLATED
            return AddressFacts(address, None, failure.value, failure), isolation.others
        reason = _extract_reason(str(error))
        return AddressFacts(address, None, error=reason, failure=failure_of(reason)), ()
    facts = AddressFacts(
        address,
        None,
        brokers_seen=frozenset(b.broker_id for b in cluster.brokers if not b.fenced),
        cluster_id=cluster.cluster_id,
    )
    return facts, cluster.brokers


def _extract_reason(text: str) -> str:
    """Return the part in parentheses of "no cluster answers at X (connection refused): …"."""
    opened, closed = text.find("("), text.find(")")
    return text[opened + 1 : closed] if 0 <= opened < closed else text


def failure_of(reason: str) -> DialFailure:
    """Classify a failed connection by the text of the client's error."""
    match reason:
        case "the name does not resolve":
            return DialFailure.UNRESOLVED
        case "connection refused":
            return DialFailure.REFUSED
        case network.CLOSED | "connection reset by peer":
            return DialFailure.CLOSED
        case "no route to host" | "network is unreachable":
            return DialFailure.SILENT
    return DialFailure.SILENT if reason.startswith("no answer within") else DialFailure.OTHER


def _free_bytes(folder: Path) -> int | None:
    try:
        usage = shutil.disk_usage(folder)
    except OSError:
        return None
    return usage.free if is_known_space(total_bytes=usage.total, free_bytes=usage.free) else None
