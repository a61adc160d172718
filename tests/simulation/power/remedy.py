"""An operator finds and aborts hanging transactions, as `kafka-transactions` does (KIP-664)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any

from broker.api.handlers import describe_producers, describe_transactions, write_txn_markers
from controller.metadata.state import TRANSACTIONS_TOPIC
from ottla.protocol.messages import write_txn_markers_request as markers
from ottla.protocol.messages.describe_producers_request import (
    DescribeProducersRequest,
    TopicRequest,
)
from ottla.protocol.messages.describe_transactions_request import DescribeTransactionsRequest
from tests.simulation.power.client import Refused, RetryingClient


async def abort_hanging(
    client: RetryingClient, topic: str, transactional_ids: Sequence[str]
) -> AsyncIterator[int]:
    """Abort each open transaction of the topic that no coordinator knows, and yield its offset."""
    for producer in await _open_transactions(client, topic):
        known = [await _known_producer(client, name, topic) for name in transactional_ids]
        if producer.producer_id in known or producer not in await _open_transactions(client, topic):
            continue
        marker = markers.WritableTxnMarker(
            producer.producer_id,
            producer.producer_epoch,
            topics=[markers.WritableTxnMarkerTopic(topic, [0])],
            coordinator_epoch=max(0, producer.coordinator_epoch),
        )
        await client.send(
            topic,
            write_txn_markers.HANDLER,
            1,
            markers.WriteTxnMarkersRequest([marker]),
            lambda response: response.markers[0].topics[0].partitions[0],
        )
        yield producer.current_txn_start_offset


async def _open_transactions(client: RetryingClient, topic: str) -> list[Any]:
    result = await client.send(
        topic,
        describe_producers.HANDLER,
        0,
        DescribeProducersRequest([TopicRequest(topic, [0])]),
        lambda response: response.topics[0].partitions[0],
    )
    return [state for state in result.active_producers if state.current_txn_start_offset >= 0]


async def _known_producer(client: RetryingClient, transactional_id: str, topic: str) -> int | None:
    """Return the id's producer id if its transaction includes the topic."""
    try:
        state = await client.send(
            TRANSACTIONS_TOPIC,
            describe_transactions.HANDLER,
            0,
            DescribeTransactionsRequest([transactional_id]),
            lambda response: response.transaction_states[0],
        )
    except Refused:  # TRANSACTIONAL_ID_NOT_FOUND
        return None
    return state.producer_id if any(data.topic == topic for data in state.topics) else None
