"""Adds missing log start offsets and diverging epochs to a source's Fetch response.

Each function sends the source one more request, and writes the results into `responses`, the
partitions of the Fetch response. `fetch_topics` are the topics of the Fetch request. The functions
block, and run in the thread of the `Source` client.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TypeAlias

from ottla.client.connections.connection import Connection
from ottla.client.connections.leaders import TopicPartition
from ottla.client.model import OffsetSpec
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchTopic
from ottla.protocol.messages.fetch_response import EpochEndOffset, PartitionData
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.list_offsets_response import ListOffsetsResponse
from ottla.protocol.messages.offset_for_leader_epoch_request import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from ottla.protocol.messages.offset_for_leader_epoch_response import OffsetForLeaderEpochResponse

PartitionResponses: TypeAlias = Mapping[TopicPartition, PartitionData]


def add_log_start_offsets(
    connection: Connection, fetch_topics: Sequence[FetchTopic], responses: PartitionResponses
) -> None:
    """Add the log start offset, which a response with OFFSET_OUT_OF_RANGE does not report."""
    topics: dict[str, ListOffsetsTopic] = {}
    refused: dict[TopicPartition, PartitionData] = {}
    for name, requested in _partitions_with_code(
        ErrorCode.OFFSET_OUT_OF_RANGE, fetch_topics, responses
    ):
        refused[name, requested.partition] = responses[name, requested.partition]
        # This code remains if ListOffsets reports neither an offset nor an error.
        refused[name, requested.partition].error_code = ErrorCode.OFFSET_NOT_AVAILABLE
        topics.setdefault(name, ListOffsetsTopic(name)).partitions.append(
            ListOffsetsPartition(
                requested.partition, requested.current_leader_epoch, OffsetSpec.EARLIEST
            )
        )
    if not topics:
        return
    request = ListOffsetsRequest(replica_id=-1, topics=[*topics.values()])
    for topic in connection.request(ApiKey.LIST_OFFSETS, request, ListOffsetsResponse).topics:
        for listed in topic.partitions:
            data = refused.get((topic.name, listed.partition_index))
            if data is not None and (listed.error_code or listed.offset >= 0):
                data.error_code = listed.error_code or ErrorCode.OFFSET_OUT_OF_RANGE
                data.log_start_offset = listed.offset


def add_diverging_epochs(
    connection: Connection, fetch_topics: Sequence[FetchTopic], responses: PartitionResponses
) -> None:
    """Add the diverging epochs, which Fetch does not report before Kafka 2.7.

    This uses OffsetForLeaderEpoch. Before Kafka 2.3, that request needs the ClusterAction
    permission. Without it, the mirror detects a truncation only by comparing records.
    """
    key = ApiKey.OFFSET_FOR_LEADER_EPOCH
    topics: dict[str, OffsetForLeaderTopic] = {}
    offsets: dict[TopicPartition, int] = {}
    for name, requested in _partitions_with_code(ErrorCode.NONE, fetch_topics, responses):
        if requested.last_fetched_epoch >= 0:
            offsets[name, requested.partition] = requested.fetch_offset
            topics.setdefault(name, OffsetForLeaderTopic(name)).partitions.append(
                OffsetForLeaderPartition(
                    requested.partition,
                    requested.current_leader_epoch,
                    requested.last_fetched_epoch,
                )
            )
    if not (topics and connection.serves(key, 2)):
        return
    request = OffsetForLeaderEpochRequest(replica_id=-1, topics=[*topics.values()])
    for topic in connection.request(key, request, OffsetForLeaderEpochResponse).topics:
        for end in topic.partitions:
            partition = topic.topic, end.partition
            if partition not in offsets or end.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                continue
            responses[partition].error_code = end.error_code
            if 0 <= end.end_offset < offsets[partition]:
                responses[partition].diverging_epoch = EpochEndOffset(
                    end.leader_epoch, end.end_offset
                )


def _partitions_with_code(
    code: ErrorCode, fetch_topics: Sequence[FetchTopic], responses: PartitionResponses
) -> Iterator[tuple[str, FetchPartition]]:
    for topic in fetch_topics:
        for partition in topic.partitions:
            data = responses.get((topic.topic, partition.partition))
            if data is not None and data.error_code == code:
                yield topic.topic, partition
