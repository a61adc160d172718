"""Metrics of share groups: their deliveries, their lag and their dead letters.

A partition's leader counts deliveries. The coordinators report the lag (shares/lag.py), because
they always have the group's state. The leader loads that state only while members fetch from the
partition. For both kinds of metric, the partitions of one topic are spread over brokers, and the
series of all brokers have to be summed.

A *dead letter* is a copy, in another topic, of a record that a group has given up on. A yielded
None lets the event loop do other work.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator
from itertools import islice
from operator import itemgetter
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.http.metrics.activity import IDLE_RANK, ValueChanges, rank_of
from broker.http.metrics.families import (
    GROUP_TOPICS_MAX,
    Family,
    HighCardinalityFamily,
    OmittedSeriesCounts,
    label_text,
)
lazy from broker.replication.remote_ends import OffsetReport
lazy from broker.shares.delivery.dead_letters.writer import DeadLetterWriter
lazy from broker.shares.delivery.loaded import LoadedSharePartitions
lazy from broker.shares.lag import SharePosition

_COUNTERS: Final = (
    ("acquired", "ottla_share_acquired_records", "Deliveries of records, repeated ones included."),
    ("accepted", "ottla_share_acknowledged_records", "Records that members accepted."),
    (
        "released",
        "ottla_share_released_records",
        "Records that members released, or still held when their session ended.",
    ),
    ("rejected", "ottla_share_rejected_records", "Records that members rejected."),
    ("lock_timeouts", "ottla_share_lock_timeout_records", "Records whose lock expired."),
    (
        "past_limit",
        "ottla_share_delivery_limit_records",
        "Records that were given up because their last permitted delivery failed.",
    ),
)
"""The delivery counters, each as (field of `RecordCounts`, metric name, help text)."""


def delivery_families(
    loaded: LoadedSharePartitions | None, left_out: OmittedSeriesCounts
) -> Iterator[Family | None]:
    """Yield the delivery metrics of share groups. If there are more than GROUP_TOPICS_MAX (group,
    topic) pairs, the pairs that are being fetched get series first.

    `loaded` is None until the first ShareFetch.

    `left_out` counts the series that the cap omits.
    """
    locked_counts: Counter[tuple[str, str]] = Counter()
    for group_id, partitions in [*loaded.by_group.items()] if loaded else ():
        for partition in [*partitions.values()]:
            if partition.machine is not None:
                locked_counts[group_id, partition.replica.topic] += (
                    partition.machine.locked_records()
                )
            yield None  # one partition may have thousands of ranges
    counts = loaded.counts if loaded else {}
    pairs = [*islice((pair for pair in locked_counts if pair in counts), GROUP_TOPICS_MAX)]
    pairs += islice(
        (pair for pair in counts if pair not in locked_counts), GROUP_TOPICS_MAX - len(pairs)
    )
    left_out.note(
        "share_deliveries",
        len(counts) - len(pairs),
        has_active=sum(pair in counts for pair in locked_counts) > GROUP_TOPICS_MAX,
    )
    counts_by_pair = {pair: counts[pair] for pair in pairs}
    yield HighCardinalityFamily(
        GaugeMetricFamily("ottla_share_in_flight_records", "Records that are locked for a member."),
        ((_labels(pair), locked_counts[pair]) for pair in counts_by_pair),
    )
    for field, name, documentation in _COUNTERS:
        yield HighCardinalityFamily(
            CounterMetricFamily(name, documentation),
            [
                (_labels(pair), getattr(pair_counts, field))
                for pair, pair_counts in counts_by_pair.items()
            ],
        )


def share_lag_families(
    positions: Iterable[SharePosition | None],
    read_log: Callable[[str, int], OffsetReport | None],
    left_out: OmittedSeriesCounts,
    *,
    fetching_group_ids: Container[str],
    changes: ValueChanges,
    timestamp_ms: int,
) -> Iterator[Family | None]:
    """Yield the lag metrics, with a series for each group and topic, up to GROUP_TOPICS_MAX.

    A group's members are known only to its group coordinator, which may be another broker. So a
    pair is active if the group fetches from this broker, or if the pair's state has recently
    changed. Among the other pairs, those that were never fetched come last.
    """
    positions_by_pair: dict[tuple[str, str], list[SharePosition]] = {}
    for position in positions:
        if position is None:
            yield None
        else:
            positions_by_pair.setdefault((position.group_id, position.topic), []).append(position)
    pairs = [*positions_by_pair]
    if len(pairs) > GROUP_TOPICS_MAX:
        ranked: list[tuple[int, tuple[str, str]]] = []
        for pair, of_pair in positions_by_pair.items():
            yield None
            states = [position.state for position in of_pair]
            progress = sum(hash((state.start_offset, state.batches[-1:])) for state in states)
            rank = rank_of(changes.observe(pair, progress, timestamp_ms), timestamp_ms)
            if pair[0] in fetching_group_ids:
                rank = 0
            elif rank == IDLE_RANK and all(state.leader_epoch is None for state in states):
                rank += 1
            ranked.append((rank, pair))
        ranked.sort(key=itemgetter(0))
        left_out.note_ranked("share_lags", ranked, GROUP_TOPICS_MAX)
        pairs = [pair for _, pair in ranked[:GROUP_TOPICS_MAX]]
    lags = dict.fromkeys(pairs, 0)
    unknown_counts: Counter[tuple[str, str]] = Counter()
    for pair in pairs:
        for position in positions_by_pair[pair]:
            yield None
            if (lag := position.lag(read_log(position.topic, position.partition))) is None:
                unknown_counts[pair] += 1
            else:
                lags[pair] += lag
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_share_lag_records",
            "Unfinished offsets of a share group, in the partitions that this broker reports.",
        ),
        ((_labels(pair), lag) for pair, lag in lags.items()),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_share_lag_unknown_partitions",
            "Partitions that the lag leaves out, because their end or the group's start offset is "
            "not known yet.",
        ),
        ((_labels(pair), unknown_counts[pair]) for pair in lags),
    )


def dead_letter_families(writer: DeadLetterWriter) -> Iterator[Family]:
    yield CounterMetricFamily(
        "ottla_share_dead_letter_records", "Dead letters that are committed.", writer.written
    )
    yield CounterMetricFamily(
        "ottla_share_dead_letter_skipped_records",
        "Records that were given up without a letter, because their group turned letters off while "
        "they waited, or because they are in the group's own dead letter topic.",
        writer.skipped,
    )
    yield CounterMetricFamily(
        "ottla_share_dead_letter_retries",
        "Writes of dead letters that failed and are retried.",
        writer.retries,
    )


def _labels(pair: tuple[str, str]) -> str:
    group_id, topic = pair
    return label_text(("group", group_id), ("topic", topic))
