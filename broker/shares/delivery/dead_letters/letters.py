"""Builds the record batches for a share group's dead letter topic (KIP-1191).

A *letter* reports one record that the group has rejected or failed to process. It may contain a
*copy* of the record. The broker's headers come last, and identify the record
(ottla/core/share_letters.py). The module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from broker.shares.state.interfaces import DeadLetterCause, SharePartitionKey
from ottla.core import share_letters as names
from ottla.core.errors import DecodeError
from ottla.core.identifiers import uuid_text
from ottla.core.share_letters import Copy
from ottla.record.batch import Record, iter_headers, iter_records
from ottla.record.build import BatchBuilder

BATCH_BYTES_MAX: Final = 500_000
"""The most bytes of one batch, unless its only record is larger. Topics accept 1 MiB by default."""
_HEADER_OVERHEAD_BYTES: Final = 2
"""The lengths of a short header's name and value."""


class DeadLetterEntry(NamedTuple):
    offset: int
    delivery_count: int
    cause: DeadLetterCause


class Source(NamedTuple):
    """The partition whose records have failed."""

    key: SharePartitionKey
    topic: str
    batches: bytes
    """The batches from the first letter on."""
    retention_ms: int | None
    """The age at which the topic deletes records, or None if it does not."""
    retention_start_ms: int | None
    """The time from which the age of these batches counts, if the log knows it."""


def build_dead_letter_batch(
    source: Source, letters: Sequence[DeadLetterEntry], copy: Copy, timestamp_ms: int
) -> tuple[bytearray, int]:
    """Return a batch of the first letters, and their number, which is at least 1.

    The offsets of `letters` increase. Letters beyond the end of the source's batches are left for
    the next batch. A letter whose record is deleted or unreadable has no copy.
    """
    builder = BatchBuilder()
    for letter, record in _with_records(letters, source.batches):
        key, value, headers = _letter_content(source, letter, record, copy)
        size = len(key or b"") + len(value or b"")
        size += sum(len(name) + len(data or b"") + _HEADER_OVERHEAD_BYTES for name, data in headers)
        if builder.count and builder.size + size > BATCH_BYTES_MAX:
            break
        builder.append(key, value, headers, timestamp_ms)
    return builder.build(), builder.count


def _letter_content(
    source: Source, letter: DeadLetterEntry, record: Record | None, copy: Copy
) -> tuple[bytes | None, bytes | None, list[tuple[str, bytes | None]]]:
    """Return the key, value and headers of a letter that contains at most `copy`."""
    if record is None:
        copy = Copy.NONE
    elif copy is Copy.WITHOUT_HEADERS and not record.headers:
        copy = Copy.WHOLE
    headers: list[tuple[str, bytes | None]] = [
        (names.TOPIC, source.topic.encode()),
        (names.PARTITION, b"%d" % source.key.index),
        (names.OFFSET, b"%d" % letter.offset),
        (names.GROUP, source.key.group_id.encode()),
        (names.DELIVERY_COUNT, b"%d" % letter.delivery_count),
        (names.MESSAGE, letter.cause.value.encode()),
        (names.TOPIC_ID, uuid_text(source.key.topic_id).encode()),
        (names.COPY, copy.value),
    ]
    if record is None:
        return None, None, headers
    headers.append((names.TIMESTAMP, b"%d" % record.timestamp))
    if copy is Copy.WHOLE:
        return record.key, record.value, [*record.headers, *headers]
    if copy is Copy.WITHOUT_HEADERS:
        return record.key, record.value, headers
    retention_ms = -1 if source.retention_ms is None else source.retention_ms
    headers.append((names.RETENTION_START, b"%d" % (source.retention_start_ms or record.timestamp)))
    headers.append((names.RETENTION_MS, b"%d" % retention_ms))
    return None, None, headers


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
