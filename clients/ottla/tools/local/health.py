"""The health of a cluster, as clients see it: the observations of `ottla status` and `ottla
doctor`."""

from __future__ import annotations

import contextlib
import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path

from ottla.client import network
from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.connections.cluster import parse_bootstrap
from ottla.client.connections.connection import Address
from ottla.client.errors import AuthenticationError, NoClusterError, UnsupportedApiError
from ottla.client.inspection.demotion import demoted_brokers
from ottla.client.inspection.group_progress import lags_of, positions_of_all
from ottla.client.inspection.stalled_members import REMEDY, stalled_members
from ottla.client.inspection.survey import MIN_ISR, hosts_other_topics, topic_settings
from ottla.client.model import BrokerDescription, OffsetSpec, TopicDescription
from ottla.client.quotas import QuotaEntity
from ottla.client.security import Security
from ottla.core.errors import OttlaError, ProtocolError
from ottla.core.health.host import HOST_SETTING, HostReport
from ottla.core.health.load import LOAD_SETTING, BrokerLoad
from ottla.core.reassignment.throttles import LISTS, RATES
from ottla.tools.local import procedures
from ottla.tools.local.archive import URL_SETTING
from ottla.tools.local.checklist import UNCLEAN
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.doctor import (
    SOME_TOPICS,
    AddressFacts,
    BrokerPlace,
    ClusterFacts,
    Finding,
    NodeFacts,
    PartitionFacts,
    ReportedProblem,
)
from ottla.tools.local.isolation import Isolation, isolated_among_fenced, isolation_at
from ottla.tools.local.plan import EVERYWHERE
from ottla.tools.local.probes import brokers_seen as brokers_seen
from ottla.tools.local.probes import cluster_at as cluster_at
from ottla.tools.local.reachability import DialFailure
from ottla.tools.local.readiness import problems_at, problems_of_broker, why_not_ready

DIAL_SECONDS_MAX = 3.0
QUORUM_SECONDS_MAX = 2.0
QUORUM_ATTEMPTS_MAX = 2
VOTER_SILENT_MS = 5_000
GROUPS_MAX = 1_000
"""The doctor looks for stalled members in this many stable groups."""


def active_controller(address: str, security: Security | None = None) -> int | None:
    """The node that leads the controller quorum; None when the quorum has no leader.

    The controller that DescribeCluster and Metadata name is the broker to which clients send their
    requests. It need not be a controller at all.
    """
    try:
        with Admin(address, timeout_seconds=QUORUM_SECONDS_MAX, security=security) as admin:
            try:
                leader_id: int | None = admin.describe_quorum().leader_id
            except (ProtocolError, UnsupportedApiError):
                # This client is not authorized, or the cluster uses ZooKeeper. Use the controller
                # that DescribeCluster names.
                leader_id = admin.describe_cluster().controller_id
    except OttlaError:
        return None
    return leader_id if leader_id is not None and leader_id >= 0 else None


@dataclass(frozen=True, slots=True)
class BrokerRow:
    """One broker of the status. `leads`, `replicas` and `out_of_sync` are numbers of partitions."""

    broker_id: int
    address: str
    state: str
    """`up`, `stopped`, or `fenced` (runs, but is not an active member of the cluster)."""
    controller: bool
    leads: int
    replicas: int
    out_of_sync: int
    http: str | None = None
    """``host:port`` of its health and metrics. None: it has none, or the address is unknown."""
    demoted: bool = False


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """A cluster at one moment. `records` has the number of offsets by topic, which includes
    transaction markers and compacted records."""

    cluster_id: str
    bootstrap: str
    controller_id: int | None
    brokers: tuple[BrokerRow, ...]
    topics: tuple[TopicDescription, ...]
    records: Mapping[str, int]
    taken_at: float
    end_offsets: Mapping[tuple[str, int], int] = field(default_factory=dict)
    """By topic and partition, for the partitions that have a leader."""

    def rates(self, earlier: ClusterStatus | None) -> dict[str, float]:
        """Records per second by topic since `earlier`.

        Only end offsets count, because retention and lost leaders change `records` too.
        """
        if earlier is None or self.taken_at <= earlier.taken_at:
            return {}
        seconds = self.taken_at - earlier.taken_at
        appended = {topic: 0 for topic in self.records if topic in earlier.records}
        for (topic, index), end_offset in self.end_offsets.items():
            if (topic, index) in earlier.end_offsets:
                appended[topic] += max(0, end_offset - earlier.end_offsets[topic, index])
        return {topic: count / seconds for topic, count in appended.items()}


