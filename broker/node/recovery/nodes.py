"""Finds the folders of the stopped nodes that the options of `ottla recover` select.

`ottla recover` builds a new controller quorum from these folders. A *voter* is a member of that
quorum.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from broker.node.recovery.recovery import NodeFolders
from broker.server.settings import NodeSettings
from broker.server.settings.loading import load_node_settings
from broker.settings.loading import load
from controller.metadata.codec import scram_credential_from_message
from controller.metadata.state import ScramCredentialChanged
from controller.quorum.first_users import new_user_credentials
from ottla.cli.options.folder import existing_cluster
from ottla.cli.terminal.output import note
from ottla.client.settings.cluster_settings import read_secret
from ottla.core.errors import ConfigError
from ottla.core.security.scram import ScramMechanism
from ottla.tools.local.plan import ADMINISTRATOR, to_toml
from ottla.tools.local.secure_files import PASSWORD_FILE
from storage.vfs import OsVfs


@dataclass(frozen=True, slots=True)
class SelectedNodes:
    """The selected nodes on this machine.

    `users` are the credentials that the recovered cluster must contain, so that its administrator
    can log in.
    """

    cluster_id: str
    folders: Sequence[NodeFolders]
    users: Sequence[ScramCredentialChanged] = ()

    @property
    def voter_ids(self) -> list[int]:
        return [node.node_id for node in self.folders if node.metadata_dir is not None]


def configured_nodes(files: Sequence[str]) -> SelectedNodes:
    """Return the nodes of the settings files, or the node of the environment if there are no files.

    Only the first controller becomes a voter.
    """
    all_settings = [load_node_settings(file, dict(os.environ)).settings for file in files or [""]]
    folders: list[NodeFolders] = []
    for settings in all_settings:
        node = _folders_of(settings)
        if any(other.node_id == node.node_id for other in folders):
            raise ConfigError(f"--config names node {node.node_id} twice")
        if any(other.metadata_dir is not None for other in folders):
            node = replace(node, metadata_dir=None)
        folders.append(node)
    return SelectedNodes(all_settings[0].cluster_id, folders)


def nodes_of_local_cluster(data: Path) -> SelectedNodes:
    """Return the nodes of a cluster of `ottla up`. All its controllers become voters."""
    cluster = existing_cluster(data)
    folders = []
    for node in cluster.plan.nodes:
        folder = cluster.folder(node.node_id).resolve()
        text = to_toml(cluster.plan.node_settings(node, folder))
        node_folders = _folders_of(load(NodeSettings, text=text, file_name=str(data)).settings)
        log_dirs = [str(path) for path in cluster.log_directories(node.node_id)]
        # Store no addresses for the voters, as at the cluster's creation, because `ottla up --port`
        # may change them.
        folders.append(replace(node_folders, log_dirs=log_dirs, raft=None, internal=None))
    users = (
        scram_credential_records(ADMINISTRATOR, str(data / PASSWORD_FILE))
        if cluster.plan.secure
        else ()
    )
    return SelectedNodes(cluster.plan.cluster_id, folders, users)


def check_folder_owner(nodes: SelectedNodes) -> None:
    """Raise ConfigError if root would write files that the user of a node cannot read."""
    if os.geteuid() != 0:
        return
    for node in nodes.folders:
        for folder in filter(None, (*node.log_dirs, node.metadata_dir)):
            if os.path.isdir(folder) and (owner := os.stat(folder).st_uid) != 0:
                raise ConfigError(
                    f"{folder} belongs to user {owner}, who could not read files of root; run "
                    "this command as that user"
                )


def scram_credential_records(user: str, password_file: str) -> list[ScramCredentialChanged]:
    return [
        ScramCredentialChanged(
            user, ScramMechanism(record.mechanism), scram_credential_from_message(record)
        )
        for record in new_user_credentials(user, read_secret(password_file, note))
    ]


def _folders_of(settings: NodeSettings) -> NodeFolders:
    identity, addresses = settings.identity, settings.addresses
    node = NodeFolders(OsVfs(), settings.node_id, identity.log_dirs if identity.is_broker else ())
    if not identity.is_controller:
        return node
    return replace(
        node,
        metadata_dir=identity.metadata_log_dir,
        raft=addresses.voters().get(settings.node_id),
        internal=addresses.advertised_internal(),
    )
