"""Deletes the oldest records of partitions, through their leaders (DeleteRecords, KIP-107)."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import ByTopic, TopicPartition, ask_leaders, partition_subject
from ottla.client.consuming.fetcher import fetch_request
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import check_code, protocol_error
from ottla.client.model import OffsetSpec
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_records_request import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from ottla.protocol.messages.delete_records_response import DeleteRecordsResponse
from ottla.protocol.messages.fetch_response import FetchResponse

_ERROR_MESSAGES = {  # the response has no field for a message
    ErrorCode.OFFSET_OUT_OF_RANGE: "the offset is beyond what is committed",
    ErrorCode.POLICY_VIOLATION: "records can be deleted only if the topic's cleanup.policy "
    "includes delete, ottla.deletion.protection is false, and it is no mirror's read-only copy",
    ErrorCode.INVALID_TOPIC_EXCEPTION: "the topic is internal to the cluster",
}


def deletable_ends(
    cluster: Cluster, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, int]:
    """Return the high watermarks, below which records can be deleted.

    A new leader with too few in-sync replicas, for example because disks are full, does not report
    its high watermark in ListOffsets. This function then reads the high watermark from a Fetch
    response, which needs the permission to read the topic. The leader reports its exact value only
    to a fetch that asks for no records: `min_bytes` is 0, and the partition's limit is one byte.
    """
    latest = list_offsets(
        cluster, dict.fromkeys(partitions, OffsetSpec.LATEST), may_be_unknown=True
    )
    ends = {
        key: latest_offset.offset
        for key, latest_offset in latest.items()
        if latest_offset.offset is not None
    }

    def ask(leader_id: int, topics: ByTopic) -> None:
        for name, topic_partitions in topics.items():
            earliest = list_offsets(
                cluster, {(name, p.index): OffsetSpec.EARLIEST for p in topic_partitions}
            )
            offsets = {key: listed.offset or 0 for key, listed in earliest.items()}
            request = fetch_request(offsets, partition_bytes=1, max_wait_ms=0, min_bytes=0)
            response = cluster.connection(leader_id).request(ApiKey.FETCH, request, FetchResponse)
            check_code(response.error_code, f"topic '{name}'")
            for partition in response.responses[0].partitions:
                index = partition.partition_index
                check_code(partition.error_code, partition_subject(name, index))
                ends[name, index] = partition.high_watermark

    ask_leaders(cluster, "looking up high watermarks", partitions, ends, ask)
    return ends


def delete_records(
    cluster: Cluster, before: Mapping[TopicPartition, int], timeout_ms: int
) -> dict[TopicPartition, int]:
    """Delete the records below each offset.

    Returns the low watermarks, once no live replica has the deleted records. `timeout_ms` is the
    broker's time-out for one attempt. Raises the ProtocolError of the first refused partition:
    UNKNOWN_TOPIC_OR_PARTITION, OFFSET_OUT_OF_RANGE, POLICY_VIOLATION or INVALID_TOPIC_EXCEPTION.
    """
    low_watermarks: dict[TopicPartition, int] = {}

    def ask(leader_id: int, topics: ByTopic) -> None:
        request = DeleteRecordsRequest(
            [
                DeleteRecordsTopic(
                    name,
                    [
                        DeleteRecordsPartition(p.index, before[name, p.index])
                        for p in topic_partitions
                    ],
                )
                for name, topic_partitions in topics.items()
            ],
            timeout_ms,
        )
        response = cluster.connection(leader_id).request(
            ApiKey.DELETE_RECORDS, request, DeleteRecordsResponse
        )
        failures = []
        for topic in response.topics:
            for partition in topic.partitions:
                index, code = partition.partition_index, partition.error_code
                if code:
                    reason = _ERROR_MESSAGES.get(ErrorCode(code))
                    subject = partition_subject(topic.name, index)
                    failures.append(protocol_error(code, subject, reason))
                else:
                    low_watermarks[topic.name, index] = partition.low_watermark
        if failures:
            raise next((error for error in failures if not error.retriable), failures[0])

    ask_leaders(cluster, "deleting records", before, low_watermarks, ask)
    return low_watermarks
