"""Collects and ranks what `ottla top` shows."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from ottla.client.errors import AuthenticationError, sentence
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from ottla.client.admin import Admin
lazy from ottla.client.consuming.fetcher import ConsumerRecord
lazy from ottla.client.inspection.activity import (
    PartitionActivity,
    TopicActivity,
    describe_activity,
)
lazy from ottla.client.inspection.clients import busiest_clients
lazy from ottla.client.model import IsolationLevel
lazy from ottla.protocol.calls.clients import REPORTED_CLIENTS_MAX, ClientRow
lazy from ottla.tools.search import Shown
lazy from ottla.tools.search.hot_keys import SAMPLE_RECORDS, KeyShare, sample_keys
lazy from ottla.tools.search.topic_log import TopicLog

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from ottla.tools.search.hot_keys import KeySample

_SAMPLE_SECONDS: Final = 10
"""A sample of keys reaches about this far back, so that it matches the brokers' rates."""
_SAMPLE_RECORDS_MIN: Final = 200


class Sort(StrEnum):
    """The choices of --sort."""

    LOOP = "loop"
    IN = "in"
    OUT = "out"
    REQUESTS = "requests"
    ERRORS = "errors"
    THROTTLED = "throttled"
    CONNECTIONS = "connections"
    NEW = "new"
    RECORDS = "records"
    SIZE = "size"


_CLIENT_FIELDS: Final = {
    Sort.LOOP: "loop_share",
    Sort.IN: "bytes_in_per_second",
    Sort.OUT: "bytes_out_per_second",
    Sort.REQUESTS: "requests_per_second",
    Sort.ERRORS: "errors_per_second",
    Sort.THROTTLED: "throttled_ms_per_second",
    Sort.CONNECTIONS: "connections",
    Sort.NEW: "new_connections_per_second",
}
LOG_FIELDS: Final = {
    Sort.IN: "bytes_per_second",
    Sort.RECORDS: "records_per_second",
    Sort.SIZE: "size_bytes",
}
"""The field by which each choice sorts topics and partitions."""


@dataclass(slots=True)
class TopReport:
    """The ranked rows of one refresh. A part is None if it is not wanted, hidden or unknown."""

    clients: Sequence[ClientRow] | None = None
    topics: Sequence[TopicActivity] | None = None
    partitions: Sequence[PartitionActivity] = ()
    sample: KeySample | None = None
    keys: Sequence[tuple[KeyShare, Shown]] = ()
    """The hottest keys of `sample`, each with its decoded form."""
    records_per_second: float = 0.0
    """The rate of the sampled topic. If it is 0, the sample weighs partitions by their size."""
    not_reported: dict[int, str] = field(default_factory=dict)
    """The reason of each broker whose figures are missing, by broker id."""
    warnings: list[str] = field(default_factory=list)


def cluster_report(admin: Admin, sort: Sort | None, count: int) -> TopReport:
    """Return the `count` busiest clients, topics and partitions that the user may see."""
    report = TopReport()
    try:
        busiest = busiest_clients(admin, max(count, REPORTED_CLIENTS_MAX))
    except ProtocolError as error:
        if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
        report.warnings.append(
            "the clients are left out, because you lack the right Describe on the cluster"
        )
    else:
        report.clients = _ranked(busiest.clients, _CLIENT_FIELDS, sort)[:count]
        report.not_reported |= busiest.not_reported
    activity = describe_activity(admin, internal=True)
    report.topics = _ranked(activity.topics, LOG_FIELDS, sort)[:count]
    report.partitions = _ranked(activity.partitions, LOG_FIELDS, sort)[:count]
    report.not_reported |= activity.failures
    _warn_of_unknown_partitions(report, activity.partitions)
    return report


def topic_report(
    admin: Admin,
    topic: str,
    decode_key: Callable[[ConsumerRecord], Shown],
    sort: Sort | None,
    count: int,
) -> TopReport:
    """Return the `count` busiest partitions of a topic, and its keys if the user may read them."""
    activity = describe_activity(admin, topic)
    report = TopReport(
        partitions=_ranked(activity.partitions, LOG_FIELDS, sort)[:count],
        records_per_second=sum(row.records_per_second or 0 for row in activity.partitions),
        not_reported=dict(activity.failures),
    )
    _warn_of_unknown_partitions(report, activity.partitions)
    try:
        report.sample = _sample(admin, topic, activity.partitions, report.records_per_second)
    except AuthenticationError:
        raise
    except OttlaError as error:
        denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        is_denied = isinstance(error, ProtocolError) and error.code is denied
        reason = f"you lack the right Read on topic '{topic}'" if is_denied else sentence(error)
        report.warnings.append(f"the keys are left out, because {reason}")
        return report
    report.keys = [(key, decode_key(key.record)) for key in report.sample.hottest(count)]
    report.warnings += report.sample.problems[:1]
    notes = [f"a key is not decoded: {shown.note}" for _, shown in report.keys if shown.note]
    report.warnings += notes[:1]
    return report


def _sample(
    admin: Admin, topic: str, partitions: Sequence[PartitionActivity], records_per_second: float
) -> KeySample:
    """Sample the keys. A partition weighs by its rate, or by its size if the topic is idle."""
    weights: dict[int, float]
    if records_per_second:
        weights = {row.partition: row.records_per_second or 0 for row in partitions}
        recent_count = math.ceil(records_per_second * _SAMPLE_SECONDS)
        records_max = min(max(recent_count, _SAMPLE_RECORDS_MIN), SAMPLE_RECORDS)
    else:
        weights = {row.partition: row.size_bytes or 0 for row in partitions}
        records_max = SAMPLE_RECORDS
    # The records of open and aborted transactions are traffic too.
    log = TopicLog(admin.cluster, topic, IsolationLevel.READ_UNCOMMITTED)
    return sample_keys(log, weights, admin.cluster.now_ms, records_max)


def _ranked[Row](rows: Sequence[Row], fields: Mapping[Sort, str], sort: Sort | None) -> list[Row]:
    """Sort rows with the largest value first. Without such a field, they keep their order."""
    if sort is None or sort not in fields:
        return [*rows]
    value_of = attrgetter(fields[sort])
    return sorted(rows, key=lambda row: value_of(row) or 0, reverse=True)


def _warn_of_unknown_partitions(report: TopReport, partitions: Sequence[PartitionActivity]) -> None:
    if unknown_count := sum(row.size_bytes is None for row in partitions):
        report.warnings.append(
            f"the figures leave out {unknown_count:,} of {len(partitions):,} partitions, because "
            "no leader reported them"
        )
