"""The remedies for brokers that are down, and for partitions without a leader.

A *remedy* is a list of steps that an operator should take, as `ottla doctor` and error messages
print them. Pure. Brokers and the controller both use them, so that they give the same advice.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from controller.metadata.state import ClusterState, PartitionMetadata
from controller.partitions.cordons import cordoned_brokers
from controller.partitions.demotion import drained_brokers
from ottla.core.health.remedies import broker_list_text, start_brokers_step, unclean_election_steps
from ottla.core.health.steps import Action, Step, command_step, manual_step


def broker_emptying_steps(
    state: ClusterState, broker_ids: Collection[int], verb: str, condition: str
) -> list[Step]:
    """Return the steps of an alternative remedy, which applies under `condition`. They run `ottla
    broker VERB`, where `verb` is drain or remove.

    The command is refused unless other brokers can receive the replicas, so a step that adds
    brokers comes first if there are too few.
    """
    emptied = set(broker_ids)
    receivers = set(filter(state.is_active, state.brokers)) - drained_brokers(state) - emptied
    placements = {partition.target_replicas for partition in state.partitions()}
    lacking = max(
        (len(emptied & {*placed}) - len(receivers - {*placed}) for placed in placements), default=0
    )
    steps = [command_step("run {}", "broker", verb, broker_id) for broker_id in sorted(emptied)]
    if lacking > 0:
        text = "add a broker" if lacking == 1 else f"add {lacking} brokers"
        steps.insert(0, manual_step(Action.ADD_BROKER, text))
    return [steps[0].only_if(condition), *steps[1:]]


def if_gone_for_good_text(broker_ids: Collection[int]) -> str:
    return f"if {'it is' if len(broker_ids) == 1 else 'they are'} gone for good"


def start_or_remove_steps(state: ClusterState, broker_ids: Collection[int]) -> list[Step]:
    """Return the remedy for brokers that are down, and have replicas."""
    removal = broker_emptying_steps(state, broker_ids, "remove", if_gone_for_good_text(broker_ids))
    return [start_brokers_step(broker_ids), *removal]


def leaderless_steps(
    state: ClusterState,
    partitions: Iterable[tuple[str, PartitionMetadata]],
    *repair: Step,
    failed: Collection[int] = (),
) -> list[Step]:
    """Return the remedy for partitions without a leader. `partitions` contains (topic name,
    partition) pairs.

    The remedy first lists the steps that restore a leader without losing records: starting the
    brokers that are down, or else the `repair` steps. An unclean election is last. It needs a live
    replica that is not on one of the `failed` brokers, whose disk has failed. If a drain or removal
    empties one of the partition's brokers, the election's command adds such a replica.
    """
    emptied = {goal.broker_id for goal in state.active_goals() if goal.drains}
    receivers = set(filter(state.is_active, state.brokers)) - drained_brokers(state)
    receivers -= cordoned_brokers(state)
    down: set[int] = set()
    without_candidate: set[int] = set()
    names = []
    for topic, partition in partitions:
        names.append((topic, partition.index))
        live = set(filter(state.is_active, partition.replicas))
        down |= {*partition.replicas} - live
        gets_empty_replica = not (
            partition.is_reassigning
            or emptied.isdisjoint(partition.replicas)
            or receivers.issubset(partition.replicas)
        )
        if live.issubset(failed) and not gets_empty_replica:
            without_candidate.add(min(live, default=partition.replicas[0]))
    steps = [start_brokers_step(down)] if down else []
    if repair:
        steps += [repair[0].only_if("if that is impossible" if down else ""), *repair[1:]]
    condition = "only if that is impossible" if steps else "if no disk with the records returns"
    if without_candidate:
        text = f"start {broker_list_text(without_candidate)} with a new disk"
        start = manual_step(
            Action.REPLACE_NODE, text, node_ids=without_candidate, loses_records=True
        )
        return [*steps, start.only_if(condition), *unclean_election_steps(names, "")]
    return [*steps, *unclean_election_steps(names, condition)]
