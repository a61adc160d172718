"""Estimates what retention would delete if the cluster's time jumped ahead.

An operator sees the estimate before confirming a jump of the controller's clock.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from dataclasses import dataclass, field

from ottla.client.admin import Admin
from ottla.client.inspection.log_gaps import count_in_ranges
from ottla.client.inspection.survey import hosts_other_topics, topic_settings
from ottla.client.model import OffsetSpec
from ottla.core.configs.config_spec import split_list
from ottla.core.errors import OttlaError


@dataclass(slots=True)
class Expiry:
    """The data that is older than its retention at a given time."""

    records: dict[str, int] = field(default_factory=dict)
    """The number of expired offsets of each topic, the largest first.

    The numbers include gaps and transaction markers, so they can exceed the number of records.
    """
    deleted_topics: list[str] = field(default_factory=list)
    """The deleted topics that could not be undeleted any more at that time."""
    is_complete: bool = True
    """Whether the estimate covers everything.

    It does not if a partition has no leader, a request fails, or the user may not see a topic.
    """


def expiry_at(admin: Admin, timestamp_ms: int) -> Expiry:
    """Estimate what has expired at `timestamp_ms`.

    After an OttlaError, the result is marked as incomplete and nothing is raised. A user who has no
    permission on any topic must still be able to confirm a clock jump.
    """
    expiry = Expiry(is_complete=False)
    with contextlib.suppress(OttlaError):
        topics = admin.list_topics(internal=True)
        names = [topic.name for topic in topics]
        settings = topic_settings(admin, names, ["retention.ms", "cleanup.policy"])
        cutoffs_ms = {
            name: timestamp_ms - int(values["retention.ms"])
            for name, values in settings.items()
            if "delete" in split_list(values["cleanup.policy"])
            and 0 <= int(values["retention.ms"]) < timestamp_ms
        }
        expiring_partitions = [
            (t.name, partition)
            for t in topics
            if t.name in cutoffs_ms
            for partition in t.partitions
        ]
        cutoffs_with_leader_ms = {
            (name, p.index): cutoffs_ms[name]
            for name, p in expiring_partitions
            if p.leader_id is not None
        }
        expiry.records = _count_records_before(admin, cutoffs_with_leader_ms)
        expiry.deleted_topics = [
            topic.name
            for topic in admin.list_deleted_topics()
            if topic.until_timestamp_ms <= timestamp_ms
        ]
        # A broker may also host topics whose settings this user cannot read.
        expiry.is_complete = len(cutoffs_with_leader_ms) == len(expiring_partitions) and not any(
            hosts_other_topics(admin, broker.broker_id, settings)
            for broker in admin.describe_cluster().brokers
        )
    return expiry


def _count_records_before(admin: Admin, cutoffs_ms: dict[tuple[str, int], int]) -> dict[str, int]:
    """Return the number of offsets of each topic that precede their partition's cutoff time."""
    starts = admin.list_offsets(dict.fromkeys(cutoffs_ms, OffsetSpec.EARLIEST))
    ends = admin.list_offsets(dict.fromkeys(cutoffs_ms, OffsetSpec.LATEST))
    expired = {}
    for key, first_retained in admin.list_offsets(cutoffs_ms).items():
        end = ends[key].offset if first_retained.offset is None else first_retained.offset
        expired[key] = range(starts[key].offset or 0, end or 0)
    counts: Counter[str] = Counter()
    for (topic, _), count in count_in_ranges(admin.cluster, expired).items():
        counts[topic] += count
    return {name: count for name, count in counts.most_common() if count > 0}
