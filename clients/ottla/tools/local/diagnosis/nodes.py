"""The checks of `ottla doctor` on nodes that are stopped, fenced or not responding, and on the
problems that nodes report themselves. This module does no I/O.

Each check yields `Finding` objects: a problem with the *steps* that fix it. The *observer* is the
command or the console that collected the facts. A *local* node is one that `ottla up` runs on this
machine.

A step advises removing a broker or a voter only if there is no sign that the node runs, and if the
cluster can do without it (safety rule 63).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import filterfalse
from typing import Final

from ottla.core.health.problems import ProblemKind, ReportedProblem
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.tools.local.diagnosis.facts import (
    HIDDEN_TOPICS_LABEL,
    NOT_REGISTERED_PROBLEMS,
    ClusterFacts,
    NodeFacts,
    is_about_rescued_logs,
    is_hint,
)
from ottla.tools.local.findings import (
    FIX_CAUSES_STEP,
    Finding,
    FindingKind,
    manual_section_for,
    start_node_step,
)

AUTO_JOIN_SETTING: Final = "controller.quorum.auto.join.enable"
_VOTERS_MIN: Final = 3
"""A smaller quorum does not survive the loss of a voter."""
_MISSING_NODE_PROBLEMS: Final = {ProblemKind.NO_QUORUM.value, ProblemKind.BROKER_ISOLATED.value}
"""The problems that stopped nodes can cause on the nodes that still run."""
_SILENT_VOTER_CAUSES: Final = {
    ProblemKind.NOT_A_VOTER.value,
    ProblemKind.CONTROLLER_STUCK.value,
    ProblemKind.METADATA_REMOVED.value,
}
"""The problems that explain why a running controller does not respond to the active one."""


def stopped_node_findings(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the stopped nodes of a local cluster, except those that were removed from it."""
    stopped = [node for node in facts.nodes if not node.process_alive]
    if stopped and len(stopped) == len(facts.nodes):
        start = command_step("start it with {}", "up", "--detach", node_ids=facts.stopped_nodes)
        yield Finding.with_steps(FindingKind.CLUSTER_STOPPED, "the cluster is stopped", start)
        return
    for node in stopped:
        if node.node_id in facts.removed_nodes:
            continue
        problem = node.why_ended or f"node {node.node_id} does not run"
        yield Finding.with_steps(
            FindingKind.NODE_STOPPED, problem, _start_local_node_step(facts, node)
        )


def _start_local_node_step(facts: ClusterFacts, node: NodeFacts) -> Step:
    if node.has_lost_metadata:
        text = "rebuild it from the other nodes with {}"
        return command_step(text, "up", "--detach", node_ids=[node.node_id])
    if len(facts.stopped_nodes - facts.removed_nodes) > 1:
        # `ottla restart` waits until its node is ready, which may need another stopped node.
        text = "start the stopped nodes with {}; their data is kept"
        return command_step(text, "up", "--detach", node_ids=facts.stopped_nodes)
    text = "start it again with {}; its data is kept"
    return command_step(text, "restart", node.node_id, node_ids=[node.node_id])


