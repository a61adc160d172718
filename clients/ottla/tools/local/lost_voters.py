"""Replaces the *lost voters* of a local cluster: controllers whose metadata folder was deleted.

These are the steps of "Replace a controller" in docs/operate/operating.md. A file in the node's
folder, named "joining", exists until the replacement is complete, so that an interrupted start
continues it.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from ottla.core.identifiers import uuid_from_text
from ottla.tools.local.cluster import LocalCluster

_VOTER_MARK_FILE: Final = "voter.mark"
_JOINING_FILE: Final = "joining"


def lost_voters(cluster: LocalCluster) -> list[int]:
    """Return the controllers that were initialised once, but whose metadata folder lacks the file
    voter.mark.

    If the user has set metadata.log.dir, this returns none. That folder may be on a disk that is
    merely not mounted, and the node reports this itself.
    """
    if "metadata.log.dir" in cluster.plan.settings:
        return []
    return [
        node.node_id
        for node in cluster.plan.voters
        if cluster.is_initialised(node.node_id)
        and not _voter_mark_path(cluster, node.node_id).exists()
    ]


def start_lost_voters(cluster: LocalCluster, *, tied: bool) -> None:
    """Start each lost voter with --join. Raises OttlaError if too few voters are left."""
    lost, voters = lost_voters(cluster), cluster.plan.voters
    if 2 * len(lost) >= len(voters):
        source = "brokers" if len(lost) == len(voters) else "controller"
        raise OttlaError(
            f"the metadata folder of node {', '.join(map(str, lost))} is missing; put it back, or "
            f"run 'ottla recover {source} --data {cluster.directory}', which shows its plan first. "
            "To give up all data, run 'ottla down --delete'"
        )
    for node_id in lost:
        if cluster.process(node_id) is None:
            cluster.folder(node_id).mkdir(mode=0o700, exist_ok=True)
            (cluster.folder(node_id) / _JOINING_FILE).touch()
            cluster.start(node_id, tied=tied, arguments=["--join"])


def add_lost_voters(cluster: LocalCluster) -> list[int]:
    """Make the joining controllers voters again, once the cluster runs. Returns their ids."""
    joining = [
        n for n in cluster.plan.voters if (cluster.folder(n.node_id) / _JOINING_FILE).exists()
    ]
    for node in joining:
        lines = _voter_mark_path(cluster, node.node_id).read_text("utf-8").splitlines()
        directory_id = uuid_from_text(dict(line.split("=", 1) for line in lines)["directory.id"])
        with Admin(cluster.plan.bootstrap, security=cluster.security) as admin:
            directory_id_by_voter = {
                voter.node_id: voter.directory_id for voter in admin.describe_quorum().voters
            }
            if directory_id_by_voter.get(node.node_id) != directory_id:
                if node.node_id in directory_id_by_voter:
                    admin.remove_voter(node.node_id)
                admin.add_voter(
                    node.node_id,
                    directory_id,
                    ("127.0.0.1", node.raft_port),
                    ("127.0.0.1", node.internal_port),
                )
        (cluster.folder(node.node_id) / _JOINING_FILE).unlink()
    return [node.node_id for node in joining]


def _voter_mark_path(cluster: LocalCluster, node_id: int) -> Path:
    return cluster.folder(node_id) / "metadata" / _VOTER_MARK_FILE