def observe(
    admin: Admin,
    bootstrap: str,
    local: LocalCluster | None,
    *,
    internal: bool = False,
    security: Security | None = None,
) -> ClusterStatus:
    """Request everything that the status shows. OttlaError: the cluster does not respond."""
    cluster = admin.describe_cluster()
    controller_id = active_controller(bootstrap, security)
    everything = admin.list_topics(internal=True)
    topics = [topic for topic in everything if internal or not topic.internal]
    addresses = {one.broker_id: str(Address(one.host, one.port)) for one in cluster.brokers}
    if local is not None:
        for node in local.plan.nodes:
            addresses.setdefault(node.node_id, local.plan.address(node.node_id))
    members = {broker.broker_id for broker in cluster.brokers if not broker.fenced}
    partitions = [partition for topic in everything for partition in topic.partitions]
    if local is None:
        http = {b: http_address_of(admin, b, addresses[b]) for b in members}
    else:
        http = {node.node_id: local.plan.http_address(node.node_id) for node in local.plan.nodes}
    demoted = demoted_brokers(admin, members)
    rows = []
    for broker_id in sorted(addresses):
        hosted = [p for p in partitions if broker_id in p.replicas]
        rows.append(
            BrokerRow(
                broker_id=broker_id,
                address=addresses[broker_id],
                state=_state(
                    local, broker_id, addresses[broker_id], security, member=broker_id in members
                ),
                controller=broker_id == controller_id,
                leads=sum(p.leader_id == broker_id for p in partitions),
                replicas=len(hosted),
                out_of_sync=sum(broker_id not in p.isr for p in hosted),
                http=http.get(broker_id),
                demoted=broker_id in demoted,
            )
        )
    start_offsets = _offsets(admin, topics, OffsetSpec.EARLIEST)
    end_offsets = _offsets(admin, topics, OffsetSpec.LATEST)
    records = {topic.name: 0 for topic in topics}
    for (name, index), end_offset in end_offsets.items():
        records[name] += end_offset - start_offsets[name, index]
    return ClusterStatus(
        cluster_id=cluster.cluster_id,
        bootstrap=bootstrap,
        controller_id=controller_id,
        brokers=tuple(rows),
        topics=tuple(topics),
        records=records,
        taken_at=time.monotonic(),
        end_offsets=end_offsets,
    )


def _state(
    local: LocalCluster | None,
    broker_id: int,
    address: str,
    security: Security | None,
    *,
    member: bool,
) -> str:
    """The value of `BrokerRow.state`. If the process of a member is not found on this machine, it
    may run in a container or may have died a moment ago. Connecting to it shows which."""
    if local is None or not any(node.node_id == broker_id for node in local.plan.nodes):
        return "up" if member else "fenced"
    if local.process(broker_id) is None:
        return "up" if member and brokers_seen(address, security=security) else "stopped"
    return "up" if member else "fenced"


def http_address_of(admin: Admin, broker_id: int, address: str) -> str | None:
    """The HTTP address of a broker, from its settings. Clients reach the broker at `address`."""
    try:
        entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)))
    except OttlaError:
        return None
    listener = next((entry.value for entry in entries if entry.name == "http.listener"), None)
    if not listener:
        return None
    host, _, port = listener.rpartition(":")
    # The port is open on all addresses of the broker's machine, including the one that clients use.
    return f"{address.rpartition(':')[0]}:{port}" if host in EVERYWHERE else listener


