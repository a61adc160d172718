"""The verdict on a cluster's health. Each finding is one sentence with its remedy. Pure.

`diagnose` serves `ottla doctor`, `ottla status` and the console. The commands collect its facts in
health.py, and the console in broker/http/site/health.py. What an observer could not see is among
the facts, and becomes a finding. core/health/definitions.py defines the faults of a partition.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from ottla.core.configs.broker_configs import DRAINED
from ottla.core.configs.config_spec import split_list
from ottla.core.health.definitions import PartitionState, lagging_replicas, required_in_sync
from ottla.core.health.host import HostReport
from ottla.core.health.load import WINDOW_SECONDS, BrokerLoad
from ottla.core.health.problems import NAMES_MAX, ProblemKind, named
from ottla.core.health.problems import ReportedProblem as ReportedProblem
from ottla.core.health.steps import Step
from ottla.core.health.unseen import Reason, Unseen
from ottla.core.reassignment.throttles import LISTS, RATES, entries_of
from ottla.tools.local import procedures
from ottla.tools.local.reachability import (
    DialFailure,
    explain_advertised,
    explain_given,
    is_loopback,
)

FREE_BYTES_LOW = 1 << 30
SOME_TOPICS = "some topics"
"""The entry of `ClusterFacts.unread` for a user who may not see every topic."""
_UTILIZATION_HIGH = 0.7
_RUNNING_MIN = 0.1
"""Below this share of running time, a broker has almost no load, however long it waits for a core.
"""
_LAG_MS_HIGH = 10
_THROTTLES_SHOWN_MAX = 10
_NOT_REGISTERED = (ProblemKind.UNKNOWN_QUORUM, ProblemKind.NO_QUORUM, ProblemKind.DUPLICATE_NODE_ID)
_UNSEEN_REMEDIES = {
    Reason.RIGHTS: "ask as a user with Describe and DescribeConfigs on the cluster and all topics",
    Reason.NO_RESPONSE: "ask again; if that fails too, check the load and the logs of the nodes",
    Reason.OLD_VERSION: "upgrade the nodes; until then, read /health/ready of each",
}

PartitionFacts = PartitionState


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """One node of a local cluster."""

    node_id: int
    address: str
    process_alive: bool
    why_ended: str = ""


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
    """Whether a broker has an archive, for each broker that has shown its ottla.archive.url."""
    loads: Mapping[int, BrokerLoad] = field(default_factory=dict)
    """The load of each broker that has reported it, by broker id."""
    settings: Mapping[int, Mapping[str, str]] = field(default_factory=dict)
    """The settings of each broker that has shown them. Unset values and secrets are empty."""
    hosts: Mapping[int, HostReport] = field(default_factory=dict)
    topic_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """For each topic, only the settings that the checks need."""
    voter_hosts: Sequence[str] = ()
    has_quotas: bool | None = None
    stalled_members: Sequence[Finding] = ()
    """The members of groups that do not fetch their partitions."""
    unread: Sequence[str] = ()
    """What the checklist needs and the cluster has not shown, such as "broker 2"."""
    targets: Mapping[tuple[str, int], tuple[int, ...]] | None = None
    """The target replicas of each moving partition, or None if the cluster has not listed them."""
    throttled_brokers: Sequence[int | None] = ()
    """The brokers with a throttled rate that was set at run time. The entry None is the
    cluster-wide default.
    """
    fenced_brokers: Mapping[int, str] = field(default_factory=dict)
    """The address of each broker that is registered and fenced."""
    unseen: Sequence[Unseen] = ()
    """What the verdict needs and the cluster has not shown."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem and its remedy."""

    problem: str
    remedy: str
    check: str | None = field(default=None, compare=False)
    """The name of the unmet item of the checklist (checklist.py)."""
    procedure: str | None = field(default=None, compare=False)
    """The section of the manual to follow (procedures.py)."""
    kind: str = field(default="", compare=False)
    steps: tuple[Step, ...] = field(default=(), compare=False)

    def __str__(self) -> str:
        return f"{self.problem}; {self.remedy}"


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
    """Return all findings, causes before consequences. Calls `pause` for each partition."""
    findings = [*_nodes(facts), *_reported(facts), *_addresses(facts)]
    if any(address.error is None for address in facts.addresses):
        findings += [*_views(facts), *_fenced(facts), *_voters(facts), *_partitions(facts, pause)]
        # One move mends both.
        findings += [*_shared_machines(facts, pause)] or [*_shared_racks(facts, pause)]
    findings += [*_archives(facts), *_disk(facts), *_unseen(facts)]
    return Diagnosis(findings, [*urgent_hints(facts), *backup_hints(facts)])


