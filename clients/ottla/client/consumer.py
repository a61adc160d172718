"""Reads records, from partitions that the caller chooses or as a member of a consumer group.

There is no background thread: `poll` also sends heartbeats and commits offsets. A member of a group
has to call `poll` at least once per session time-out.
"""

from __future__ import annotations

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
    - `offset_reset`: where to start if there is no committed offset, or if the offset no longer
      exists. With None, an offset that no longer exists is an error.
    - `auto_commit`: commit the positions every five seconds, before a rebalance and at the end. A
      record counts as read once `poll` is called again or the consumer is closed.
    - `isolation`: with "read_committed", a transaction's records are read only after its commit.
      While a transaction is open, no record after its first offset is returned.
    """

    def __init__(
        self,
        bootstrap: str = DEFAULT_BOOTSTRAP,
        *,
        group: str | None = None,
        offset_reset: Start | None = "latest",
        auto_commit: bool = True,
        isolation: Isolation = "read_uncommitted",
        session_timeout_seconds: float = SESSION_TIMEOUT_MS / 1000,
        timeout_seconds: float = 30.0,
        ssl_context: ssl.SSLContext | None = None,
        security: Security | None = None,
        on_retry: Callable[[str], None] = ignore,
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
        self._fetcher = Fetcher(self._cluster, reset=self._reset, isolation=self._isolation)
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
        reset = OffsetSpec.LATEST if self._reset is None else self._reset
        self._fetcher.assign({key: committed.get(key, reset) for key in assigned})
        self._next_commit_ms = self._cluster.now_ms() + AUTO_COMMIT_MS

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
        finally:
            self._cluster.close()
