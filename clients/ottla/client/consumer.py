"""Reads records, from partitions that the caller chooses or as a member of a consumer group.

There is no background thread: `poll` also sends heartbeats and commits offsets. A member of a group
has to call `poll` at least once per session time-out.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Literal

from ottla.client.connections.cluster import ClientContext, Cluster
from ottla.client.consuming.fetcher import ConsumerRecord, Fetcher
from ottla.client.consuming.membership import HEARTBEAT_MS, SESSION_TIMEOUT_MS, Membership
from ottla.client.consuming.offsets import TopicPartition
from ottla.client.errors import ClientError, sentence
from ottla.client.model import (
    ISOLATION_LEVELS,
    GroupMetadata,
    Isolation,
    IsolationLevel,
    OffsetSpec,
)
from ottla.client.options import DEFAULT_BOOTSTRAP, ClientOptions, ignore
from ottla.client.security import Security

logger = logging.getLogger(__name__)

Start = Literal["earliest", "latest"]

MAX_RECORDS = 500
AUTO_COMMIT_MS = 5_000
_START_OFFSET_SPECS: dict[str, OffsetSpec] = {
    "earliest": OffsetSpec.EARLIEST,
    "latest": OffsetSpec.LATEST,
}


class Consumer(ClientContext):
    """A consumer, which is a context manager. Only one thread may use it.

    - `group`: the id of the consumer group. `subscribe` needs it, and starts at the group's
      committed offsets.
    - `offset_reset`: where to start if there is no committed offset. A partition that was added
      after the group's commits is read from its start. If a position is outside of the log, the
      consumer warns and continues at the oldest record. With None, that is an error.
    - `auto_commit`: commit the positions every five seconds, before a rebalance and at the end. A
      record counts as read once `poll` is called again or the consumer is closed.
    - `isolation`: with "read_committed", a transaction's records are read only after its commit.
      While a transaction is open, no record after its first offset is returned.
      "read_uncommitted" also returns the records of open and aborted transactions.
    - `on_warning`: receives a message if a position is outside of the log, or if an open
      transaction holds records back. The default logs it.
    """

    def __init__(
        self,
        bootstrap: str = DEFAULT_BOOTSTRAP,
        *,
        group: str | None = None,
        offset_reset: Start | None = "latest",
        auto_commit: bool = True,
        isolation: Isolation = "read_committed",
        session_timeout_seconds: float = SESSION_TIMEOUT_MS / 1000,
        timeout_seconds: float = 30.0,
        ssl_context: ssl.SSLContext | None = None,
        security: Security | None = None,
        on_retry: Callable[[str], None] = ignore,
        on_warning: Callable[[str], None] = logger.warning,
        options: ClientOptions | None = None,
    ) -> None:
        self._options = options or ClientOptions.make(
            timeout_seconds, ssl_context, on_retry, security
        )
        self._cluster = Cluster(bootstrap, self._options)
        self._group = group
        self._reset = None if offset_reset is None else _START_OFFSET_SPECS[offset_reset]
        self._auto_commit = auto_commit
        self._session_timeout_ms = round(session_timeout_seconds * 1000)
        self._heartbeat_ms = min(HEARTBEAT_MS, self._session_timeout_ms // 3)
        self._isolation = ISOLATION_LEVELS[isolation]
        self._fetcher = Fetcher(
            self._cluster,
            # "latest" would skip all records that the log still has.
            reset=None if offset_reset is None else OffsetSpec.EARLIEST,
            isolation=self._isolation,
            on_warning=on_warning,
        )
        self._membership: Membership | None = None
        self._next_commit_ms = 0
        # The offsets that are known to be committed. `commit` sends only positions that differ.
        self._committed: dict[TopicPartition, int] = {}

    def _finish(self, *, has_failed: bool) -> None:
        # After an error it is unknown which records were processed. Do not commit, so that they are
        # read again.
        self._close(commit=not has_failed)

    def assign(self, starts: Mapping[TopicPartition, int]) -> None:
        """Read the given partitions, each from an offset or an `OffsetSpec`, without joining a
        group."""
        self._leave()
        self._fetcher.assign(starts)

    def assign_topic(self, topic: str, start: Start | int = "latest") -> None:
        """Read all partitions of a topic. Raises ProtocolError if the topic does not exist."""
        description = self._cluster.topic(topic, wait_ms=0)
        spec = _START_OFFSET_SPECS[start] if isinstance(start, str) else start
        self.assign({(topic, partition.index): spec for partition in description.partitions})

    def subscribe(self, topics: Iterable[str]) -> None:
        """Read these topics together with the other members of the group."""
        if self._group is None:
            raise ClientError("subscribe() needs a group; to read without one, use assign()")
        self._leave()
        names = list(topics)
        for topic in names:
            # This raises at once if the topic does not exist.
            self._cluster.topic(topic, wait_ms=0)
        self._fetcher.assign({})
        self._membership = Membership(
            self._cluster,
            self._group,
            names,
            session_timeout_ms=self._session_timeout_ms,
            heartbeat_ms=self._heartbeat_ms,
            require_stable=self._isolation is IsolationLevel.READ_COMMITTED,
        )

    def assignment(self) -> list[TopicPartition]:
        """Return the partitions that this consumer reads."""
        return self._fetcher.assigned()

    def positions(self) -> dict[TopicPartition, int]:
        """Return the offset of the next record of each partition whose position is known."""
        return self._fetcher.positions()

    def high_watermarks(self) -> dict[TopicPartition, int]:
        """Return each partition's high watermark at its latest fetch.

        A partition is absent until its leader has accepted the consumer's position.
        """
        return self._fetcher.high_watermarks()

    def poll(
        self, timeout_seconds: float = 1.0, max_records: int = MAX_RECORDS
    ) -> list[ConsumerRecord]:
        """Return records as soon as there are any, or an empty list after the time-out.

        If the group rebalances, the call may take longer than the time-out.
        """
        deadline_ms = self._cluster.now_ms() + round(timeout_seconds * 1000)
        while True:
            self._maintain_membership()
            left_ms = max(0, deadline_ms - self._cluster.now_ms())
            records = self._fetcher.poll(max_records, min(left_ms, self._heartbeat_ms))
            if records or self._cluster.now_ms() >= deadline_ms:
                return records

    def records(
        self, *, idle_seconds: float | None = None, max_records: int | None = None
    ) -> Iterator[ConsumerRecord]:
        """Iterate over the records. End after `max_records`, or if none has arrived for
        `idle_seconds`."""
        idle_ms = None if idle_seconds is None else round(idle_seconds * 1000)
        last_record_ms = self._cluster.now_ms()
        count = 0
        while max_records is None or count < max_records:
            wait_ms = self._heartbeat_ms
            if idle_ms is not None:
                wait_ms = max(0, last_record_ms + idle_ms - self._cluster.now_ms())
            # Poll one record at a time, so that a commit never covers a record that the caller has
            # not received.
            polled = self.poll(wait_ms / 1000, 1)
            if polled:
                count += 1
                yield polled[0]
                last_record_ms = self._cluster.now_ms()
            elif idle_ms is not None and self._cluster.now_ms() - last_record_ms >= idle_ms:
                self._fetcher.report_held_back()
                return

    def seek(self, topic: str, partition: int, offset: int) -> None:
        """Continue a partition at an offset or an `OffsetSpec`.

        Raises ClientError if the partition is not assigned.
        """
        if not self._fetcher.seek((topic, partition), offset):
            raise ClientError(f"partition {partition} of topic '{topic}' is not assigned")

    def committed(self) -> dict[TopicPartition, int]:
        """Return the group's committed offsets of the assigned partitions. Partitions without one
        are absent.
        """
        if self._membership is None:
            raise ClientError("only a member of a group has committed offsets; subscribe() first")
        return self._membership.committed(self._fetcher.assigned())

    def group_metadata(self) -> GroupMetadata:
        """Return the current membership, for `send_offsets_to_transaction`.

        Raises ClientError if the consumer is not a member of a group.
        """
        if self._membership is None or self._group is None:
            raise ClientError("only a member of a group has its metadata; subscribe() first")
        return GroupMetadata(self._group, self._membership.generation, self._membership.member_id)

    def commit(self) -> None:
        """Commit the positions: every record that `poll` has returned counts as read.

        Raises ClientError if the consumer is not a member of a group, or if the group has
        rebalanced and the offsets were not committed.
        """
        if self._membership is None:
            raise ClientError("only a member of a group commits offsets; subscribe() first")
        positions = self._fetcher.positions()
        changed = {
            key: offset for key, offset in positions.items() if self._committed.get(key) != offset
        }
        self._next_commit_ms = self._cluster.now_ms() + AUTO_COMMIT_MS
        if changed:
            self._membership.commit(changed)
            self._committed.update(changed)

    def close(self) -> None:
        """Commit the positions if `auto_commit` is on, leave the group, and close the
        connections."""
        self._close(commit=True)

    def _maintain_membership(self) -> None:
        """Send a heartbeat and commit when they are due, and join the group again if necessary."""
        membership = self._membership
        if membership is None:
            return
        membership.heartbeat()
        if self._auto_commit and (
            not membership.joined or self._cluster.now_ms() >= self._next_commit_ms
        ):
            self._try_commit()
        if membership.joined:
            return
        assigned = membership.join()
        committed = membership.committed(assigned) if assigned else {}
        self._committed = dict(committed)
        starts = self._first_starts(membership, [key for key in assigned if key not in committed])
        self._fetcher.assign(starts | committed)
        self._next_commit_ms = self._cluster.now_ms() + AUTO_COMMIT_MS

    def _first_starts(
        self, membership: Membership, partitions: list[TopicPartition]
    ) -> dict[TopicPartition, int]:
        """Return where to start in partitions for which the group has no offset.

        If the group has offsets only for lower partitions of the topic, the partition was added
        after the group began to read. "latest" would skip its first records.
        """
        if not partitions or self._reset is OffsetSpec.EARLIEST:
            return dict.fromkeys(partitions, OffsetSpec.EARLIEST)
        siblings = [
            (topic, partition.index)
            for topic in {topic for topic, _ in partitions}
            for partition in self._cluster.topic(topic).partitions
        ]
        highest_index = dict(sorted(membership.committed(siblings)))
        return {
            (topic, index): OffsetSpec.EARLIEST
            if index > highest_index.get(topic, index)
            else OffsetSpec.LATEST
            for topic, index in partitions
        }

    def _try_commit(self) -> None:
        """Commit, and pass a ClientError to `on_retry` instead of raising it.

        After a rebalance, some records may be read again.
        """
        if self._membership is None or self._membership.generation < 0:
            return
        try:
            self.commit()
        except ClientError as error:
            self._options.on_retry(sentence(error))

    def _leave(self) -> None:
        """Commit if `auto_commit` is on, and leave the group, if this consumer is a member."""
        if self._membership is not None:
            if self._auto_commit and self._membership.joined:
                self._try_commit()
            self._membership.leave()
            self._membership = None

    def _close(self, *, commit: bool) -> None:
        try:
            if not commit:
                self._auto_commit = False
            self._leave()
            self._fetcher.report_held_back()
        finally:
            self._cluster.close()