def _nodes(facts: ClusterFacts) -> Iterator[Finding]:
    if facts.nodes and not any(node.process_alive for node in facts.nodes):
        yield Finding(
            "the cluster is stopped", "start it with 'ottla up'", procedure=procedures.NODE_DOWN
        )
        return
    for node in facts.nodes:
        if not node.process_alive:
            yield Finding(
                node.why_ended or f"node {node.node_id} does not run",
                f"start it again with 'ottla restart {node.node_id}'; its data is kept",
                procedure=procedures.NODE_DOWN,
            )


def _reported(facts: ClusterFacts) -> Iterator[Finding]:
    nodes: dict[tuple[str, str, str, tuple[Step, ...]], dict[str, None]] = {}
    active_id = _active_controller_id(facts)
    # Without a controller, nobody fences a dead broker, and its followers suspect the network.
    has_unfenced_dead = active_id is None and bool(_unreachable_brokers(facts))
    for problem in facts.problems:
        if has_unfenced_dead and problem.kind == ProblemKind.BROKER_UNREACHABLE.value:
            continue
        remedy, steps = problem.remedy, problem.steps
        if problem.kind == ProblemKind.NO_QUORUM.value and active_id is not None:
            remedy = f"controller {active_id} is active for other nodes: repair the network to it"
            steps = ()
        nodes.setdefault((problem.kind, problem.cause, remedy, steps), {})[problem.node] = None
    for (kind, cause, remedy, steps), names in nodes.items():
        yield Finding(
            f"{', '.join(names)}: {cause}",
            remedy,
            procedure=procedures.for_kind(kind),
            kind=kind,
            steps=steps,
        )


def _active_controller_id(facts: ClusterFacts) -> int | None:
    known = (address.controller_id for address in facts.addresses)
    return next((node_id for node_id in known if node_id is not None), None)


def _has(facts: ClusterFacts, *kinds: ProblemKind) -> bool:
    """Whether a node reports such a problem. A guess at the same cause would then mislead."""
    return any(problem.kind == kind.value for problem in facts.problems for kind in kinds)


def _addresses(facts: ClusterFacts) -> Iterator[Finding]:
    alive = {node.address for node in facts.nodes if node.process_alive}
    stopped = {node.address for node in facts.nodes} - alive
    for address in facts.addresses:
        if address.error is None or address.address in stopped:
            continue
        if address.address in facts.fenced_brokers.values() and address.address not in alive:
            continue  # see `_fenced`
        if address.address in alive and _has(facts, *_NOT_REGISTERED):
            continue
        if address.failure is DialFailure.ISOLATED:
            continue  # it is among the reported problems
        if address.failure is DialFailure.REFUSED_CLIENT:
            yield Finding(
                address.error,
                "name your user with --user, or the cluster with --cluster",
                procedure=procedures.CANNOT_CONNECT,
            )
            continue
        explained = None
        if address.address not in alive:
            explained = (
                explain_given(address.address, address.failure)
                if address.broker_id is None
                else explain_advertised(
                    address.broker_id, address.address, address.failure, facts.asked
                )
            )
        if explained is not None:
            problem, remedy = explained
            yield Finding(problem, remedy, procedure=procedures.CANNOT_CONNECT)
        else:
            who = (
                f"broker {address.broker_id} advertises {address.address}, which"
                if address.broker_id is not None
                else address.address
            )
            if address.address in alive:
                remedy = "the process runs but does not serve: 'ottla logs' says why"
            elif address.broker_id is None and facts.problems:
                remedy = "mend the problems above"
            elif address.broker_id is None and any(not one.error for one in facts.addresses):
                remedy = (
                    "other brokers respond, so start this one; if its machine is gone, replace it "
                    "or remove its address"
                )
            elif address.broker_id is None:
                remedy = (
                    "start a cluster with 'ottla up', or name another address with --bootstrap; "
                    "if the node runs, ask it with --http and its http.listener"
                )
            else:
                remedy = "start the broker, or correct its advertised.listeners"
            yield Finding(
                f"{who} does not answer ({address.error})",
                remedy,
                procedure=procedures.CANNOT_CONNECT,
            )


