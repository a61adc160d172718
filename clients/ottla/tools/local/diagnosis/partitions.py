"""The checks of `ottla doctor` on partitions that lack a leader or an in-sync replica. This module
does no I/O.

Each check yields `Finding` objects: a problem with the *steps* that fix it, which are its *remedy*.
The *observer* is the command or the console that collected the facts. A *local* node is one that
`ottla up` runs on this machine.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from ottla.core.health.definitions import PartitionState, effective_min_isr, lagging_replicas
from ottla.core.health.problems import NAMES_MAX, ProblemKind
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.tools.local.diagnosis.facts import (
    ClusterFacts,
)
from ottla.tools.local.findings import (
    FIX_CAUSES_STEP,
    Finding,
    FindingKind,
    nodes_text,
    partitions_text,
    sort_user_topics_first,
    start_node_step,
)

UNCLEAN: Final = "unclean.leader.election.enable"
_START_ACTIONS: Final = (Action.START_NODE, Action.REPLACE_NODE)
_NAMES_PER_COMMAND_MAX: Final = 20
"""The most topics or partitions in one command. The next run of `ottla doctor` lists the remaining
ones.
"""


def check_partitions(facts: ClusterFacts, pause: Callable[[], None]) -> Iterator[Finding]:
    """Report partitions that lack a leader or an in-sync replica. `pause` is called once per
    partition, so that the caller can let other work run.
    """
    # Without a controller, the metadata keeps dead brokers as leaders and in the ISR. With one, a
    # broker that stays in the ISR is alive, even if the observer cannot reach it.
    dead = facts.unreachable_brokers if facts.active_controller_id is None else frozenset()
    offline, stuck, under_min, with_lagging_replica = [], [], [], []
    for partition in facts.partitions:
        if partition.leader_id is None or partition.leader_id in dead:
            offline.append(partition)
        elif not dead.isdisjoint(partition.isr):
            stuck.append(partition)
        elif len(partition.isr) < effective_min_isr(partition, partition.min_insync_replicas):
            under_min.append(partition)
        elif lagging_replicas(partition):
            with_lagging_replica.append(partition)
        pause()
    yield from _leaderless_findings(facts, offline)
    if stuck:
        yield Finding.with_steps(
            FindingKind.ISR_STUCK,
            f"{partitions_text(stuck)} with an in-sync replica that does not respond and that no "
            "controller can remove, so writes with acks=all time out",
            start_node_step("broker", dead & facts.brokers_maybe_fully_caught_up(stuck)),
        )
    if under_min:
        yield Finding.with_steps(
            FindingKind.UNDER_MIN_ISR,
            f"{partitions_text(under_min)} with fewer in-sync replicas than min.insync.replicas, "
            "so writes with acks=all are refused",
            *_lagging_replica_steps(facts, under_min),
        )
    if with_lagging_replica:
        yield Finding.with_steps(
            FindingKind.REPLICA_LAGS,
            f"{partitions_text(with_lagging_replica)} with a replica that is not in sync",
            *_lagging_replica_steps(facts, with_lagging_replica),
        )


def _leaderless_findings(
    facts: ClusterFacts, partitions: Sequence[PartitionState]
) -> Iterator[Finding]:
    """Report partitions without a leader, grouped by whether the brokers with their records are
    live.
    """
    live = facts.live_brokers
    waiting_for_broker = [
        partition
        for partition in partitions
        if not facts.brokers_maybe_fully_caught_up([partition]) <= live
    ]
    others = [
        partition
        for partition in partitions
        if facts.brokers_maybe_fully_caught_up([partition]) <= live
    ]
    if waiting_for_broker:
        steps = [FIX_CAUSES_STEP]
        if stopped := _stopped_brokers(
            facts, facts.brokers_maybe_fully_caught_up(waiting_for_broker)
        ):
            verb = "has" if len(stopped) == 1 else "have"
            steps = [start_node_step("broker", stopped, f", which {verb} the data")]
            steps += _unclean_election_steps(facts, waiting_for_broker, stopped)
        problem = f"{partitions_text(waiting_for_broker)} without a leader"
        yield Finding.with_steps(FindingKind.NO_LEADER, problem, *steps)
    if others and facts.active_controller_id is None:
        yield Finding.with_steps(
            FindingKind.NO_CONTROLLER,
            f"{partitions_text(others)} without a leader",
            manual_step(
                Action.START_NODE,
                "only an active controller can elect one: start a majority of the controllers",
            ),
        )
    elif others and not facts.has_reported_problem(
        ProblemKind.DIRECTORY_MISSING, ProblemKind.LOG_DAMAGED
    ):
        holders = facts.brokers_maybe_fully_caught_up(others)
        text = f"read the log of {nodes_text('broker', holders)}"
        yield Finding.with_steps(
            FindingKind.NO_LEADER,
            f"{partitions_text(others)} without a leader, although the brokers with the data run",
            FIX_CAUSES_STEP
            if facts.has_reported_problem(ProblemKind.LOG_DIRECTORY_OFFLINE)
            else manual_step(Action.INVESTIGATE, text, node_ids=holders),
        )


def _unclean_election_steps(
    facts: ClusterFacts, partitions: Sequence[PartitionState], stopped: set[int]
) -> list[Step]:
    """Return the last-resort steps that run unclean elections, for the partitions that would get a
    leader from one.

    A partition is left out if a broker that may have its records still runs, or is a stopped local
    node, whose data is still on this machine. It is also left out if unclean elections are enabled
    for it, because the controller then needs no command. An election would discard a log that a
    broker has rescued, so the partitions of that broker wait for its restart.
    """
    if facts.active_controller_id is None:
        return []
    live = facts.live_brokers
    lost_brokers = _stopped_brokers(
        facts, {replica for partition in partitions for replica in partition.replicas}
    )
    lost_brokers -= (facts.members - facts.fenced_brokers.keys()) | facts.stopped_nodes
    disk_failure_kinds = {ProblemKind.LOG_DIRECTORY_OFFLINE.value}
    usable = {
        broker_id
        for broker_id in live
        if not facts.problem_kinds_reported_by(broker_id) & disk_failure_kinds
    }
    rescuers = set(filter(facts.has_rescued_logs, live))
    indexes_by_topic: dict[str, list[int]] = {}
    for partition in partitions:
        if not rescuers.isdisjoint(partition.replicas):
            continue
        is_automatic = _allows_unclean_election(facts, partition)
        is_lost = {*(partition.isr or partition.replicas)} - usable <= lost_brokers
        if is_lost and not is_automatic and not usable.isdisjoint(partition.replicas):
            indexes_by_topic.setdefault(partition.topic, []).append(partition.index)
    partition_counts = (
        Counter(partition.topic for partition in facts.partitions) if indexes_by_topic else {}
    )
    whole_topics = [
        topic
        for topic in sort_user_topics_first(indexes_by_topic)
        if len(indexes_by_topic[topic]) == partition_counts[topic]
    ]
    # Each selection is the options of one command. Topics whose partitions are all affected share a
    # command.
    selections = [_repeat_option("--topic", whole_topics)] if whole_topics else []
    for topic in sort_user_topics_first(indexes_by_topic.keys() - {*whole_topics})[:NAMES_MAX]:
        selections.append(
            ["--topic", topic, *_repeat_option("--partition", sorted(indexes_by_topic[topic]))]
        )
    steps = [
        command_step("run {}", "leader", "elect", "--unclean", *selection, loses_records=True)
        for selection in selections
    ]
    if stale := _stopped_unclean_candidates(facts) - facts.stopped_nodes:
        steps.append(replace(start_node_step("broker", stale), loses_records=True))
    if steps:
        disks = "its disk is" if len(stopped) == 1 else "all their disks are"
        steps[0] = steps[0].only_if(f"if {disks} lost for good and you accept the loss of records")
    return steps


def _allows_unclean_election(facts: ClusterFacts, partition: PartitionState) -> bool:
    return facts.topic_settings.get(partition.topic, {}).get(UNCLEAN) == "true"


def _stopped_unclean_candidates(facts: ClusterFacts) -> set[int]:
    """Return the stopped brokers that would win an unclean election if they started first."""
    if facts.active_controller_id is None:
        return set()
    leaderless = [partition for partition in facts.partitions if partition.leader_id is None]
    election_candidates = {
        replica
        for partition in leaderless
        if _allows_unclean_election(facts, partition)
        and _stopped_brokers(facts, facts.brokers_maybe_fully_caught_up([partition]))
        for replica in partition.replicas
    }
    return _stopped_brokers(
        facts, election_candidates - facts.brokers_maybe_fully_caught_up(leaderless)
    )


def defer_stale_broker_start_steps(
    facts: ClusterFacts, findings: Iterable[Finding]
) -> Iterator[Finding]:
    """Yield the findings, with a step to wait in place of each remedy that would start a stale
    broker.

    A stale broker lacks the latest records of a partition without a leader. If it started first, it
    would win an unclean election, and those records would be lost.
    """
    stale = _stopped_unclean_candidates(facts)
    wait = manual_step(
        Action.WAIT,
        f"first mend the partitions without a leader, because with {UNCLEAN}, "
        f"{nodes_text('broker', stale)} would lead them without their latest records",
    )
    for finding in findings:
        starts = (step for step in finding.steps if step.action in _START_ACTIONS)
        if any(stale.intersection(step.node_ids) and not step.loses_records for step in starts):
            yield replace(finding, remedy=wait.text, steps=(wait,))
        else:
            yield finding


def _repeat_option(option: str, values: Sequence[object]) -> list[str]:
    return [word for value in values[:_NAMES_PER_COMMAND_MAX] for word in (option, str(value))]


def _lagging_replica_steps(facts: ClusterFacts, partitions: Sequence[PartitionState]) -> list[Step]:
    lagging = {replica for partition in partitions for replica in lagging_replicas(partition)}
    if stopped := _stopped_brokers(facts, lagging):
        return [start_node_step("broker", stopped)]
    if any(map(facts.problem_kinds_reported_by, lagging)) or lagging & facts.fenced_brokers.keys():
        return [FIX_CAUSES_STEP]
    check = manual_step(
        Action.INVESTIGATE, f"check {nodes_text('broker', lagging)}", node_ids=lagging
    )
    wait = manual_step(Action.WAIT, "wait", node_ids=lagging)
    return [wait, check.only_if("if it does not catch up by itself")]


def _stopped_brokers(facts: ClusterFacts, broker_ids: set[int]) -> set[int]:
    """Return the brokers that do not run. A broker that has responded runs, even if fenced."""
    running = {node.node_id for node in facts.nodes if node.process_alive}
    missing = broker_ids - facts.live_brokers - running
    return {broker_id for broker_id in missing if not facts.has_responded(broker_id)}
