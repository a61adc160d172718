"""A fast codec for the usual Fetch, versions 9 to 18, without an object for each partition.

    request                                       response
    replica id (up to 14)                         throttle time · error · session id
    wait · min · max bytes · isolation            topics: name or id · partitions:
    session id · session epoch                      index · error · high watermark
    topics: name or id · partitions:                last stable offset · log start offset
      index · leader epoch · offset                 no aborted transactions
      no last epoch (from 12) · log start · bytes   no preferred replica (from 11) · records
    forgotten topics · rack (from 11)

Without tagged fields, all partitions of a request have the same size. They can therefore be sliced
and compared as bytes. A request with any other layout is decoded by the *generated codec*, the
general message classes in `ottla.protocol.messages`. network/direct_fetch.py uses this module.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache, lru_cache
from struct import Struct
from typing import Any, Final, NamedTuple, TypeAlias

from broker.api.kafka_fields import (
    CLASSIC_ENCODING,
    FAST_DECODE_ERRORS,
    FLEXIBLE_ENCODING,
    TEXT_BYTES_MAX,
    Bytes,
    read_topic_id,
)
from ottla.core.identifiers import Uuid
lazy from broker.replication.interfaces import ConsumerVisibleOffsets

VERSIONS: Final = range(9, 19)
FETCH_FROM_FOLLOWER_VERSION: Final = 11
"""The first version with racks and preferred read replicas (KIP-392)."""
PARTITIONS_MAX: Final = 20_000
"""The most partitions of a request, in any number of topics. An empty topic counts as one.

The direct path cannot pause, so this bounds how long a request blocks the event loop.
"""
_FLEXIBLE_VERSION: Final = 12
_TOPIC_ID_VERSION: Final = 13
_NO_REPLICA_ID_VERSION: Final = 15
_TRAILER_BYTES_MAX: Final = 4_096
"""The most bytes that the forgotten topics and the rack may have together."""
REQUEST_BYTES_MAX: Final = PARTITIONS_MAX * (TEXT_BYTES_MAX + 64)
"""Fits `PARTITIONS_MAX` topics with the longest names, and one partition each."""

_REQUEST_LIMITS_STRUCT: Final = Struct(">iiib")
_PARTITION_INDEX_STRUCT: Final = Struct(">i")
_CLASSIC_PARTITION_STRUCT: Final = Struct(">iiq8xi")
_FLEXIBLE_PARTITION_STRUCT: Final = Struct(">iiq12xix")
_ANY_BYTES_PATTERN: Final = re.compile(rb".*", re.DOTALL)
_FLEXIBLE_PARTITIONS_PATTERN: Final = re.compile(rb"(?:.{16}\xff{4}.{12}\0)*\0", re.DOTALL)
"""Matches partitions whose last fetched epoch is -1, if neither they nor their topic have tagged
fields.
"""
_FLEXIBLE_INDEXES_PATTERN: Final = re.compile(rb".*\0", re.DOTALL)
_RESPONSE_START_STRUCT: Final = Struct(">6xi")
_OFFSETS: Final = Struct(">i2xqqq")
_NO_PREFERRED_REPLICA_BYTES: Final = b"\xff" * 4

TopicKey: TypeAlias = str | Uuid
"""The topic's name in Fetch 0 to 12, and its id in later versions."""
PartitionKey: TypeAlias = tuple[TopicKey, int]
EncodedTopic: TypeAlias = tuple[TopicKey, bytes]
"""A topic with the bytes of its partitions. A request may name a topic several times."""
PartitionFetchPosition: TypeAlias = tuple[int, int, int, int]
"""A partition's index, current leader epoch, fetch offset and maximum of bytes."""


class Options(NamedTuple):
    """The options that a consumer repeats in each request.

    Decoding is cached, so equal bytes usually return the same object.
    """

    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    isolation_level: int
    rack_id: str
    forgotten: tuple[PartitionKey, ...]


Request: TypeAlias = tuple[Options, int, int, list[EncodedTopic]]
"""The options, the session id, the session epoch and the topics."""


