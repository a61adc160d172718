"""Produces, commits and creates topics at one broker, so that stale responses become wrong.

Every broker has a writer, which sends to all partitions and groups. A new leader or coordinator
therefore acknowledges something at once, while the clients of the load still wait for the old one.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterator
from typing import Final

from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.create_topics_response import CreateTopicsResponse
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest
from ottla.protocol.messages.delete_topics_response import DeleteTopicsResponse
from ottla.protocol.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from ottla.protocol.messages.offset_commit_response import OffsetCommitResponse
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import ProduceResponse
from ottla.record.build import build_batch
from tests.chaos.churn import TOPIC_PREFIX
from tests.chaos.responses.direct import DirectConnection
from tests.chaos.responses.history import Append, Lifetime, OffsetCommit, ProbeHistory

PROBED_TOPIC: Final = "probed"
PARTITIONS: Final = 3
GROUPS: Final = tuple(f"probed-group-{number}" for number in range(6))
FRESH_PREFIX: Final = f"{TOPIC_PREFIX}probed-"
"""The operator treats these topics like those of churn.py, and may accept their loss."""
CREATION_SECONDS: Final = 3.0
"""The time between two topics of one writer."""
BROKER_TIMEOUT_MS: Final = 1_000


class Writer:
    """`offsets` yields the offsets to commit, and is shared by all writers."""

    def __init__(
        self, connection: DirectConnection, history: ProbeHistory, offsets: Iterator[int]
    ) -> None:
        self._connection = connection
        self._history = history
        self._offsets = offsets
        self._names = (f"{FRESH_PREFIX}{connection.broker_id}-{n}" for n in itertools.count())
        self._topics: list[str] = []
        """Those that may exist, oldest first."""
        self._create_at = 0.0

    def write(self) -> None:
        self._produce()
        self._commit()
        if time.monotonic() >= self._create_at and self._connection.connect():
            self._create_at = time.monotonic() + CREATION_SECONDS
            self._create_topic()
            self._delete_older_topics()

    def _produce(self) -> None:
        record = (None, b"probe", (), int(time.time() * 1000))
        partitions = [
            PartitionProduceData(index, memoryview(build_batch([record])))
            for index in range(PARTITIONS)
        ]
        request = ProduceRequest(
            acks=-1,
            timeout_ms=BROKER_TIMEOUT_MS,
            topic_data=[TopicProduceData(name=PROBED_TOPIC, partition_data=partitions)],
        )
        for response in self._connection.request(ApiKey.PRODUCE, [request], ProduceResponse):
            self._history.appends += [
                Append((PROBED_TOPIC, result.index), result.base_offset + 1, time.monotonic())
                for topic in response.responses
                for result in topic.partition_responses
                if not result.error_code
            ]

    def _commit(self) -> None:
        commits = [OffsetCommit(group, next(self._offsets), time.monotonic()) for group in GROUPS]
        self._history.commits += commits
        requests = [
            OffsetCommitRequest(
                group_id=commit.group,
                topics=[
                    OffsetCommitRequestTopic(
                        name=PROBED_TOPIC,
                        partitions=[OffsetCommitRequestPartition(committed_offset=commit.offset)],
                    )
                ],
            )
            for commit in commits
        ]
        responses = self._connection.request(ApiKey.OFFSET_COMMIT, requests, OffsetCommitResponse)
        for commit, response in zip(commits, responses, strict=False):
            if not response.topics[0].partitions[0].error_code:
                commit.acknowledged_at = time.monotonic()

    def _create_topic(self) -> None:
        name = next(self._names)
        self._topics.append(name)
        topic = CreatableTopic(name=name, num_partitions=1, replication_factor=-1)
        request = CreateTopicsRequest(topics=[topic], timeout_ms=BROKER_TIMEOUT_MS)
        for response in self._connection.request(
            ApiKey.CREATE_TOPICS, [request], CreateTopicsResponse
        ):
            if not response.topics[0].error_code:
                self._history.topics[name] = Lifetime(time.monotonic())

    def _delete_older_topics(self) -> None:
        if not (older := self._topics[:-1]):
            return
        for name in older:
            if (lifetime := self._history.topics.get(name)) is not None:
                lifetime.deletion_began_at = min(lifetime.deletion_began_at, time.monotonic())
        request = DeleteTopicsRequest(topic_names=older, timeout_ms=BROKER_TIMEOUT_MS)
        for response in self._connection.request(
            ApiKey.DELETE_TOPICS, [request], DeleteTopicsResponse
        ):
            for result in response.responses:
                if result.error_code in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                    self._topics.remove(str(result.name))
