"""Finds the members of groups that hold partitions with lag, and do not fetch them.

Such a member sends heartbeats, so its group looks stable. A partition counts as *stalled* if it has
lag, and if within SILENT_MS no broker has served a fetch of it to the member, and the group has not
committed it. These cases are not reported:

- A member that fetches nothing but still commits is working through the records in its buffer.
- The member received the partition recently. The time counts from the group's last change of
  assignments, if the coordinator has recorded that change.
- The group belongs to Kafka Streams, which pauses partitions while it restores state. Or it is a
  share group, in which no member owns a partition alone.
- A broker does not respond, has just started, or does not report fetch times, which needs Ottla
  0.5.

A stall stays hidden while another client with the same id on the same host fetches the partition.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import batched
from typing import Final

from ottla.client.configs import ResourceKind
from ottla.client.model import GroupDescription, GroupMember
from ottla.core.errors import OttlaError
from ottla.core.health.lag import age_text
from ottla.core.health.problems import named
from ottla.core.health.silence import ConsumerIdleTimes, ConsumerPartitionKey
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
lazy from ottla.client.connections.cluster import Cluster
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.inspection.group_progress import Progress

SILENT_MS: Final = 120_000
"""How long a partition must be neither fetched nor committed before it counts as stalled."""
SECOND_LOOK_MS: Final = 3_000
"""The pause before a member that looks stalled is checked a second time."""
_NAMES_PER_REQUEST: Final = 500
REMEDY: Final = "read its log, and restart it unless it has paused them on purpose"


@dataclass(frozen=True, slots=True)
class StalledMember:
    """A member and its stalled partitions.

    The member has fetched none of them for at least `silent_ms`.
    """

    group: GroupDescription
    member: GroupMember
    partitions: tuple[TopicPartition, ...]
    silent_ms: int

    def __str__(self) -> str:
        member = self.member
        partitions = named("partition", [f"{topic}-{index}" for topic, index in self.partitions])
        return (
            f"member {member.member_id!r} of group {self.group.group_id!r} (client "
            f"{member.client_id!r} at {_host(member)}) holds {partitions} with lag, and has not "
            f"fetched them for {age_text(self.silent_ms)}"
        )


def stalled_members(
    cluster: Cluster, groups: Iterable[tuple[GroupDescription, Sequence[Progress]]]
) -> list[StalledMember]:
    """Return the stalled members of groups, which are given with their lags.

    If any member looks stalled, this pauses for SECOND_LOOK_MS and checks those partitions again.
    """
    suspects = []
    for group, rows in groups:
        lagging = {row.key for row in rows if row.lag}
        if candidates := _find_stalled_members(cluster, group, lagging):
            suspects.append((group, {key for stalled in candidates for key in stalled.partitions}))
    if suspects:
        cluster.pause(SECOND_LOOK_MS)
    return [
        stalled
        for group, keys in suspects
        for stalled in _find_stalled_members(cluster, group, keys)
    ]


def _find_stalled_members(
    cluster: Cluster, group: GroupDescription, lagging: set[TopicPartition]
) -> list[StalledMember]:
    """Check once which members of a group neither fetch nor commit their `lagging` partitions."""
    if group.state != "Stable" or group.type in ("share", "streams") or group.protocol == "stream":
        return []
    members = [member for member in group.members if not lagging.isdisjoint(member.partitions)]
    coordinator_report = _fetch_consumer_idle_times(cluster, group.coordinator_id, group, members)
    if coordinator_report is None:
        return []
    committed = {
        (client_partition.topic, client_partition.partition)
        for client_partition, idle_times in coordinator_report.items()
        if idle_times.commit_ms is not None and idle_times.commit_ms < SILENT_MS
    }
    uncommitted = lagging - committed
    members = [member for member in members if not uncommitted.isdisjoint(member.partitions)]
    reports = [coordinator_report]
    for broker_id in cluster.brokers.keys() - {group.coordinator_id}:  # followers serve fetches too
        if (report := _fetch_consumer_idle_times(cluster, broker_id, group, members)) is None:
            return []
        reports.append(report)
    results = []
    for member in members:
        unfetched_ms = {
            key: min(
                report[_activity_key(member, key)].idle_since_assignment_ms for report in reports
            )
            for key in member.partitions
        }
        unfetched = {key for key, ms in unfetched_ms.items() if ms >= SILENT_MS}
        # A member that fetches nothing but commits something is working through its buffer.
        has_full_buffer = unfetched == unfetched_ms.keys() and not committed.isdisjoint(unfetched)
        stalled = tuple(sorted(unfetched & uncommitted))
        if stalled and not has_full_buffer:
            shortest_ms = min(unfetched_ms[key] for key in stalled)
            results.append(StalledMember(group, member, stalled, shortest_ms))
    return results


def _fetch_consumer_idle_times(
    cluster: Cluster, broker_id: int, group: GroupDescription, members: Iterable[GroupMember]
) -> dict[ConsumerPartitionKey, ConsumerIdleTimes] | None:
    """Ask one broker how long ago each of the members' partitions was fetched and committed.

    Returns None if the broker does not report on all partitions.
    """
    client_partitions = [
        _activity_key(member, key) for member in members for key in member.partitions
    ]
    report = {}
    for chunk in batched(client_partitions, _NAMES_PER_REQUEST):
        names = [client_partition.entry_name for client_partition in chunk]
        # Ottla's brokers report these times as if they were settings of the group.
        resource = DescribeConfigsResource(ResourceKind.GROUP, group.group_id, names)
        try:
            response = cluster.connection(broker_id).request(
                ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest([resource]), DescribeConfigsResponse
            )
        except OttlaError:
            return None
        for entry in (entry for result in response.results for entry in result.configs):
            if entry.value and (client_partition := ConsumerPartitionKey.named(entry.name)):
                report[client_partition] = ConsumerIdleTimes.decode(entry.value)
    return report if report.keys() >= {*client_partitions} else None


def _activity_key(member: GroupMember, key: TopicPartition) -> ConsumerPartitionKey:
    """Return the key under which brokers track a member's fetches and commits of a partition."""
    return ConsumerPartitionKey(member.client_id, _host(member), *key)


def _host(member: GroupMember) -> str:
    return member.client_host.removeprefix("/")
