"""Restarts nodes one at a time, so that the cluster serves without a break.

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
"""A node that needs longer to become ready may be waiting for the operator."""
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
    """Restart one node, or all nodes in turn. OttlaError names those that were not restarted.

    `timeout_seconds` limits the wait for each node. `force` skips the check of the other nodes.
    `on_delay` receives the reasons why a started node is slow to become ready.
    """
    chosen = [node.node_id for node in cluster.plan.nodes] if node_id is None else [node_id]
    done = Restarted()
    stopped = [one for one in chosen if cluster.process(one) is None]
    remaining = [one for one in chosen if one not in stopped]
    if lost := sorted({*stopped} & {*lost_voters(cluster)}):
        raise OttlaError(
            f"the metadata folder of node {lost[0]} is missing; put it back, or run 'ottla up "
            "--detach', which rebuilds the node from the others"
        )
    for one in stopped:
        on_step(f"Starting node {one}")
        _start(cluster, one)
        done.started.append(one)
    if stopped and not cluster.has_majority():
        done.waiting = True
        return done
    for one in stopped:
        _wait_ready(cluster, one, timeout_seconds, remaining, on_delay)
    while remaining:
        on_step("Waiting until the other nodes are ready")
        one = _next(cluster, remaining, force=force)
        remaining.remove(one)
        on_step(f"Restarting node {one}")
        with _uninterrupted():
            if not cluster.stop(one):
                done.killed.append(one)
            _start(cluster, one)
        _wait_ready(cluster, one, timeout_seconds, remaining, on_delay)
        done.restarted.append(one)
    return done


def _start(cluster: LocalCluster, node_id: int) -> None:
    """Start a node. If an `ottla up` watches the cluster, the node ends with it."""
    with contextlib.ExitStack() as stack:
        tied_to = parent_pipe.tied_input(cluster.directory)
        if tied_to is not None:
            stack.callback(os.close, tied_to)
        cluster.start(node_id, tied_to=tied_to)


def _next(cluster: LocalCluster, remaining: Sequence[int], *, force: bool) -> int:
    """Wait until all nodes are ready, and return the next to restart.

    The active controller is last. If exactly one node does not become ready, it is first, because
    its restart costs nothing and may help.
    """
    deadline = time.monotonic() + HEALTHY_SECONDS_MAX
    while not force:
        sick = {
            node.node_id: reasons
            for node in cluster.plan.nodes
            if (reasons := cluster.reasons(node.node_id))
        }
        late = time.monotonic() > deadline
        if not sick:
            break
        if len(sick) == 1 and (late or len(remaining) == 1) and set(sick) <= set(remaining):
            return next(iter(sick))
        if late:
            node_id = next((one for one in sick if one not in remaining), min(sick))
            raise OttlaError(
                f"the cluster is not healthy: node {node_id} is not ready "
                f"({'; '.join(sick[node_id])}); {_left(remaining)}. 'ottla doctor' says how to "
                "fix it, --force restarts anyway"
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
            raise OttlaError(f"{cluster.why_ended(node_id)}; {_left(remaining)}")
        waited_seconds = time.monotonic() - began
        if waited_seconds > EXPLAIN_AFTER_SECONDS and not is_explained:
            is_explained = True
            on_delay(f"Node {node_id} is not ready yet: {'; '.join(reasons)}")
        if waited_seconds > timeout_seconds:
            raise OttlaError(
                f"node {node_id} is not ready {timeout_seconds:.0f} s after its start "
                f"({'; '.join(reasons)}); {_left(remaining)}. 'ottla logs {node_id}' shows what it "
                "does"
            )
        time.sleep(_POLL_SECONDS)


def _left(remaining: Sequence[int]) -> str:
    if not remaining:
        return "no other node was to be restarted"
    noun = "node" if len(remaining) == 1 else "nodes"
    verb = "was" if len(remaining) == 1 else "were"
    return f"{noun} {', '.join(map(str, remaining))} {verb} not restarted"


@contextlib.contextmanager
def _uninterrupted() -> Iterator[None]:
    """Delay Ctrl-C and SIGTERM until the block ends, so that a stopped node is started again."""
    seen: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM)
    before = [signal.signal(number, lambda number, _: seen.append(number)) for number in numbers]
    try:
        yield
    finally:
        for number, handler in zip(numbers, before, strict=True):
            signal.signal(number, handler)
    if seen:
        signal.raise_signal(signal.Signals(seen[0]))
