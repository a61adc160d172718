"""The logs that ordinary services leave behind: very many batches of one record."""

from __future__ import annotations

import random
import struct
from array import array
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from crc32c import crc32c

from ottla.record.build import append_varint
from ottla.record.compression import Compression, compress
from ottla.record.control import end_transaction_batch

BATCHES = 1_000_000
KEYS = 100_000
PRODUCERS = 20
TRANSACTION_BATCHES = 4
_TRANSACTIONAL = 0x10
_FIRST_PRODUCER_ID = 500


@dataclass(frozen=True, slots=True)
class Case:
    batches: int = BATCHES
    partitions: int = 1
    compression: Compression = Compression.NONE
    has_transactions: bool = False
    """Each has TRANSACTION_BATCHES and a marker. One in ten aborts."""
    is_secure: bool = False


CASES = {
    "plain": Case(),
    "fifth": Case(batches=BATCHES // 5),
    "tenth": Case(batches=BATCHES // 10),
    "compressed": Case(compression=Compression.LZ4),
    "transactions": Case(has_transactions=True),
    "tls": Case(is_secure=True),
    "240 partitions": Case(partitions=240),
}


def append_batches(segment: Path, batches: Iterable[bytes]) -> array[int]:
    """Continue a segment that has offset 0. Returns where each offset's batch ends in the file."""
    ends = array("q", [segment.stat().st_size])
    with segment.open("ab") as file:
        for batch in batches:
            file.write(batch)
            ends.append(ends[-1] + len(batch))
    return ends


def partition_batches(case: Case, first_ms: int) -> Iterator[bytes]:
    """Yield the batches of one partition, from offset 1 on."""
    value, keys = random.Random(0).randbytes(200), KEYS * case.batches // BATCHES // case.partitions
    sequences = [0] * PRODUCERS
    period = TRANSACTION_BATCHES + 1 if case.has_transactions else 1
    count = case.batches // case.partitions // period * period
    for number in range(count):
        offset, timestamp_ms = number + 1, first_ms + number // 1_000
        producer = number // period % PRODUCERS
        producer_id = _FIRST_PRODUCER_ID + producer
        if case.has_transactions and number % period == TRANSACTION_BATCHES:
            is_commit = number // period % 10 > 0
            marker = end_transaction_batch(
                producer_id, 0, 0, is_commit=is_commit, timestamp_ms=timestamp_ms
            )
            yield struct.pack(">qii", offset, len(marker) - 12, 0) + marker[16:]
            continue
        records = _record(b"%08d" % (offset * 7919 % keys), value)
        if case.compression:
            records = bytes(compress(records, case.compression))
        attributes = case.compression | _TRANSACTIONAL * case.has_transactions
        times = timestamp_ms, timestamp_ms
        body = struct.pack(
            ">hiqqqhii", attributes, 0, *times, producer_id, 0, sequences[producer], 1
        )
        body += records
        sequences[producer] += 1
        yield struct.pack(">qiibI", offset, len(body) + 9, 0, 2, crc32c(body)) + body


def _record(key: bytes, value: bytes) -> bytes:
    body, record = bytearray(3), bytearray()
    for part in (key, value):
        append_varint(body, len(part))
        body += part
    body.append(0)
    append_varint(record, len(body))
    return bytes(record + body)
