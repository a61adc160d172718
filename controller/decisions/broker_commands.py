"""Decisions about brokers (registration, fencing, shutdown, producer ids) and the active
controller.

Each function returns the records that carry out a command, and changes nothing itself. Terms:

- An *incarnation* is one run of a broker's process.
- A replica is *eligible* (in the ELR, KIP-966) if it has left the ISR but still has all committed
  records. A *last-known member* was in sync or eligible, but may have lost data since.
- A broker *marks* each log directory by writing its broker epoch into it. An old mark reveals a
  disk that was restored to an earlier state.
- Numbered rules refer to tests/SAFETY.md.

The *electorate* is the set of brokers as they will be after the command. The *finalized level* is
the cluster's `metadata.version`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from controller.callers import NODE_NAMES_FEATURE
from controller.decisions.config_commands import elections_after_config_change
from controller.decisions.decision import (
    CommandPosition,
    Decision,
    change_matching_partitions,
    current_registration,
)
from controller.decisions.deletion_commands import lost_data_records
from controller.decisions.removal_commands import may_have_only_copy
from controller.decisions.set_aside_commands import set_aside_folder_obstacle
from controller.decisions.user_commands import mark_pairs
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import endpoints_from_messages, scram_credential_from_message
from controller.metadata.rules import (
    METADATA_VERSION_FEATURE,
    REPLICATED_DEFAULTS_FEATURE,
    finalized_level,
    replicates_by_default,
)
from controller.metadata.state import (
    ALL_BROKERS,
    BROKER,
    MIN_INSYNC_REPLICAS,
    TOPIC,
    BrokerRegistration,
    BrokerUnregistered,
    ClusterCreated,
    ClusterState,
    ConfigsChanged,
    ControllerActivated,
    FeatureChanged,
    PartitionMetadata,
    ProducerIdsAllocated,
    Record,
    ScramCredentialChanged,
)
from controller.partitions.demotion import drained_setting_record
from controller.partitions.elections import (
    NO_BROKERS,
    ElectionBrokers,
    ElectionRules,
    UnavailableReplicas,
    bump_epochs,
    elect,
)
from controller.partitions.missing_directories import (
    LOSSLESS_STOP_STATES,
    has_returned_intact,
    marked_epoch,
    mounts_of,
    offline_mounts_of,
    with_directories,
)
from controller.partitions.remedies import start_or_remove_steps
from ottla.core.configs.broker_configs import DRAINED
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import named
from ottla.core.health.steps import Action, Step, manual_step, remedy_text
from ottla.core.levels import Level
from ottla.core.security.scram import ScramMechanism

PRODUCER_ID_BLOCK_SIZE: Final = 1000


def activate_controller(
    state: ClusterState, position: CommandPosition, command: pb.ActivateController
) -> Decision:
    """Make a controller the active one. Its epoch is the term in which it was elected. The first
    active controller also creates the cluster, with the `metadata.version` and the users in its
    command.

    Raises INCONSISTENT_CLUSTER_ID, or STALE_CONTROLLER_EPOCH if a newer controller is active
    already.
    """
    controller_epoch = position.controller_epoch
    if state.cluster_id and command.cluster_id != state.cluster_id:
        raise ProtocolError(
            ErrorCode.INCONSISTENT_CLUSTER_ID,
            f"this metadata belongs to cluster {state.cluster_id}, not {command.cluster_id}: "
            "correct cluster.id, or metadata.log.dir",
        )
    if controller_epoch == state.controller_epoch and command.controller_id == state.controller_id:
        return Decision(pb.Result())  # the command was repeated
    if controller_epoch <= state.controller_epoch:
        raise ProtocolError(
            ErrorCode.STALE_CONTROLLER_EPOCH,
            f"controller {state.controller_id} is in office with epoch {state.controller_epoch}",
        )
    records: list[Record] = []
    derives_defaults = replicates_by_default(state)
    if not state.cluster_id:
        records.append(ClusterCreated(command.cluster_id))
        if command.level_of_new_cluster > Level.FIRST:
            records.append(FeatureChanged(METADATA_VERSION_FEATURE, command.level_of_new_cluster))
            if command.level_of_new_cluster >= Level.NODE_NAMES:
                records.append(FeatureChanged(NODE_NAMES_FEATURE, 1))
            if command.level_of_new_cluster >= Level.REPLICATED_DEFAULTS:
                records.append(FeatureChanged(REPLICATED_DEFAULTS_FEATURE, 1))
                derives_defaults = True
            first_users = [
                ScramCredentialChanged(
                    credential.user,
                    ScramMechanism(credential.mechanism),
                    scram_credential_from_message(credential),
                )
                for credential in command.first_credentials
            ]
            records += mark_pairs(first_users, command.level_of_new_cluster)
    min_isr = command.default_min_insync_replicas
    active = ControllerActivated(
        command.controller_id,
        controller_epoch,
        None if derives_defaults and not min_isr else max(1, min_isr),
        command.default_unclean_leader_election,
    )
    topic_configs = {name: state.configs.get((TOPIC, name), {}) for name in state.topic_ids}
    if command.keeps_min_insync_replicas and finalized_level(state) >= Level.KEPT_MIN_ISR:
        kept = _min_isr_to_keep(state, active.default_min_insync_replicas)
        for name in sorted(kept):
            topic_configs[name] = {**topic_configs[name], MIN_INSYNC_REPLICAS: str(kept[name])}
            records.append(ConfigsChanged(TOPIC, name, topic_configs[name]))
    records.append(active)
    # Replicas are eligible only while the ISR is below min.insync.replicas, which stops the high
    # watermark. If the new defaults let the high watermark advance again, these replicas lose their
    # eligibility.
    records += elections_after_config_change(
        state, topic_configs=topic_configs, defaults=active.election_defaults()
    )
    return Decision(pb.Result(), records)


def _min_isr_to_keep(state: ClusterState, new_default: int | None) -> dict[str, int]:
    """Return the old default of `min.insync.replicas` for each topic that keeps it as its own.

    These topics accept writes while one replica is down, and would stop doing so with
    `new_default`.
    """
    old_default = state.default_min_insync_replicas
    if new_default is None or MIN_INSYNC_REPLICAS in state.configs.get((BROKER, ALL_BROKERS), {}):
        return {}
    kept = {}
    for topic in state.topics.values():
        if MIN_INSYNC_REPLICAS in state.configs.get((TOPIC, topic.name), {}):
            continue
        for partition in topic.partitions:
            required = partition.required_in_sync(old_default)
            if required < len(partition.replicas) - len(partition.adding_replicas) <= new_default:
                kept[topic.name] = required
                break
    return kept


def register_broker(
    state: ClusterState, position: CommandPosition, command: pb.RegisterBroker
) -> Decision:
    """Register a new incarnation of a broker (SAFETY.md, rules 1, 2 and 21).

    The new incarnation is fenced until it has caught up. The same command ends the previous
    incarnation: it leaves every ISR, and each partition that it led gets another leader or none.
    These partitions get a new leader epoch, even if this broker leads them again. If the broker may
    have lost data, it is no longer eligible either. A repeated command of the same incarnation
    changes nothing.
    """
    _check_registration(state, command)
    before = state.brokers.get(command.broker_id)
    if before is not None and before.incarnation_id == command.incarnation_id:
        return Decision(pb.Result(broker_epoch=before.broker_epoch))
    tracks_directories = finalized_level(state) >= Level.DIRECTORY_MARKS
    broker = BrokerRegistration(
        command.broker_id,
        position.index,
        command.incarnation_id,
        endpoints_from_messages(command.endpoints),
        command.internal_host,
        command.internal_port,
        command.rack if command.HasField("rack") else None,
        fenced=True,
        in_controlled_shutdown=False,
        directory_ids=tuple(d.directory_id for d in command.directories),
        marked_epoch=marked_epoch(command.directories) if tracks_directories else 0,
        # A broker that joins a cluster with topics is to receive its share of the replicas.
        awaits_fill=before.awaits_fill
        if before
        else finalized_level(state) >= Level.HEALING and bool(state.topics),
        set_aside=before.set_aside if before else (),
        mounts=mounts_of(before, command.directories)
        if finalized_level(state) >= Level.DIRECTORIES
        else (),
        offline_mounts=offline_mounts_of(before, command.offline_paths)
        if finalized_level(state) >= Level.OFFLINE_MOUNTS
        else (),
    )
    may_have_lost_data = _may_have_lost_data(state, before, command)
    lost_data = frozenset({broker.broker_id}) if may_have_lost_data else NO_BROKERS
    electorate = ElectionBrokers.of(state, broker)

    def change(partition: PartitionMetadata, rules: ElectionRules) -> PartitionMetadata:
        # What the previous incarnation reported about its replicas may be wrong for this one.
        unable = UnavailableReplicas.of(partition).without(broker.broker_id)
        with_former_directories = partition
        if tracks_directories:
            stored = state.directory_of(partition, broker.broker_id)
            with_former_directories = with_directories(
                partition, broker.broker_id, before, command.directories, stored
            )
        after = elect(
            with_former_directories, electorate, rules, lost_data=lost_data, unable=unable
        )
        if has_returned_intact(partition, broker.broker_id, command.directories):
            after = _restore_to_elr(after, broker.broker_id)
        return partition if after is partition else bump_epochs(partition, after)

    def directory_key(partition: PartitionMetadata) -> tuple[bytes, bool] | None:
        stored = state.directory_of(partition, broker.broker_id)
        return None if stored is None else (stored.directory_id, stored.is_planned)

    records: list[Record] = [broker]
    records += change_matching_partitions(
        state, lambda p: broker.broker_id in p.replicas, change, group_of=directory_key
    )
    # Deleted topics that can still be undeleted must remember the possible loss too.
    records += lost_data_records(state, lost_data)
    return Decision(pb.Result(broker_epoch=position.index), records)


def _restore_to_elr(partition: PartitionMetadata, broker_id: int) -> PartitionMetadata:
    """Move a replica from the last-known members back to the ELR, because its log directories have
    returned unchanged.
    """
    if broker_id not in partition.last_known_elr:
        return partition  # the same command has elected a leader without this replica
    return replace(
        partition,
        elr=tuple(r for r in partition.replicas if r == broker_id or r in partition.elr),
        last_known_elr=tuple(r for r in partition.last_known_elr if r != broker_id),
        log_ends=(),
    )


def _may_have_lost_data(
    state: ClusterState, before: BrokerRegistration | None, command: pb.RegisterBroker
) -> bool:
    """Return whether the broker may have lost data in one of its log directories.

    Data may be lost if the last stop of a directory was neither clean nor a mere process crash, or
    if a directory is missing. A broker reports a power cut as a process crash if all that has
    counted was synced (rule 69).

    Data may also be lost if a directory has an old mark: the disk was restored to an older state
    (KIP-966 compares the epochs for the same reason). From `metadata.version` 32 on, a mark is old
    only if a later incarnation was unfenced. An incarnation that was never unfenced has counted
    nothing, and a second power cut may have kept it from writing its mark.
    """
    if any(directory.stop_state not in LOSSLESS_STOP_STATES for directory in command.directories):
        return True
    if before is None:
        return False
    oldest_epoch = before.broker_epoch
    if finalized_level(state) >= Level.LASTING_MARKS and before.marked_epoch:
        oldest_epoch = before.marked_epoch
    if any(
        directory.HasField("broker_epoch")
        and not oldest_epoch <= directory.broker_epoch <= before.broker_epoch
        for directory in command.directories
    ):
        return True
    # Nobody knows what a missing directory contained.
    present = {directory.directory_id for directory in command.directories}
    return not present.issuperset(before.directory_ids)


def _check_registration(state: ClusterState, command: pb.RegisterBroker) -> None:
    """Raise INCONSISTENT_CLUSTER_ID, or INVALID_REGISTRATION if the command is incomplete or names
    another broker's log directory.
    """
    if command.cluster_id != state.cluster_id:
        raise ProtocolError(
            ErrorCode.INCONSISTENT_CLUSTER_ID,
            f"broker {command.broker_id} belongs to cluster {command.cluster_id}, this is "
            f"{state.cluster_id}: correct cluster.id or controller.quorum.bootstrap.servers",
        )
    if command.broker_id < 0 or len(command.incarnation_id) != 16 or not command.directories:
        raise ProtocolError(
            ErrorCode.INVALID_REGISTRATION,
            "a registration needs an id of at least 0, an incarnation and a log directory",
        )
    directory_ids = {directory.directory_id for directory in command.directories}
    for other in state.brokers.values():
        if other.broker_id != command.broker_id and not directory_ids.isdisjoint(
            other.directory_ids
        ):
            raise ProtocolError(
                ErrorCode.INVALID_REGISTRATION,
                f"a log directory of broker {command.broker_id} is a copy of one of broker "
                f"{other.broker_id}: give each broker folders of its own in log.dirs",
            )


def fence_broker(state: ClusterState, command: pb.FenceBroker) -> Decision:
    """Fence a broker that is dead or cut off: it leaves every ISR and leads nothing."""
    broker = current_registration(state, command.broker_id, command.broker_epoch)
    if broker.fenced:
        return Decision(pb.Result())
    return _deactivate_broker(state, replace(broker, fenced=True))


def shut_down_broker(state: ClusterState, command: pb.ShutDownBroker) -> Decision:
    """Let other brokers take over from a broker that is about to stop."""
    broker = current_registration(state, command.broker_id, command.broker_epoch)
    if broker.in_controlled_shutdown:
        return Decision(pb.Result())
    return _deactivate_broker(state, replace(broker, in_controlled_shutdown=True))


def unregister_broker(state: ClusterState, command: pb.UnregisterBroker) -> Decision:
    """Remove a broker that will not return. If it does return, it registers as a new broker.

    The broker becomes a last-known member of each partition in which it was in sync or eligible. If
    a partition has no in-sync or eligible replica left, the partition still waits for the logs of
    all last-known members, this one included (SAFETY.md, rule 2). Raises BROKER_ID_NOT_REGISTERED,
    or INVALID_REQUEST if the broker is alive (Kafka removes it anyway). From `metadata.version` 29
    on, it also raises INVALID_REQUEST if the broker may have the only copy of committed records
    (rules 50, 60).
    """
    check_unregistration(state, command.broker_id)
    broker = state.brokers[command.broker_id]
    electorate = ElectionBrokers.of(state)

    def change(partition: PartitionMetadata, rules: ElectionRules) -> PartitionMetadata:
        with_former_directories = partition
        # A later broker with this id may have an empty disk.
        if finalized_level(state) >= Level.DIRECTORY_MARKS:
            with_former_directories = with_directories(partition, command.broker_id, broker, ())
        after = elect(
            with_former_directories, electorate, rules, lost_data=frozenset({command.broker_id})
        )
        return partition if after is partition else bump_epochs(partition, after)

    records = change_matching_partitions(state, lambda p: command.broker_id in p.replicas, change)
    records += lost_data_records(state, frozenset({command.broker_id}))
    if DRAINED.name in state.configs.get((BROKER, str(command.broker_id)), {}):
        # A later broker with this id must not start out as drained.
        records.append(drained_setting_record(state, command.broker_id, is_drained=False))
    return Decision(pb.Result(), [*records, BrokerUnregistered(command.broker_id)])


def check_unregistration(state: ClusterState, broker_id: int) -> None:
    """Raise the errors of `unregister_broker`."""
    broker = state.brokers.get(broker_id)
    if broker is None:
        raise ProtocolError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"broker {broker_id} is not registered"
        )
    if not broker.fenced:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"broker {broker_id} is alive: stop it first, then unregister it",
        )
    partitions_at_risk = [
        partition
        for partition in state.partitions()
        if may_have_only_copy(state, partition, broker_id)
    ]
    if partitions_at_risk and finalized_level(state) >= Level.PROOFS:
        names = named("partition", sorted(map(state.partition_name, partitions_at_risk)))
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"broker {broker_id} may have the only copy of records of {names}: keep its disks, "
            f"and {remedy_text(_only_copy_remedy(state, broker_id))}",
        )
    # Logs that the broker renamed out of use may also contain committed records.
    if (obstacle := set_aside_folder_obstacle(state, broker_id)) is not None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, str(obstacle))


def _only_copy_remedy(state: ClusterState, broker_id: int) -> list[Step]:
    """Return the remedy for a stopped broker that may have the only copy of some records."""
    return [
        *start_or_remove_steps(state, [broker_id]),
        replace_node_step(state, broker_id).only_if("if a new node is to take its place"),
    ]


def replace_node_step(state: ClusterState, broker_id: int) -> Step:
    """Return the operator's step of starting a new node with the id of a stopped broker."""
    text = f"start a node with node.id={broker_id} on an empty disk"
    is_needed = any(
        may_have_only_copy(state, partition, broker_id) for partition in state.partitions()
    )
    if is_needed:
        text += ", which lacks the records that only the old disks have"
    return manual_step(Action.REPLACE_NODE, text, node_ids=[broker_id], loses_records=is_needed)


