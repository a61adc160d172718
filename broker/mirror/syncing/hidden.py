"""Detects whether a mirrored cluster hides topics or groups from the mirror's user.

A listing omits what the user may not describe, and reports no error. The mirror would then be
incomplete without anybody noticing.
"""

from __future__ import annotations

from collections.abc import Sequence

from broker.mirror.differences import Differences, as_notes, exclude_topics_command
from broker.mirror.source import missing_permission_text
from broker.mirror.syncing.source_groups import hidden_groups_notes
from controller.metadata.mirror_state import MirrorLink
from ottla.client.administration.hidden import hides
from ottla.client.configs import ResourceKind
from ottla.client.connections.cluster import Cluster
from ottla.core.configs.topic_configs import DELETION_PROTECTION
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.mirror import OFFSETS, PROBLEM, TOPICS, Difference
from ottla.protocol.extensions.hidden import Listing
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse


def find_topics_and_groups_hidden_at_source(
    cluster: Cluster, link: MirrorLink, topics: Sequence[str]
) -> list[Difference]:
    """Report the topics and groups that the source may hide. `topics` are names of some topics that
    exist at the source.
    """
    differences = Differences(TOPICS)
    has_wildcard = any(not {*pattern}.isdisjoint("*?[") for pattern in link.topics or ["*"])
    if has_wildcard and is_ottla(cluster, topics) and hides(cluster.control(), Listing.TOPICS):
        reason = missing_permission_text("Describe", "some topics")
        if link.excluded_topics or {*link.topics} - {"*"}:
            differences.add(f"Topics that match the patterns may be hidden: {reason}.")
        else:
            remedy = f"or leave them out with {exclude_topics_command(link, ['PATTERN'])}"
            differences.add(f"topics may be missing: {reason}", severity=PROBLEM, remedy=remedy)
    return [
        *differences,
        *as_notes(OFFSETS, hidden_groups_notes(cluster) if link.syncs_groups else ()),
    ]


def is_ottla(cluster: Cluster, topics: Sequence[str]) -> bool:
    """Return whether the source is Ottla, judging by a topic setting that only Ottla has.

    Probing with a request that only Ottla serves would make a Kafka source log an error.
    """
    resources = [
        DescribeConfigsResource(ResourceKind.TOPIC, name, [DELETION_PROTECTION])
        for name in topics[:10]
    ]
    request = DescribeConfigsRequest(resources)
    results = cluster.ask(ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse).results
    return any(config.name == DELETION_PROTECTION for topic in results for config in topic.configs)
