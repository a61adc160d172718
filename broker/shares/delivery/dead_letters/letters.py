"""Builds the record batches for a share group's dead letter topic (KIP-1191).

A *letter* reports one record that the group has rejected or failed to process. Its headers are
Kafka's, and identify the original record. The original key and value are included if the group is
configured to copy them. The module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from broker.shares.state.interfaces import DeadLetterCause, SharePartitionKey
from ottla.core.errors import DecodeError
from ottla.record.batch import Record, iter_headers, iter_records
from ottla.record.build import BatchBuilder

BATCH_BYTES_MAX: Final = 500_000
"""The most bytes of one batch, unless its only record is larger. Topics accept 1 MiB by default."""


class DeadLetterEntry(NamedTuple):
    offset: int
    delivery_count: int
    cause: DeadLetterCause


def build_dead_letter_batch(
    key: SharePartitionKey,
    topic: str,
    letters: Sequence[DeadLetterEntry],
    source: bytes,
    timestamp_ms: int,
) -> tuple[bytearray, int]:
    """Return a batch of the first letters, and their number, which is at least 1.

    The offsets of `letters` increase. `source` has batches of `topic` from the first letter on, or
    is empty if nothing is copied. Letters beyond its end are left for the next batch. A letter
    whose record is deleted or unreadable has headers only.
    """
    builder = BatchBuilder()
    for letter, record in _with_records(letters, source):
        record_key, value = (None, None) if record is None else (record.key, record.value)
        size = len(record_key or b"") + len(value or b"")
        if builder.count and builder.size + size > BATCH_BYTES_MAX:
            break
        headers = (
            ("__dlq.errors.topic", topic.encode()),
            ("__dlq.errors.partition", b"%d" % key.index),
            ("__dlq.errors.offset", b"%d" % letter.offset),
            ("__dlq.errors.group", key.group_id.encode()),
            ("__dlq.errors.delivery.count", b"%d" % letter.delivery_count),
            ("__dlq.errors.message", letter.cause.value.encode()),
        )
        builder.append(record_key, value, headers, timestamp_ms)
    return builder.build(), builder.count


def _with_records(
    letters: Sequence[DeadLetterEntry], source: bytes
) -> Iterator[tuple[DeadLetterEntry, Record | None]]:
    """Yield each letter with its record, or with None if the record is deleted or unreadable.

    This decompresses one batch at a time, and only batches with a wanted record.
    """
    letter_count = 0
    for position, header in iter_headers(source):
        begin = letter_count
        while letter_count < len(letters) and letters[letter_count].offset <= header.last_offset:
            letter_count += 1
        record_by_offset: dict[int, Record | None] = {
            letter.offset: None for letter in letters[begin:letter_count]
        }
        if record_by_offset and not header.is_control:
            # Consumers may have rejected the batch because it is undecodable.
            with suppress(DecodeError):
                for record in iter_records(source, position, header):
                    if record.offset in record_by_offset:
                        record_by_offset[record.offset] = record
                    if record.offset >= letters[letter_count - 1].offset:
                        break
        for letter in letters[begin:letter_count]:
            yield letter, record_by_offset[letter.offset]
    if not letter_count:
        for letter in letters:
            yield letter, None