def _offsets(
    admin: Admin, topics: Sequence[TopicDescription], spec: OffsetSpec
) -> dict[tuple[str, int], int]:
    """The offset of each partition that has a leader."""
    led = [
        (topic.name, partition.index)
        for topic in topics
        for partition in topic.partitions
        if partition.leader_id is not None
    ]
    if not led:
        return {}
    listed = admin.list_offsets(dict.fromkeys(led, spec))
    return {key: listed[key].offset or 0 for key in led}


def observe_for_doctor(
    bootstrap: str,
    local: LocalCluster | None,
    security: Security | None = None,
    http_addresses: Sequence[str] = (),
) -> ClusterFacts:
    """Connect to every address that is known or advertised, and record the results.
    `http_addresses` are the HTTP ports of further nodes."""
    nodes: list[NodeFacts] = []
    asked = [str(address) for address in parse_bootstrap(bootstrap)]
    known: dict[str, int | None] = dict.fromkeys(asked)
    if local is not None:
        for node in local.plan.nodes:
            address = local.plan.address(node.node_id)
            known[address] = node.node_id
            alive = local.process(node.node_id) is not None
            why = "" if alive else local.why_ended(node.node_id)
            nodes.append(NodeFacts(node.node_id, address, alive, why))
    advertised: dict[str, int] = {}
    dialled: dict[str, AddressFacts] = {}
    partitions: list[PartitionFacts] = []
    places: dict[int, BrokerPlace] = {}
    isolated: list[Isolation] = []
    waiting = list(known)
    while waiting:
        address = waiting.pop(0)
        facts, brokers, reported_partitions = _dial(
            address, security, isolated.append, with_topics=not partitions
        )
        dialled[address] = facts
        partitions = partitions or reported_partitions
        for broker in brokers:
            where = str(Address(broker.host, broker.port))
            advertised[where] = broker.broker_id
            places[broker.broker_id] = BrokerPlace(broker.host, broker.rack)
            if where not in dialled and where not in waiting:
                waiting.append(where)
    by_id = {**known, **advertised}
    responding = [facts.address for facts in dialled.values() if facts.error is None]
    if responding:
        isolated += isolated_among_fenced(responding[0], dialled, security)
    controller_id, silent_voters = None, []
    for address in responding[:QUORUM_ATTEMPTS_MAX]:  # a broker may be cut off from the quorum
        if (controller_id := active_controller(address, security)) is not None:
            silent_voters = _silent_voters(address, security)
            break
    addresses = [
        AddressFacts(
            address=address,
            broker_id=by_id.get(address),
            error=facts.error,
            failure=facts.failure,
            brokers_seen=facts.brokers_seen,
            cluster_id=facts.cluster_id,
            controller_id=controller_id,
        )
        for address, facts in dialled.items()
    ]
    folder = None if local is None else local.directory
    observed = ClusterFacts(
        nodes=nodes,
        addresses=addresses,
        partitions=partitions,
        data_folder=None if folder is None else str(folder),
        free_bytes=None if folder is None else _free_bytes(folder),
        asked=asked,
        problems=[
            *(one.problem for one in isolated),
            *_problems(addresses, nodes, local, http_addresses, security),
        ],
        silent_voters=silent_voters,
        places=places,
    )
    if responding:
        with Admin(responding[0], timeout_seconds=DIAL_SECONDS_MAX, security=security) as admin:
            observed = _with_topics_and_quorum(
                observed, admin, has_quorum=controller_id is not None
            )
            if all(one.error is None for one in addresses if one.address in advertised):
                observed = replace(observed, stalled_members=_stalled_members(admin))
    return _with_brokers(observed, security)


