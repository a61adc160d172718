"""The requests of a transactional producer to its coordinators (KIP-98, KIP-360, KIP-447, KIP-890).

                     transaction.version 0, 1              2
partitions           AddPartitionsToTxn, then Produce      Produce 12 alone
offsets of a group   AddOffsetsToTxn, TxnOffsetCommit 4    TxnOffsetCommit 5 alone
end                  EndTxn 4, which keeps the epoch       EndTxn 5, which returns the next epoch

The table shows the requests, with their versions, for each value of the cluster's feature
`transaction.version`. Constants that end in CLASSIC apply to the values 0 and 1.

A ProtocolError has the coordinator's code. Temporary errors are retried until the deadline passes
(DeadlineError), except where a docstring says otherwise.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import TRANSACTION, GroupCoordinatorLink
from ottla.client.connections.leaders import TopicPartition, indexes_by_topic, partition_subject
from ottla.client.errors import protocol_error
from ottla.client.model import GroupMetadata
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.protocol.messages.add_offsets_to_txn_response import AddOffsetsToTxnResponse
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
)
from ottla.protocol.messages.add_partitions_to_txn_response import AddPartitionsToTxnResponse
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.end_txn_response import EndTxnResponse
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.init_producer_id_response import InitProducerIdResponse
from ottla.protocol.messages.txn_offset_commit_request import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from ottla.protocol.messages.txn_offset_commit_response import TxnOffsetCommitResponse

PRODUCE_VERSION_CLASSIC = 11
"""The highest version of Produce that does not add the partitions to the transaction."""

_TRANSACTION_VERSION_FEATURE = "transaction.version"
_IMPLICIT_ADD_PARTITIONS_LEVEL = 2
"""From this transaction.version on, Produce adds its partitions to the transaction."""
_END_TXN_VERSION_CLASSIC = 4
_TXN_OFFSET_COMMIT_VERSION_CLASSIC = 4
_PARTITION_LEVEL_ERRORS = frozenset(
    {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.TOPIC_AUTHORIZATION_FAILED}
)


class ProducerIdentity(NamedTuple):
    producer_id: int
    producer_epoch: int


class TransactionRequests:
    """The requests of one transactional id."""

    def __init__(self, cluster: Cluster, transactional_id: str, timeout_ms: int) -> None:
        """Prepare the requests. `timeout_ms` is how long a transaction may stay open."""
        self.adds_partitions_implicitly = False
        """Whether Produce adds partitions to the transaction by itself (transaction.version 2).

        The value is known after `init`.
        """
        self._cluster = cluster
        self._transactional_id = transactional_id
        self._timeout_ms = timeout_ms
        # Despite the class's name, this is the connection to the transaction coordinator.
        self._link = GroupCoordinatorLink(cluster, transactional_id, TRANSACTION)
        self.subject = self._link.subject

    def close(self) -> None:
        self._link.forget()

    def init(self, former: ProducerIdentity | None = None) -> ProducerIdentity:
        """Get a producer id and an epoch that fences earlier producers. Abort any open transaction.

        `former` is this producer's own identity, if its epoch has to be raised (KIP-360). Raises
        PRODUCER_FENCED or INVALID_TRANSACTION_TIMEOUT.
        """
        request = InitProducerIdRequest(self._transactional_id, self._timeout_ms)
        if former is not None:
            request.producer_id, request.producer_epoch = former

        def attempt() -> ProducerIdentity:
            response = self._link.ask(ApiKey.INIT_PRODUCER_ID, request, InitProducerIdResponse)
            self._link.check(response.error_code)
            features = self._link.connection().features
            self.adds_partitions_implicitly = (
                features.get(_TRANSACTION_VERSION_FEATURE, 0) >= _IMPLICIT_ADD_PARTITIONS_LEVEL
            )
            return ProducerIdentity(response.producer_id, response.producer_epoch)

        return self._retry("getting a producer id for", attempt)

    def add_partitions(
        self, identity: ProducerIdentity, partitions: Collection[TopicPartition]
    ) -> None:
        """Add partitions to the transaction, without retries."""
        topics = indexes_by_topic(sorted(partitions))
        response = self._link.ask(
            ApiKey.ADD_PARTITIONS_TO_TXN,
            AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=self._transactional_id,
                v3_and_below_producer_id=identity.producer_id,
                v3_and_below_producer_epoch=identity.producer_epoch,
                v3_and_below_topics=[
                    AddPartitionsToTxnTopic(name, indexes) for name, indexes in topics.items()
                ],
            ),
            AddPartitionsToTxnResponse,
        )
        codes = {
            (topic.name, result.partition_index): result.partition_error_code
            for topic in response.results_by_topic_v3_and_below
            for result in topic.results_by_partition
        }
        # If one partition is refused, the others return OPERATION_NOT_ATTEMPTED. Report the real
        # cause first.
        for includes_unattempted in (False, True):
            for key, code in sorted(codes.items()):
                if code and (includes_unattempted or code != ErrorCode.OPERATION_NOT_ATTEMPTED):
                    if code in _PARTITION_LEVEL_ERRORS:
                        raise protocol_error(code, partition_subject(*key))
                    self._link.check(code)

    def add_group(self, identity: ProducerIdentity, group_id: str) -> None:
        """Add a group to the transaction, if that needs a separate request."""
        if self.adds_partitions_implicitly:
            return

        def attempt() -> None:
            response = self._link.ask(
                ApiKey.ADD_OFFSETS_TO_TXN,
                AddOffsetsToTxnRequest(self._transactional_id, *identity, group_id),
                AddOffsetsToTxnResponse,
            )
            self._link.check(response.error_code)

        self._retry(f"adding group '{group_id}' to", attempt)

    def commit_offsets(
        self,
        identity: ProducerIdentity,
        group: GroupMetadata,
        offsets: Mapping[TopicPartition, int],
        metadata: Mapping[TopicPartition, str] | None = None,
    ) -> None:
        """Commit offsets that take effect when the transaction is committed.

        Call `add_group` first. Raises UNKNOWN_MEMBER_ID or ILLEGAL_GENERATION if the group has
        rebalanced.
        """
        topics: dict[str, list[TxnOffsetCommitRequestPartition]] = defaultdict(list)
        for (topic, index), offset in sorted(offsets.items()):
            offset_metadata = (metadata or {}).get((topic, index), "")
            topics[topic].append(
                TxnOffsetCommitRequestPartition(index, offset, committed_metadata=offset_metadata)
            )
        request = TxnOffsetCommitRequest(
            transactional_id=self._transactional_id,
            group_id=group.group_id,
            producer_id=identity.producer_id,
            producer_epoch=identity.producer_epoch,
            generation_id=group.generation_id,
            member_id=group.member_id,
            group_instance_id=group.instance_id,
            topics=[TxnOffsetCommitRequestTopic(name, p) for name, p in topics.items()],
        )
        link = GroupCoordinatorLink(self._cluster, group.group_id)
        version_max = (
            None if self.adds_partitions_implicitly else _TXN_OFFSET_COMMIT_VERSION_CLASSIC
        )

        def attempt() -> None:
            response = link.ask(
                ApiKey.TXN_OFFSET_COMMIT, request, TxnOffsetCommitResponse, version_max=version_max
            )
            for topic in response.topics:
                for partition in topic.partitions:
                    if partition.error_code in _PARTITION_LEVEL_ERRORS:
                        subject = partition_subject(topic.name, partition.partition_index)
                        raise protocol_error(partition.error_code, subject)
                    link.check(partition.error_code)

        try:
            self._retry(f"committing offsets of {link.subject} for", attempt)
        finally:
            link.forget()

    def end(self, identity: ProducerIdentity, *, is_commit: bool) -> ProducerIdentity:
        """Commit or abort the transaction. Return the identity for the next one.

        After a DeadlineError, the same call may be repeated: the coordinator recognises it.
        """
        request = EndTxnRequest(self._transactional_id, *identity, is_commit)
        version_max = None if self.adds_partitions_implicitly else _END_TXN_VERSION_CLASSIC

        def attempt() -> ProducerIdentity:
            response = self._link.ask(
                ApiKey.END_TXN, request, EndTxnResponse, version_max=version_max
            )
            self._link.check(response.error_code)
            # Before version 5, the response has no identity, and the epoch stays the same.
            if response.producer_id < 0:
                return identity
            return ProducerIdentity(response.producer_id, response.producer_epoch)

        return self._retry("committing" if is_commit else "aborting", attempt)

    def _retry[Result](self, what: str, attempt: Callable[[], Result]) -> Result:
        return self._cluster.retry(f"{what} {self.subject}", attempt)
