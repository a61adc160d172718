"""A member's share session with one leader: ShareFetch and ShareAcknowledge (KIP-932)."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.client.consuming.fetcher import FETCH_BYTES
from ottla.client.errors import ConnectionLostError, check_code
from ottla.client.shares.share_records import Acknowledgement, AcknowledgeType, merged
from ottla.core.errors import OttlaError
from ottla.core.identifiers import Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import share_acknowledge_response, share_fetch_response
from ottla.protocol.messages.share_acknowledge_request import (
    AcknowledgementBatch,
    AcknowledgePartition,
    AcknowledgeTopic,
    ShareAcknowledgeRequest,
)
from ottla.protocol.messages.share_acknowledge_response import ShareAcknowledgeResponse
from ottla.protocol.messages.share_fetch_request import (
    FetchPartition,
    FetchTopic,
    ForgottenTopic,
    ShareFetchRequest,
)
from ottla.protocol.messages.share_fetch_response import ShareFetchResponse

PartitionId: TypeAlias = tuple[Uuid, int]
"""A topic's id and a partition's index."""

_OPEN_EPOCH: Final = 0
_CLOSE_EPOCH: Final = -1
_EPOCH_MAX: Final = 2**31 - 1
_ACQUIRE_MODE_RECORD_LIMIT: Final = 1
"""The acquire mode in which a broker never acquires more than `max_records` (KIP-1206)."""


class ShareSession:
    """The share session of one member with one partition leader.

    A fetch with epoch 0 opens the session, and each further request has the next epoch.

    The session ends with its connection, and the leader then releases the member's records. If a
    whole request fails, the client cannot know whether the leader has advanced the session epoch.
    So the client closes the connection and opens a new session. Requests are not retried: they
    raise ConnectionLostError or ProtocolError.
    """

    def __init__(self, cluster: Cluster, leader_id: int, group_id: str, member_id: str) -> None:
        self._cluster = cluster
        self._leader_id = leader_id
        self._group_id = group_id
        self._member_id = member_id
        self._connection: Connection | None = None
        self._session_epoch = _OPEN_EPOCH
        # The partitions that the leader has in this session. A fetch names only the changes.
        self._partitions: set[PartitionId] = set()

    def fetch(
        self, partitions: Collection[PartitionId], max_records: int, wait_ms: int
    ) -> dict[PartitionId, share_fetch_response.PartitionData]:
        """Acquire records of `partitions`. The leader waits up to `wait_ms` for the first."""
        if self._connection is None:
            self._connection = self._cluster.connection(self._leader_id)
        requested = set(partitions)
        request = ShareFetchRequest(
            self._group_id,
            self._member_id,
            self._session_epoch,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=FETCH_BYTES,
            max_records=max_records,
            batch_size=max_records,
            share_acquire_mode=_ACQUIRE_MODE_RECORD_LIMIT,
            topics=[
                FetchTopic(topic_id, [FetchPartition(index) for index in indexes])
                for topic_id, indexes in _group_by_topic(requested - self._partitions).items()
            ],
            forgotten_topics_data=[
                ForgottenTopic(*topic)
                for topic in _group_by_topic(self._partitions - requested).items()
            ],
        )
        response = self._request(ApiKey.SHARE_FETCH, request, ShareFetchResponse, wait_ms)
        self._partitions = requested
        return {
            (topic.topic_id, data.partition_index): data
            for topic in response.responses
            for data in topic.partitions
        }

    def acknowledge(
        self, reports: Mapping[PartitionId, Sequence[Acknowledgement]]
    ) -> dict[PartitionId, share_acknowledge_response.PartitionData]:
        """Send acknowledgements, and return the result of each partition."""
        request = ShareAcknowledgeRequest(self._group_id, self._member_id, self._session_epoch)
        for topic_id, indexes in _group_by_topic(reports).items():
            partitions = [
                AcknowledgePartition(i, _to_acknowledgement_batches(reports[topic_id, i]))
                for i in indexes
            ]
            request.topics.append(AcknowledgeTopic(topic_id, partitions))
        request.is_renew_ack = any(
            acknowledgement.type is AcknowledgeType.RENEW
            for acknowledgements in reports.values()
            for acknowledgement in acknowledgements
        )
        response = self._request(ApiKey.SHARE_ACKNOWLEDGE, request, ShareAcknowledgeResponse)
        return {
            (topic.topic_id, data.partition_index): data
            for topic in response.responses
            for data in topic.partitions
        }

    def close(self) -> None:
        """End the session. The leader releases the records that are still locked for the member."""
        request = ShareAcknowledgeRequest(self._group_id, self._member_id, _CLOSE_EPOCH)
        with contextlib.suppress(OttlaError):
            self._request(ApiKey.SHARE_ACKNOWLEDGE, request, ShareAcknowledgeResponse)
        self._disconnect()

    def _request[Response: (ShareFetchResponse, ShareAcknowledgeResponse)](
        self,
        key: ApiKey,
        request: ShareFetchRequest | ShareAcknowledgeRequest,
        response_type: type[Response],
        wait_ms: int = 0,
    ) -> Response:
        if self._connection is None:
            raise ConnectionLostError(f"the session with broker {self._leader_id} has ended")
        timeout_ms = self._cluster.options.request_timeout_ms + wait_ms
        try:
            response = self._connection.request(key, request, response_type, timeout_ms)
            check_code(response.error_code, f"group '{self._group_id}'", response.error_message)
        except BaseException as error:  # after Ctrl-C, the session epoch is unknown too
            if isinstance(error, ConnectionLostError):
                # Mark the broker as failed, and the metadata as outdated.
                self._cluster.give_up(self._connection)
            self._disconnect()
            raise
        # The epoch wraps around to 1, since 0 would open a new session.
        self._session_epoch = self._session_epoch % _EPOCH_MAX + 1
        return response

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None
        self._session_epoch = _OPEN_EPOCH
        self._partitions = set()


def _to_acknowledgement_batches(
    acknowledgements: Iterable[Acknowledgement],
) -> list[AcknowledgementBatch]:
    return [
        AcknowledgementBatch(
            acknowledgement.first_offset, acknowledgement.last_offset, [acknowledgement.type]
        )
        for acknowledgement in merged(acknowledgements)
    ]


def _group_by_topic(partitions: Iterable[PartitionId]) -> dict[Uuid, list[int]]:
    topics: dict[Uuid, list[int]] = {}
    for topic_id, index in sorted(partitions):
        topics.setdefault(topic_id, []).append(index)
    return topics