def _views(facts: ClusterFacts) -> Iterator[Finding]:
    responding = [address for address in facts.addresses if address.error is None]
    clusters = {address.cluster_id for address in responding if address.cluster_id}
    if len(clusters) > 1:
        yield Finding(
            f"the addresses belong to {len(clusters)} clusters ({', '.join(sorted(clusters))})",
            "name the brokers of one cluster with --bootstrap",
            procedure=procedures.CANNOT_CONNECT,
        )
        return
    is_explained = _has(facts, ProblemKind.CONTROLLER_STUCK, *_NOT_REGISTERED)
    if not is_explained and all(address.controller_id is None for address in responding):
        yield Finding(
            "no broker knows an active controller, so nothing can be created or elected",
            "start the controllers again: a majority of them must run",
            procedure=procedures.NO_CONTROLLER,
        )
    everyone = frozenset().union(*(address.brokers_seen for address in responding))
    for address in responding:
        unseen = everyone - address.brokers_seen
        if unseen and not is_explained:
            yield Finding(
                f"{address.address} does not see broker {', '.join(map(str, sorted(unseen)))}",
                "its metadata lags: wait a few seconds; if it still lags, restart that broker",
                procedure=procedures.NODE_NOT_READY,
            )
    alive = {node.node_id for node in facts.nodes if node.process_alive}
    for node_id in [] if is_explained else sorted(alive - everyone):
        yield Finding(
            f"node {node_id} runs but is not part of the cluster yet",
            f"wait a few seconds; if this does not change, 'ottla logs {node_id}' says why",
            procedure=procedures.NODE_NOT_READY,
        )


def _fenced(facts: ClusterFacts) -> Iterator[Finding]:
    """Report fenced brokers, even those without replicas. Local nodes have their own findings."""
    explained = {f"node {node.node_id}" for node in facts.nodes}
    kinds = {kind.value for kind in (ProblemKind.BROKER_ISOLATED, *_NOT_REGISTERED)}
    explained |= {problem.node for problem in facts.problems if problem.kind in kinds}
    for broker_id, address in sorted(facts.fenced_brokers.items()):
        if f"node {broker_id}" in explained:
            continue
        if _is_reached(facts, broker_id):
            yield Finding(
                f"broker {broker_id} at {address} runs, but is fenced",
                _check_link(facts, broker_id),
                procedure=procedures.NODE_DOWN,
            )
        else:
            yield Finding(
                f"broker {broker_id} at {address} does not answer the controller, and is fenced",
                f"start broker {broker_id}; if it runs, check its log and its network; if it is "
                f"gone for good, run 'ottla broker remove {broker_id}'",
                procedure=procedures.NODE_DOWN,
            )


def _voters(facts: ClusterFacts) -> Iterator[Finding]:
    stopped = {node.node_id for node in facts.nodes if not node.process_alive}
    for node_id in sorted(set(facts.silent_voters) - stopped):
        if _is_reached(facts, node_id):
            problem = f"node {node_id} runs, but its controller does not respond to the active one"
            remedy = _check_link(facts, node_id)
        else:
            problem = f"controller {node_id} does not respond to the active controller"
            remedy = (
                "start it, or read its log; if it is gone, run "
                f"'ottla quorum remove-voter {node_id}'"
            )
        yield Finding(problem, remedy, procedure=procedures.NODE_DOWN)


def _is_reached(facts: ClusterFacts, node_id: int) -> bool:
    """Whether the node has responded to the observer, which proves that the node runs."""
    fenced_address = facts.fenced_brokers.get(node_id)
    return _reports_problem(facts, node_id) or any(
        address.error is None
        and (address.broker_id == node_id or address.address == fenced_address)
        for address in facts.addresses
    )


def _check_link(facts: ClusterFacts, node_id: int) -> str:
    """Return the remedy for a node that runs, and that the active controller does not hear."""
    active_id = _active_controller_id(facts)
    if active_id in (None, node_id):
        return f"read the log of node {node_id}"
    return (
        f"check the network and the firewalls between node {node_id} and node {active_id}, which "
        f"is the active controller; if that link works, read the log of node {node_id}"
    )


