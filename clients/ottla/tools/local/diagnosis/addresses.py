"""The checks of `ottla doctor` on the addresses that clients connect to, and on whether the brokers
there return the same metadata.

Each check reads `ClusterFacts`, which were collected earlier, and yields a `Finding` (a problem
with the steps that fix it) for each problem. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from ottla.core.health.problems import ProblemKind
from ottla.core.health.steps import Action, Step, manual_step
from ottla.tools.local.diagnosis.facts import (
    NOT_REGISTERED_PROBLEMS,
    AddressFacts,
    ClusterFacts,
    is_hint,
)
from ottla.tools.local.findings import (
    FIX_CAUSES_STEP,
    Finding,
    FindingKind,
    nodes_text,
    start_node_step,
)
from ottla.tools.local.reachability import (
    DialFailure,
    advertised_address_finding,
    bootstrap_address_finding,
    host_of,
    is_loopback,
)

_FIX_BOOTSTRAP_ADDRESS_STEP: Final = manual_step(
    Action.CHANGE_CLIENTS, "name another with --bootstrap"
).only_if("if the address is wrong")


def check_addresses(facts: ClusterFacts) -> Iterator[Finding]:
    """Report each address that does not respond, unless another finding explains the failure."""
    running_id_by_address = {
        node.address: node.node_id for node in facts.nodes if node.process_alive
    }
    stopped_addresses = {node.address for node in facts.nodes} - running_id_by_address.keys()
    for address in facts.addresses:
        if address.error is None or address.address in stopped_addresses:
            continue
        if (
            address.address in facts.fenced_brokers.values()
            and address.address not in running_id_by_address
        ):
            continue  # `nodes.fenced_brokers` reports this broker
        if address.address in running_id_by_address and facts.has_reported_problem(
            *NOT_REGISTERED_PROBLEMS
        ):
            continue
        if address.failure is DialFailure.ISOLATED:
            continue  # the node reports this problem itself
        if address.failure is DialFailure.REFUSED_CLIENT:
            text = "name your user with --user, or the cluster with --cluster"
            step = manual_step(Action.CHANGE_CLIENTS, text)
            yield Finding.with_steps(FindingKind.CLIENT_REFUSED, address.error, step)
        else:
            yield _unreachable_finding(
                facts, address, local_id=running_id_by_address.get(address.address)
            )


def _unreachable_finding(
    facts: ClusterFacts, address: AddressFacts, *, local_id: int | None
) -> Finding:
    """Explain a failed connection. `local_id` is the running local node with this address."""
    kind, broker_id = FindingKind.ADDRESS_UNREACHABLE, address.broker_id
    if broker_id is None:
        subject = address.address
        specific_finding = bootstrap_address_finding(address.address, address.failure)
    else:
        subject = f"broker {broker_id} advertises {address.address}, which"
        specific_finding = advertised_address_finding(
            broker_id, address.address, address.failure, facts.asked
        )
    problem = f"{subject} does not answer ({address.error})"
    if local_id is not None:
        text = f"the process runs but does not serve: 'ottla logs {local_id}' says why"
        step = manual_step(Action.INVESTIGATE, text, node_ids=[local_id])
        return Finding.with_steps(kind, problem, step)
    if specific_finding is not None:
        return specific_finding
    if broker_id is None:
        return Finding.with_steps(kind, problem, *_bootstrap_address_steps(facts, address.address))
    correct_step = manual_step(
        Action.CHANGE_SETTINGS, "correct its advertised.listeners", node_ids=[broker_id]
    )
    start = start_node_step("broker", [broker_id])
    return Finding.with_steps(kind, problem, start, correct_step.only_if("if it runs"))


def _bootstrap_address_steps(facts: ClusterFacts, address: str) -> list[Step]:
    """Return the steps for a bootstrap address at which nothing responds."""
    if not all(map(is_hint, facts.problems)):
        return [FIX_CAUSES_STEP]
    if any(other.error is None for other in facts.addresses):
        forget = manual_step(Action.CHANGE_CLIENTS, "replace it or remove its address")
        return [
            manual_step(Action.START_NODE, "other brokers respond, so start this one"),
            forget.only_if("if its machine is gone"),
        ]
    ask = manual_step(Action.INVESTIGATE, "ask it with --http and its http.listener")
    start = "start the node at this address"
    if is_loopback(host_of(address)):
        start += ", or start a cluster with 'ottla up'"
    return [
        manual_step(Action.START_NODE, start),
        _FIX_BOOTSTRAP_ADDRESS_STEP,
        ask.only_if("if the node runs"),
    ]


def missing_listener_finding(facts: ClusterFacts) -> Finding:
    """Report the brokers that lack the listener through which the cluster was observed."""
    ids = facts.brokers_without_listener
    add = manual_step(Action.CHANGE_SETTINGS, "add it to those brokers", node_ids=ids)
    return Finding.with_steps(
        FindingKind.LISTENER_MISSING,
        f"the listener at {', '.join(facts.asked)} is missing on {nodes_text('broker', ids)}, so "
        "its clients cannot reach all leaders, and the partitions are not checked",
        manual_step(Action.CHANGE_CLIENTS, "name a listener of all brokers with --bootstrap"),
        add.only_if("if applications need this listener"),
    )


def check_metadata_agreement(facts: ClusterFacts) -> Iterator[Finding]:
    """Report brokers that disagree on the cluster's id or members, or know no controller."""
    responding = [address for address in facts.addresses if address.error is None]
    clusters = {address.cluster_id for address in responding if address.cluster_id}
    if len(clusters) > 1:
        yield Finding.with_steps(
            FindingKind.SEVERAL_CLUSTERS,
            f"the addresses belong to {len(clusters)} clusters ({', '.join(sorted(clusters))})",
            manual_step(Action.CHANGE_CLIENTS, "name the brokers of one cluster with --bootstrap"),
        )
        return
    if facts.has_reported_problem(ProblemKind.CONTROLLER_STUCK, *NOT_REGISTERED_PROBLEMS):
        return
    if all(address.controller_id is None for address in responding):
        yield Finding.with_steps(
            FindingKind.NO_CONTROLLER,
            "no broker knows an active controller, so nothing can be created or elected",
            manual_step(
                Action.START_NODE, "start the controllers again: a majority of them must run"
            ),
        )
    known_brokers = frozenset().union(*(address.brokers_seen for address in responding))
    wait = manual_step(Action.WAIT, "wait a few seconds")
    for address in responding:
        if missing_ids := known_brokers - address.brokers_seen:
            node_ids = [] if address.broker_id is None else [address.broker_id]
            restart = manual_step(Action.RESTART_NODE, "restart that broker", node_ids=node_ids)
            yield Finding.with_steps(
                FindingKind.METADATA_LAGS,
                f"{address.address} does not see broker {', '.join(map(str, sorted(missing_ids)))}",
                replace(wait, text=f"its metadata lags: {wait.text}"),
                restart.only_if("if it still lags"),
            )
    for node_id in sorted(
        {node.node_id for node in facts.nodes if node.process_alive} - known_brokers
    ):
        read_log = manual_step(
            Action.INVESTIGATE, f"'ottla logs {node_id}' says why", node_ids=[node_id]
        )
        yield Finding.with_steps(
            FindingKind.NODE_NOT_READY,
            f"node {node_id} runs but is not part of the cluster yet",
            wait,
            read_log.only_if("if this does not change"),
        )