def _stalled_members(admin: Admin) -> list[Finding]:
    try:
        stable = [one for one in admin.list_groups() if one.state == "Stable"]
        positions = positions_of_all(admin, stable[:GROUPS_MAX])
        lags = lags_of(admin, positions, may_read=lambda topic: False)
        groups = zip((one.group for one in positions), lags, strict=True)
        return [
            Finding(str(one), REMEDY, procedure=procedures.STALLED_MEMBER)
            for one in stalled_members(admin.cluster, groups)
        ]
    except OttlaError:
        return []


def _with_topics_and_quorum(facts: ClusterFacts, admin: Admin, *, has_quorum: bool) -> ClusterFacts:
    names = sorted({one.topic for one in facts.partitions})
    settings, hosts, has_quotas, targets = {}, [], None, None
    with contextlib.suppress(OttlaError):
        settings = topic_settings(admin, names, [MIN_ISR, UNCLEAN, *LISTS])
        has_quotas = bool(admin.describe_quotas(QuotaEntity({})))
    if has_quorum:
        with contextlib.suppress(OttlaError):
            targets = {(one.topic, one.index): one.target for one in admin.list_reassignments()}
        with contextlib.suppress(OttlaError):
            quorum = admin.describe_quorum()
            for voter in quorum.voters:
                addresses = [*quorum.listeners.get(voter.node_id, {}).values()]
                if addresses:
                    host, _, _port = addresses[0].rpartition(":")
                    hosts.append(host.strip("[]"))
    return replace(
        facts,
        partitions=[
            replace(one, min_insync_replicas=int(settings.get(one.topic, {}).get(MIN_ISR) or 1))
            for one in facts.partitions
        ],
        topic_settings=settings,
        targets=targets,
        voter_hosts=hosts,
        has_quotas=has_quotas,
        unread=() if hosts else ("the controllers",),
    )


def _with_brokers(facts: ClusterFacts, security: Security | None) -> ClusterFacts:
    """Add what only each broker knows, unless it refuses this user."""
    settings, loads, hosts, unread = {}, {}, {}, [*facts.unread]
    throttled: list[int | None] = []
    brokers = {one.broker_id: one.address for one in facts.addresses if one.error is None}
    for broker_id, address in brokers.items():
        if broker_id is None:
            continue
        with (
            contextlib.suppress(OttlaError),
            Admin(address, timeout_seconds=DIAL_SECONDS_MAX, security=security) as admin,
        ):
            settings[broker_id] = _settings(admin, broker_id)
            throttled += _throttle_owners(admin, broker_id)
            if load := BrokerLoad.decode(_report(admin, broker_id, LOAD_SETTING)):
                loads[broker_id] = load
            if hosts_other_topics(admin, broker_id, facts.topic_settings):
                unread.append(SOME_TOPICS)
            if host := HostReport.decode(_report(admin, broker_id, HOST_SETTING)):
                hosts[broker_id] = host
        if broker_id not in hosts:
            unread.append(f"broker {broker_id}")
    return replace(
        facts,
        has_archive={i: bool(s[URL_SETTING]) for i, s in settings.items() if URL_SETTING in s},
        loads=loads,
        settings=settings,
        hosts=hosts,
        throttled_brokers=[*dict.fromkeys(throttled)],
        unread=[*dict.fromkeys(unread)],
    )


def _settings(admin: Admin, broker_id: int, names: Sequence[str] | None = None) -> dict[str, str]:
    entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)), names)
    return {entry.name: entry.value or "" for entry in entries}


def _throttle_owners(admin: Admin, broker_id: int) -> list[int | None]:
    owners = {"broker (dynamic)": broker_id, "cluster (dynamic)": None}
    entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)), RATES)
    return [owners[entry.source] for entry in entries if entry.source in owners]


def _report(admin: Admin, broker_id: int, name: str) -> str:
    return _settings(admin, broker_id, [name]).get(name, "")