def _partitions(facts: ClusterFacts, pause: Callable[[], None]) -> Iterator[Finding]:
    unreachable = _unreachable_brokers(facts)
    members = frozenset().union(*(address.brokers_seen for address in facts.addresses))
    live = members - unreachable - facts.fenced_brokers.keys()
    has_controller = any(address.controller_id is not None for address in facts.addresses)
    # Without a controller, the metadata keeps dead brokers as leaders and in the ISR. With one, a
    # broker that stays in the ISR is alive, even if the observer cannot reach it.
    dead = frozenset() if has_controller else unreachable
    offline, stuck, under_min, behind = [], [], [], []
    for one in facts.partitions:
        if one.leader_id is None or one.leader_id in dead:
            offline.append(one)
        elif not dead.isdisjoint(one.isr):
            stuck.append(one)
        elif len(one.isr) < required_in_sync(one, one.min_insync_replicas):
            under_min.append(one)
        elif lagging_replicas(one):
            behind.append(one)
        pause()
    yield from _without_leader(facts, offline, live, has_controller=has_controller)
    if stuck:
        yield Finding(
            f"{_named(stuck)} with an in-sync replica that does not respond and that no controller "
            "can remove, so writes with acks=all time out",
            f"start {_brokers(dead & {replica for one in stuck for replica in one.isr})}",
            procedure=procedures.NO_CONTROLLER,
        )
    if under_min:
        yield Finding(
            f"{_named(under_min)} with fewer in-sync replicas than min.insync.replicas, so "
            "writes with acks=all are refused",
            _start_or_check(facts, under_min, live),
            procedure=procedures.NOT_IN_SYNC,
        )
    if behind:
        yield Finding(
            f"{_named(behind)} with a replica that is not in sync",
            _start_or_check(facts, behind, live),
            procedure=procedures.NOT_IN_SYNC,
        )


def _unreachable_brokers(facts: ClusterFacts) -> frozenset[int]:
    """Return the brokers that are stopped or serve no client.

    A broker that refuses only this user is not among them.
    """
    failed = {
        address.broker_id
        for address in facts.addresses
        if address.error is not None and address.failure is not DialFailure.REFUSED_CLIENT
    }
    failed -= {address.broker_id for address in facts.addresses if address.error is None}
    failed |= {node.node_id for node in facts.nodes if not node.process_alive}
    return frozenset(broker_id for broker_id in failed if broker_id is not None)


def _without_leader(
    facts: ClusterFacts,
    partitions: Sequence[PartitionState],
    live: frozenset[int],
    *,
    has_controller: bool,
) -> Iterator[Finding]:
    def holders(some: Iterable[PartitionState]) -> set[int]:
        return {replica for one in some for replica in (one.isr or one.replicas)}

    waiting = [one for one in partitions if not live.issuperset(one.isr or one.replicas)]
    others = [one for one in partitions if live.issuperset(one.isr or one.replicas)]
    if waiting:
        remedy = "mend the problems above"
        if stopped := _stopped(facts, holders(waiting), live):
            verb = "has" if len(stopped) == 1 else "have"
            remedy = f"start {_brokers(stopped)}, which {verb} the data"
        if stopped and has_controller:
            remedy += "; if that is impossible, 'ottla leader elect --unclean' accepts the loss"
        yield Finding(f"{_named(waiting)} without a leader", remedy, procedure=procedures.NO_LEADER)
    if others and not has_controller:
        yield Finding(
            f"{_named(others)} without a leader",
            "only an active controller can elect one: start a majority of the controllers",
            procedure=procedures.NO_CONTROLLER,
        )
    elif others and not _has(facts, ProblemKind.DIRECTORY_MISSING, ProblemKind.LOG_DAMAGED):
        has_failed_disk = _has(facts, ProblemKind.LOG_DIRECTORY_OFFLINE)
        yield Finding(
            f"{_named(others)} without a leader, although the brokers with the data run",
            "mend the problems above"
            if has_failed_disk
            else f"read the log of {_brokers(holders(others))}",
            procedure=procedures.NO_LEADER,
        )


def _unseen(facts: ClusterFacts) -> Iterator[Finding]:
    for reason in Reason:
        if subjects := dict.fromkeys(one.subject for one in facts.unseen if one.reason is reason):
            yield Finding(
                f"{', '.join(subjects)} could not be checked, because {reason.value}",
                _UNSEEN_REMEDIES[reason],
                procedure=procedures.UNSEEN,
            )


def machine_of(host: str) -> str:
    return "localhost" if is_loopback(host) else host.lower()


