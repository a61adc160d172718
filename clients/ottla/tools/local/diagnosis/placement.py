"""The checks of `ottla doctor` on partitions that have several replicas on one machine or in one
rack. This module does no I/O.

Each check yields `Finding` objects: a problem with the steps that fix it. The checks call `pause`
once per partition, so that the caller can let other work run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from ottla.core.health.definitions import PartitionState, lagging_replicas
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.tools.local.diagnosis.facts import (
    ClusterFacts,
    machine_of,
)
from ottla.tools.local.findings import (
    FIX_CAUSES_STEP,
    Finding,
    FindingKind,
    partitions_text,
)

_PLAN_FILE: Final = "plan.json"


def reassignment_steps(text: str, *options: str | int) -> list[Step]:
    """Return the two commands that write a reassignment plan with these options, and apply it."""
    return [
        command_step(text, "reassign", "plan", *options, "--out", _PLAN_FILE),
        command_step("run {}", "reassign", "apply", _PLAN_FILE),
    ]


def shared_machine_findings(facts: ClusterFacts, pause: Callable[[], None]) -> Iterator[Finding]:
    """Report partitions with several replicas on one machine, if there are several machines."""
    machine_by_broker = {
        broker_id: machine_of(place.host) for broker_id, place in facts.places.items()
    }
    machine_count = len({*machine_by_broker.values()})
    if not 1 < machine_count < len(machine_by_broker):
        return
    crowded = [
        (partition, replicas)
        for partition, replicas in _final_placements(facts, pause)
        if len({machine_by_broker.get(replica, replica) for replica in replicas}) < len(replicas)
    ]
    if not crowded:
        return
    # A broker without a rack counts as a rack of its own.
    racks = {(machine_by_broker[i], place.rack or i) for i, place in facts.places.items()}
    machines_needed = min(len(replicas) for _, replicas in crowded)
    steps = []
    if machine_count < machines_needed:
        text = f"{machines_needed} replicas need {machines_needed} machines: add one"
        steps.append(manual_step(Action.ADD_BROKER, text))
    if len(racks) > machine_count or len({rack for _, rack in racks}) < min(
        machines_needed, machine_count
    ):
        text = "give the brokers of each machine a broker.rack of their own"
        steps.append(manual_step(Action.CHANGE_SETTINGS, text, node_ids=facts.places))
    names = partitions_text(partition for partition, _ in crowded)
    yield Finding.with_steps(
        FindingKind.SHARED_MACHINE,
        f"{names} with several replicas on one machine",
        *_defer_during_outage(facts, [*steps, *reassignment_steps("run {}")]),
    )


def shared_rack_findings(facts: ClusterFacts, pause: Callable[[], None]) -> Iterator[Finding]:
    """Report partitions with two replicas in one rack, although another usable rack has none."""
    racks = {broker_id: place.rack for broker_id, place in facts.places.items() if place.rack}
    usable = {rack for broker_id, rack in racks.items() if not facts.is_drained(broker_id)}
    crowded = []
    for partition, replicas in _final_placements(facts, pause) if usable else ():
        used = [racks[replica] for replica in replicas if replica in racks]
        # The rack of a stopped broker is unknown, so its replica may be in a rack that seems
        # unused.
        stopped_count = sum(replica not in facts.places for replica in replicas)
        if len({*used}) < len(used) and len(usable - {*used}) > stopped_count:
            crowded.append(partition)
    if crowded:
        yield Finding.with_steps(
            FindingKind.SHARED_RACK,
            f"{partitions_text(crowded)} on fewer racks than possible, so one rack has several "
            "replicas",
            *_defer_during_outage(facts, [command_step("run {}", "reassign", "rebalance")]),
        )


def _defer_during_outage(facts: ClusterFacts, steps: list[Step]) -> list[Step]:
    """Return `steps`, or during an outage only the advice to fix the other problems first.

    A reassignment that is planned while a broker is down would move all replicas off that broker.
    """
    has_no_outage = facts.active_controller_id is not None and not facts.fenced_brokers
    return steps if has_no_outage else [FIX_CAUSES_STEP]


def _final_placements(
    facts: ClusterFacts, pause: Callable[[], None]
) -> Iterator[tuple[PartitionState, tuple[int, ...]]]:
    """Yield each partition with the replicas that it will have when its move has ended."""
    for partition in facts.partitions:
        if facts.targets is not None:
            key = partition.topic, partition.index
            yield partition, facts.targets.get(key, partition.replicas)
        elif not lagging_replicas(partition):  # otherwise it may be moving
            yield partition, partition.replicas
        pause()
