"""Ranks the keys of a topic by their share of its traffic, from a sample of the newest records.

The caller passes the *weight* of each partition, such as its records per second. A key's share of
a partition's sample is multiplied by that partition's share of the weight. The ranking therefore
depends neither on the size of each sample nor on timestamps, which producers may choose freely.
"""

from __future__ import annotations

import heapq
import math
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import DecodeError
from ottla.tools.search.scan import Scan, size_of
from ottla.tools.search.topic_log import TopicLog

SAMPLE_RECORDS: Final = 5_000
"""The partitions share this number of records by their weights."""
SAMPLE_BYTES: Final = 16 * 1024 * 1024
"""The partitions share this size by their weights. No further partition is read beyond it."""
SAMPLE_MS: Final = 600
"""No further partition is read after this time."""
PARTITIONS_MAX: Final = 100
_PARTITION_RECORDS_MIN: Final = 50


@dataclass(slots=True)
class KeyShare:
    """One key of a sample."""

    record: ConsumerRecord
    """A record with this key, without its value. Its headers may name the key's schema."""
    share: float = 0.0
    """The estimated fraction of the topic's records that have this key."""
    record_count: int = 0
    partitions: set[int] = field(default_factory=set)


@dataclass(slots=True)
class KeySample:
    """The keys of the records that were read."""

    keys: dict[bytes | None, KeyShare] = field(default_factory=dict)
    record_count: int = 0
    size_bytes: int = 0
    partition_count: int = 0
    covered_share: float = 0.0
    """The fraction of the topic's weight that belongs to the partitions that were read."""
    problems: list[str] = field(default_factory=list)
    """Why partitions could not be decoded."""

    def hottest(self, count: int) -> list[KeyShare]:
        """Return the `count` keys with the largest shares, the largest first."""
        return heapq.nlargest(count, self.keys.values(), key=lambda key: key.share)

    def add(self, records: list[ConsumerRecord], share: float) -> None:
        """Add the records of one partition, which has the fraction `share` of the weight."""
        if not records:
            return
        newest = {record.key: record for record in reversed(records)}
        for key, count in Counter(record.key for record in records).items():
            entry = self.keys.setdefault(key, KeyShare(replace(newest[key], value=None)))
            entry.share += share * count / len(records)
            entry.record_count += count
            entry.partitions.add(newest[key].partition)
        self.record_count += len(records)
        self.size_bytes += sum(map(size_of, records))
        self.partition_count += 1
        self.covered_share += share


def sample_keys(
    log: TopicLog,
    weights: Mapping[int, float],
    now_ms: Callable[[], int],
    records_max: int = SAMPLE_RECORDS,
) -> KeySample:
    """Read the newest records of the partitions in `weights`, the heaviest partition first.

    Raises ProtocolError if the user may not read the topic.
    """
    sample, total_weight = KeySample(), sum(weights.values())
    heaviest = heapq.nlargest(PARTITIONS_MAX, weights, key=weights.__getitem__)
    ranges = log.ranges([index for index in heaviest if weights[index] > 0])
    deadline_ms = now_ms() + SAMPLE_MS
    for index, offsets in ranges.items():
        share = weights[index] / total_weight
        count = max(round(records_max * share), min(records_max, _PARTITION_RECORDS_MIN))
        scan = Scan(log, {index: offsets}, newest_first=True)
        try:
            sample.add(scan.step(count, bytes_max=math.ceil(SAMPLE_BYTES * share)), share)
        except DecodeError as error:
            sample.problems.append(str(error))
        if now_ms() >= deadline_ms or sample.size_bytes >= SAMPLE_BYTES:
            break
    return sample
