"""Lists the deleted topics that can still be undeleted.

Unlike Kafka, Ottla keeps a deleted topic for a while. The list comes from a call.
"""

from __future__ import annotations

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import UnsupportedApiError
from ottla.core.identifiers import uuid_from_text
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.lookups import DeletedTopic
from ottla.protocol.extensions.deleted_topics import UndeletableTopic


def keeps_deleted_topics(cluster: Cluster) -> bool:
    """Return whether the cluster can keep deleted topics. Apache Kafka cannot."""
    return _request_list(cluster) is not None


def _request_list(cluster: Cluster) -> tuple[DeletedTopic, ...] | None:
    """Return the response of the call, or None if the cluster lacks the call."""
    try:
        return cluster.retry(
            "listing deleted topics",
            lambda: send_call(cluster.control(), table.DELETED_LIST, NoArguments()),
        )
    except UnsupportedApiError:
        return None


def list_deleted(cluster: Cluster) -> list[UndeletableTopic]:
    """Return the deleted topics, or an empty list if the cluster lacks the call, as Apache Kafka
    does.
    """
    topics = _request_list(cluster) or ()
    return [
        UndeletableTopic(
            topic.name,
            uuid_from_text(topic.topic_id),
            topic.partition_count,
            topic.deleted_timestamp_ms,
            topic.until_timestamp_ms,
            topic.erased_partition_count,
        )
        for topic in sorted(topics, key=lambda topic: topic.deleted_timestamp_ms)
    ]
