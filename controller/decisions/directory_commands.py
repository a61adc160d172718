"""Decisions about the log directories of replicas (KIP-858). Pure.

When a reassignment adds a replica, the controller chooses a log directory for it. The broker
reports where each log really is, also an empty one (broker/control/directory_reports.py). A broker
with one directory reports nothing, since its registration names that directory.
"""

from __future__ import annotations

from collections.abc import Iterable

from controller.decisions.decision import Decision, current_registration
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import finalized_level, level_too_low_message
from controller.metadata.state import ClusterState, PartitionMetadata, Record, ReplicaDirectory
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID
from ottla.core.levels import Level


def report_directories(state: ClusterState, command: pb.ReportDirectories) -> Decision:
    """Store the log directories that a broker reports for its replicas.

    Each entry contains the directory that the broker expects to be stored. If another directory is
    stored, the entry is outdated and is ignored.
    """
    if fault := level_too_low_message(state, Level.DIRECTORIES, "a report of directories needs"):
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)
    broker = current_registration(state, command.broker_id, command.broker_epoch)
    records: list[Record] = []
    for change in command.partitions:
        partition = state.partition(change.topic_id, change.index)
        if partition is None or broker.broker_id not in partition.replicas:
            continue
        if change.directory_id not in (NIL_UUID, *broker.directory_ids):
            continue
        old = state.directory_of(partition, broker.broker_id)
        new = ReplicaDirectory(change.topic_id, change.index, broker.broker_id, change.directory_id)
        if new != old and change.previous_id == (b"" if old is None else old.directory_id):
            records.append(new)
    return Decision(pb.Result(), records)


def planned_directory_records(
    state: ClusterState,
    before: PartitionMetadata,
    after: PartitionMetadata,
    planned: Iterable[pb.PlannedDirectory],
) -> list[ReplicaDirectory]:
    """Return the records that store the planned log directories of the replicas that `after` adds.

    They must be applied after the partition's own record.
    """
    if finalized_level(state) < Level.DIRECTORIES:
        return []
    added = state.brokers.keys() & {*after.replicas} - {*before.replicas}
    return [
        ReplicaDirectory(after.topic_id, after.index, b, plan.directory_id, is_planned=True)
        for plan in planned
        if (b := plan.broker_id) in added and plan.directory_id in state.brokers[b].directory_ids
    ]
