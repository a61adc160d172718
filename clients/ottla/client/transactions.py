"""Administration of transactions: describe them, and end those that hang (KIP-664).

A transaction hangs if a partition has records of it and its coordinator does not know it. Nothing
will ever end it, and readers of committed records cannot read past its start.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from ottla.client.administration.hidden import hides
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import TRANSACTION, GroupCoordinatorLink
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.errors import ClientError, check_code, protocol_error
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.hidden import Listing
from ottla.protocol.messages.describe_producers_request import (
    DescribeProducersRequest,
    TopicRequest,
)
from ottla.protocol.messages.describe_producers_response import DescribeProducersResponse
from ottla.protocol.messages.describe_transactions_request import DescribeTransactionsRequest
from ottla.protocol.messages.describe_transactions_response import DescribeTransactionsResponse
from ottla.protocol.messages.list_transactions_request import ListTransactionsRequest
from ottla.protocol.messages.list_transactions_response import ListTransactionsResponse
from ottla.protocol.messages.write_txn_markers_request import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from ottla.protocol.messages.write_txn_markers_response import WriteTxnMarkersResponse

STATE_TOPIC = "__transaction_state"
STATES = (
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
)
"""The states of a transactional id, with Kafka's names."""
_CLOSED_STATES = frozenset({"Empty", "CompleteCommit", "CompleteAbort", "Dead"})


@dataclass(frozen=True, slots=True)
class TransactionListing:
    transactional_id: str
    coordinator_id: int
    producer_id: int
    state: str


@dataclass(frozen=True, slots=True)
class TransactionDescription:
    transactional_id: str
    coordinator_id: int
    producer_id: int
    producer_epoch: int
    state: str
    timeout_ms: int
    start_timestamp_ms: int | None
    """The wall time at which the open transaction began, or None if none is open."""
    partitions: tuple[TopicPartition, ...]


@dataclass(frozen=True, slots=True)
class ActiveProducer:
    """A producer as a partition's leader knows it."""

    topic: str
    partition: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    last_timestamp_ms: int
    transaction_start_offset: int | None
    """First offset of the producer's open transaction; None without one."""


def list_transactions(
    cluster: Cluster, states: Collection[str] = (), duration_ms: int = -1
) -> list[TransactionListing]:
    """Return the transactional ids of all brokers, sorted by id.

    Each broker knows only the ids that it coordinates. `states` may be in any letter case. Raises
    ClientError if one of the states does not exist.
    """
    states_by_lower_name = {state.lower(): state for state in STATES}
    for state in states:
        if state.lower() not in states_by_lower_name:
            raise ClientError(f"'{state}' is not a transaction state; use {', '.join(STATES)}")
    state_filters = [states_by_lower_name[state.lower()] for state in states]

    request = ListTransactionsRequest(state_filters=state_filters, duration_filter=duration_ms)

    def ask(broker_id: int) -> tuple[int, ListTransactionsResponse]:
        return broker_id, cluster.connection(broker_id).request(
            ApiKey.LIST_TRANSACTIONS, request, ListTransactionsResponse
        )

    def attempt() -> list[TransactionListing]:
        cluster.metadata([])
        listings: dict[str, TransactionListing] = {}
        for broker_id, response in cluster.for_brokers(sorted(cluster.brokers), ask):
            check_code(response.error_code, f"the transactions of broker {broker_id}")
            for state in response.transaction_states:
                if duration_ms >= 0 and state.transaction_state in _CLOSED_STATES:
                    # The broker's filter compares only the start time, so it also returns finished
                    # transactions.
                    continue
                listings[state.transactional_id] = TransactionListing(
                    state.transactional_id, broker_id, state.producer_id, state.transaction_state
                )
        return [listings[name] for name in sorted(listings)]

    return cluster.retry("listing the transactions", attempt)


