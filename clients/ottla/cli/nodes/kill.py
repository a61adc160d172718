"""`ottla kill`: crash a node of a local cluster, and report the failover.

A *local cluster* is one that `ottla up` runs on this machine. The command reads the partitions'
leaders and the active controller before and after the kill, and prints what has changed.

`with_cluster` adds the options that select this cluster to the commands quoted in a text.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any

import typer

from ottla.cli.options.common import JsonOption
from ottla.cli.options.folder import DEFAULT_DATA, DataOption
from ottla.cli.terminal.next_steps import with_cluster
from ottla.cli.terminal.output import say
from ottla.cli.terminal.status_view import print_json_line, spinner
from ottla.core.errors import ConfigError
from ottla.core.health.problems import named
lazy from ottla.tools.local import failover
lazy from ottla.tools.local.cluster import LocalCluster, locked
lazy from ottla.tools.local.failover import Leaders


def kill(
    node: Annotated[int, typer.Argument(help="Id of the node.")],
    data: DataOption = DEFAULT_DATA,
    json_output: JsonOption = False,
) -> None:
    """Kill a node of 'ottla up' with SIGKILL, and show which nodes take over.

    The node gets no time to hand over its partitions, as in a crash. Its data stays, and 'ottla
    restart NODE' starts it again.

    Examples:

      ottla kill 1

      ottla kill 2 --data /tmp/one
    """
    cluster = LocalCluster.load(data)
    if cluster is None:
        raise ConfigError(
            f"there is no cluster of 'ottla up' in {data}; start one, or name its folder with "
            f"--data. {failover.advice_for_non_local_cluster(node)}"
        )
    with spinner(f"Killing node {node}", quiet=json_output) as show:
        with locked(data):
            cluster.reload()
            failover.check_killable(cluster, node)
            before = failover.read_leaders(cluster) if cluster.has_majority() else None
            cluster.kill(node)
            cluster.mark_killed(node)
        show("Waiting for the failover")
        after = failover.watch_failover(cluster, node)
    if json_output:
        print_json_line(_as_json(node, before, after))
        return
    say(f"Node {node} was killed with SIGKILL.")
    if after is None:
        say(with_cluster(_why_no_failover(cluster)))
    else:
        for line in describe_failover(node, before, after):
            say(f"  {line}")
    say(with_cluster(_restart_hint(cluster, node)))


def _partitions_led_by(
    node_id: int, before: Leaders | None, after: Leaders
) -> list[tuple[str, int]]:
    """Return the partitions that the node led, and that still exist."""
    partitions = {} if before is None else before.partitions
    return sorted(
        partition
        for partition, leader_id in partitions.items()
        if leader_id == node_id and partition in after.partitions
    )


def describe_failover(node_id: int, before: Leaders | None, after: Leaders) -> Iterator[str]:
    """Yield a sentence for the active controller, and one for each broker that took over."""
    is_same = before is not None and before.controller_id == after.controller_id
    yield f"Node {after.controller_id} is {'still' if is_same else 'now'} the active controller."
    led_partitions = _partitions_led_by(node_id, before, after)
    if before is None:
        yield with_cluster("The earlier leaders are unknown. 'ottla status' shows the new ones.")
    elif not led_partitions:
        yield f"Broker {node_id} led no partition."
    successors = {after.partitions[partition] for partition in led_partitions}
    for successor in sorted(successors, key=lambda broker_id: (broker_id is None, broker_id)):
        taken_over = [
            partition for partition in led_partitions if after.partitions[partition] == successor
        ]
        names = [
            f"{topic}-{index}" for topic, index in taken_over if topic not in after.internal_topics
        ]
        parts = [named("partition", names)] if names else []
        if internal := len(taken_over) - len(names):
            parts.append(f"{internal} internal partition{'s' if internal > 1 else ''}")
        if successor is None:
            yield f"No broker leads {', and '.join(parts)}: no other replica is in sync."
        else:
            yield f"Broker {successor} now leads {', and '.join(parts)}."


def _why_no_failover(cluster: LocalCluster) -> str:
    if not cluster.running():
        return "No node runs any more."
    if not cluster.has_majority():
        return "No node can take over: an election needs a majority of the controllers."
    return "No node has taken over yet. 'ottla status' shows the leaders."


def _restart_hint(cluster: LocalCluster, node_id: int) -> str:
    stopped = [node.node_id for node in cluster.plan.nodes if not cluster.process(node.node_id)]
    commands = [f"'ottla restart {stopped_id}'" for stopped_id in stopped]
    if len(stopped) <= 1:
        return f"Bring it back with 'ottla restart {node_id}'."
    return f"Bring the nodes back with {', '.join(commands[:-1])} and {commands[-1]}."


def _as_json(node_id: int, before: Leaders | None, after: Leaders | None) -> dict[str, Any]:
    partitions = (
        []
        if after is None
        else [
            {"topic": topic, "partition": index, "leader": after.partitions[topic, index]}
            for topic, index in _partitions_led_by(node_id, before, after)
        ]
    )
    return {
        "killed": node_id,
        "failed_over": after is not None,
        "controller_id": None if after is None else after.controller_id,
        "partitions": partitions,
    }
