"""The records of one ShareFetch response, from their delivery to their acknowledgement."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.errors import ClientError, protocol_error, sentence
from ottla.client.shares.share_records import Acknowledgement, AcknowledgeType, ShareRecord
from ottla.client.shares.share_session import PartitionId, ShareSession
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError

_PERMANENT_ERRORS = frozenset(
    {
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.INVALID_REQUEST,
    }
)
"""The errors that the next acknowledgement would receive too.

All other errors concern only this delivery.
"""


class Delivery:
    """The records of one response and their acknowledgements.

    Only the session that acquired a record can acknowledge it, so nothing here is retried.
    """

    def __init__(self, cluster: Cluster, session: ShareSession) -> None:
        self.unacknowledged: dict[tuple[str, int, int], ShareRecord] = {}
        """The unacknowledged records by (topic, partition, offset), in the order of delivery."""
        self._cluster = cluster
        self._session = session
        self._ids: dict[TopicPartition, PartitionId] = {}
        self._unsent: dict[TopicPartition, list[Acknowledgement]] = defaultdict(list)
        self._acknowledged: list[ShareRecord] = []

    def add(
        self,
        partition: TopicPartition,
        partition_id: PartitionId,
        records: Sequence[ShareRecord],
        gaps: Sequence[Acknowledgement],
    ) -> None:
        """Add the acquired records of one partition.

        `gaps` acknowledges the acquired offsets that have no record, and is sent with the next
        `commit`.
        """
        self._ids[partition] = partition_id
        self.unacknowledged.update(((*partition, record.offset), record) for record in records)
        if gaps:
            self._unsent[partition] += gaps

    def decide(self, record: ShareRecord, kind: AcknowledgeType) -> None:
        """Queue an acknowledgement for the next `commit`."""
        if self.unacknowledged.pop((record.topic, record.partition, record.offset), None) is None:
            raise not_delivered(record)
        self._acknowledged.append(record)
        self._unsent[record.topic, record.partition].append(
            Acknowledgement(record.offset, record.offset, kind)
        )

    def commit(self) -> list[ShareRecord]:
        """Send the queued acknowledgements.

        Return the records whose acknowledgement the leader has not confirmed.
        """
        unsent, self._unsent = self._unsent, defaultdict(list)
        acknowledged, self._acknowledged = self._acknowledged, []
        unconfirmed_partitions = self._send(unsent)
        return [
            record
            for record in acknowledged
            if (record.topic, record.partition) in unconfirmed_partitions
        ]

    def renew(self) -> bool:
        """Renew the locks of the unacknowledged records.

        Return whether the leader confirmed all renewals.
        """
        renewals: dict[TopicPartition, list[Acknowledgement]] = defaultdict(list)
        for topic, index, offset in self.unacknowledged:
            renewals[topic, index].append(Acknowledgement(offset, offset, AcknowledgeType.RENEW))
        return not self._send(renewals)

    def _send(
        self, by_partition: Mapping[TopicPartition, Sequence[Acknowledgement]]
    ) -> set[TopicPartition]:
        """Send acknowledgements. Return the partitions that the leader has not confirmed."""
        unconfirmed = set(by_partition)
        if not by_partition:
            return unconfirmed
        try:
            results = self._session.acknowledge(
                {self._ids[p]: acknowledgements for p, acknowledgements in by_partition.items()}
            )
        except OttlaError as error:
            self._report_or_raise(error)
            return unconfirmed
        for partition in by_partition:
            result = results.get(self._ids[partition])
            if result is not None and result.error_code:
                subject = partition_subject(*partition)
                self._report_or_raise(
                    protocol_error(result.error_code, subject, result.error_message)
                )
            elif result is not None:
                unconfirmed.remove(partition)
        return unconfirmed

    def _report_or_raise(self, error: OttlaError) -> None:
        """Raise a permanent error.

        Pass any other to `on_retry`, and mark the metadata as outdated.
        """
        if isinstance(error, ProtocolError):
            if error.code in _PERMANENT_ERRORS:
                raise error
        elif not self._cluster.may_retry(error):
            raise error
        self._cluster.stale = True
        self._cluster.options.on_retry(
            f"acknowledging records: {sentence(error)}; they may be delivered again"
        )


def not_delivered(record: ShareRecord) -> ClientError:
    """Return the error for acknowledging a record that does not await an acknowledgement."""
    return ClientError(
        f"offset {record.offset} of {partition_subject(record.topic, record.partition)} is already "
        "acknowledged, or the last poll() did not return it"
    )
