"""Runs a recovery: locks the folders of stopped nodes, reads them, and writes the plan to them.

A *recovery* (`ottla recover`) builds a new controller quorum after the old one is lost. The *plan*
is the metadata with which the new quorum begins (plan.py). An *inventory* lists one broker's logs
and its copies of the metadata.
"""

from __future__ import annotations

import contextlib
import errno
import os
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from broker.node.recovery.inventory import BrokerDiskInventory, read_inventory
from broker.node.recovery.metadata_copy import write_min_controller_epoch
from broker.node.recovery.plan import OperatorChoices, RecoveryPlan, plan_recovery
from controller.quorum.bootstrap import read_mark, refuse_newer_folder
from controller.quorum.replacement import (
    StoredVoterMetadata,
    back_up_files,
    read_voter_metadata,
    write_voter_files,
)
from controller.quorum.voter_set import VoterNode, VoterSet
from controller.quorum.voter_thread import LOCK_FILE_NAME
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError
from ottla.core.identifiers import random_uuid
from storage import names
from storage.errors import NewerFormat
from storage.vfs import Vfs


@dataclass(frozen=True, slots=True)
class NodeFolders:
    """The folders of one node.

    A node with a `metadata_dir` becomes a voter of the new quorum, at the addresses `raft` and
    `internal`. If an address is None, the address in the other nodes' settings applies.
    """

    vfs: Vfs
    node_id: int
    log_dirs: Sequence[str] = ()
    metadata_dir: str | None = None
    raft: Address | None = None
    internal: Address | None = None


@contextlib.contextmanager
def lock_stopped_nodes(nodes: Sequence[NodeFolders]) -> Iterator[None]:
    """Lock the folders that exist, so that no node starts. Raises ConfigError if one runs."""
    with contextlib.ExitStack() as locks:
        for node in nodes:
            folders = [(path, names.LOCK_FILE) for path in node.log_dirs]
            if node.metadata_dir is not None:
                folders.append((node.metadata_dir, LOCK_FILE_NAME))
            for folder, name in folders:
                if node.vfs.is_dir(folder) and not _try_lock(
                    node.vfs, os.path.join(folder, name), locks
                ):
                    raise ConfigError(
                        f"node {node.node_id} is running: {folder} is locked; stop the node first"
                    )
        yield


def _try_lock(vfs: Vfs, path: str, locks: contextlib.ExitStack) -> bool:
    """Return False if another process holds the lock. On a read-only file system, only check it."""
    try:
        locks.callback(vfs.lock(path).release)
    except BlockingIOError:
        return False
    except OSError as error:
        if error.errno != errno.EROFS:
            raise
        return not vfs.lock_held(path)
    return True


def inventory_of(node: NodeFolders) -> BrokerDiskInventory | None:
    """Return the inventory of a node's log directories, or None if they are empty.

    Raises ConfigError if they belong to another node.
    """
    inventory = read_inventory(node.vfs, node.log_dirs)
    if inventory is not None and inventory.node_id != node.node_id:
        raise ConfigError(
            f"{', '.join(node.log_dirs)} belongs to node {inventory.node_id}, not {node.node_id}; "
            "correct log.dirs or node.id"
        )
    return inventory


def plan_recovery_from_disks(
    cluster_id: str,
    nodes: Sequence[NodeFolders],
    *,
    from_voters: bool,
    timestamp_ms: int,
    exported: Sequence[BrokerDiskInventory] = (),
    choices: OperatorChoices | None = None,
) -> RecoveryPlan:
    """Plan the recovery without changing anything. Lock the nodes with `lock_stopped_nodes` first.

    With `from_voters`, the plan uses a surviving controller. Otherwise it uses only the brokers.
    `exported` are the inventories of other machines. Raises ConfigError if there is nothing to
    recover from.
    """
    inventories = [
        local_inventory for node in nodes if (local_inventory := inventory_of(node)) is not None
    ]
    local_ids = {inventory.node_id for inventory in inventories}
    inventories += [inventory for inventory in exported if inventory.node_id not in local_ids]
    voters, faults = _read_voters_stored_metadata(cluster_id, nodes)
    if from_voters and not any(voter.state.brokers for _, voter in voters):
        raise ConfigError(
            f"no controller here has the metadata of a cluster with brokers ({'; '.join(faults)}); "
            "run this command for a controller that has, or run 'ottla recover brokers'"
        )
    if not from_voters and not inventories:
        raise ConfigError(
            "there is no log directory of a broker here; run 'ottla recover export' for each "
            "broker, and name the files with --inventory"
        )
    return plan_recovery(
        cluster_id,
        inventories,
        voters,
        choices or OperatorChoices(),
        from_voters=from_voters,
        timestamp_ms=timestamp_ms,
        broker_ids=[node.node_id for node in nodes if node.log_dirs],
    )


def _read_voters_stored_metadata(
    cluster_id: str, nodes: Sequence[NodeFolders]
) -> tuple[list[tuple[str, StoredVoterMetadata]], list[str]]:
    """Return (name, stored metadata) for each readable controller, and a list of faults.

    A fault is a sentence about a folder that is damaged, empty or new.
    """
    voters, faults = [], []
    for node in nodes:
        if (folder := node.metadata_dir) is None:
            continue
        _check_cluster_and_node_id(node.vfs, folder, cluster_id, node.node_id)
        try:
            stored = read_voter_metadata(node.vfs, folder)
        except NewerFormat:
            raise
        except ConfigError:
            faults.append(f"{folder} is damaged")
            continue
        if stored is not None:
            voters.append((f"controller {node.node_id}", stored))
        if stored is None or not stored.state.brokers:
            faults.append(f"{folder} is empty or new")
    return voters, faults


def _check_cluster_and_node_id(vfs: Vfs, folder: str, cluster_id: str, node_id: int) -> None:
    """Raise ConfigError if the metadata folder belongs to another node or cluster."""
    try:
        refuse_newer_folder(folder, vfs)
        mark = read_mark(folder, vfs)
    except NewerFormat:
        raise
    except ConfigError:
        return  # The file that names the folder's owner is damaged. The recovery replaces it.
    if mark is not None and (mark.cluster_id, mark.node_id) != (cluster_id, node_id):
        raise ConfigError(
            f"{folder} belongs to node {mark.node_id} of cluster {mark.cluster_id}; correct "
            "metadata.log.dir, node.id or cluster.id"
        )


def execute(
    plan: RecoveryPlan, nodes: Sequence[NodeFolders], source: random.Random | None = None
) -> list[str]:
    """Make the controllers among the stopped nodes the new quorum, each with a new directory id.
    Returns the folders in which their earlier files are kept. Can be repeated after a crash."""
    source = source or random.SystemRandom()
    controllers = [(node, node.metadata_dir) for node in nodes if node.metadata_dir is not None]
    voters = VoterSet(
        {
            node.node_id: VoterNode(random_uuid(source), node.raft, node.internal)
            for node, _ in controllers
        }
    )
    backup_folders = [
        path for node, folder in controllers if (path := back_up_files(node.vfs, folder))
    ]
    for node, folder in controllers:
        node.vfs.mkdirs(folder)
        write_voter_files(
            node.vfs, folder, node.node_id, voters, plan.state, term=plan.term, index=plan.index
        )
    for node in nodes:
        for path in node.log_dirs:
            if node.vfs.exists(os.path.join(path, names.META_PROPERTIES)):
                write_min_controller_epoch(node.vfs, path, plan.term)
    return backup_folders
