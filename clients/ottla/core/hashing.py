"""Hashes that clients and brokers of every language must agree on."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final, TypeAlias

from ottla.core.errors import ConfigError

KeyPartitioner: TypeAlias = Callable[[bytes, int], int | None]
"""Returns the partition for a key and a number of partitions, or None for any partition."""
Placement: TypeAlias = tuple[bytes, int]
"""A key, and a partition that has a record with that key."""

_INT_MIN = -(2**31)


def java_string_hash(text: str) -> int:
    """Return Java's ``String.hashCode``: signed 32 bits over UTF-16 code units."""
    value = 0
    encoded = text.encode("utf-16-be", "surrogatepass")
    for high, low in zip(encoded[::2], encoded[1::2], strict=True):
        value = (31 * value + (high << 8 | low)) & 0xFFFFFFFF
    return value - 2**32 if value >= 2**31 else value


def coordinator_partition(name: str, partition_count: int) -> int:
    """Return the partition of ``__consumer_offsets`` or ``__transaction_state`` that owns `name`.

    This is Kafka's ``Utils.abs(hashCode) % partitions``, where the minimum value maps to 0.
    """
    value = java_string_hash(name)
    return (0 if value == _INT_MIN else abs(value)) % partition_count


def murmur2(data: bytes) -> int:
    """Return Kafka's 32-bit murmur2 (seed 0x9747b28c), unsigned."""
    length = len(data)
    multiplier = 0x5BD1E995
    value = (0x9747B28C ^ length) & 0xFFFFFFFF
    whole_words_end = length & ~3
    for position in range(0, whole_words_end, 4):
        word = int.from_bytes(data[position : position + 4], "little")
        word = (word * multiplier) & 0xFFFFFFFF
        word ^= word >> 24
        word = (word * multiplier) & 0xFFFFFFFF
        value = ((value * multiplier) & 0xFFFFFFFF) ^ word
    if tail := data[whole_words_end:]:
        value ^= int.from_bytes(tail, "little")
        value = (value * multiplier) & 0xFFFFFFFF
    value ^= value >> 13
    value = (value * multiplier) & 0xFFFFFFFF
    return value ^ (value >> 15)


def partition_for_key(key: bytes, partition_count: int) -> int:
    """Return the partition that Kafka's default partitioner chooses for a key."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


def librdkafka_partition_for_key(key: bytes, partition_count: int) -> int | None:
    """Return the partition that librdkafka's default, `consistent_random`, chooses for a key.

    Returns None for an empty key, which librdkafka treats like no key.
    """
    return zlib.crc32(key) % partition_count if key else None


def sarama_partition_for_key(key: bytes, partition_count: int) -> int:
    """Return the partition that Sarama's default partitioner chooses for a key, by FNV-1a."""
    value = 0x811C9DC5
    for byte in key:
        value = ((value ^ byte) * 0x01000193) & 0xFFFFFFFF
    return (2**32 - value if value >= 2**31 else value) % partition_count


@dataclass(frozen=True, slots=True)
class KnownHash:
    """The default partitioner of a client. `setting` is its name in librdkafka's `partitioner`."""

    client: str
    setting: str
    partitioner: KeyPartitioner

    def explained(self, placements: Iterable[Placement], partition_count: int) -> set[Placement]:
        """Return the placements that this hash would have chosen."""
        return {
            (key, partition)
            for key, partition in placements
            if self.partitioner(key, partition_count) == partition
        }


JAVA_HASH: Final = KnownHash("Java", "murmur2_random", partition_for_key)
KNOWN_HASHES: Final = (
    JAVA_HASH,
    KnownHash("librdkafka", "consistent_random", librdkafka_partition_for_key),
    KnownHash("Sarama", "fnv1a_random", sarama_partition_for_key),
)


def partitioner_named(setting: str) -> KeyPartitioner:
    """Return the partitioner of a known hash. Raises ConfigError for another name."""
    partitioners = {known.setting: known.partitioner for known in KNOWN_HASHES}
    if setting not in partitioners:
        raise ConfigError(f"no partitioner is called '{setting}'; use {', '.join(partitioners)}")
    return partitioners[setting]


def best_fitting_hash(placements: Collection[Placement], partition_count: int) -> KnownHash:
    """Return the hash that explains the most placements. In a tie, the more common hash wins."""
    return max(KNOWN_HASHES, key=lambda known: len(known.explained(placements, partition_count)))
