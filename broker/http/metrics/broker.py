"""Collects all Prometheus metrics of a broker, by calling the collectors in this folder.

A *family* is one metric with all its series. A yielded None lets the event loop do other work.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.api.network.listener import Server
from broker.coordinators.groups.lag_cache import LagCache
from broker.coordinators.groups.log_reports import read_log
from broker.http.metrics.activity import IDLE_RANK, ScrapeHistory, rank_of
from broker.http.metrics.archive import archive_families
from broker.http.metrics.confirmation import confirmation_families
from broker.http.metrics.coordinators import (
    group_families,
    runtime_families,
    transaction_families,
)
from broker.http.metrics.damage import damage_families
from broker.http.metrics.families import Family, OmittedSeriesCounts
from broker.http.metrics.mirror import mirror_families
from broker.http.metrics.network import audit_families, network_families, telemetry_families
from broker.http.metrics.replicas import (
    open_transaction_families,
    producer_families,
    replica_families,
    topic_families,
)
from broker.http.metrics.shares import dead_letter_families, delivery_families, share_lag_families
from broker.http.metrics.storage import storage_families
from broker.server.broker import Broker
from broker.shares.lag import share_positions
from ottla.core.clock import Clock, cluster_clock_of
from storage.manager.manager import LogManager
from storage.work_counts import WorkCounts


def broker_families(
    broker: Broker,
    logs: LogManager,
    server: Server,
    compaction: WorkCounts,
    clock: Clock,
    history: ScrapeHistory,
) -> Iterator[Family | None]:
    left_out, changes, timestamp_ms = OmittedSeriesCounts(), history.changes, clock.timestamp_ms()
    changes.begin_scrape()
    metadata = broker.services.metadata
    yield GaugeMetricFamily(
        "ottla_broker_unfenced",
        "1 while the broker is registered and not fenced.",
        int(broker.client.unfenced.is_set()),
    )
    yield GaugeMetricFamily(
        "ottla_metadata_applied_offset",
        "Offset up to which this broker has applied the metadata log.",
        metadata.offset,
    )
    yield from confirmation_families(broker.confirmation)
    cluster_clock = cluster_clock_of(clock)
    yield GaugeMetricFamily(
        "ottla_clock_offset_seconds",
        "How far the machine's clock is ahead of the cluster's time. Negative: behind.",
        0 if cluster_clock is None else cluster_clock.offset_ms() / 1000,
    )
    yield from network_families(server, broker.quotas)
    yield from audit_families(broker.audit_queues)
    yield from topic_families(
        broker.replicas, lambda: metadata.state, left_out, changes, timestamp_ms
    )
    fenced_ids = {known.broker_id for known in metadata.state.brokers.values() if known.fenced}
    yield from replica_families(broker.replicas, fenced_ids, left_out, timestamp_ms)
    yield from storage_families(logs, compaction)
    yield GaugeMetricFamily(
        "ottla_compaction_waiting_partitions",
        "Led partitions that keep expired tombstones or markers for another replica.",
        sum(
            bool(partition.compaction.followers_blocking_removal())
            for partition in broker.replicas.partitions
        ),
    )
    yield CounterMetricFamily(
        "ottla_compaction_outdated_replicas",
        "Replicas that were copied anew because they missed a tombstone or marker.",
        broker.replicas.compaction.recopied_log_count,
    )
    if broker.services.scrubber is not None:
        yield from damage_families(broker.services.scrubber, broker.repair)
    if broker.archive is not None:
        yield from archive_families(broker.archive)
    mirror = broker.mirror.service
    yield from mirror_families(mirror.monitor.latest.values() if mirror else ())
    share_runtime, share_leader = broker.share_coordinator.runtime, broker.shares.opened
    yield from runtime_families([broker.groups.runtime, broker.transactions.runtime, share_runtime])
    yield from delivery_families(share_leader.partitions if share_leader else None, left_out)
    yield from dead_letter_families(broker.dead_letters)
    # The share lags must be collected before `group_families`. Both look up offsets of partitions
    # on other brokers in a cache, and `group_families` ends by requesting the offsets that were
    # missing.
    yield from share_lag_families(
        share_positions(share_runtime.machines(), broker.groups.runtime.machines(), metadata.state),
        partial(read_log, broker.replicas, broker.remote_ends),
        left_out,
        fetching_group_ids=share_leader.partitions.by_group if share_leader else (),
        changes=changes,
        timestamp_ms=timestamp_ms,
    )
    history.lag_cache = history.lag_cache or LagCache()
    yield from group_families(
        broker.groups,
        broker.replicas,
        broker.remote_ends,
        left_out,
        clock,
        history.lag_cache,
    )
    yield from transaction_families(broker.transactions, clock)
    yield from open_transaction_families(broker.replicas, clock)
    if broker.services.producer_limit is not None:
        yield from producer_families(broker.services.producer_limit)
    if broker.telemetry is not None:
        yield from telemetry_families(broker.telemetry, clock)
        omitted_ms = changes.observe("clients", broker.telemetry.series.left_out, timestamp_ms)
        if rank_of(omitted_ms, timestamp_ms) < IDLE_RANK:
            left_out.active_kinds.add("clients")
    history.on_scrape_finished(left_out.active_kinds)
    yield from left_out.families()