def describe_transaction(cluster: Cluster, transactional_id: str) -> TransactionDescription:
    """Describe a transactional id, as its coordinator knows it.

    Raises ProtocolError TRANSACTIONAL_ID_NOT_FOUND if the id is unknown.
    """
    # Despite the class's name, this is the connection to the transaction coordinator.
    link = GroupCoordinatorLink(cluster, transactional_id, TRANSACTION)

    def attempt() -> TransactionDescription:
        response = link.ask(
            ApiKey.DESCRIBE_TRANSACTIONS,
            DescribeTransactionsRequest([transactional_id]),
            DescribeTransactionsResponse,
        )
        state = response.transaction_states[0]
        link.check(state.error_code)
        start_ms = (
            -1 if state.transaction_state in _CLOSED_STATES else state.transaction_start_time_ms
        )
        return TransactionDescription(
            transactional_id,
            link.node_id,
            state.producer_id,
            state.producer_epoch,
            state.transaction_state,
            state.transaction_timeout_ms,
            start_ms if start_ms >= 0 else None,
            tuple((topic.topic, index) for topic in state.topics for index in topic.partitions),
        )

    try:
        return cluster.retry(f"describing transactional id '{transactional_id}'", attempt)
    finally:
        link.forget()


def describe_producers(
    cluster: Cluster, partitions: Collection[TopicPartition]
) -> list[ActiveProducer]:
    """Return the producers that write, or wrote recently, to each partition, as its leader knows
    them.
    """
    producers: dict[TopicPartition, list[ActiveProducer]] = {}

    def ask(leader_id: int, topics: ByTopic) -> None:
        request = DescribeProducersRequest(
            [TopicRequest(name, [p.index for p in wanted]) for name, wanted in topics.items()]
        )
        response = cluster.connection(leader_id).request(
            ApiKey.DESCRIBE_PRODUCERS, request, DescribeProducersResponse
        )
        for topic in response.topics:
            for partition in topic.partitions:
                index = partition.partition_index
                subject = partition_subject(topic.name, index)
                check_code(partition.error_code, subject, partition.error_message)
                producers[topic.name, index] = [
                    ActiveProducer(
                        topic.name,
                        index,
                        producer.producer_id,
                        producer.producer_epoch,
                        producer.coordinator_epoch,
                        producer.last_timestamp,
                        producer.current_txn_start_offset
                        if producer.current_txn_start_offset >= 0
                        else None,
                    )
                    for producer in partition.active_producers
                ]

    ask_leaders(cluster, "describing producers", partitions, producers, ask)
    return [producer for partition in sorted(producers) for producer in producers[partition]]


def find_hanging(
    cluster: Cluster, producers: Collection[ActiveProducer], older_than_ms: int, now_ms: int
) -> list[ActiveProducer]:
    """Select the producers whose open transaction is unknown to every coordinator.

    Transactions whose last record is younger than `older_than_ms` are left out, since they may be
    about to end. `now_ms` is wall time.
    """
    suspects = [
        producer
        for producer in producers
        if producer.transaction_start_offset is not None
        and max(now_ms - producer.last_timestamp_ms, 0) >= older_than_ms
    ]
    if not suspects:
        return []
    ids_by_producer = _transactional_ids_by_producer(cluster)
    descriptions: dict[str, TransactionDescription] = {}
    hanging = []
    for suspect in suspects:
        transactional_id = ids_by_producer.get(suspect.producer_id)
        if transactional_id is not None:
            if transactional_id not in descriptions:
                descriptions[transactional_id] = describe_transaction(cluster, transactional_id)
            if _coordinator_will_end(descriptions[transactional_id], suspect):
                continue
        hanging.append(suspect)
    return hanging


def _coordinator_will_end(known: TransactionDescription, producer: ActiveProducer) -> bool:
    """Return whether the coordinator's marker will end the producer's open transaction.

    After a power cut, a coordinator may have only an earlier transaction with the same partition.
    The partition refuses the marker of that one, because its producer epoch is too low.
    """
    is_earlier = (
        known.producer_id == producer.producer_id and known.producer_epoch < producer.producer_epoch
    )
    return (producer.topic, producer.partition) in known.partitions and not is_earlier


