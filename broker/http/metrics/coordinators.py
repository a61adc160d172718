"""Prometheus metrics of the consumer groups and transactions that this broker coordinates.

They also cover how coordinators load their state from the internal topics. A *family* is one metric
with all its series. A yielded None lets the event loop do other work.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial
from typing import Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from broker.coordinators.groups.all_kinds import all_kinds
from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.coordinators.groups.lag_age import ArrivalSource
from broker.coordinators.groups.lag_cache import LagCache, LagPass
from broker.coordinators.groups.log_reports import local_age_ms, read_log
from broker.coordinators.groups.positions import group_topics
from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.coordinators.transactions.states import TransactionState
from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator
from broker.http.metrics.families import (
    GROUP_PARTITIONS_MAX,
    GROUP_TOPICS_MAX,
    Family,
    HighCardinalityFamily,
    OmittedSeriesCounts,
    add_duration_histograms,
    add_samples,
    label_text,
)
from broker.replication.manager import ReplicaManager
from broker.replication.remote_ends import RemoteOffsetCache
from ottla.core.clock import Clock

ENTRIES_PER_PAUSE = 100
LAG_WITHOUT_COMMIT = -1
"""The lag that kafka_exporter reports for a partition without a committed offset."""
REBALANCE_CAUSES = (
    "member_joined",
    "member_rejoined",
    "member_replaced",
    "member_left",
    "member_expired",
    "protocol_changed",
)


def runtime_families(runtimes: list[CoordinatorRuntime[Any]]) -> Iterator[Family]:
    yield add_samples(
        GaugeMetricFamily(
            "ottla_coordinator_partitions",
            "Partitions of coordinators led here. A coordinator that loads does not respond yet.",
            labels=["topic", "state"],
        ),
        [
            ([runtime.topic, state], count)
            for runtime in runtimes
            for state, count in _partition_counts_by_state(runtime)
        ],
    )
    yield add_duration_histograms(
        HistogramMetricFamily(
            "ottla_coordinator_load_duration_seconds",
            "How long the state of a partition took to load, with all waits.",
            labels=["topic"],
        ),
        [([runtime.topic], runtime.loads) for runtime in runtimes],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_coordinator_loaded_records",
            "Records that were read to load states.",
            labels=["topic"],
        ),
        [([runtime.topic], runtime.loaded_records) for runtime in runtimes],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_coordinator_load_failures",
            "Loads that failed and are retried.",
            labels=["topic"],
        ),
        [([runtime.topic], runtime.load_failures) for runtime in runtimes],
    )


def group_families(
    groups: GroupCoordinator,
    replicas: ReplicaManager,
    remote: RemoteOffsetCache,
    left_out: OmittedSeriesCounts,
    clock: Clock,
    lag_cache: LagCache,
) -> Iterator[Family | None]:
    group_counts: Counter[tuple[str, str]] = Counter()
    member_count = offset_count = 0
    for machine in groups.runtime.machines():
        for number, group in enumerate([*machine.groups.values()], 1):
            group_counts[group.kind, group.state.value] += 1
            member_count += len(group.members)
            if number % ENTRIES_PER_PAUSE == 0:
                yield None
        offset_count += machine.offsets.count
    kinds_and_states = [(kind.name, state) for kind in all_kinds() for state in kind.states]
    yield add_samples(
        GaugeMetricFamily(
            "ottla_groups",
            "Groups coordinated here, by type and state.",
            labels=["type", "state"],
        ),
        [(key, group_counts[key]) for key in kinds_and_states],
    )
    yield GaugeMetricFamily(
        "ottla_group_members", "Members of the groups coordinated here.", member_count
    )
    yield GaugeMetricFamily(
        "ottla_group_offsets", "Committed offsets of the groups coordinated here.", offset_count
    )
    counts = groups.runtime.counts
    yield add_samples(
        CounterMetricFamily(
            "ottla_group_rebalances", "Rebalances of classic groups, by cause.", labels=["cause"]
        ),
        [([cause], counts["rebalances", cause]) for cause in REBALANCE_CAUSES],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_group_offset_commits", "Requests that committed offsets.", labels=["kind"]
        ),
        [([kind], counts["offset_commits", kind]) for kind in ("plain", "transactional")],
    )
    yield from _lag_families(groups, replicas, remote, left_out, clock, lag_cache)


def _lag_families(
    groups: GroupCoordinator,
    replicas: ReplicaManager,
    remote: RemoteOffsetCache,
    left_out: OmittedSeriesCounts,
    clock: Clock,
    lag_cache: LagCache,
) -> Iterator[Family | None]:
    """Yield the lag metrics, with a series for each group and topic, up to GROUP_TOPICS_MAX.

    Active groups come first, in the order of `group_topics`.

    The metrics whose names end in `_offsets` compute the lag as kafka_exporter does, but without
    gaps. If the partitions of a (group, topic) pair would exceed GROUP_PARTITIONS_MAX, the pair
    gets no per-partition series at all. With only some of its partitions, a dashboard's sum would
    be too low.

    `remote` caches the offsets of partitions that other brokers lead. `left_out` counts the series
    that the caps omit.
    """
    lags: list[tuple[str, int, int]] = []
    offset_lags: list[tuple[str, int]] = []
    partition_lags: list[tuple[str, int]] = []
    partitions_left_out = 0
    ages: list[tuple[str, float]] = []
    arrivals = ArrivalSource(clock.now_ms, partial(local_age_ms, replicas))
    lag_pass = LagPass(lag_cache, partial(read_log, replicas, remote), arrivals)
    # The idle pairs beyond the cap are not visited, so their number comes from the stores.
    unvisited_pair_count = sum(machine.offsets.pair_count for machine in groups.runtime.machines())
    active_pairs_left_out = idle_pairs_left_out = 0
    lacks_active_partitions = False
    for pair in group_topics(groups, clock.timestamp_ms()):
        if pair is None:
            yield None
            continue
        if len(lags) >= GROUP_TOPICS_MAX and not pair.is_active:
            idle_pairs_left_out = max(unvisited_pair_count, 1)
            break
        unvisited_pair_count -= bool(pair.committed)
        if len(lags) >= GROUP_TOPICS_MAX:
            active_pairs_left_out += 1
            if active_pairs_left_out % ENTRIES_PER_PAUSE == 0:
                yield None
            continue
        group_id, topic, metadata = pair.group_id, pair.topic.name, pair.topic
        found = yield from lag_pass.lag(pair)
        yield None
        if not found.indexes:
            continue
        pair_labels = ("group", group_id), ("topic", topic)
        labels = label_text(*pair_labels)
        lags.append((labels, found.lag, found.unknown_count))
        if found.wait is not None and (age_ms := found.wait.age_ms(clock.now_ms())) is not None:
            ages.append((labels, age_ms / 1000))
        if found.offset_lag is None:
            continue
        offset_lags.append((labels, found.offset_lag))
        if len(partition_lags) + len(metadata.partitions) > GROUP_PARTITIONS_MAX:
            partitions_left_out += len(metadata.partitions)
            lacks_active_partitions |= pair.is_active
            continue
        offsets = dict(pair.offsets())
        for index in range(len(metadata.partitions)):
            offset = offsets.get(index)
            offset_lag = (
                LAG_WITHOUT_COMMIT if offset is None else lag_pass.offset_lag(pair, index, offset)
            )
            if offset_lag is None:
                continue
            partition_lags.append((label_text(*pair_labels, ("partition", str(index))), offset_lag))
            if len(partition_lags) % ENTRIES_PER_PAUSE == 0:
                yield None
    lag_pass.finish()
    # Request the offsets that were missing from the cache, for the next scrape.
    remote.on_scrape_finished()
    left_out.note("group_partitions", partitions_left_out, has_active=lacks_active_partitions)
    left_out.note(
        "group_topics",
        active_pairs_left_out + idle_pairs_left_out,
        has_active=active_pairs_left_out > 0,
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_group_lag_records",
            "How many offsets a group is behind in a topic. Deleted offsets and the gap after a "
            "loss do not count. A partition without a commit counts from the start of its log.",
        ),
        [(label, lag) for label, lag, _ in lags],
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_group_oldest_unread_seconds",
            "How long ago the oldest unread record of a group in a topic has arrived, at least. 0 "
            "if no record waits. No series if it is unknown.",
        ),
        ages,
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_group_lag_unknown_partitions",
            "Partitions that the lag leaves out because their leaders have not reported their ends "
            "yet.",
        ),
        [(label, unknown_count) for label, _, unknown_count in lags],
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_group_lag_offsets",
            "High watermark minus committed offset, without the gap after a loss, summed over the "
            "partitions that have a commit.",
        ),
        offset_lags,
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_group_partition_lag_offsets",
            "High watermark minus committed offset, without the gap after a loss. -1 if only other "
            "partitions of the topic have a commit.",
        ),
        partition_lags,
    )


def transaction_families(
    transactions: TransactionCoordinator, clock: Clock
) -> Iterator[Family | None]:
    states = dict.fromkeys(TransactionState, 0)
    oldest_start_ms: int | None = None
    for machine in transactions.runtime.machines():
        for number, transaction in enumerate([*machine.transactions.values()], 1):
            states[transaction.state] += 1
            if transaction.state is TransactionState.ONGOING:
                began_ms = transaction.start_timestamp_ms
                oldest_start_ms = (
                    began_ms if oldest_start_ms is None else min(oldest_start_ms, began_ms)
                )
            if number % ENTRIES_PER_PAUSE == 0:
                yield None
    del states[TransactionState.DEAD]
    yield add_samples(
        GaugeMetricFamily(
            "ottla_transactions",
            "Transactional ids coordinated here, by state.",
            labels=["state"],
        ),
        [([state.shown], count) for state, count in states.items()],
    )
    age_ms = 0 if oldest_start_ms is None else max(0, clock.timestamp_ms() - oldest_start_ms)
    yield GaugeMetricFamily(
        "ottla_transactions_oldest_open_seconds",
        "Age of the oldest open transaction. 0 if none is open.",
        age_ms / 1000,
    )
    yield GaugeMetricFamily(
        "ottla_transactions_marker_backlog",
        "Decided transactions whose markers are not yet written everywhere.",
        states[TransactionState.PREPARE_COMMIT] + states[TransactionState.PREPARE_ABORT],
    )
    yield CounterMetricFamily(
        "ottla_transactions_timed_out",
        "Transactions that were aborted because they timed out.",
        transactions.runtime.counts["timed_out", ""],
    )


def _partition_counts_by_state(runtime: CoordinatorRuntime[Any]) -> Iterator[tuple[str, int]]:
    active = len(runtime.machines())
    yield "active", active
    yield "loading", len(runtime.indexes) - active