def reported_problem_findings(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the problems of the nodes. Equal problems of several nodes are one finding."""
    reporters: dict[ReportedProblem, dict[str, None]] = {}
    # Without an active controller, a dead broker is not fenced. Its followers then report it as
    # unreachable and blame the network. That advice would mislead, so drop those reports.
    has_unfenced_dead = facts.active_controller_id is None and bool(facts.unreachable_brokers)
    for problem in filterfalse(is_hint, facts.problems):
        if not (has_unfenced_dead and problem.kind == ProblemKind.BROKER_UNREACHABLE.value):
            without_node = replace(_with_corrected_remedy(facts, problem), node="")
            reporters.setdefault(without_node, {})[problem.node] = None
    for problem, names in reporters.items():
        yield finding_of_reported_problem(problem, [*names])


def finding_of_reported_problem(problem: ReportedProblem, node_names: list[str]) -> Finding:
    return Finding(
        f"{', '.join(node_names)}: {problem.cause}",
        problem.remedy,
        procedure=manual_section_for(problem.kind),
        kind=problem.kind,
        steps=problem.steps,
    )


def _with_corrected_remedy(facts: ClusterFacts, problem: ReportedProblem) -> ReportedProblem:
    """Return the problem, with a better remedy if the observer has more information than the node.

    A node that cannot reach other nodes cannot tell whether they are stopped or the network is
    broken. The observer may know which is true.
    """
    active_id = facts.active_controller_id
    if problem.kind == ProblemKind.NO_QUORUM.value and active_id is not None:
        text = f"controller {active_id} is active for other nodes: repair the network to it"
        return problem.with_steps(
            manual_step(Action.REPAIR_NETWORK, text, node_ids=[active_id]),
            manual_step(
                Action.CHANGE_SETTINGS,
                "put their addresses into this node's controller.quorum.bootstrap.servers, and "
                "restart it",
            ).only_if("if the controllers have moved"),
        )
    if problem.kind == ProblemKind.LOG_DAMAGED.value and not is_about_rescued_logs(problem):
        # The election in this remedy could discard the records that another broker has rescued.
        for other in filter(is_about_rescued_logs, facts.problems):
            if other.node != problem.node:
                text = f"first follow the steps for {other.node}, which may have these records"
                return problem.with_steps(manual_step(Action.WAIT, text))
    is_intact = not any(node.has_lost_metadata for node in facts.nodes)
    if (
        problem.kind in _MISSING_NODE_PROBLEMS
        and active_id is None
        and facts.stopped_nodes
        and is_intact
    ):
        return problem.with_steps(start_node_step("node", facts.stopped_nodes))
    return problem


def fenced_broker_findings(facts: ClusterFacts) -> Iterator[Finding]:
    """Report fenced brokers, even those without replicas. Local nodes have their own findings."""
    local_ids = {node.node_id for node in facts.nodes}
    explaining_kinds = {
        kind.value for kind in (ProblemKind.BROKER_ISOLATED, *NOT_REGISTERED_PROBLEMS)
    }
    for broker_id, address in sorted(facts.fenced_brokers.items()):
        if broker_id in local_ids or facts.problem_kinds_reported_by(broker_id) & explaining_kinds:
            continue
        if facts.has_responded(broker_id):
            yield Finding.with_steps(
                FindingKind.BROKER_CUT_OFF,
                f"broker {broker_id} at {address} runs, but is fenced",
                *_check_network_steps(facts, broker_id),
            )
        else:
            yield Finding.with_steps(
                FindingKind.BROKER_DOWN,
                f"broker {broker_id} at {address} does not answer the controller, and is fenced",
                start_node_step("broker", [broker_id]),
                _check_log_step(broker_id),
                *_lost_broker_steps(facts, broker_id),
            )


def _lost_broker_steps(facts: ClusterFacts, broker_id: int) -> list[Step]:
    """Return the step to take if the broker is permanently lost, or no step if none is safe.

    A broker that is also a voter gets no step to replace it here. Replacing a voter needs more than
    an empty disk, so `unresponsive_voter_findings` describes it.
    """
    if facts.active_controller_id is None:
        return []
    if _can_remove_broker(facts, broker_id):
        step = command_step("run {}", "broker", "remove", broker_id, node_ids=[broker_id])
    elif broker_id in facts.voters:
        return []
    else:
        text = "start a node with the same node.id on an empty disk"
        step = manual_step(Action.REPLACE_NODE, text, node_ids=[broker_id])
    return [step.only_if("if it is gone for good")]


def _can_remove_broker(facts: ClusterFacts, broker_id: int) -> bool:
    """Return whether each replica of the broker has a leader, and another broker to move to."""
    sees_all_partitions = all(
        unseen.subject not in (HIDDEN_TOPICS_LABEL, "the partitions") for unseen in facts.unseen
    )
    # `has_goals` means that the cluster accepts `ottla broker remove`.
    if not sees_all_partitions or not facts.has_goals:
        return False
    usable = {live_id for live_id in facts.live_brokers if not facts.is_drained(live_id)}
    return all(
        partition.leader_id is not None
        and not usable.issubset({*partition.replicas} - {*partition.adding_replicas})
        for partition in facts.partitions
        if broker_id in partition.replicas
    )


def unresponsive_voter_findings(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the controllers that do not respond to the active one."""
    for node_id in sorted(set(facts.silent_voters) - facts.stopped_nodes):
        if facts.has_responded(node_id):
            is_explained = facts.problem_kinds_reported_by(node_id) & _SILENT_VOTER_CAUSES
            yield Finding.with_steps(
                FindingKind.VOTER_CUT_OFF,
                f"node {node_id} runs, but its controller does not respond to the active one",
                *([FIX_CAUSES_STEP] if is_explained else _check_network_steps(facts, node_id)),
            )
        else:
            yield Finding.with_steps(
                FindingKind.VOTER_SILENT,
                f"controller {node_id} does not respond to the active controller",
                start_node_step("controller", [node_id]),
                _check_log_step(node_id),
                *_lost_voter_steps(facts, node_id),
            )


def _lost_voter_steps(facts: ClusterFacts, node_id: int) -> list[Step]:
    """Return the steps to take if the voter is permanently lost.

    Returns no step if the voter may still run, or if no majority of the voters responds.
    """
    is_unfenced = node_id in facts.members and node_id not in facts.fenced_brokers
    # A node that was asked with --http is known only by its address, so it may be this voter.
    may_be_reporting = any(
        problem.kind in _SILENT_VOTER_CAUSES and not problem.node.startswith("node ")
        for problem in facts.problems
    )
    responding_count = len(facts.voters.keys() - {*facts.silent_voters})
    if is_unfenced or may_be_reporting or 2 * responding_count <= len(facts.voters):
        return []
    condition = "if it is gone for good"
    # Pass the directory id, so that the command cannot remove a replacement with the same node id
    # if the user runs it late.
    directory = ("--directory-id", facts.voters[node_id]) if facts.voters.get(node_id) else ()
    remove = command_step(
        "run {}", "quorum", "remove-voter", node_id, *directory, node_ids=[node_id]
    )
    if responding_count >= _VOTERS_MIN and responding_count % 2 == 1:
        return [remove.only_if(condition)]
    text = "start a node with the same node.id on an empty disk"
    if any(settings.get(AUTO_JOIN_SETTING) == "true" for settings in facts.settings.values()):
        text += ", which replaces the voter by itself"
        return [manual_step(Action.REPLACE_NODE, text, node_ids=[node_id]).only_if(condition)]
    text += " with --join, and follow what it reports"
    return [remove.only_if(condition), manual_step(Action.REPLACE_NODE, text, node_ids=[node_id])]


def _check_log_step(node_id: int) -> Step:
    step = manual_step(Action.REPAIR_NETWORK, "check its log and its network", node_ids=[node_id])
    return step.only_if("if it runs")


def _check_network_steps(facts: ClusterFacts, node_id: int) -> list[Step]:
    """Return the steps for a running node whose requests do not reach the active controller."""
    read_log = manual_step(
        Action.INVESTIGATE, f"read the log of node {node_id}", node_ids=[node_id]
    )
    active_id = facts.active_controller_id
    if active_id is None or active_id == node_id:
        return [read_log]
    repair = manual_step(
        Action.REPAIR_NETWORK,
        f"check the network and the firewalls between node {node_id} and node {active_id}, which "
        "is the active controller",
        node_ids=[node_id, active_id],
    )
    return [repair, read_log.only_if("if that link works")]