def _shared_machines(facts: ClusterFacts, pause: Callable[[], None]) -> Iterator[Finding]:
    machine = {broker_id: machine_of(place.host) for broker_id, place in facts.places.items()}
    machines = len({*machine.values()})
    if not 1 < machines < len(machine):
        return
    crowded = [
        (one, replicas)
        for one, replicas in _placements(facts, pause)
        if len({machine.get(r, r) for r in replicas}) < len(replicas)
    ]
    if not crowded:
        return
    # A broker without a rack counts as a rack of its own.
    racks = {(machine[i], place.rack or i) for i, place in facts.places.items()}
    needed = min(len(replicas) for _, replicas in crowded)
    remedy = "run 'ottla reassign plan --out plan.json' and 'ottla reassign apply plan.json'"
    if machines < needed:
        remedy = f"{needed} replicas need {needed} machines: add one, then {remedy}"
    elif len(racks) > machines or len({rack for _, rack in racks}) < needed:
        remedy = f"give the brokers of each machine a broker.rack of their own, then {remedy}"
    yield Finding(
        f"{_named([one for one, _ in crowded])} with several replicas on one machine",
        remedy,
        procedure=procedures.SHARED_PLACE,
    )


def _shared_racks(facts: ClusterFacts, pause: Callable[[], None]) -> Iterator[Finding]:
    """Report partitions with two replicas in one rack, although another usable rack has none."""
    racks = {broker_id: place.rack for broker_id, place in facts.places.items() if place.rack}
    usable = {
        rack
        for broker_id, rack in racks.items()
        if facts.settings.get(broker_id, {}).get(DRAINED.name) != "true"
    }
    crowded = []
    for one, replicas in _placements(facts, pause) if usable else ():
        used = [racks[replica] for replica in replicas if replica in racks]
        # A stopped broker may be in a rack that seems unused.
        stopped_count = sum(replica not in facts.places for replica in replicas)
        if len({*used}) < len(used) and len(usable - {*used}) > stopped_count:
            crowded.append(one)
    if crowded:
        yield Finding(
            f"{_named(crowded)} on fewer racks than possible, so one rack has several replicas",
            "run 'ottla reassign rebalance'",
            procedure=procedures.SHARED_PLACE,
        )


def _placements(
    facts: ClusterFacts, pause: Callable[[], None]
) -> Iterator[tuple[PartitionState, tuple[int, ...]]]:
    """Yield each partition with the replicas that it will have when its move has ended."""
    for one in facts.partitions:
        if facts.targets is not None:
            yield one, facts.targets.get((one.topic, one.index), one.replicas)
        elif not lagging_replicas(one):  # otherwise it may be moving
            yield one, one.replicas
        pause()


def _start_or_check(
    facts: ClusterFacts, partitions: Sequence[PartitionState], live: frozenset[int]
) -> str:
    lagging = {replica for one in partitions for replica in lagging_replicas(one)}
    if stopped := _stopped(facts, lagging, live):
        return f"start {_brokers(stopped)}"
    if any(_reports_problem(facts, broker_id) for broker_id in lagging):
        return "mend the problems above"
    return f"if it does not catch up by itself, check {_brokers(lagging)}"


def _stopped(facts: ClusterFacts, broker_ids: set[int], live: frozenset[int]) -> set[int]:
    """Return the brokers that do not run. A broker that reports a problem runs, even if fenced."""
    return {one for one in broker_ids - live if not _reports_problem(facts, one)}


def _reports_problem(facts: ClusterFacts, node_id: int) -> bool:
    return any(problem.node == f"node {node_id}" for problem in facts.problems)


def _brokers(broker_ids: Collection[int]) -> str:
    """Return a text such as "broker 1", or "brokers 1, 2 and 3"."""
    names = [str(one) for one in sorted(broker_ids)]
    if len(names) < 2:
        return f"broker {''.join(names)}"
    return f"brokers {', '.join(names[:-1])} and {names[-1]}"


def _named(partitions: Sequence[PartitionState]) -> str:
    """Name the first few partitions. Those of users' topics come first, as they matter most."""
    names = [f"{p.topic}-{p.index}" for p in partitions]
    return named("partition", sorted(names, key=lambda name: name.startswith("_")))


