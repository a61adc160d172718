"""Checks whether a consumer group is ready for a test's records, and has processed them.

These checks implement `Cluster.wait_for_assignment`, `wait_for_consumer` and `wait_caught_up`. A
check raises NotYet while its condition is not met, and the caller retries it. A *reset* is a call
of `Cluster.reset`, which deletes the topics and groups between two tests. The nodes record each
consumer's recent fetches, which are identified here by client id and partition.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

from ottla.client.consuming.offsets import TopicPartition
from ottla.client.consuming.open_transactions import high_watermarks
from ottla.client.model import IDLE_GROUP_STATES, GroupDescription
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.testing.access import HelperClient
from ottla.testing.waiting import CLOCK, NotYet, wait
from ottla.tools.local.control import EXEMPT_CLIENT_ID, Control

FIRST_FETCH_MS_MAX: Final = 5_000
"""How long to wait for the first fetch after an assignment.

A member that has not fetched by then has paused, or is busy.
"""
RETURN_SECONDS_MAX: Final = 10.0
"""How long to wait for consumers to fetch again after a reset.

This is twice the longest default heartbeat interval, since a member learns of a reset from a
heartbeat.
"""
_CONSUMER_IDLE_AFTER_MS: Final = 1_000
"""A consumer counts as idle if it has not fetched for this long.

