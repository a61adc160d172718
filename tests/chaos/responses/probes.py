"""The four requests whose responses are checked. Like aiokafka, they send no leader epoch."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.list_offsets_response import ListOffsetsResponse
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest, OffsetFetchRequestTopic
from ottla.protocol.messages.offset_fetch_response import OffsetFetchResponse
from tests.chaos.responses.direct import DirectConnection
from tests.chaos.responses.history import Api, ProbeHistory, Response
from tests.chaos.responses.writer import GROUPS, PARTITIONS, PROBED_TOPIC

CONSUMER: Final = -1
LATEST: Final = -1
RECENT_APPENDS: Final = 30
RECENT_TOPICS: Final = 3


def list_end_offsets(connection: DirectConnection, history: ProbeHistory) -> Iterator[Response]:
    partitions = [ListOffsetsPartition(index, timestamp=LATEST) for index in range(PARTITIONS)]
    request = ListOffsetsRequest(CONSUMER, topics=[ListOffsetsTopic(PROBED_TOPIC, partitions)])
    began_at = time.monotonic()
    for response in connection.request(ApiKey.LIST_OFFSETS, [request], ListOffsetsResponse):
        for result in (result for topic in response.topics for result in topic.partitions):
            if not result.error_code:
                yield Response(
                    Api.LIST_OFFSETS,
                    connection.broker_id,
                    (PROBED_TOPIC, result.partition_index),
                    began_at,
                    time.monotonic(),
                    result.offset,
                )


def fetch_at_end(connection: DirectConnection, history: ProbeHistory) -> Iterator[Response]:
    offsets = {append.place[1]: append.end_offset for append in history.appends[-RECENT_APPENDS:]}
    partitions = [
        FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=1_024)
        for index, offset in offsets.items()
    ]
    request = FetchRequest(topics=[FetchTopic(topic=PROBED_TOPIC, partitions=partitions)])
    began_at = time.monotonic()
    for response in connection.request(ApiKey.FETCH, [request], FetchResponse):
        for result in (result for topic in response.responses for result in topic.partitions):
            if result.error_code in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE):
                yield Response(
                    Api.FETCH,
                    connection.broker_id,
                    (PROBED_TOPIC, result.partition_index),
                    began_at,
                    time.monotonic(),
                    offsets[result.partition_index],
                    is_missing=bool(result.error_code),
                )


def fetch_commits(connection: DirectConnection, history: ProbeHistory) -> Iterator[Response]:
    topics = [OffsetFetchRequestTopic(PROBED_TOPIC, [0])]
    requests = [OffsetFetchRequest(group, topics) for group in GROUPS]
    began_at = time.monotonic()
    responses = connection.request(ApiKey.OFFSET_FETCH, requests, OffsetFetchResponse)
    for group, response in zip(GROUPS, responses, strict=False):
        for result in (result for topic in response.topics for result in topic.partitions):
            if not response.error_code and not result.error_code:
                yield Response(
                    Api.OFFSET_FETCH,
                    connection.broker_id,
                    (group, 0),
                    began_at,
                    time.monotonic(),
                    result.committed_offset,
                    is_missing=result.committed_offset < 0,
                )


def describe_new_topics(connection: DirectConnection, history: ProbeHistory) -> Iterator[Response]:
    topics = [MetadataRequestTopic(name=name) for name in list(history.topics)[-RECENT_TOPICS:]]
    request = MetadataRequest(topics, allow_auto_topic_creation=False)
    began_at = time.monotonic()
    for response in connection.request(ApiKey.METADATA, [request], MetadataResponse):
        for result in response.topics:
            if result.error_code in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                yield Response(
                    Api.METADATA,
                    connection.broker_id,
                    (str(result.name), 0),
                    began_at,
                    time.monotonic(),
                    is_missing=bool(result.error_code),
                )


PROBES: Final = (list_end_offsets, fetch_at_end, fetch_commits, describe_new_topics)
