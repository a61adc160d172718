"""The arguments and results of the calls that look up hidden resources, the schema registry's
address, the gaps of logs, and deleted topics.

A resource is *hidden* if Kafka's lists omit it because the user's ACLs (*rights*) do not allow
describing it.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class HiddenQuestion:
    """Asks whether the user's rights hide a part of a list. The result is true if they do."""

    listing: str = ""
    """The list to check, as a `Listing` of `ottla.protocol.extensions.hidden`."""
    subject: str = ""
    """The group id or the producer id whose list is checked. It is empty for the list of topics."""


@dataclass(frozen=True, slots=True)
class RegistryOffer:
    """Where a broker serves its schema registry."""

    urls: tuple[str, ...] = ()
    """The registry's URLs, with the preferred URL first."""
    needs_login: bool = False


@dataclass(frozen=True, slots=True)
class GapQuestion:
    """Asks a broker for the gaps (`ottla.core.health.gaps`) in its logs of these topics."""

    topics: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PartitionGaps:
    """The gaps of one log, ascending. The end offsets are exclusive."""

    topic: str
    partition: int
    start_offsets: tuple[int, ...]
    end_offsets: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class DeletedTopic:
    """The fields of `UndeletableTopic`, with the topic id as text."""

    name: str
    topic_id: str
    partition_count: int
    deleted_timestamp_ms: int
    until_timestamp_ms: int
    erased_partition_count: int = 0
