"""A broker-side fetch session for clients that do not use KIP-227, such as librdkafka.

Such a client lists all of its partitions in each request, in rotating order, and expects all in the
response. For each partition, this session caches the encoded entries of the request and the
response. A partition is *idle* if it has nothing new to send. Its request entry is then the same
bytes as before, so a dict look-up inside `map` finds its cached response entry without decoding it.

The session is *implicit*: it belongs to the connection, and the client is unaware of it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from itertools import islice
from operator import attrgetter
from typing import Any, Final

from broker.api.fetching.fetched_partitions import NO_SESSION, FetchedPartition, FetchSession
from broker.api.fetching.wire import TopicKey
lazy from broker.api.fetching.wire import Codec, EncodedTopic
lazy from broker.replication.interfaces import ConsumerVisibleOffsets

PARTITION_CHANGES_MAX: Final = 1_000
"""The most partitions that one request may add, move or remove, because `update` blocks the event
loop. A session with more partitions is built up over several requests.
"""
_get_response_bytes: Final = attrgetter("response_bytes")


class ImplicitSession(FetchSession):
    """The session of a connection whose client does not use fetch sessions.

    It serves one request at a time, all with the same version and isolation level.
    """

    responds_with_idle_partitions = True

    def __init__(self, codec: Codec, committed_only: bool, owner: str) -> None:
        super().__init__(codec.by_topic_id, owner)
        self.codec = codec
        self.committed_only = committed_only
        # Cuts a topic's request bytes into its partition entries, which have a fixed size.
        self._split = re.compile(b".{%d}" % codec.partition_size, re.DOTALL).findall
        # For each topic, its partitions by their encoded entry in the last request.
        self._by_bytes: dict[TopicKey, dict[bytes, FetchedPartition]] = {}
        # The current request, in its order: its topics, the number of partitions of each, and all
        # partitions. A container for each topic would make every wide fetch run the garbage
        # collector.
        self._topics: list[TopicKey] = []
        self._partition_counts: list[int] = []
        self._requested: list[FetchedPartition] = []

    def update(self, topics: list[EncodedTopic]) -> bool:
        """Apply the partitions of a request. Returns False if it has too many changes, or names a
        partition twice.
        """
        self._topics, self._partition_counts, self._requested = [], [], []
        requested, changes_left = self._requested, PARTITION_CHANGES_MAX
        for topic, data in topics:
            if not data:
                continue
            encoded_entries = self._split(data)
            # None marks an entry that is new or has changed. Only those entries are decoded.
            partitions: list[Any] = [*map(self._by_bytes.get(topic, {}).get, encoded_entries)]
            entry_index = 0
            for _ in range(partitions.count(None)):
                if not changes_left:
                    return False
                changes_left -= 1
                entry_index = partitions.index(None, entry_index)
                partitions[entry_index] = self._add_or_update_partition(
                    topic, encoded_entries[entry_index]
                )
            self._topics.append(topic)
            self._partition_counts.append(len(partitions))
            requested += partitions
        distinct = set(requested)
        if len(distinct) < len(self.partitions):
            removed = [
                partition for partition in self.partitions.values() if partition not in distinct
            ]
            for partition in removed[:changes_left]:
                self.forget(partition.key)
        has_duplicates = len(distinct) < len(requested)
        return not has_duplicates and len(distinct) == len(self.partitions)

    def _add_or_update_partition(self, topic: TopicKey, request_bytes: bytes) -> FetchedPartition:
        """Add a partition, or change its position."""
        (position,) = self.codec.positions(request_bytes)
        partition = self.move(topic, position) or self.put(
            FetchedPartition.from_position(topic, position)
        )
        by_bytes = self._by_bytes.setdefault(topic, {})
        by_bytes.pop(partition.request_bytes, None)
        by_bytes[request_bytes] = partition
        partition.request_bytes = request_bytes
        return partition

    def listed(self) -> list[FetchedPartition]:
        return [*self._requested]

    def _changed_in_order(self) -> list[FetchedPartition]:
        return [*filter(self.changed.__contains__, self._requested)]

    def store_idle_offsets(
        self, partition: FetchedPartition, offsets: ConsumerVisibleOffsets
    ) -> None:
        partition.known = offsets
        encode = self.codec.encode_partition
        partition.response_bytes = encode(partition.index, offsets, b"", self.committed_only)

    def response(self, codec: Codec, changed: Mapping[FetchedPartition, bytes]) -> bytes:
        for partition, data in changed.items():
            partition.response_bytes = data
        entries = iter([*map(_get_response_bytes, self._requested)])
        for partition in changed:
            partition.response_bytes = b""
        by_topic = ([*islice(entries, count)] for count in self._partition_counts)
        return codec.encode(NO_SESSION, self._topics, by_topic)

    def maybe_release(self) -> None:
        if not self.waiters:
            self._topics, self._partition_counts, self._requested = [], [], []
        super().maybe_release()

    def _release(self, partition: FetchedPartition) -> None:
        super()._release(partition)
        by_bytes = self._by_bytes[partition.topic]
        del by_bytes[partition.request_bytes]
        if not by_bytes:
            del self._by_bytes[partition.topic]
