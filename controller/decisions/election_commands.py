"""Elections on request: of preferred leaders, and unclean elections (KIP-460)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from controller.decisions.decision import Decision, change_matching_partitions
from controller.decisions.reassignment_commands import named_partition
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState, PartitionMetadata, PartitionsChanged
from controller.partitions.demotion import preferred_leader, preferred_leader_could_lead
from controller.partitions.elections import (
    ElectionBrokers,
    ElectionRules,
    UnavailableReplicas,
    awaits_log_ends,
    elect,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level


def elect_preferred_leaders(state: ClusterState, command: pb.ElectPreferredLeaders) -> Decision:
    """Elect the preferred leader of every partition in which it is live and in sync."""
    electorate = ElectionBrokers.of(state)
    records = change_matching_partitions(
        state,
        lambda p: preferred_leader_could_lead(p, electorate.demoted),
        lambda partition, rules: elect(partition, electorate, rules, prefer_first=True),
    )
    return Decision(pb.Result(), records)


def elect_leaders(state: ClusterState, command: pb.ElectLeaders) -> Decision:
    """Elect leaders, with a result for each partition. With `all`, the result leaves out partitions
    with ELECTION_NOT_NEEDED.

    A partition can fail with UNKNOWN_TOPIC_OR_PARTITION, ELECTION_NOT_NEEDED,
    PREFERRED_LEADER_NOT_AVAILABLE or ELIGIBLE_LEADERS_NOT_AVAILABLE.
    """
    result = pb.Result()
    electorate = ElectionBrokers.of(state)
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    for name in _all_partition_names(state) if command.all else command.partitions:
        try:
            before = named_partition(state, name)
            # If the request names a partition twice, the second election starts from the first's
            # result.
            before = changed.get(before.topic_id, {}).get(before.index, before)
            after = _elect_on_request(
                state, name.topic, before, electorate, unclean=command.unclean
            )
        except ProtocolError as error:
            if command.all and error.code is ErrorCode.ELECTION_NOT_NEEDED:
                continue
            result.partitions.add(
                topic=name.topic,
                index=name.index,
                error_code=error.code,
                message=error.message or "",
            )
        else:
            result.partitions.add(topic=name.topic, index=name.index)
            changed.setdefault(after.topic_id, {})[after.index] = after
    return Decision(
        result,
        [
            PartitionsChanged(topic_id, tuple(partitions.values()))
            for topic_id, partitions in changed.items()
        ],
    )


def _all_partition_names(state: ClusterState) -> Iterator[pb.PartitionName]:
    for topic in state.topics.values():
        for partition in topic.partitions:
            yield pb.PartitionName(topic=topic.name, index=partition.index)


def _elect_on_request(
    state: ClusterState,
    topic: str,
    before: PartitionMetadata,
    electorate: ElectionBrokers,
    *,
    unclean: bool,
) -> PartitionMetadata:
    """Return the partition after an unclean election, or after the election of its preferred
    leader. `electorate` contains the brokers that the election considers. Raises the errors that
    `elect_leaders` lists.
    """
    rules = ElectionRules.of(state, topic)
    partition_name = f"{topic}-{before.index}"
    if unclean:
        if before.leader_id is not None:
            raise ProtocolError(
                ErrorCode.ELECTION_NOT_NEEDED, f"broker {before.leader_id} leads {partition_name}"
            )
        # From this `metadata.version` on, elect the replica that loses least, not the first.
        if finalized_level(state) >= Level.UNMATCHED_REPLICAS:
            rules = replace(rules, unclean_allowed=False, loss_accepted=True)
        else:
            rules = replace(rules, unclean_allowed=True)
        after = elect(before, electorate, rules)
        if after.leader_id is None and rules.loss_accepted and _all_are_damaged(before, electorate):
            # All candidates have damaged logs, and the operator accepts the loss. Treat the first
            # candidate as available: its broker renames the damaged log out of use and begins an
            # empty one.
            unable = UnavailableReplicas.of(before).without(before.last_known_elr[0])
            after = elect(before, electorate, rules, unable=unable)
        if after.leader_id is None:
            raise ProtocolError(
                ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
                f"none of the replicas {list(before.replicas)} of {partition_name} is live "
                "and able to lead",
            )
        return after
    preferred = preferred_leader(before, electorate.demoted)
    if before.leader_id == preferred:
        raise ProtocolError(
            ErrorCode.ELECTION_NOT_NEEDED, f"broker {preferred} leads {partition_name} already"
        )
    after = elect(before, electorate, rules, prefer_first=True)
    if after.leader_id != preferred:
        raise ProtocolError(
            ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
            f"The preferred leader was not available. Broker {preferred} is not in sync for "
            f"{partition_name}",
        )
    return after


def _all_are_damaged(partition: PartitionMetadata, electorate: ElectionBrokers) -> bool:
    """Return whether every last-known eligible replica is offline on a live broker."""
    return awaits_log_ends(partition) and all(
        electorate.is_active(r) and r in partition.offline_replicas
        for r in partition.last_known_elr
    )