def _silent_voters(address: str, security: Security | None) -> list[int]:
    """Times are compared with the leader's own, since this machine's clock may differ."""
    try:
        with Admin(address, timeout_seconds=QUORUM_SECONDS_MAX, security=security) as admin:
            voters = admin.describe_quorum().voters
    except OttlaError:
        return []
    heard_ms = {voter.node_id: voter.last_fetch_timestamp_ms or 0 for voter in voters}
    now_ms = max(heard_ms.values(), default=0)
    return [node_id for node_id, ms in heard_ms.items() if now_ms - ms > VOTER_SILENT_MS]


def _problems(
    addresses: Sequence[AddressFacts],
    nodes: Sequence[NodeFacts],
    local: LocalCluster | None,
    http_addresses: Sequence[str],
    security: Security | None,
) -> Iterator[ReportedProblem]:
    """A node that is not registered serves no clients, so only its HTTP port can report why."""
    if local is None:
        brokers = {one.broker_id: one.address for one in addresses if one.error is None}
        for broker_id, address in brokers.items():
            if broker_id is not None:
                yield from problems_of_broker(address, broker_id, security)
    else:

        def problems_of(node_id: int) -> list[ReportedProblem]:
            if (http := local.plan.http_address(node_id)) is None:
                return problems_of_broker(local.plan.address(node_id), node_id, security)
            return problems_at(http, f"node {node_id}") or []

        with ThreadPoolExecutor() as pool:  # each paused node takes its whole time limit
            for problems in pool.map(problems_of, (n.node_id for n in nodes if n.process_alive)):
                yield from problems
    for address in http_addresses:
        found = problems_at(address, address)
        if found is None:
            remedy = "start the node, or name the address of its http.listener"
            found = [ReportedProblem(address, "", "no node responds to /health/ready", remedy)]
        elif not found and (reasons := why_not_ready(address)):
            cause = f"it is not ready ({'; '.join(reasons)})"
            found = [ReportedProblem(address, "", cause, "ask again in 15 s for the cause")]
        yield from found


def _dial(
    address: str,
    security: Security | None,
    on_isolated: Callable[[Isolation], None],
    *,
    with_topics: bool,
) -> tuple[AddressFacts, Sequence[BrokerDescription], list[PartitionFacts]]:
    """Ask the broker at one address for the cluster's state, the brokers, and the partitions."""
    try:
        with Admin(address, timeout_seconds=DIAL_SECONDS_MAX, security=security) as admin:
            cluster = admin.describe_cluster()
            partitions = _partitions(admin) if with_topics else []
    except AuthenticationError as error:
        failure = DialFailure.REFUSED_CLIENT
        return AddressFacts(address, None, error=str(error), failure=failure), (), []
    except OttlaError as error:
        if not isinstance(error, NoClusterError) and (found := isolation_at(address, security)):
            on_isolated(found)
            failure = DialFailure.ISOLATED
            return AddressFacts(address, None, failure.value, failure), found.others, []
        reason = _reason(str(error))
        return AddressFacts(address, None, error=reason, failure=failure_of(reason)), (), []
    facts = AddressFacts(
        address,
        None,
        brokers_seen=frozenset(b.broker_id for b in cluster.brokers if not b.fenced),
        cluster_id=cluster.cluster_id,
    )
    return facts, cluster.brokers, partitions


def _partitions(admin: Admin) -> list[PartitionFacts]:
    return [
        PartitionFacts(
            topic=topic.name,
            index=partition.index,
            leader_id=partition.leader_id,
            replicas=partition.replicas,
            isr=partition.isr,
        )
        for topic in admin.list_topics(internal=True)
        for partition in topic.partitions
    ]


def _reason(text: str) -> str:
    """The part in parentheses of "no cluster answers at X (connection refused): …"."""
    opened, closed = text.find("("), text.find(")")
    return text[opened + 1 : closed] if 0 <= opened < closed else text


def failure_of(reason: str) -> DialFailure:
    """The kind of a failed connection, from the client's words for it."""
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
        return shutil.disk_usage(folder).free
    except OSError:
        return None
