"""Requests for checks that must cover every topic: `ottla doctor` and `ottla broker ok-to-stop`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from typing import Final

from ottla.client.admin import Admin
from ottla.client.configs import ResourceKind
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse

MIN_ISR: Final = "min.insync.replicas"
_TOPICS_PER_REQUEST: Final = 1_000


def topic_settings(
    admin: Admin, topics: Sequence[str], names: Sequence[str]
) -> dict[str, dict[str, str]]:
    """Values by topic and name. Leaves out a topic that is refused to this user, or is deleted."""
    resources = [DescribeConfigsResource(ResourceKind.TOPIC, one, [*names]) for one in topics]
    found = {}
    for first in range(0, len(resources), _TOPICS_PER_REQUEST):
        request = DescribeConfigsRequest(resources[first : first + _TOPICS_PER_REQUEST])
        ask = partial(admin.cluster.ask, ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse)
        for result in admin.cluster.retry("describing the settings of topics", ask).results:
            if not result.error_code:
                found[result.resource_name] = {one.name: one.value or "" for one in result.configs}
    return found


def hosts_other_topics(admin: Admin, broker_id: int, known: Collection[str]) -> bool:
    """Metadata silently omits topics that the user may not see. DescribeLogDirs does not."""
    directories = admin.describe_log_directories([broker_id])[broker_id]
    return any(topic not in known for one in directories for topic, _ in one.sizes)
