"""`ottla upgrade status | finalize`.

A *level* is a value of `metadata.version`. Each release of Ottla supports a range of levels. To
*finalize* a level is to make the cluster use it, after which older releases cannot run.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.folder import DEFAULT_DATA, DataOption, chosen_cluster
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import print_json, print_table, say, suggest
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
lazy from ottla.client.admin import Admin
lazy from ottla.client.administration.features import BrokerLevels, NodeLevels
lazy from ottla.client.model import QuorumReplica

app = typer.Typer(no_args_is_help=True)

NO_WAY_BACK = "This cannot be undone: no node can run an older release afterwards."
"""The warning in a dry run of `finalize`."""


@app.callback()
def upgrade() -> None:
    """Show which release each node runs, and finalize an upgrade.

    First restart one node after the other with the new release. Install it into a new folder, or
    while the node is stopped. Until you finalize the upgrade, each node can go back to the previous
    release.
    """


SILENT_MS_MAX = 5_000
"""A voter is shown as stopped if it has not responded to the quorum's leader for longer than this.
"""


@dataclass(frozen=True, slots=True)
class Levels:
    """The `metadata.version` of a cluster, and the values that its nodes support.

    `finalized` is the level in use, and `latest` is the highest level that any node supports.
    `obstacle` is the reason why `latest` cannot be finalized, if there is one. `absent` maps the id
    of each node that reported no levels to "stopped" or "unknown".
    """

    nodes: Mapping[int, BrokerLevels | NodeLevels]
    absent: Mapping[int, str]
    finalized: int
    latest: int
    obstacle: str | None


def _read_levels(admin: Admin) -> Levels:
    """Ask all brokers and controllers which levels they support."""
    brokers = admin.describe_levels()
    quorum = admin.describe_quorum()
    voters = quorum.voters
    registered_brokers = admin.describe_cluster(include_fenced=True).brokers
    voter_ids = {voter.node_id for voter in voters}
    # A voter counts as stopped if it does not respond, and any other broker if it is fenced.
    stopped_ids = {
        broker.broker_id for broker in registered_brokers if broker.fenced
    } - voter_ids | _unresponsive_voter_ids(voters)
    controller_only_ids = voter_ids - brokers.keys() - stopped_ids
    controllers = (
        admin.describe_controller_levels(sorted(controller_only_ids)) if controller_only_ids else {}
    )
    nodes: dict[int, BrokerLevels | NodeLevels] = {**brokers, **controllers}
    finalized = max(levels.finalized for levels in brokers.values())
    latest = max(levels.level_max for levels in nodes.values())
    outdated_ids = sorted(node_id for node_id, node in nodes.items() if node.level_max < latest)
    obstacle = None
    if quorum.leader_id in outdated_ids:  # it would only report an unknown level
        obstacle = f"nodes {', '.join(map(str, outdated_ids))} run an older release: upgrade them"
    elif latest > finalized:
        obstacle = _why_cannot_finalize(admin, latest)
    return Levels(
        dict(sorted(nodes.items())),
        {
            node_id: "stopped" if node_id in stopped_ids else "unknown"
            for node_id in sorted((stopped_ids | controller_only_ids) - nodes.keys())
        },
        finalized,
        latest,
        obstacle,
    )


def _unresponsive_voter_ids(voters: Sequence[QuorumReplica]) -> set[int]:
    """Return the ids of the voters that do not respond to the quorum's leader.

    Each voter's last fetch time is compared with the newest fetch time of all voters, which is the
    leader's. The clock of this machine is not used.
    """
    fetched_at = {voter.node_id: voter.last_fetch_timestamp_ms or 0 for voter in voters}
    newest_fetch_ms = max(fetched_at.values(), default=0)
    return {
        node_id
        for node_id, timestamp_ms in fetched_at.items()
        if newest_fetch_ms - timestamp_ms > SILENT_MS_MAX
    }


def _why_cannot_finalize(admin: Admin, level: int) -> str | None:
    """Return why `level` cannot be finalized, or None. The active controller runs a dry run."""
    try:
        admin.finalize_level(level, validate_only=True)
    except ProtocolError as error:
        if error.code != ErrorCode.INVALID_UPDATE_VERSION:
            raise
        return error.message or str(error)
    return None


@app.command()
def status(
    context: typer.Context,
    data: DataOption = DEFAULT_DATA,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the version and levels of each node, and what keeps the cluster from the next level.

    Example:

      ottla upgrade status
    """
    _, target = chosen_cluster(context, data, bootstrap)
    with common.admin(target) as admin:
        cluster_levels = _read_levels(admin)
    if json_output:
        print_json(
            {
                "finalized_level": cluster_levels.finalized,
                "latest_level": cluster_levels.latest,
                "obstacle": cluster_levels.obstacle,
                "nodes": [
                    {
                        "node": node,
                        "state": "running",
                        "version": levels.version,
                        "level_min": levels.level_min,
                        "level_max": levels.level_max,
                    }
                    for node, levels in cluster_levels.nodes.items()
                ]
                + [
                    {
                        "node": node,
                        "state": state,
                        "version": None,
                        "level_min": None,
                        "level_max": None,
                    }
                    for node, state in cluster_levels.absent.items()
                ],
            }
        )
        return
    rows = [
        [str(node), levels.version or "unknown", f"{levels.level_min} to {levels.level_max}"]
        for node, levels in cluster_levels.nodes.items()
    ]
    rows += [[str(node), state, ""] for node, state in cluster_levels.absent.items()]
    print_table(["#Node", "Version", "Levels"], rows)
    say(f"The cluster has finalized level {cluster_levels.finalized}.")
    if cluster_levels.obstacle is not None:
        say(f"Level {cluster_levels.latest} cannot be finalized yet: {cluster_levels.obstacle}.")
    elif cluster_levels.latest > cluster_levels.finalized:
        suggest(
            f"Every node supports level {cluster_levels.latest}: 'ottla upgrade finalize' raises "
            "it."
        )


@app.command()
def finalize(
    context: typer.Context,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    data: DataOption = DEFAULT_DATA,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Raise the cluster to the latest level. After that, no node can run an older release.

    Examples:

      ottla upgrade finalize --dry-run

      ottla upgrade finalize
    """
    executed = is_executed(dry_run, execute, by_default=True)
    _, target = chosen_cluster(context, data, bootstrap)
    with common.admin(target) as admin:
        cluster_levels = _read_levels(admin)
        if cluster_levels.obstacle is not None:
            raise ProtocolError(ErrorCode.INVALID_UPDATE_VERSION, cluster_levels.obstacle)
        if executed and cluster_levels.latest > cluster_levels.finalized:
            admin.finalize_level(cluster_levels.latest)
    if json_output:
        print_json(
            {"from": cluster_levels.finalized, "to": cluster_levels.latest, "executed": executed}
        )
    elif cluster_levels.latest == cluster_levels.finalized:
        say(f"The cluster has finalized level {cluster_levels.latest} already.")
        if cluster_levels.latest < Level.LATEST:
            suggest(
                f"All nodes run an older release than this command. For level {Level.LATEST}, "
                "upgrade them first."
            )
    elif executed:
        say(
            f"The cluster has finalized level {cluster_levels.latest}. No node can run an older "
            "release."
        )
    else:
        say(
            f"This would raise the level from {cluster_levels.finalized} to "
            f"{cluster_levels.latest}. {NO_WAY_BACK}"
        )
