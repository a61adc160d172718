"""Metrics of this broker's partitions: traffic, ISR, offsets, lag, producers and transactions.

A *family* is one Prometheus metric with all its series. A yielded None lets the event loop do other
work.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterator, Sequence
from operator import attrgetter, itemgetter

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.coordinators.transactions.producer_limit import ProducerStateLimit
from broker.http.metrics.activity import IDLE_RANK, ValueChanges, rank_of
from broker.http.metrics.families import (
    PARTITIONS_MAX,
    TOPICS_MAX,
    Family,
    HighCardinalityFamily,
    OmittedSeriesCounts,
    add_samples,
    label_text,
)
from broker.replication.manager import ReplicaManager
from broker.replication.partition import Partition
from broker.replication.state.partition_machine import Role
from broker.replication.traffic import TopicTraffic
from controller.metadata.state import ClusterState
from ottla.core.clock import Clock
from ottla.core.health.definitions import lagging_replicas
from ottla.core.health.gaps import count_offsets
from ottla.core.health.lag import lag_of
from storage.log.log import Log

_TOPIC_COUNTERS = (
    ("ottla_topic_received_bytes", "bytes_in", "Record batches appended for producers."),
    ("ottla_topic_received_records", "records_in", "Records appended for producers."),
    ("ottla_topic_sent_bytes", "bytes_out", "Record batches sent to consumers."),
    (
        "ottla_topic_sent_records",
        "records_out",
        "Offsets sent to consumers, including those that compaction has emptied.",
    ),
    (
        "ottla_topic_replication_received_bytes",
        "replication_bytes_in",
        "Record batches received from leaders.",
    ),
    (
        "ottla_topic_replication_sent_bytes",
        "replication_bytes_out",
        "Record batches sent to followers.",
    ),
    ("ottla_topic_isr_shrinks", "isr_shrinks", "Times that an ISR led here lost a member."),
    ("ottla_topic_isr_expands", "isr_expands", "Times that an ISR led here gained a member."),
)
"""Each entry is (metric name, attribute of `TopicTraffic`, help text)."""
_BROKER_COUNTERS = (
    ("ottla_broker_received_bytes", "bytes_in", "Record batches appended for producers."),
    ("ottla_broker_received_records", "records_in", "Records appended for producers."),
    ("ottla_broker_sent_bytes", "bytes_out", "Record batches sent to consumers."),
    (
        "ottla_broker_replication_received_bytes",
        "replication_bytes_in",
        "Record batches received from leaders.",
    ),
    (
        "ottla_broker_replication_sent_bytes",
        "replication_bytes_out",
        "Record batches sent to followers.",
    ),
    (
        "ottla_broker_isr_proposed_shrinks",
        "isr_proposed_shrinks",
        "Times that an ISR lost a member because this broker asked for it as the leader.",
    ),
    ("ottla_broker_isr_expands", "isr_expands", "Times that an ISR led here gained a member."),
)
ENTRIES_PER_PAUSE = 200


def topic_families(
    replicas: ReplicaManager,
    state: Callable[[], ClusterState],
    left_out: OmittedSeriesCounts,
    changes: ValueChanges,
    timestamp_ms: int,
) -> Iterator[Family | None]:
    """Yield the traffic metrics, with a series for each topic, up to TOPICS_MAX.

    Topics that were recently written or read come first. The broker-wide counters also include
    deleted topics and topics beyond the cap, so that these counters never decrease.
    """
    topics = state().topics
    replica_counts: Counter[str] = Counter()
    write_ranks: dict[str, int] = {}
    is_capped = len(replicas.traffic) > TOPICS_MAX
    for number, partition in enumerate(replicas.partitions, 1):
        replica_counts[partition.topic] += 1
        if is_capped and (rank := _write_rank(partition, timestamp_ms)) < IDLE_RANK:
            write_ranks[partition.topic] = min(rank, write_ranks.get(partition.topic, rank))
        if number % ENTRIES_PER_PAUSE == 0:
            yield None
    ranked: list[tuple[int, str, TopicTraffic]] = []
    total = TopicTraffic()
    for number, (topic_id, traffic) in enumerate([*replicas.traffic.items()], 1):
        total.add(traffic)
        if (topic := topics.get(topic_id)) is not None:
            rank = write_ranks.get(topic.name, IDLE_RANK)
            if is_capped:
                read_ms = changes.observe(topic_id, traffic.bytes_out, timestamp_ms)
                rank = min(rank, rank_of(read_ms, timestamp_ms))
            ranked.append((rank, topic.name, traffic))
        if number % ENTRIES_PER_PAUSE == 0:
            yield None
    ranked.sort(key=itemgetter(0))
    left_out.note_ranked("topics", ranked, TOPICS_MAX)
    labelled_traffic: list[tuple[str, TopicTraffic]] = []
    labelled_counts: list[tuple[str, int]] = []
    for number, (_, name, traffic) in enumerate(ranked[:TOPICS_MAX], 1):
        label = label_text(("topic", name))
        labelled_traffic.append((label, traffic))
        labelled_counts.append((label, replica_counts[name]))
        if number % ENTRIES_PER_PAUSE == 0:
            yield None
    yield HighCardinalityFamily(
        GaugeMetricFamily("ottla_topic_replicas", "Replicas of a topic on this broker."),
        labelled_counts,
    )
    for name, attribute, help in _TOPIC_COUNTERS:
        read_counter = attrgetter(attribute)
        yield HighCardinalityFamily(
            CounterMetricFamily(name, help),
            ((label, read_counter(traffic)) for label, traffic in labelled_traffic),
        )
    for name, attribute, help in _BROKER_COUNTERS:
        yield CounterMetricFamily(name, help, getattr(total, attribute))


def replica_families(
    replicas: ReplicaManager,
    fenced_ids: Container[int],
    left_out: OmittedSeriesCounts,
    timestamp_ms: int,
) -> Iterator[Family | None]:
    """Yield the broker's totals, and then a series for each partition, up to PARTITIONS_MAX.

    Partitions that were recently written come first.
    """
    partitions: Sequence[Partition] = replicas.partitions
    if len(partitions) > PARTITIONS_MAX:
        ranked: list[tuple[int, Partition]] = []
        for number, partition in enumerate(partitions, 1):
            ranked.append((_write_rank(partition, timestamp_ms), partition))
            if number % ENTRIES_PER_PAUSE == 0:
                yield None
        ranked.sort(key=itemgetter(0))
        left_out.note_ranked("partitions", ranked, PARTITIONS_MAX)
        partitions = [partition for _, partition in ranked]
    roles: list[Role] = []
    under_replicated = below_replication_factor = under_min_isr = 0
    largest_lag_by_follower: dict[int, int] = {}
    labelled: list[tuple[str, Partition, Log]] = []
    largest_lags: list[tuple[str, int]] = []
    for number, partition in enumerate(partitions, 1):
        machine, log = partition.machine, partition.log
        label = ""
        if log is not None and number <= PARTITIONS_MAX:
            label = label_text(("topic", partition.topic), ("partition", str(partition.index)))
            labelled.append((label, partition, log))
        roles.append(machine.role)
        if machine.role is Role.LEADER:
            under_replicated += bool(lagging_replicas(partition))
            below_replication_factor += len(partition.isr) < _replication_factor(partition)
            under_min_isr += not machine.enough_replicas
            largest_lag = 0
            for follower_id, follower in machine.followers.items():
                end_offset = follower.last_known_end_offset
                if log is None or end_offset is None:
                    continue
                lag = lag_of(
                    end_offset, log.log_start_offset, log.log_end_offset, gaps=log.gaps.ranges
                )
                largest_lag = max(largest_lag, lag)
                # A follower that is down, cut off or out of space is not slow. Other metrics report
                # those causes. The connection to a machine without power stays open for long.
                if follower.cannot_append or follower.silent or follower_id in fenced_ids:
                    continue
                # A replica that a reassignment is still copying does not count as lagging.
                if follower_id in partition.adding_replicas and follower_id not in partition.isr:
                    lag = 0
                largest_lag_by_follower[follower_id] = max(
                    largest_lag_by_follower.get(follower_id, 0), lag
                )
            if label:
                largest_lags.append((label, largest_lag))
        if number % ENTRIES_PER_PAUSE == 0:
            yield None
    yield add_samples(
        GaugeMetricFamily(
            "ottla_partitions",
            "Replicas on this broker, by role. An offline replica cannot be served.",
            labels=["role"],
        ),
        [([role.value], roles.count(role)) for role in Role],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_replication_throttled_bytes",
            "Bytes sent (leader) and received (follower) for throttled replicas that are not in "
            "sync.",
            labels=["role"],
        ),
        [
            (["leader"], replicas.service.throttle.bytes_taken),
            (["follower"], replicas.throttle_in.bytes_taken),
        ],
    )
    yield GaugeMetricFamily(
        "ottla_partitions_under_replicated",
        "Partitions led here with a replica out of sync, other than one that a move is adding.",
        under_replicated,
    )
    yield GaugeMetricFamily(
        "ottla_partitions_below_replication_factor",
        "Partitions led here with fewer in-sync replicas than their replication factor.",
        below_replication_factor,
    )
    yield GaugeMetricFamily(
        "ottla_partitions_under_min_isr",
        "Partitions led here that accept no records with acks=all.",
        under_min_isr,
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_follower_lag_max_records",
            "Records that a follower has not yet confirmed, in the partition led here where it "
            "lags most. The copy of a replica that a move is adding does not count. Absent while "
            "the follower is fenced, silent or out of space.",
            labels=["follower"],
        ),
        [([follower], lag) for follower, lag in largest_lag_by_follower.items()],
    )
    yield from _log_families(labelled)
    yield from _isr_families(labelled)
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_replica_lag_records",
            "Records of a partition led here that its slowest follower has not yet confirmed.",
        ),
        largest_lags,
    )


def _log_families(labelled: list[tuple[str, Partition, Log]]) -> Iterator[Family]:
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_log_end_offset", "The offset that the next record gets."
        ),
        ((label, log.log_end_offset) for label, _, log in labelled),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily("ottla_partition_log_start_offset", "The first offset that is kept."),
        ((label, _start_offset(partition, log)) for label, partition, log in labelled),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_high_watermark",
            "All records below this offset are on all in-sync replicas.",
        ),
        ((label, partition.high_watermark) for label, partition, _ in labelled),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_gap_offsets",
            "Offsets in the log that were skipped after a loss. No series if there are none.",
        ),
        (
            (label, count)
            for label, partition, log in labelled
            if log.gaps.ranges and (count := _offsets_in_gaps(partition, log))
        ),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily("ottla_partition_size_bytes", "Size of the log segments."),
        ((label, log.size_bytes) for label, _, log in labelled),
    )


def _isr_families(labelled: list[tuple[str, Partition, Log]]) -> Iterator[Family]:
    led_partitions = [
        (label, partition)
        for label, partition, _ in labelled
        if partition.machine.role is Role.LEADER
    ]
    yield HighCardinalityFamily(
        GaugeMetricFamily("ottla_partition_replicas", "Replicas of a partition led here."),
        ((label, len(partition.machine.replicas)) for label, partition in led_partitions),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_replication_factor",
            "Replicas of a partition led here, other than those that a move is adding.",
        ),
        ((label, _replication_factor(partition)) for label, partition in led_partitions),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_in_sync_replicas", "In-sync replicas of a partition led here."
        ),
        ((label, len(partition.isr)) for label, partition in led_partitions),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_partition_under_replicated",
            "1 if a partition led here has a replica out of sync, other than one that a move is "
            "adding.",
        ),
        ((label, int(bool(lagging_replicas(partition)))) for label, partition in led_partitions),
    )


def _replication_factor(partition: Partition) -> int:
    return len(partition.replicas) - len(partition.adding_replicas)


def _start_offset(partition: Partition, log: Log) -> int:
    """Return the first offset that consumers can read, or the local log's if the replica is
    offline.
    """
    is_offline = partition.machine.role is Role.OFFLINE
    return log.log_start_offset if is_offline else partition.consumer_view.start_offset


def _offsets_in_gaps(partition: Partition, log: Log) -> int:
    offsets = range(_start_offset(partition, log), log.log_end_offset)
    return len(offsets) - count_offsets(offsets.start, offsets.stop, log.gaps.ranges)


def _write_rank(partition: Partition, timestamp_ms: int) -> int:
    """Return the rank of a partition by its last write. A log that never had a record is idle."""
    log = partition.log
    if log is None or log.log_end_offset == 0:
        return IDLE_RANK
    return rank_of(log.segment_list.active.modified_ms, timestamp_ms)


# The state of idempotent producers, and its limit.


def producer_families(limit: ProducerStateLimit) -> Iterator[Family]:
    yield GaugeMetricFamily(
        "ottla_producer_state_entries",
        "Idempotent producers that the broker remembers, once for each replica.",
        limit.entries,
    )
    yield GaugeMetricFamily(
        "ottla_producer_state_max_entries", "The limit of the producer state.", limit.entries_max
    )
    yield CounterMetricFamily(
        "ottla_producer_state_forgotten_entries",
        "Entries of idle producers that were forgotten early because of the limit.",
        limit.forgotten,
    )
    yield CounterMetricFamily(
        "ottla_producer_state_refused_batches",
        "Batches of new producers that were refused because of the limit.",
        limit.refused,
    )


# Transactions that are open in partitions, even if no coordinator knows them.
#
# A transaction *hangs* if it is open in a partition but unknown to its coordinator, which therefore
# never ends it (KIP-664). It still blocks `read_committed` consumers, so the partition's leader
# reports it.


def open_transaction_families(replicas: ReplicaManager, clock: Clock) -> Iterator[Family | None]:
    silent_since_ms: int | None = None
    for number, partition in enumerate(replicas.partitions, 1):
        log = partition.log  # only the source cluster can end a mirrored transaction
        if partition.machine.role is Role.LEADER and log is not None and not log.config.is_mirrored:
            last_write_ms = log.producers.oldest_open_txn_last_write_ms()
            if last_write_ms is not None and (
                silent_since_ms is None or last_write_ms < silent_since_ms
            ):
                silent_since_ms = last_write_ms
        if number % ENTRIES_PER_PAUSE == 0:
            yield None
    silent_ms = 0 if silent_since_ms is None else clock.timestamp_ms() - silent_since_ms
    yield GaugeMetricFamily(
        "ottla_partitions_open_transaction_silent_seconds",
        "Longest time since the producer of an open transaction last wrote to a partition led "
        "here. Only the oldest open transaction of each partition counts. 0 if none is open.",
        max(0, silent_ms) / 1000,
    )