def _deactivate_broker(state: ClusterState, broker: BrokerRegistration) -> Decision:
    """Return the decision that removes an inactive broker from every ISR and from its
    leaderships.
    """
    electorate = ElectionBrokers.of(state, broker)
    broker_id = broker.broker_id
    records: list[Record] = [broker]
    records += change_matching_partitions(
        state,
        lambda p: broker_id in p.isr,
        lambda partition, rules: elect(partition, electorate, rules),
    )
    return Decision(pb.Result(), records)


def unfence_broker(state: ClusterState, command: pb.UnfenceBroker) -> Decision:
    """Unfence a broker that has caught up with the metadata, and run an election for each of its
    partitions that has no leader.

    Raises INVALID_REQUEST if the broker is shutting down.
    """
    broker = current_registration(state, command.broker_id, command.broker_epoch)
    if not broker.fenced:
        return Decision(pb.Result())
    if broker.in_controlled_shutdown:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"broker {broker.broker_id} is shutting down"
        )
    live = replace(broker, fenced=False)
    # A broker writes its epoch into its log directories before it reports that it is ready.
    if finalized_level(state) >= Level.DIRECTORY_MARKS:
        live = replace(live, marked_epoch=broker.broker_epoch)
    electorate = ElectionBrokers.of(state, live)
    records: list[Record] = [live]
    records += change_matching_partitions(
        state,
        lambda p: p.leader_id is None and live.broker_id in p.replicas,
        lambda partition, rules: elect(partition, electorate, rules),
    )
    return Decision(pb.Result(), records)


def allocate_producer_ids(state: ClusterState, command: pb.AllocateProducerIds) -> Decision:
    """Allocate the next block of producer ids. An unused block is lost, which does no harm."""
    current_registration(state, command.broker_id, command.broker_epoch)
    first = state.next_producer_id
    return Decision(
        pb.Result(first_producer_id=first, producer_id_count=PRODUCER_ID_BLOCK_SIZE),
        [ProducerIdsAllocated(first + PRODUCER_ID_BLOCK_SIZE)],
    )