class Codec:
    """Decodes the requests and encodes the responses of one version of Fetch."""

    def __init__(self, version: int) -> None:
        is_flexible = version >= _FLEXIBLE_VERSION
        self.by_topic_id = version >= _TOPIC_ID_VERSION
        self._has_rack = version >= FETCH_FROM_FOLLOWER_VERSION
        self._fields = fields = FLEXIBLE_ENCODING if is_flexible else CLASSIC_ENCODING
        self._read_topic: Callable[[Bytes, int], tuple[TopicKey, int]] = (
            read_topic_id if self.by_topic_id else fields.read_text
        )
        self._encode_topic: Callable[[Any], bytes] = bytes if self.by_topic_id else fields.text
        replica_id = "" if version >= _NO_REPLICA_ID_VERSION else "4x"
        # The fields before the topics: replica id, limits as raw bytes, session id and epoch.
        self._start = Struct(f">{replica_id}{_REQUEST_LIMITS_STRUCT.size}sii")
        partition = _FLEXIBLE_PARTITION_STRUCT if is_flexible else _CLASSIC_PARTITION_STRUCT
        self.partition_size = partition.size
        self.positions: Callable[[bytes], Iterator[PartitionFetchPosition]] = partition.iter_unpack
        """Decodes the bytes of an `EncodedTopic`."""
        self._partitions = _FLEXIBLE_PARTITIONS_PATTERN if is_flexible else _ANY_BYTES_PATTERN
        self._indexes = _FLEXIBLE_INDEXES_PATTERN if is_flexible else _ANY_BYTES_PATTERN
        self._options = lru_cache(maxsize=64)(self._decode_options)
        null = b"\0" if is_flexible else b"\xff" * 4
        no_replica = _NO_PREFERRED_REPLICA_BYTES if self._has_rack else b""
        self._before_records = {False: null + no_replica, True: fields.count(0) + no_replica}
        """The list of aborted transactions is empty for `read_committed`, and otherwise null."""

    def decode(self, body: bytes) -> Request | None:
        """Decode a request. Returns None if it is too wide, has another layout or is malformed."""
        try:
            limits, session_id, session_epoch = self._start.unpack_from(body)
            at = self._start.size
            topics, at = self._decode_topics(body, at, self.partition_size, self._partitions)
            return self._options(limits, body[at:]), session_id, session_epoch, topics
        except FAST_DECODE_ERRORS:
            return None

    def _decode_topics(
        self, body: bytes, at: int, size: int, expected_layout: re.Pattern[bytes]
    ) -> tuple[list[EncodedTopic], int]:
        """Decode an array of topics whose partitions have `size` bytes each.

        Returns the topics and the position after the array.
        """
        topics: list[EncodedTopic] = []
        partitions_left = PARTITIONS_MAX
        topic_count, at = self._fields.read_count(body, at)
        for _ in range(topic_count):
            topic, at = self._read_topic(body, at)
            count, start = self._fields.read_count(body, at)
            topics.append((topic, body[start : start + count * size]))
            at = start + count * size + len(self._fields.no_tags)
            partitions_left -= count or 1
            if partitions_left < 0 or not expected_layout.fullmatch(body, start, at):
                raise ValueError("too many partitions, or a field that consumers do not send")
        return topics, at

    def _decode_options(self, limits: bytes, trailer: bytes) -> Options:
        """Decode the options from the bytes before the session id (`limits`) and after the topics
        (`trailer`).
        """
        if len(trailer) > _TRAILER_BYTES_MAX:
            raise ValueError("too many forgotten partitions")
        topics, at = self._decode_topics(trailer, 0, _PARTITION_INDEX_STRUCT.size, self._indexes)
        rack_id, at = self._fields.read_text(trailer, at) if self._has_rack else ("", at)
        if at > len(trailer) or trailer[at:] != self._fields.no_tags:
            raise ValueError("tagged fields, or another length")
        forgotten = [
            (key, index)
            for key, data in topics
            for (index,) in _PARTITION_INDEX_STRUCT.iter_unpack(data)
        ]
        max_wait_ms, min_bytes, max_bytes, isolation_level = _REQUEST_LIMITS_STRUCT.unpack(limits)
        return Options(max_wait_ms, min_bytes, max_bytes, isolation_level, rack_id, (*forgotten,))

    def encode_partition(
        self, index: int, offsets: ConsumerVisibleOffsets, records: bytes, committed_only: bool
    ) -> bytes:
        """Return the response entry of one partition that has no error."""
        start = _OFFSETS.pack(index, *offsets) + self._before_records[committed_only]
        return b"".join((start, self._fields.count(len(records)), records, self._fields.no_tags))

    def encode(
        self, session_id: int, topics: Collection[TopicKey], entries: Iterable[Sequence[bytes]]
    ) -> bytes:
        """Return a response with these topics. `entries` has the encoded partitions of each."""
        count, no_tags = self._fields.count, self._fields.no_tags
        parts = [_RESPONSE_START_STRUCT.pack(session_id), count(len(topics))]
        for topic, partitions in zip(topics, entries, strict=True):
            parts += (self._encode_topic(topic), count(len(partitions)), *partitions, no_tags)
        return b"".join((*parts, no_tags))


codec_for_version: Final = cache(Codec)
"""Returns the codec for a version in `VERSIONS`."""
