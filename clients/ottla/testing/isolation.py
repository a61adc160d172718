"""Separates the records of one test from those of earlier tests.

When tests share a cluster, a consumer that keeps running could process one test's records during
the next test. `EndOffsetSnapshot` stores the offsets at which a test began. After the test,
`Cleaner` waits until running consumers have processed the test's records, and then deletes the
records. A *service* is an application under test that consumes records and may produce new ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Final

from ottla.client.consuming.offsets import TopicPartition
from ottla.client.model import IDLE_GROUP_STATES, GroupDescription, OffsetSpec
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.testing.access import HelperClient
from ottla.testing.groups import (
    active_groups,
    assigned_partitions,
    check_caught_up,
    describe_group,
    finished_offsets,
)
from ottla.testing.node_commands import FIRST_JUMP_MS_MAX, blocking_other_clients
from ottla.testing.waiting import NotYet, wait
from ottla.tools.local.control import Control

COMMIT_SECONDS_MAX: Final = 10.0
"""How long to wait for a commit, which is twice the default of auto.commit.interval.ms."""
_CLEAN_UP_PASSES_MAX: Final = 5
"""The most passes of one clean-up.

A service that processes a record may write another record for the next service, so the clean-up
repeats until no new record appears.
"""


class EndOffsetSnapshot:
    """The end offset of each partition at one moment.

    A topic that is created again counts as a different topic.
    """

    def __init__(self, ends: Mapping[tuple[str, int], int] | None = None) -> None:
        self._ends = ends or {}  # by topic id and index

    def at_current_ends(self, control: Control) -> EndOffsetSnapshot:
        """Return a new snapshot of the current end offsets.

        A partition without a running replica keeps the end offset that it has in this snapshot.
        """
        return EndOffsetSnapshot({**self._ends, **dict(_read_end_offsets(control).values())})

    def offset(self, topic_id: str, index: int) -> int:
        return self._ends.get((topic_id, index), 0)

    def offsets(self, control: Control) -> dict[TopicPartition, int]:
        """Return this snapshot's end offset for each current partition, by topic name and index."""
        if not self._ends:
            return {}
        return {partition: offsets.start for partition, offsets in self.since(control).items()}

    def since(self, control: Control) -> dict[TopicPartition, range]:
        """Return the offsets that each partition has received since this snapshot."""
        ends = _read_end_offsets(control)
        return {partition: range(self.offset(*key), end) for partition, (key, end) in ends.items()}

    def written_since(self, control: Control) -> dict[TopicPartition, range]:
        """Return the result of `since`, without unchanged partitions and topics like `_schemas`."""
        return {
            (topic, index): offsets
            for (topic, index), offsets in self.since(control).items()
            if offsets and not topic.startswith("_")
        }


class Cleaner:
    """Prevents a service from handling one test's records during a later test."""

    def __init__(self) -> None:
        self._stuck_group_offsets: dict[str, dict[TopicPartition, int]] = {}
        """For each group that did not catch up in time, its committed offsets at the time-out.

        Later clean-ups do not wait for such a group until these offsets change.
        """

    def clean_up(
        self, access: HelperClient, began: EndOffsetSnapshot, *, renews: bool
    ) -> Iterator[str]:
        """Let running groups finish the test's records, delete the records, and yield warnings.

        `began` is the snapshot from the start of the test. With `renews`, topics that no consumer
        uses are recreated, so that they begin at offset 0 again.
        """
        control = access.control
        # Expire the sessions of disconnected group members. A member that was killed would
        # otherwise delay the next rebalance until its session expires.
        control.call_all(
            "expire",
            node_ids=control.unpaused_nodes(),
            skipped_ms=FIRST_JUMP_MS_MAX,
            heartbeats=True,
        )
        written: dict[TopicPartition, range] = {}
        unfinished: set[TopicPartition] = set()
        subscribed: set[str] = set()
        for _ in range(_CLEAN_UP_PASSES_MAX):
            if (latest := began.written_since(control)) == written:
                break
            written = latest
            yield from _end_transactions(access, written)
            for group in active_groups(access):
                subscribed |= {topic for topic, _ in assigned_partitions(group)}
                if assigned_partitions(group).isdisjoint(written):
                    continue
                if self._stuck_group_offsets.get(group.group_id) == finished_offsets(access, group):
                    unfinished |= assigned_partitions(group)
                elif warning := self._wait_for_group_to_finish(access, group, began):
                    unfinished |= assigned_partitions(group)
                    yield warning
        if not written:
            return
        idle_groups = _idle_groups(access)
        unsubscribed_topics = {topic for topic, _ in written} - subscribed
        recreated_topics = _recreate_topics(access, began, unsubscribed_topics) if renews else set()
        # Move each group without members past the test's records, or to 0 in a recreated topic.
        for group, finished in idle_groups:
            ends = {
                key: test_offsets.stop
                for key, test_offsets in written.items()
                if finished.get(key, -1) in test_offsets
            }
            _set_offsets(
                access, group, ends | {key: 0 for key in finished if key[0] in recreated_topics}
            )
        remaining_ranges = {
            key: test_offsets
            for key, test_offsets in written.items()
            if key[0] not in recreated_topics
        }
        _delete_records(
            access, {key: remaining_ranges[key] for key in remaining_ranges.keys() - unfinished}
        )

    def _wait_for_group_to_finish(
        self, access: HelperClient, group: GroupDescription, began: EndOffsetSnapshot
    ) -> str | None:
        """Wait until the group has finished the test's records.

        Returns a warning after a time-out.
        """
        check = partial(check_caught_up, access, group.group_id, began.offsets(access.control))
        try:
            wait(check, COMMIT_SECONDS_MAX)
        except NotYet as missing:
            self._stuck_group_offsets[group.group_id] = finished_offsets(access, group)
            return (
                f"{missing}, which belongs to an earlier test, so a later test can see its "
                "results; stop the consumer after each test, or let it commit"
            )
        return None