By default, a fetch waits up to 500 ms.
"""
_CREATE_TOPICS_ADVICE: Final = "create the topics before the consumer starts, as with ottla_topics"


class AssignmentWatcher:
    """Watches one group until its members would receive a new record.

    A stable group is not enough. A member with auto.offset.reset=latest looks up its position after
    the rebalance, and misses a record that is sent in between. Its first fetch proves that it has a
    position.
    """

    def __init__(self, group_id: str, members: int, topics: list[str]) -> None:
        self._group_id = group_id
        self._members = members
        self._topics = topics
        self._stable: GroupDescription | None = None
        self._stable_since_ms = 0

    def check(self, access: HelperClient) -> None:
        """Raise NotYet unless the members of the group would receive a new record."""
        before, self._stable = self._stable, None
        group = describe_group(access, self._group_id)
        self._check_assigned(access, group)
        self._stable = group
        if group != before:
            self._stable_since_ms = CLOCK.now_ms()
        has_waited = CLOCK.now_ms() - self._stable_since_ms > FIRST_FETCH_MS_MAX
        if not has_waited and not self._have_members_fetched(access, group):
            raise NotYet(f"the members of group {group.group_id!r} do not fetch their partitions")

    def _check_assigned(self, access: HelperClient, group: GroupDescription) -> None:
        name = f"group {group.group_id!r}"
        if len(group.members) < self._members:
            raise NotYet(f"{name} has {len(group.members)} of {self._members} members")
        if group.state != "Stable":
            raise NotYet(f"{name} is in the state {group.state}")
        partitions = assigned_partitions(group)
        if not partitions:
            raise NotYet(f"{name} has no partitions; {_CREATE_TOPICS_ADVICE}")
        for topic in sorted({*self._topics, *(topic for topic, _ in partitions)}):
            topic_partitions = access.partitions([topic])
            if not topic_partitions or not partitions.issuperset(topic_partitions):
                raise NotYet(f"{name} lacks partitions of topic {topic!r}; {_CREATE_TOPICS_ADVICE}")

    def _have_members_fetched(self, access: HelperClient, group: GroupDescription) -> bool:
        if group.type == "share":
            return assigned_partitions(group) <= finished_offsets(access, group).keys()
        # A fetch request contains a client id but no group id, and members of different groups can
        # share a client id. One fetch could therefore come from another group. So require as many
        # fetching consumers as there are members, in all groups, with that client id and partition.
        fetches = fetches_since(access, self._stable_since_ms)
        group_fetches = _expected_fetches([group])
        if not group_fetches <= fetches:
            return False
        expected = _expected_fetches(active_groups(access))
        return all(fetches[key] >= expected[key] for key in group_fetches)


class RunningConsumers:
    """Waits for the consumers that run during a reset.

    Such a consumer finds its new position only after an error or a rebalance. With
    auto.offset.reset=latest, it would miss a record that the next test sends before the consumer
    has found that position.
    """

    def __init__(self, control: Control) -> None:
        self._control = control
        self._fetches: set[tuple[str, TopicPartition]] = set()
        self._groups: list[GroupDescription] = []
        self._unresumed_fetches: set[tuple[str, TopicPartition]] = set()
        """The fetches, as client id and partition, that did not resume after an earlier reset.

        Their consumers run only during tests, for example on the test's event loop. Later resets do
        not wait for them, so each such consumer delays only one reset.
        """

    def note(self, access: HelperClient) -> None:
        """Record which consumers are fetching. Call this method before the reset."""
        self._fetches = (
            _count_observed_fetches(self._control, _CONSUMER_IDLE_AFTER_MS).keys()
            - self._unresumed_fetches
        )
        self._groups = []
        if self._fetches:
            with contextlib.suppress(OttlaError, NotYet):  # the test may have broken the cluster
                self._groups = active_groups(access)

    def wait_until_fetching(self, access: HelperClient) -> None:
        """Wait, for a limited time, until the consumers that `note` recorded fetch again.

        Consumers whose topics do not exist after the reset are not waited for.
        """
        if not self._fetches:
            return
        existing = set(access.partitions({topic for _, (topic, _) in self._fetches}))
        awaited_fetches = {key for key in self._fetches if key[1] in existing}
        groups = [
            group.group_id
            for group in self._groups
            if not awaited_fetches.isdisjoint(_expected_fetches([group]))
        ]
        member_counts = self._connected_members()
        watchers = {
            name: AssignmentWatcher(name, member_counts[name], [])
            for name in groups
            if member_counts[name]
        }
        since_ms = CLOCK.now_ms()

        def check() -> None:
            for group_id in watchers.keys() & self._connected_members():
                watchers[group_id].check(access)
            connected = set().union(*self._control.call_all("fetching_clients").values())
            expected = {key for key in awaited_fetches if key[0] in connected}
            if not expected <= fetches_since(access, since_ms).keys():
                raise NotYet("a consumer has not returned")

        try:
            wait(check, RETURN_SECONDS_MAX if watchers else RETURN_SECONDS_MAX / 4)
        except NotYet:
            self._unresumed_fetches |= awaited_fetches

    def _connected_members(self) -> Counter[str]:
        """Return the number of connected members, by group id."""
        return sum(map(Counter, self._control.call_all("connected_members").values()), Counter())


def check_fetched(access: HelperClient, topic: str, consumers: int, since_ms: int) -> None:
    """Raise NotYet unless `consumers` consumers have fetched each partition of the topic."""
    partitions = access.partitions([topic])
    if not partitions:
        raise NotYet(f"topic {topic!r} does not exist; {_CREATE_TOPICS_ADVICE}")
    counts = Counter(partition for _, partition in fetches_since(access, since_ms).elements())
    fewest = min(counts[partition] for partition in partitions)
    if fewest < consumers:
        raise NotYet(f"{fewest} of {consumers} consumers fetch topic {topic!r}")


def fetches_since(access: HelperClient, since_ms: int) -> Counter[tuple[str, TopicPartition]]:
    """Return how many consumers have fetched since `since_ms`, by client id and partition."""
    return _count_observed_fetches(access.control, CLOCK.now_ms() - since_ms)


def _count_observed_fetches(
    control: Control, age_ms_max: int
) -> Counter[tuple[str, TopicPartition]]:
    results = control.call_all("recent_fetches", age_ms_max=age_ms_max)
    return Counter(
        (client_id, (topic, index))
        for fetches in results.values()
        for client_id, topic, index in fetches
        if client_id != EXEMPT_CLIENT_ID
    )


def check_caught_up(
    access: HelperClient, group_id: str, starts: Mapping[TopicPartition, int]
) -> None:
    """Raise NotYet if the group has a backlog."""
    ranges = backlog(access, describe_group(access, group_id), starts)
    if not ranges:
        raise NotYet(f"group {group_id!r} has neither partitions nor committed offsets")
    # A group with read_uncommitted may have committed the records behind an open transaction.
    ends = high_watermarks(access.cluster, ranges)
    access.check_nothing_hidden({key[0] for key in ranges if ranges[key].start < ends[key]})
    # A consumer does not commit past transaction markers and aborted records, so its committed
    # offset can stay below the end of the log. Read the remaining offsets to find out whether they
    # contain a real record.
    stable_ends = access.last_stable_offsets(ranges)  # A transaction may have ended meanwhile.
    for record in access.read({key: range(ranges[key].start, stable_ends[key]) for key in ranges}):
        place = f"offset {record.offset} of {record.topic}-{record.partition}"
        raise NotYet(f"group {group_id!r} has not committed the record at {place}")


def backlog(
    access: HelperClient, group: GroupDescription, starts: Mapping[TopicPartition, int]
) -> dict[TopicPartition, range]:
    """Return, for each partition, the range of offsets that the group has not finished yet.

    If a partition has no committed offset, its range begins at the offset in `starts`.
    """
    finished = finished_offsets(access, group)
    topics = {topic for topic, _ in assigned_partitions(group) or finished}
    ends = access.last_stable_offsets(access.partitions(topics))
    return {key: range(finished.get(key, starts.get(key, 0)), end) for key, end in ends.items()}


def finished_offsets(access: HelperClient, group: GroupDescription) -> dict[TopicPartition, int]:
    """Return the offsets below which the group has finished every record."""
    if group.type != "share":
        return access.committed_offsets(group.group_id)
    share_offsets = access.share_offsets(group.group_id)
    return {
        key: offset.start_offset
        for key, offset in share_offsets.items()
        if offset.start_offset is not None
    }


def assigned_partitions(group: GroupDescription) -> set[TopicPartition]:
    return {partition for member in group.members for partition in member.partitions}


def describe_group(access: HelperClient, group_id: str) -> GroupDescription:
    """Return the description of a group. Raises NotYet if the group does not exist."""
    try:
        return access.describe_group(group_id)
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        raise NotYet(f"group {group_id!r} does not exist") from None


def active_groups(access: HelperClient) -> list[GroupDescription]:
    """Return the groups that have members."""
    listings = [group for group in access.list_groups() if group.state not in IDLE_GROUP_STATES]
    return [describe_group(access, group.group_id) for group in listings]


def _expected_fetches(groups: Collection[GroupDescription]) -> Counter[tuple[str, TopicPartition]]:
    """Count the members that should fetch, by client id and partition, except in share groups."""
    return Counter(
        (member.client_id, partition)
        for group in groups
        if group.type != "share"
        for member in group.members
        for partition in member.partitions
    )