def still_open(cluster: Cluster, producers: Collection[ActiveProducer]) -> list[ActiveProducer]:
    """Select the producers whose transaction the partition's leader still has as open.

    A coordinator also lacks a transaction that has just ended. An abort for that one would end the
    producer's next transaction.
    """
    if not producers:
        return []
    current = describe_producers(cluster, sorted({(p.topic, p.partition) for p in producers}))
    starts = {(p.topic, p.partition, p.transaction_start_offset) for p in current}
    return [p for p in producers if (p.topic, p.partition, p.transaction_start_offset) in starts]


def _transactional_ids_by_producer(cluster: Cluster) -> dict[int, str]:
    """Return the transactional id of each producer id, from all coordinators."""
    listed = _retry_until_coordinators_stable(cluster, lambda: list_transactions(cluster))
    return {listing.producer_id: listing.transactional_id for listing in listed}


def has_hidden_owner(cluster: Cluster, producer_id: int) -> bool:
    """Return whether the producer has a transactional id that the user may not describe.
    `find_hanging` cannot see such an id. It reports the producer's transaction as hanging, even if
    the coordinator will end the transaction.
    """

    def ask() -> bool:
        connections = map(cluster.connection, sorted(cluster.brokers))
        return any(
            hides(connection, Listing.TRANSACTIONS, str(producer_id)) for connection in connections
        )

    return _retry_until_coordinators_stable(cluster, ask)


def _retry_until_coordinators_stable[Result](
    cluster: Cluster, ask_brokers: Callable[[], Result]
) -> Result:
    """Repeat `ask_brokers` until it has reached every coordinator.

    A coordinator that is down or moving may still know transactions, so this waits for it.
    Raises DeadlineError if the coordinator is not available in time.
    """

    def attempt() -> Result:
        before = _transaction_topic_leaders(cluster)
        result = ask_brokers()
        if _transaction_topic_leaders(cluster) != before:
            raise protocol_error(
                ErrorCode.COORDINATOR_NOT_AVAILABLE, "the transactions", "a coordinator has moved"
            )
        return result

    return cluster.retry("asking all coordinators of transactions", attempt)


def _transaction_topic_leaders(cluster: Cluster) -> list[tuple[int, int, int]]:
    """Return (partition, leader, leader epoch) for each partition of the coordinators' topic.

    The list is empty if the topic does not exist. Raises COORDINATOR_NOT_AVAILABLE if a partition
    has no live leader.
    """
    (topic,) = cluster.metadata([STATE_TOPIC]).topics
    if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return []
    check_code(topic.error_code, f"topic '{STATE_TOPIC}'")
    leaders = sorted((p.partition_index, p.leader_id, p.leader_epoch) for p in topic.partitions)
    for index, leader_id, _ in leaders:
        if leader_id not in cluster.brokers:
            raise protocol_error(
                ErrorCode.COORDINATOR_NOT_AVAILABLE,
                partition_subject(STATE_TOPIC, index),
                "it has no live leader, so its transactions are unknown",
            )
    return leaders


def abort_transaction(cluster: Cluster, producer: ActiveProducer) -> None:
    """Write an abort marker for a producer's transaction in one partition.

    Raises ProtocolError INVALID_PRODUCER_EPOCH if the producer has a newer epoch, or
    TRANSACTION_COORDINATOR_FENCED.
    """
    key = (producer.topic, producer.partition)
    request = WriteTxnMarkersRequest(
        [
            WritableTxnMarker(
                producer_id=producer.producer_id,
                producer_epoch=producer.producer_epoch,
                transaction_result=False,
                topics=[WritableTxnMarkerTopic(producer.topic, [producer.partition])],
                coordinator_epoch=max(producer.coordinator_epoch, 0),
            )
        ]
    )
    done: dict[TopicPartition, None] = {}

    def ask(leader_id: int, topics: ByTopic) -> None:
        response = cluster.connection(leader_id).request(
            ApiKey.WRITE_TXN_MARKERS, request, WriteTxnMarkersResponse
        )
        code = response.markers[0].topics[0].partitions[0].error_code
        check_code(code, partition_subject(*key))
        done[key] = None

    # This calls `ask` for the partition's leader, with retries, until `done` has the partition.
    ask_leaders(cluster, "aborting a transaction", [key], done, ask)
