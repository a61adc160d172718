"""Completes a command with the values that only the active controller knows, before proposing it.

The Raft log stores commands, not their effects. Every controller computes the effect of a committed
command by itself, and all must reach the same result. So a command contains everything that is not
deterministic (ids, seeds, times), and everything that only its proposer knows (settings, and which
nodes it can reach).
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass

from controller.generated import metadata_pb2 as pb
from controller.metadata.state import BrokerRegistration
from controller.partitions.missing_directories import lacks_host_disk
from controller.settings import ControllerSettings
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import random_uuid
from ottla.core.levels import Level


@dataclass(frozen=True, slots=True)
class ProposalContext:
    """The sources of the values that the active controller adds to commands."""

    settings: ControllerSettings
    clock: Clock
    rng: random.Random
    all_nodes_support_levels: Callable[[pb.UpdateFeatures], bool]
    """Returns whether every node supports the feature levels that the command requests.

    Raises INVALID_UPDATE_VERSION with a list of the nodes that do not.
    """
    level: Callable[[], int] = lambda: Level.LATEST
    """Returns the cluster's `metadata.version`.

    The metadata log must contain no fields that a later version introduced.
    """
    full_broker_ids: Callable[[], list[int]] = list
    """Returns the brokers whose heartbeats report that they cannot store records."""
    registration_of: Callable[[int], BrokerRegistration | None] = lambda _: None
    """Returns the current registration of the broker with this id."""


def fill_in_registration(command: pb.RegisterBroker, proposer: ProposalContext) -> None:
    """Correct the mount points of a registration, and clear the fields that are too new.

    A volume whose disk the host has not mounted is proposed with the mount point "/". Controllers
    of every release then decide that the mount is missing (missing_directories.py).
    """
    before = proposer.registration_of(command.broker_id)
    for directory in command.directories:
        if lacks_host_disk(before, directory):
            directory.mount_point = "/"
    _clear_unsupported_registration_fields(command, proposer)


def _clear_unsupported_registration_fields(
    command: pb.RegisterBroker, proposer: ProposalContext
) -> None:
    """Clear the fields of a registration that are too new for the cluster's `metadata.version`.

    A broker sends them because it registers before it knows that version.
    """
    for directory in command.directories if proposer.level() < Level.DIRECTORIES else ():
        directory.path = directory.mount_point = ""
    if proposer.level() < Level.OFFLINE_MOUNTS:
        command.ClearField("offline_paths")


def fill_in_create_topics(command: pb.CreateTopics, proposer: ProposalContext) -> None:
    """Add the controller's defaults, the inputs of the replica placement, and missing topic ids."""
    command.default_partition_count = proposer.settings.num_partitions
    # The broker proposes a factor, because a controller cannot know how many brokers are planned.
    command.default_replication_factor = (
        proposer.settings.default_replication_factor or command.default_replication_factor or 1
    )
    add_placement_inputs(command, proposer)
    for topic in command.topics:
        topic.topic_id = topic.topic_id or random_uuid(proposer.rng)


def fill_in_restore_topics(command: pb.RestoreTopics, proposer: ProposalContext) -> None:
    fill_in_create_topics(command.creation, proposer)
    _add_undeletion_times(command.deletion, proposer)


def fill_in_create_mirrored_topics(
    command: pb.CreateMirroredTopics, proposer: ProposalContext
) -> None:
    fill_in_create_topics(command.creation, proposer)
    command.timestamp_ms = proposer.clock.timestamp_ms()
    # Without a new name (`aside_name`), the replaced topic is deleted.
    if command.replaced_topic_id and not command.aside_name:
        fill_in_delete_topics(command.deletion, proposer)


def add_mirror_change_timestamp(command: pb.ChangeMirror, proposer: ProposalContext) -> None:
    command.timestamp_ms = proposer.clock.timestamp_ms()


def fill_in_delete_topics(command: pb.DeleteTopics, proposer: ProposalContext) -> None:
    """Add the time of the deletion, and for how long the topics can be undeleted.

    Raises TOPIC_DELETION_DISABLED if delete.topic.enable is false, so that the command is never
    proposed.
    """
    settings = proposer.settings
    if not settings.delete_topic_enable:
        raise ProtocolError(
            ErrorCode.TOPIC_DELETION_DISABLED,
            f"topics cannot be deleted, since controller {settings.node_id} has "
            "delete.topic.enable=false: change that on all controllers, and restart them",
        )
    _add_undeletion_times(command, proposer)


def _add_undeletion_times(command: pb.DeleteTopics, proposer: ProposalContext) -> None:
    is_supported = proposer.level() >= Level.DELETED_TOPICS
    command.undelete_ms = proposer.settings.undelete_ms if is_supported else 0
    command.timestamp_ms = proposer.clock.timestamp_ms() if command.undelete_ms else 0


def add_placement_inputs(
    command: pb.CreateTopics | pb.CreatePartitions | pb.FollowTopics, proposer: ProposalContext
) -> None:
    """Add the random seed for the placement of replicas, and the brokers whose disks are full."""
    command.placement_seed = proposer.rng.getrandbits(63)
    if proposer.level() >= Level.DIRECTORIES:
        command.full_broker_ids[:] = proposer.full_broker_ids()


def add_feature_level_support(command: pb.UpdateFeatures, proposer: ProposalContext) -> None:
    command.nodes_support_level = proposer.all_nodes_support_levels(command)


def add_account_timestamp(command: pb.AlterAccount, proposer: ProposalContext) -> None:
    command.timestamp_ms = proposer.clock.timestamp_ms()


def add_token_times(
    command: pb.CreateDelegationToken | pb.RenewDelegationToken | pb.ExpireDelegationToken,
    proposer: ProposalContext,
) -> None:
    command.times.timestamp_ms = proposer.clock.timestamp_ms()
    command.times.lifetime_ms_max = proposer.settings.token_lifetime_ms_max
    command.times.renewal_ms_max = proposer.settings.token_renewal_ms_max