def _archives(facts: ClusterFacts) -> Iterator[Finding]:
    lacking = sorted(broker_id for broker_id, has in facts.has_archive.items() if not has)
    if lacking and any(facts.has_archive.values()):
        yield Finding(
            f"the backup is incomplete: broker {', '.join(map(str, lacking))} has no archive",
            "set the same ottla.archive.url on all brokers, and restart those that lack it",
            procedure=procedures.NO_ARCHIVE,
        )


def urgent_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the hints that are shown even if there are findings.

    A stalled member is only a hint, because it is its client's problem.
    """
    yield from facts.stalled_members
    yield from load_hints(facts)
    yield from _leftover_throttles(facts)


def _leftover_throttles(facts: ClusterFacts) -> Iterator[Finding]:
    """Report throttles that no move uses. They are hints, since an operator may want them."""
    if facts.targets is None:
        return
    lists = {
        topic: [entry for name in LISTS for entry in split_list(settings.get(name, ""))]
        for topic, settings in facts.topic_settings.items()
    }
    in_use = {one.topic for one in entries_of(facts.targets, facts.topic_settings)}
    in_use |= {topic for topic, _ in facts.targets if "*" in lists.get(topic, ())}
    # The rates also serve the moves of topics that this user cannot see.
    for broker_id in () if in_use or SOME_TOPICS in facts.unread else facts.throttled_brokers:
        if broker_id is None:
            yield _leftover("the default of all brokers", RATES, "--all-brokers")
        else:
            yield _leftover(f"broker {broker_id}", RATES, f"--broker {broker_id}")
    topics = sorted(topic for topic in lists.keys() - in_use if lists[topic])
    for topic in topics[:_THROTTLES_SHOWN_MAX]:
        yield _leftover(f"topic {topic}", LISTS, f"--topic {topic}")
    if more := topics[_THROTTLES_SHOWN_MAX:]:
        yield _leftover(f"each of {named('more topic', more)}", LISTS, "--topic NAME")


def _leftover(owner: str, names: Sequence[str], option: str) -> Finding:
    return Finding(
        f"{owner} has a replication throttle that no reassignment uses, which can keep a follower "
        "out of sync",
        f"remove it with 'ottla config unset {' '.join(names)} {option}'",
        procedure=procedures.NOT_IN_SYNC,
    )


def load_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the brokers that were near their CPU limit for a minute. They are slow but healthy."""
    for broker_id, load in sorted(facts.loads.items()):
        lacks_quota = load.quota_used >= _UTILIZATION_HIGH
        is_busy = load.utilization >= _UTILIZATION_HIGH and load.running >= _RUNNING_MIN
        if load.seconds < WINDOW_SECONDS or not (lacks_quota or is_busy):
            continue
        problem = f"broker {broker_id} was {load.utilization:.0%} busy in the last minute, "
        if load.lag_ms >= _LAG_MS_HIGH:
            problem += f"and each step of a request waited about {load.lag_ms:.0f} ms"
        else:
            problem += "so more load will raise its latency"
        if load.clients:
            problem += "; its busiest clients are " + ", ".join(
                f"{one.client_id!r} of user {one.user!r} ({one.share:.0%})"
                for one in load.clients[:NAMES_MAX]
            )
        if lacks_quota and load.running < _UTILIZATION_HIGH:
            remedy = f"raise the CPU limit of its container, which is {load.quota_used:.0%} used"
        elif load.waiting > load.running / 2:
            remedy = f"give it a core of its own: it waited for one {load.waiting:.0%} of the time"
        else:
            remedy = (
                "raise linger.ms of producers, limit a client with 'ottla quota set "
                "request_percentage=N --client ID', or add a broker and run 'ottla broker fill'"
            )
        yield Finding(problem, remedy, procedure=procedures.OVERLOADED)


def backup_hints(facts: ClusterFacts) -> Iterator[Finding]:
    if facts.has_archive and not any(facts.has_archive.values()):
        yield Finding(
            "the cluster has no backup",
            "add one with 'ottla up --archive DIR'"
            if facts.nodes
            else "set ottla.archive.url on all brokers",
            procedure=procedures.NO_ARCHIVE,
            check="backup",
        )


def _disk(facts: ClusterFacts) -> Iterator[Finding]:
    if facts.free_bytes is not None and facts.free_bytes < FREE_BYTES_LOW:
        yield Finding(
            f"only {facts.free_bytes >> 20} MiB are free on the disk of {facts.data_folder}",
            "free space, or delete topics and shorten retention.ms",
            procedure=procedures.DISK_FULL,
        )
