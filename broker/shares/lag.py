"""Lists the parts of the share groups' lag that this broker reports.

A share coordinator reports the partitions whose delivery state it stores. A partition that is added
while a group has no members has no state until a member joins, and the group then reads it from the
start. Only the group's coordinator knows of that partition, so it reports that lag.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple, cast

from broker.shares.state.interfaces import ShareState
lazy from broker.coordinators.groups.machine import GroupStateMachine
lazy from broker.replication.remote_ends import OffsetReport
lazy from broker.shares.groups.group import ShareGroup
lazy from broker.shares.state.machine import ShareCoordinatorMachine
lazy from controller.metadata.state import ClusterState


class SharePosition(NamedTuple):
    """The progress of a share group in one partition."""

    group_id: str
    topic: str
    partition: int
    state: ShareState

    def lag(self, log: OffsetReport | None) -> int | None:
        """Return the lag, or None if the log or the group's start offset is not known yet."""
        if log is None or self.state.start_offset is None:
            return None
        return self.state.lag(log.start_offset, log.high_watermark, log.gaps)


def share_positions(
    share_machines: Iterable[ShareCoordinatorMachine],
    group_machines: Iterable[GroupStateMachine],
    cluster: ClusterState,
) -> Iterator[SharePosition | None]:
    """Yield the positions that this broker reports, and None where the event loop may run."""
    for share_machine in share_machines:
        for key in [*share_machine.states]:
            yield None
            state, topic = share_machine.states.get(key), cluster.topics.get(key.topic_id)
            # The state of a deleted topic stays for some minutes.
            if state is not None and topic is not None:
                yield SharePosition(key.group_id, topic.name, key.index, state)
    for group_machine in group_machines:
        yield None
        for group in [group for group in group_machine.groups.values() if group.kind == "share"]:
            yield None
            yield from _added_partitions(cast("ShareGroup", group), cluster)


def _added_partitions(group: ShareGroup, cluster: ClusterState) -> Iterator[SharePosition]:
    """Yield the partitions without a state in the topics that the group consumes."""
    for topic_id, stored in [*group.topics.items()]:
        topic = cluster.topics.get(topic_id)
        if topic is not None and stored.initialized_partition_count:
            for index in range(stored.initialized_partition_count, len(topic.partitions)):
                yield SharePosition(
                    group.group_id, topic.name, index, ShareState(0, start_offset=0)
                )
