"""Looks up offsets by time or special value at the leader of each partition (ListOffsets)."""

from __future__ import annotations

from collections.abc import Mapping

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.errors import check_code
from ottla.client.model import IsolationLevel, ListedOffset
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.list_offsets_response import ListOffsetsResponse

__all__ = ["TopicPartition", "list_offsets"]


def list_offsets(
    cluster: Cluster,
    wanted: Mapping[TopicPartition, int],
    isolation: IsolationLevel = IsolationLevel.READ_UNCOMMITTED,
    *,
    may_be_unknown: bool = False,
) -> dict[TopicPartition, ListedOffset]:
    """Look up the offset of each partition, with retries if a leader has moved.

    Each value of `wanted` is a time in ms or an `OffsetSpec`. With READ_COMMITTED the latest offset
    is the last stable offset. With `may_be_unknown`, the offset is None if a new leader has not
    committed anything yet (KIP-207); otherwise that is retried. Raises ProtocolError
    UNKNOWN_TOPIC_OR_PARTITION if a topic or a partition does not exist.
    """
    offsets: dict[TopicPartition, ListedOffset] = {}

    def ask(leader_id: int, topics: ByTopic) -> None:
        request = ListOffsetsRequest(
            replica_id=-1,
            isolation_level=isolation,
            topics=[
                ListOffsetsTopic(
                    name,
                    [
                        ListOffsetsPartition(
                            p.index, cluster.fencing_epoch(p.leader_epoch), wanted[name, p.index]
                        )
                        for p in partitions
                    ],
                )
                for name, partitions in topics.items()
            ],
        )
        response = cluster.connection(leader_id).request(
            ApiKey.LIST_OFFSETS, request, ListOffsetsResponse
        )
        for topic in response.topics:
            for partition in topic.partitions:
                index = partition.partition_index
                if not (may_be_unknown and partition.error_code == ErrorCode.OFFSET_NOT_AVAILABLE):
                    check_code(partition.error_code, partition_subject(topic.name, index))
                offsets[topic.name, index] = ListedOffset(
                    offset=partition.offset if partition.offset >= 0 else None,
                    timestamp=partition.timestamp,
                    leader_epoch=partition.leader_epoch,
                )

    # This calls `ask` for each leader, with retries, until `offsets` has every partition.
    ask_leaders(cluster, "looking up offsets", wanted, offsets, ask)
    return {key: offsets[key] for key in wanted}
