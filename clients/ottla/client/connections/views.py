"""Decides which broker has the newest metadata. A *view* is one broker's Metadata response.

A broker that is cut off from its cluster may keep serving its old metadata, and report itself as
the leader. The client detects such a broker in two ways: other brokers report higher leader epochs
(KIP-320), and they omit the cut-off broker from their lists of brokers.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import Uuid
from ottla.protocol.messages.metadata_response import MetadataResponse

LOWER_EPOCHS_MS: Final = 5_000
"""How long a client rejects lower leader epochs that no other broker confirms."""

_TopicIdPartition = tuple[Uuid, int]
"""A topic's id, which is nil before Kafka 2.8, and a partition's index."""


def brokers_of(view: MetadataResponse) -> dict[int, Address]:
    return {broker.node_id: Address(broker.host, broker.port) for broker in view.brokers}


class LeaderEpochs:
    """The leader epochs that a client has seen in one cluster.

    They are discarded if the cluster id or a topic's id changes.
    """

    def __init__(self) -> None:
        self._cluster_id: str | None = None
        self._topics: dict[str, dict[_TopicIdPartition, int]] = {}
        self._rejected_since_ms: int | None = None

    def is_ahead_of(self, view: MetadataResponse) -> bool:
        """Return whether `view` is outdated: it has a lower epoch than the stored one for some
        partition.
        """
        return any(reported < known for known, reported in self._known_and_reported_epochs(view))

    def is_behind(self, view: MetadataResponse) -> bool:
        """Return whether `view` is newer: it has a higher epoch than the stored one for some
        partition.
        """
        return any(reported > known for known, reported in self._known_and_reported_epochs(view))

    def equals(self, view: MetadataResponse) -> bool:
        """Return whether `view` reports exactly the stored epochs.

        Only partitions with a stored epoch are compared. Returns False if `view` has no such
        partition.
        """
        return {reported == known for known, reported in self._known_and_reported_epochs(view)} == {
            True
        }

    def rejects(self, view: MetadataResponse, now_ms: int, *, is_confirmed: bool) -> bool:
        """Return whether the client should reject `view` because its leader epochs have fallen.

        Lower epochs usually mean outdated metadata. But epochs also fall permanently when an
        operator runs `ottla recover`. The client therefore accepts lower epochs at once if other
        brokers have confirmed them (`is_confirmed`). If only one broker is left, nobody can confirm
        them, so the client also accepts them after LOWER_EPOCHS_MS.
        """
        if is_confirmed:
            self._rejected_since_ms = None
        if is_confirmed or not self.is_ahead_of(view):
            return False
        if self._rejected_since_ms is None:
            self._rejected_since_ms = now_ms
        return now_ms - self._rejected_since_ms < LOWER_EPOCHS_MS

    def adopt(self, view: MetadataResponse) -> None:
        """Store the epochs of `view`, even lower ones."""
        if view.cluster_id != self._cluster_id:
            self._cluster_id, self._topics = view.cluster_id, {}
        for topic in view.topics:
            if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self._topics.pop(topic.name or "", None)
            elif not topic.error_code:
                self._topics[topic.name or ""] = {
                    (topic.topic_id, partition.partition_index): partition.leader_epoch
                    for partition in topic.partitions
                }

    def _known_and_reported_epochs(self, view: MetadataResponse) -> Iterator[tuple[int, int]]:
        """Yield the known and the reported epoch of each partition that has both."""
        for topic in view.topics if view.cluster_id == self._cluster_id else ():
            epochs = self._topics.get(topic.name or "", {})
            for partition in topic.partitions:
                known = epochs.get((topic.topic_id, partition.partition_index), -1)
                if known >= 0 and partition.leader_epoch >= 0:
                    yield known, partition.leader_epoch


def newest(views: Mapping[Address, MetadataResponse]) -> Address:
    """Return the broker with the newest view, or the first of several with equal views.

    A broker that at least half of the views list is preferred, even to a broker with higher epochs.
    After `ottla recover`, a broker that was left out of the recovered cluster can have higher
    epochs than the cluster. The next criteria are fewer outdated leader epochs, and then more views
    that list the broker.
    """
    # The addresses that each view lists, and then the number of views that list each address.
    listed_addresses = {address: {*brokers_of(view).values()} for address, view in views.items()}
    listing_counts = Counter(
        address for addresses in listed_addresses.values() for address in addresses
    )
    highest_epochs: dict[tuple[str | None, _TopicIdPartition], int] = {}
    for view in views.values():
        for key, leader_epoch in _leader_epochs(view):
            highest_epochs[key] = max(leader_epoch, highest_epochs.get(key, 0))

    def rank(address: Address) -> tuple[bool, int, int]:
        # If a view does not list the address at which it was fetched, that address may be an alias
        # of any listed broker, as a bootstrap address can be. Use the lowest count among those
        # brokers.
        possible_addresses = {address} & listed_addresses[address] or listed_addresses[address]
        votes = min((listing_counts[name] for name in possible_addresses), default=0)
        outdated_count = sum(
            leader_epoch < highest_epochs[key]
            for key, leader_epoch in _leader_epochs(views[address])
        )
        return 2 * votes >= len(views), -outdated_count, votes

    return max(views, key=rank)


def _leader_epochs(
    view: MetadataResponse,
) -> Iterator[tuple[tuple[str | None, _TopicIdPartition], int]]:
    """Yield (topic name, partition) and the leader epoch, for each partition that has an epoch."""
    for topic in view.topics:
        for partition in topic.partitions:
            if partition.leader_epoch >= 0:
                yield (
                    (topic.name, (topic.topic_id, partition.partition_index)),
                    partition.leader_epoch,
                )
