"""Asks the leaders of partitions for the gaps of their logs (`ottla.core.health.gaps`)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from functools import partial

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.gaps import GAP_OFFSETS_MIN, Gaps, count_offsets
from ottla.protocol.calls import table
from ottla.protocol.calls.lookups import GapQuestion

_UNKNOWN_CALL_ERRORS = (ErrorCode.INVALID_REQUEST, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""The errors of a broker that takes the call for a change of its settings."""


def gaps_of(
    cluster: Cluster, end_offsets: Mapping[TopicPartition, int]
) -> dict[TopicPartition, Gaps]:
    """Return the gaps of each log, given its end offset.

    A log that is too short for a gap costs no request. A broker of Kafka or of an earlier release
    reports no gaps. Raises OttlaError if a leader does not respond after the usual retries.
    """
    gaps: dict[TopicPartition, Gaps] = dict.fromkeys(end_offsets, ())
    pending = {key for key, end_offset in end_offsets.items() if end_offset > GAP_OFFSETS_MIN}
    if pending:
        cluster.retry("looking up the gaps of logs", partial(_ask_leaders, cluster, pending, gaps))
    return gaps


def count_in_ranges(
    cluster: Cluster, ranges: Mapping[TopicPartition, range]
) -> dict[TopicPartition, int]:
    """Return the length of each range of offsets, without the gaps of its log."""
    gaps = gaps_of(cluster, {key: offsets.stop for key, offsets in ranges.items()})
    return {
        key: count_offsets(offsets.start, offsets.stop, gaps[key])
        for key, offsets in ranges.items()
    }


def _ask_leaders(
    cluster: Cluster, pending: set[TopicPartition], gaps: dict[TopicPartition, Gaps]
) -> None:
    """Add the gaps of the `pending` partitions to `gaps`, and remove them from `pending`."""
    cluster.refresh({topic for topic, _ in pending})
    by_leader: dict[int, set[TopicPartition]] = defaultdict(set)
    for key in pending:
        if (partition := cluster.leader(*key)) is not None and partition.leader_id is not None:
            by_leader[partition.leader_id].add(key)
    for leader_id, keys in by_leader.items():
        question = GapQuestion(tuple(sorted({topic for topic, _ in keys})))
        try:
            reports = send_call(cluster.connection(leader_id), table.LOGS_GAPS, question)
        except UnsupportedApiError:
            reports = ()
        except ProtocolError as error:
            if error.code not in _UNKNOWN_CALL_ERRORS:
                raise
            reports = ()
        for report in reports:
            if (key := (report.topic, report.partition)) in keys:
                gaps[key] = tuple(map(range, report.start_offsets, report.end_offsets))
        pending -= keys
