"""Acquires records for a share consumer, from one leader after the other.

A fetch locks records and increases their delivery count, which is limited. The fetcher therefore
never reads ahead, and never has two fetches in flight, which together could acquire more than the
caller wants. A *round* asks each leader once. Fetches use long polling only after a whole round has
returned no records.
"""

from __future__ import annotations

from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.errors import DeadlineError, protocol_error, sentence
from ottla.client.options import BACKOFF_MS_MAX, BACKOFF_MS_MIN
from ottla.client.shares.share_delivery import Delivery
from ottla.client.shares.share_membership import ShareMembership
from ottla.client.shares.share_records import AcknowledgeType, acquired_records
from ottla.client.shares.share_session import PartitionId, ShareSession
from ottla.core.errors import DecodeError, ErrorCode, OttlaError
from ottla.protocol.parts import RecordsSource

ROUND_MS_MAX: Final = 300
"""How long all leaders together wait in one round. A new record is noticed at most this late."""


class ShareFetcher:
    """Acquires records through one member's share sessions, one session for each leader."""

    def __init__(self, cluster: Cluster, group_id: str, membership: ShareMembership) -> None:
        self._cluster = cluster
        self._group_id = group_id
        self._membership = membership
        self._sessions: dict[int, ShareSession] = {}
        self._last_leader_id = -1
        # Whether the last round returned no records.
        self._is_idle = False
        self._error: OttlaError | None = None
        """The last retriable error of the current round."""
        self._failing_since_ms: int | None = None

    def acquire(self, max_records: int, wait_ms: int) -> Delivery | None:
        """Ask each leader once, until one has records. Wait at most `wait_ms` for new records.

        Raises ProtocolError for an error that is not retriable, and DecodeError if records are
        damaged. Raises DeadlineError if every round had an error and no record for the client's
        whole deadline.
        """
        self._error = None
        leaders = self._partitions_by_leader()
        for leader_id in self._sessions.keys() - leaders.keys():
            self._sessions.pop(leader_id).close()
        round_ms = min(wait_ms, ROUND_MS_MAX)
        # Divide the round's wait among the leaders, rounding up.
        wait_per_leader_ms = -(-round_ms // len(leaders)) if self._is_idle and leaders else 0
        # Begin after the leader that was asked last, so that the leaders take turns.
        for leader_id in sorted(
            leaders, key=lambda node_id: (node_id <= self._last_leader_id, node_id)
        ):
            self._last_leader_id = leader_id
            try:
                delivery = self._fetch(
                    leader_id, leaders[leader_id], max_records, wait_per_leader_ms
                )
            except OttlaError as error:
                self._record_error(error)
                continue
            if delivery.unacknowledged:
                self._is_idle, self._failing_since_ms = False, None
                return delivery
            delivery.commit()  # acknowledges the acquired offsets that have no record
        self._is_idle = True
        self._back_off(wait_ms)
        if not leaders and self._failing_since_ms is None:
            self._cluster.pause(round_ms)
        return None

    def close(self) -> None:
        while self._sessions:
            self._sessions.popitem()[1].close()

    def _partitions_by_leader(self) -> dict[int, dict[PartitionId, TopicPartition]]:
        """Return the assigned partitions that have a leader, by leader id."""
        if self._cluster.stale:
            try:
                self._cluster.refresh(self._membership.topics)
            except OttlaError as error:
                self._record_error(error)
        names = {topic.topic_id: name for name, topic in self._cluster.topics.items()}
        leaders: dict[int, dict[PartitionId, TopicPartition]] = {}
        for topic_id, index in self._membership.assignment:
            name = names.get(topic_id)
            description = None if name is None else self._cluster.leader(name, index)
            if name is None or description is None:
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                self._record_error(protocol_error(code, "an assigned partition"))
            elif description.leader_id is None:
                code = ErrorCode.LEADER_NOT_AVAILABLE
                self._record_error(protocol_error(code, partition_subject(name, index)))
            else:
                leaders.setdefault(description.leader_id, {})[topic_id, index] = (name, index)
        return leaders

    def _fetch(
        self,
        leader_id: int,
        partitions: dict[PartitionId, TopicPartition],
        max_records: int,
        wait_ms: int,
    ) -> Delivery:
        """Acquire up to `max_records` records from one leader. The delivery may be empty."""
        if leader_id not in self._sessions:
            self._sessions[leader_id] = ShareSession(
                self._cluster, leader_id, self._group_id, self._membership.member_id
            )
        session = self._sessions[leader_id]
        delivery = Delivery(self._cluster, session)
        for partition_id, data in session.fetch(partitions, max_records, wait_ms).items():
            partition = partitions.get(partition_id)
            if partition is None:
                continue
            subject = partition_subject(*partition)
            if data.error_code:
                self._record_error(protocol_error(data.error_code, subject, data.error_message))
            elif data.acquired_records:
                if isinstance(data.records, RecordsSource) or not data.records:
                    raise DecodeError(f"a response acquires records of {subject}, but has none")
                records_and_gaps = acquired_records(
                    partition, memoryview(data.records), data.acquired_records
                )
                delivery.add(partition, partition_id, *records_and_gaps)
        # A broker that serves only version 1 of ShareFetch acquires whole batches, which can exceed
        # `max_records`. Release the extra records.
        if surplus := [*delivery.unacknowledged.values()][max_records:]:
            for record in surplus:
                delivery.decide(record, AcknowledgeType.RELEASE)
            delivery.commit()
        return delivery

    def _record_error(self, error: OttlaError) -> None:
        """Remember and report a retriable error, and raise any other error."""
        if not self._cluster.may_retry(error):
            raise error
        self._cluster.stale = True
        self._error = error
        self._cluster.options.on_retry(f"acquiring records: {sentence(error)}; trying again")

    def _back_off(self, wait_ms: int) -> None:
        """Pause after a round that had an error, and raise DeadlineError if the errors last too
        long.

        The pause equals the time since the first of these errors, so it grows with each round. The
        backoff limits and `wait_ms` bound it.
        """
        if self._error is None:
            self._failing_since_ms = None
            return
        now_ms, timeout_ms = self._cluster.now_ms(), self._cluster.options.timeout_ms
        if self._failing_since_ms is None:
            self._failing_since_ms = now_ms
        failing_ms = now_ms - self._failing_since_ms
        if failing_ms > timeout_ms:
            self._failing_since_ms = None
            raise DeadlineError(
                f"acquiring records did not succeed within {timeout_ms / 1000:g} s: "
                f"{sentence(self._error)}"
            ) from self._error
        self._cluster.pause(min(max(failing_ms, BACKOFF_MS_MIN), BACKOFF_MS_MAX, wait_ms))