def _end_transactions(
    access: HelperClient, written: Mapping[TopicPartition, range]
) -> Iterator[str]:
    """Wait for open transactions, abort those that stay open, and yield a warning for each.

    An open transaction would hide the records of later tests.
    """

    def check() -> None:
        access.partitions({topic for topic, _ in written})
        if any(end < written[key].stop for key, end in access.last_stable_offsets(written).items()):
            raise NotYet("a transaction is open")

    try:
        wait(check, COMMIT_SECONDS_MAX)
    except NotYet:
        for transaction in access.list_transactions(["Ongoing"]):
            name = transaction.transactional_id
            if written.keys() & access.describe_transaction(name).partitions:
                access.fence(name)
                yield f"aborted transaction {name!r} of an earlier test"


def _idle_groups(access: HelperClient) -> list[tuple[GroupDescription, dict[TopicPartition, int]]]:
    """Return the groups without members, with their offsets."""
    listed = [group for group in access.list_groups() if group.state in IDLE_GROUP_STATES]
    groups = [describe_group(access, group.group_id) for group in listed]
    return [(group, finished_offsets(access, group)) for group in groups]


def _set_offsets(
    access: HelperClient, group: GroupDescription, offsets: Mapping[TopicPartition, int]
) -> None:
    if offsets and group.type == "share":
        access.set_share_offsets(group.group_id, offsets)
    elif offsets:
        access.set_offsets(group.group_id, offsets)


def _recreate_topics(
    access: HelperClient, began: EndOffsetSnapshot, topics: Collection[str]
) -> set[str]:
    """Recreate the topics that have only the test's records, and return their names.

    An empty topic that ends above offset 0 would surprise a service that reads its last record.
    Topics with a connected consumer are skipped, because that consumer would keep its old position
    and miss the new records.
    """
    control = access.control
    names = set(topics).difference(*control.call_all("topics_in_use").values())
    if not names:
        return names
    log_start_offsets = access.list_offsets(
        dict.fromkeys(access.partitions(names), OffsetSpec.EARLIEST)
    )
    test_start_offsets = began.offsets(control)
    names -= {
        key[0]
        for key, start in log_start_offsets.items()
        if (start.offset or 0) < test_start_offsets.get(key, 0)
    }
    if not names:
        return names
    with blocking_other_clients(control):
        recreated_topics: list[str] = control.call(
            control.unpaused_nodes()[0], "renew_topics", names=sorted(names)
        )
        access.last_stable_offsets(access.partitions(recreated_topics))  # waits for the leaders
    return set(recreated_topics)


def _delete_records(access: HelperClient, written: Mapping[TopicPartition, range]) -> None:
    """Delete the test's records.

    Records can only be deleted from the start of a log. If a shared fixture's records precede the
    test's records, the partition therefore keeps all its records.
    """
    starts = access.list_offsets(dict.fromkeys(written, OffsetSpec.EARLIEST))
    for partition, offsets in written.items():
        if (starts[partition].offset or 0) >= offsets.start:
            try:
                access.delete_records({partition: offsets.stop})
            except ProtocolError as error:
                if error.code is not ErrorCode.POLICY_VIOLATION:  # compacted or protected
                    raise


def _read_end_offsets(control: Control) -> dict[TopicPartition, tuple[tuple[str, int], int]]:
    """Return the topic id and index of each partition, and its replicas' highest end offset."""
    replicas = [
        replica for of_node in control.call_all("end_offsets").values() for replica in of_node
    ]
    return {
        (topic, index): ((topic_id, index), end) for topic, topic_id, index, end in sorted(replicas)
    }
