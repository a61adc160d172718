"""Reads and writes the subscriptions and assignments of classic consumers.

Members that are not consumers may send any bytes, which the coordinator does not parse. Consumers
use this format:

    version int16 | ConsumerProtocolSubscription or ConsumerProtocolAssignment

Newer versions only append fields. A newer version is therefore read as the newest known one
(KIP-429).
"""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from typing import Final

from ottla.core.errors import DecodeError
from ottla.protocol.messages import consumer_protocol_assignment
from ottla.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from ottla.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription

_VERSION_STRUCT: Final = Struct(">h")
CONSUMER_PROTOCOL_TYPE: Final = "consumer"
"""The protocol type of groups whose members are consumers."""


def read_subscription(metadata: bytes) -> ConsumerProtocolSubscription | None:
    """Return the subscription of a member with the protocol type ``consumer``.

    Returns None if it cannot be read.
    """
    version = _readable_version(metadata, ConsumerProtocolSubscription.MAX_VERSION)
    if version is None:
        return None
    try:
        return ConsumerProtocolSubscription.decode(metadata, version, 2)
    except DecodeError:
        return None


def subscribed_topics(metadata: bytes) -> frozenset[str] | None:
    """Return the topics of a subscription, or None if it cannot be read."""
    subscription = read_subscription(metadata)
    return None if subscription is None else frozenset(subscription.topics)


def decode_assignment(assignment: bytes) -> ConsumerProtocolAssignment | None:
    """Return the assignment of a consumer, or None if it cannot be read."""
    version = _readable_version(assignment, ConsumerProtocolAssignment.MAX_VERSION)
    if version is None:
        return None
    try:
        return ConsumerProtocolAssignment.decode(assignment, version, 2)
    except DecodeError:
        return None


def assigned_partitions(assignment: bytes) -> list[tuple[str, int]]:
    """Return (topic, partition) for each assigned partition, or nothing if it cannot be read."""
    decoded = decode_assignment(assignment)
    if decoded is None:
        return []
    return [(t.topic, index) for t in decoded.assigned_partitions for index in t.partitions]


def encode_assignment(topics: Iterable[tuple[str, list[int]]], metadata: bytes) -> bytes:
    """Encode an assignment for the member with `metadata`, in the version that this member uses."""
    version = _readable_version(metadata, ConsumerProtocolAssignment.MAX_VERSION) or 0
    parts = [consumer_protocol_assignment.TopicPartition(*topic) for topic in topics]
    return _VERSION_STRUCT.pack(version) + ConsumerProtocolAssignment(parts).encode(version)


def _readable_version(data: bytes, newest: int) -> int | None:
    if len(data) < _VERSION_STRUCT.size:
        return None
    version: int = _VERSION_STRUCT.unpack_from(data)[0]
    return None if version < 0 else min(version, newest)
