"""Implements `ottla restart`: a rolling restart of a local cluster, during which the cluster keeps
serving clients.

A node is restarted only while every other node is ready. Every partition then keeps its in-sync
replicas on the others, and SIGTERM hands its leaderships over before the node stops. The active
controller comes last: each restart of it costs an election.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from ottla.core.errors import OttlaError
from ottla.tools.local import parent_pipe
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.health import active_controller
from ottla.tools.local.lost_voters import lost_voters

HEALTHY_SECONDS_MAX = 15.0
"""How long a restart waits for the other nodes before it refuses to begin."""
EXPLAIN_AFTER_SECONDS = 10.0
"""If a node is not ready after this time, its reasons are shown, because it may be waiting for an
action of the operator.
"""
_POLL_SECONDS = 0.1


@dataclass(slots=True)
class Restarted:
    """The result of `restart`. Stopped nodes were started, and the others were restarted."""

    started: list[int] = field(default_factory=list)
    restarted: list[int] = field(default_factory=list)
    killed: list[int] = field(default_factory=list)
    """Restarted nodes that did not stop in time."""
    waiting: bool = False
    """Whether too few controllers run to elect an active one."""


def restart(
    cluster: LocalCluster,
    node_id: int | None,
    *,
    timeout_seconds: float,
    force: bool = False,
    on_step: Callable[[str], None] = lambda _: None,
    on_delay: Callable[[str], None] = lambda _: None,
) -> Restarted:
    """Restart one node, or all nodes in turn. On failure, raises an OttlaError that lists the nodes
    that were not restarted.

    `timeout_seconds` limits the wait for each node. `force` skips the check of the other nodes.
    `on_delay` receives the reasons why a started node is slow to become ready.
    """
    chosen_ids = [node.node_id for node in cluster.plan.nodes] if node_id is None else [node_id]
    result = Restarted()
    stopped = [chosen_id for chosen_id in chosen_ids if cluster.process(chosen_id) is None]
    remaining = [chosen_id for chosen_id in chosen_ids if chosen_id not in stopped]
    if lost := sorted({*stopped} & {*lost_voters(cluster)}):
        raise OttlaError(
            f"the metadata folder of node {lost[0]} is missing; put it back, or run 'ottla up "
            "--detach', which rebuilds the node from the others"
        )
    for current_id in stopped:
        on_step(f"Starting node {current_id}")
        _start_node(cluster, current_id)
        result.started.append(current_id)
    if stopped and not cluster.has_majority():
        result.waiting = True
        return result
    for current_id in stopped:
        _wait_ready(cluster, current_id, timeout_seconds, remaining, on_delay)
    while remaining:
        on_step("Waiting until the other nodes are ready")
        current_id = _next_node_to_restart(cluster, remaining, force=force)
        remaining.remove(current_id)
        on_step(f"Restarting node {current_id}")
        with _defer_signals():
            if not cluster.stop(current_id):
                result.killed.append(current_id)
            _start_node(cluster, current_id)
        _wait_ready(cluster, current_id, timeout_seconds, remaining, on_delay)
        result.restarted.append(current_id)
    return result


def _start_node(cluster: LocalCluster, node_id: int) -> None:
    """Start a node. If `ottla up` runs this cluster in the foreground, the node exits when that
    command exits.
    """
    with contextlib.ExitStack() as stack:
        tied_to = parent_pipe.tied_input(cluster.directory)
        if tied_to is not None:
            stack.callback(os.close, tied_to)
        cluster.start(node_id, tied_to=tied_to)


def _next_node_to_restart(cluster: LocalCluster, remaining: Sequence[int], *, force: bool) -> int:
    """Wait until all nodes are ready, and return the next to restart.

    The active controller is last. If exactly one node does not become ready, it is first, because
    restarting a node that is not ready takes no healthy node away, and may fix it.
    """
    deadline = time.monotonic() + HEALTHY_SECONDS_MAX
    while not force:
        # `cluster.reasons` returns why a node is not ready, or an empty list if it is.
        unready = {
            node.node_id: reasons
            for node in cluster.plan.nodes
            if (reasons := cluster.reasons(node.node_id))
        }
        is_overdue = time.monotonic() > deadline
        if not unready:
            break
        if (
            len(unready) == 1
            and (is_overdue or len(remaining) == 1)
            and set(unready) <= set(remaining)
        ):
            return next(iter(unready))
        if is_overdue:
            node_id = next(
                (unready_id for unready_id in unready if unready_id not in remaining), min(unready)
            )
            raise OttlaError(
                f"the cluster is not healthy: node {node_id} is not ready "
                f"({'; '.join(unready[node_id])}); {_not_restarted_text(remaining)}. "
                "'ottla doctor' says how to fix it, --force restarts anyway"
            )
        time.sleep(_POLL_SECONDS)
    if len(remaining) == 1:
        return remaining[0]
    leader_id = active_controller(cluster.plan.bootstrap, cluster.security)
    return next(node_id for node_id in remaining if node_id != leader_id)


def _wait_ready(
    cluster: LocalCluster,
    node_id: int,
    timeout_seconds: float,
    remaining: Sequence[int],
    on_delay: Callable[[str], None],
) -> None:
    began = time.monotonic()
    is_explained = False
    while reasons := cluster.reasons(node_id):
        if cluster.process(node_id) is None:
            raise OttlaError(f"{cluster.why_ended(node_id)}; {_not_restarted_text(remaining)}")
        waited_seconds = time.monotonic() - began
        if waited_seconds > EXPLAIN_AFTER_SECONDS and not is_explained:
            is_explained = True
            on_delay(f"Node {node_id} is not ready yet: {'; '.join(reasons)}")
        if waited_seconds > timeout_seconds:
            raise OttlaError(
                f"node {node_id} is not ready {timeout_seconds:.0f} s after its start "
                f"({'; '.join(reasons)}); {_not_restarted_text(remaining)}. "
                f"'ottla logs {node_id}' shows what it does"
            )
        time.sleep(_POLL_SECONDS)


def _not_restarted_text(remaining: Sequence[int]) -> str:
    if not remaining:
        return "no other node was to be restarted"
    noun = "node" if len(remaining) == 1 else "nodes"
    verb = "was" if len(remaining) == 1 else "were"
    return f"{noun} {', '.join(map(str, remaining))} {verb} not restarted"


@contextlib.contextmanager
def _defer_signals() -> Iterator[None]:
    """Delay Ctrl-C and SIGTERM until the block ends, so that a stopped node is started again."""
    received: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM)
    handlers = [
        signal.signal(number, lambda number, _: received.append(number)) for number in numbers
    ]
    try:
        yield
    finally:
        for number, handler in zip(numbers, handlers, strict=True):
            signal.signal(number, handler)
    if received:
        signal.raise_signal(signal.Signals(received[0]))
