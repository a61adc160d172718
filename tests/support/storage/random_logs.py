"""Random batches of every kind that compaction meets, and their segments on a disk in memory."""

from __future__ import annotations

import random
from collections.abc import Sequence

from ottla.record.batch import HEADER_SIZE, patch_offset_and_epoch, read_header
from ottla.record.build import build_batch, empty_batch, pack_batch
from ottla.record.compression import Compression, compress
from ottla.record.control import end_transaction_batch
from storage import names
from storage.compaction.job import CompactionJob, ProducerLastBatch, SourceSegment
from storage.segments.checksums import RunningChecksums
from storage.segments.saved_offsets import OffsetsFileWriter
from storage.segments.transaction_index import AbortedTransaction
from storage.vfs import OpenMode, write_all
from tests.support.storage.memory_vfs import MemoryVfs

FOLDER = "/log"
CHECKSUMS = ("blocks", "lost blocks", "headers", "none")


class RandomLog:
    """Each log has its own share of each unusual thing, and often none of it."""

    def __init__(self, rng: random.Random, batch_count: int) -> None:
        self._rng = rng
        self._shares: dict[str, float] = {}
        self._key_count = rng.choice((5, 50, 1_000))
        self._open: dict[int, int] = {}  # producer id -> first offset
        self._offset = 0
        self.batches: list[bytes] = []
        self.aborted: list[AbortedTransaction] = []
        self.producers: dict[int, ProducerLastBatch] = {}
        self.epochs = [(0, 0)]
        for _ in range(batch_count):
            self._add_any()
        for producer_id in list(self._open):
            self._end_transaction(producer_id)

    def _has(self, kind: str) -> bool:
        share = self._shares.setdefault(kind, self._rng.choice((0, 0.02, 0.3)))
        return self._rng.random() < share

    def _add_any(self) -> None:
        rng = self._rng
        if self.batches and self._has("epoch"):
            self.epochs.append((self.epochs[-1][0] + 1, self._offset))
        if self._has("gap"):
            self._offset += rng.randint(1, 9)
        producer_id = rng.randint(-1, 4)
        if producer_id in self._open and rng.random() < 0.4:
            self._end_transaction(producer_id)
            return
        if producer_id >= 0 and self._has("transaction"):
            self._open.setdefault(producer_id, self._offset)
        self._add(self._data_batch(producer_id))
        if 0 <= producer_id < 3:  # the others have expired
            self.producers[producer_id] = ProducerLastBatch(self._offset - 1, 0)

    def _data_batch(self, producer_id: int) -> bytearray:
        rng = self._rng
        count = 70 if self._has("many") and rng.random() < 0.1 else rng.choice((1, 1, 1, 2, 5))
        records = [(self._key(), self._value(), (), self._timestamp()) for _ in range(count)]
        plain = build_batch(
            records, producer_id=producer_id, transactional=producer_id in self._open
        )
        header, data = read_header(plain), plain[HEADER_SIZE:]
        if self._has("empty"):
            return empty_batch(0, count, 0, attributes=header.attributes, producer_id=producer_id)
        if self._has("unreadable") and rng.random() < 0.3:
            data[rng.randrange(min(len(data), 12))] = rng.randrange(256)
        codec = rng.choice(list(Compression)) if self._has("codec") else Compression.NONE
        packed = compress(data, codec)
        return pack_batch(
            packed[:-9] if self._has("unreadable") and rng.random() < 0.1 else packed,
            base_offset=0,
            leader_epoch=0,
            attributes=header.attributes | codec,
            last_offset_delta=header.last_offset_delta,
            base_timestamp=header.base_timestamp,
            max_timestamp=header.max_timestamp,
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=0,
            record_count=count,
        )

    def _key(self) -> bytes | None:
        number = self._rng.randrange(self._key_count)
        return None if self._has("null") else b"%d" % number * (0, 1, 1, 12, 70)[number % 5]

    def _value(self) -> bytes | None:
        size = 9_000 if self._has("large") and self._rng.random() < 0.1 else self._rng.randrange(99)
        return None if self._has("tombstone") else bytes(size)

    def _timestamp(self) -> int:
        return self._rng.randrange(100_000) if self._has("time") else 1_000

    def _end_transaction(self, producer_id: int) -> None:
        first_offset, is_commit = self._open.pop(producer_id), self._rng.random() < 0.6
        if not is_commit:
            self.aborted.append(AbortedTransaction(producer_id, first_offset, self._offset, 0))
        self._add(end_transaction_batch(producer_id, 0, 1, is_commit=is_commit, timestamp_ms=1_000))

    def _add(self, batch: bytearray) -> None:
        patch_offset_and_epoch(batch, 0, base_offset=self._offset, leader_epoch=self.epochs[-1][0])
        self.batches.append(bytes(batch))
        self._offset = read_header(batch).next_offset


def path_of(base_offset: int, suffix: str = names.LOG_SUFFIX) -> str:
    return f"{FOLDER}/{names.segment_name(base_offset)}{suffix}"


def stored_job(
    batches: Sequence[bytes], batches_per_segment: int, checksums: str = "headers"
) -> tuple[MemoryVfs, CompactionJob]:
    """Write the batches to a new disk, with one of the CHECKSUMS. The job compacts all of them."""
    has_blocks = checksums in ("blocks", "lost blocks")
    vfs = MemoryVfs(0)
    vfs.mkdirs(FOLDER)
    sources, base_offset = [], 0
    for first in range(0, len(batches), batches_per_segment):
        own = batches[first : first + batches_per_segment]
        headers = [read_header(batch) for batch in own]
        write_all(vfs.open(path_of(base_offset), OpenMode.CREATE_NEW), b"".join(own))
        offsets = OffsetsFileWriter(vfs, path_of(base_offset, names.OFFSETS_SUFFIX), base_offset)
        sums = RunningChecksums.empty(base_offset, has_blocks=has_blocks)
        for header, batch in zip(headers, own, strict=True):
            offsets.add_batches(batch)
            sums.add(header, batch)
        offsets.finish()
        sums.end_block()
        if checksums == "blocks" and sums.blocks is not None:
            path = path_of(base_offset, names.CHECKSUMS_SUFFIX)
            write_all(vfs.open(path, OpenMode.CREATE_NEW), sums.blocks.encode())
        digest = None if checksums == "none" else sums.digest
        sources.append(
            SourceSegment(base_offset, headers[-1].next_offset, sums.size, digest, has_blocks)
        )
        base_offset = headers[-1].next_offset
    return vfs, CompactionJob(
        folder=FOLDER,
        sources=tuple(sources),
        dirty_offset=0,
        producers={},
        aborted=(),
        timestamp_ms=200_000,
        delete_retention_ms=1_000,
        segment_bytes=1 << 20,
        segment_index_bytes=1 << 20,
        index_interval_bytes=500,
        keys_max=10_000,
        has_blocks=has_blocks,
    )
