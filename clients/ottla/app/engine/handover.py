"""Moves a partition to another member while a slow call for one of its records continues.

A rebalance of the classic protocol waits for every member, and all listeners of an app share a
group. So a member must not delay its release of a partition for long. Instead the member, called
the *holder*, releases the partition but makes the next owner wait. It does so through the
*bookmark*, which is the committed offset with its metadata (bookmark.py):

1. The holder commits a bookmark that contains the holder's name, and releases the partition. The
   rebalance ends.
2. The next owner finds that name, and leaves the partition paused.
3. The call ends. The holder commits a bookmark without its name. The coordinator accepts this
   commit, since it checks only that the committer is a member, and not that it owns the partition.
4. The next owner continues at that bookmark. It also continues if the holder has left the group,
   because the coordinator then refuses the holder's commits.

This file has the next owner's part. `Session` and `CommitBuffer` implement the holder's part.
"""

from __future__ import annotations

import contextlib
import hashlib
import time
from concurrent.futures import Future
from typing import Any, Final

from confluent_kafka import Consumer, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient

from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.partition_queue import Partition

_RELEASE_CHECK_INTERVAL_SECONDS: Final = 0.25
_REQUEST_TIMEOUT_SECONDS: Final = 1.0


def holder_name(member_id: str) -> str:
    """Return a short hash of a member id.

    The id itself can be too long for the metadata of an offset.
    """
    return hashlib.sha256(member_id.encode()).hexdigest()[:16]


def bookmark_of(committed: TopicPartition) -> Bookmark:
    """Return the bookmark in a committed offset that the consumer has fetched."""
    try:
        return Bookmark.parse(max(committed.offset, 0), committed.metadata)
    except UnicodeDecodeError:  # the metadata of another program
        return Bookmark(committed.offset)


class HeldPartitions:
    """The assigned partitions that wait for their previous owner.

    The member's thread calls the methods.
    """

    def __init__(
        self, admin: AdminClient, consumer: Consumer, group: str, wait_seconds_max: float
    ) -> None:
        # The monotonic time at which each partition began to wait.
        self.since: dict[Partition, float] = {}
        self._admin = admin
        self._consumer = consumer
        self._group = group
        self._wait_seconds_max = wait_seconds_max
        self._description: Future[Any] | None = None
        self._checked_at = 0.0
        # For each released partition, the offset below which the holder has finished all records.
        self._finished_below: dict[Partition, int] = {}

    def add(self, partition: Partition) -> None:
        self.since[partition] = time.monotonic()
        self._description = None  # an older group description may lack the holder

    def remove(self, partition: Partition) -> None:
        self.since.pop(partition, None)
        self._finished_below.pop(partition, None)

    def pop_released(self) -> dict[Partition, Bookmark]:
        """Remove the partitions whose wait has ended, and return them with their bookmarks."""
        if not self.since or time.monotonic() - self._checked_at < _RELEASE_CHECK_INTERVAL_SECONDS:
            return {}
        members = self._group_holder_names()  # read first, since a holder commits before it leaves
        released = {}
        with contextlib.suppress(KafkaException):
            waiting_partitions = [TopicPartition(*held) for held in self.since]
            for committed in self._consumer.committed(waiting_partitions, _REQUEST_TIMEOUT_SECONDS):
                partition, bookmark = (committed.topic, committed.partition), bookmark_of(committed)
                is_held = bookmark.holder and (members is None or bookmark.holder in members)
                is_overdue = time.monotonic() - self.since[partition] > self._wait_seconds_max
                if committed.error is None and (is_overdue or not is_held):
                    del self.since[partition]
                    released[partition] = bookmark
                    self._finished_below[partition] = bookmark.offset
        self._checked_at = time.monotonic()
        return released

    def unfinished(self, partition: Partition, records: list[Message]) -> list[Message]:
        """Return the records that the holder has not finished.

        The consumer was positioned when the partition was assigned, before the holder's last
        commit. So it also fetches records that the holder has finished since then.
        """
        if (offset := self._finished_below.get(partition)) is not None:
            records = [record for record in records if (record.offset() or 0) >= offset]
            if records:
                del self._finished_below[partition]
        return records

    def close(self) -> None:
        del self._admin

    def _group_holder_names(self) -> set[str] | None:
        """Return the holder names of the group's members, or None if they are not known yet."""
        if self._description is None:
            responses = self._admin.describe_consumer_groups([self._group], request_timeout=5)
            self._description = responses[self._group]
        if not self._description.done():
            return None
        response, self._description = self._description, None
        if response.exception() is not None:
            return None
        return {holder_name(member.member_id) for member in response.result().members}
