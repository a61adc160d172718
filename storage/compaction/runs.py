"""Decides which batches of a chunk compaction keeps, mostly without parsing records. Pure.

The input is the sorted *marks* of all records that are the latest of their key. A mark is twice the
record's offset, plus one for a tombstone (latest_offsets.py). A batch that contains no latest
record is removed. A batch is kept unchanged if all its records are latest and none is a tombstone.
So is a usual marker whose transaction has records. Adjacent kept batches are yielded together, as
one *run*. Every other batch is passed to `BatchFilter`, which implements the full rules.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from struct import Struct
from typing import Final

from ottla.record.batch import CONTROL_BIT, LENGTH_OVERHEAD, TRANSACTIONAL_BIT, read_header
from ottla.record.compression import Buffer
from storage.compaction.chunks import Chunk
from storage.compaction.filter import BatchFilter, standard_marker_type
from storage.compaction.job import ProducerLastBatch
from storage.compaction.latest_offsets import OffsetWithTombstoneBit

# base offset, length, leader epoch, attributes, last offset delta, producer id, record count
_BATCH_HEADER_STRUCT: Final = Struct(">qii5xhi16xq6xi")
_END_OF_OFFSETS_SENTINEL: Final = 1 << 64
"""A mark above all real ones, which means that no latest record is left."""


class ChunkFilter:
    """Filters all chunks of a pass, in order. `keys_end` must equal the `keys_end` of `batches`."""

    def __init__(
        self, batches: BatchFilter, keys_end: int, producers: Mapping[int, ProducerLastBatch]
    ) -> None:
        self._batches = batches
        self._keys_end = keys_end
        self._last_offsets = {last.last_offset for last in producers.values()}
        # The last batch of such a producer is a marker, which needs the full rules.
        self._producers_without_data = {
            producer_id for producer_id, last in producers.items() if last.last_offset is None
        }
        self._marks: Iterator[OffsetWithTombstoneBit] = iter(())
        self._mark = _END_OF_OFFSETS_SENTINEL
        self._leader_epoch: int | None = None
        self._segment_end = 0

    def begin_segment(self, next_offset: int, leader_epoch: int | None) -> None:
        """Begin the segment that the next chunks form.

        `leader_epoch` is its leader epoch if that is known without its first batch, or else None.
        """
        self._segment_end, self._leader_epoch = next_offset, leader_epoch

    def use_latest_offsets(self, marks: Iterator[OffsetWithTombstoneBit]) -> None:
        """Set the ascending marks of the latest records, from the next chunk on."""
        self._marks, self._mark = marks, next(marks, _END_OF_OFFSETS_SENTINEL)

    def apply(self, chunk: Chunk, *, may_be_unreadable: bool) -> Iterator[Buffer]:
        """Yield the retained batches, as runs. Errors of `BatchFilter.apply` propagate."""
        batches, data, unpack = self._batches, chunk.data, _BATCH_HEADER_STRUCT.unpack_from
        marks, mark, last_offsets = self._marks, self._mark, self._last_offsets
        current_epoch, keys_end = self._leader_epoch, self._keys_end
        # The last batch must stay, since it marks where the segment ends and the next one begins.
        # The first batch of a leader epoch must stay too. A copy of this log learns the epochs from
        # the batches, and needs them to find where an absent replica has diverged.
        segment_last = self._segment_end - 1
        fast_path_end = 0 if may_be_unreadable else min(segment_last, keys_end)
        run_start = end = removed_records = kept_records = 0
        size = len(data)
        while end < size:
            start = end
            base_offset, length, leader_epoch, attributes, delta, producer_id, count = unpack(
                data, start
            )
            end = start + length + LENGTH_OVERHEAD
            last_offset = base_offset + delta
            last_mark = last_offset * 2 + 1
            is_fast_path = last_offset < fast_path_end and leader_epoch == current_epoch and count
            if attributes & (CONTROL_BIT | TRANSACTIONAL_BIT) and is_fast_path:
                if attributes & CONTROL_BIT:
                    if mark > last_mark and self._keeps_marker(
                        data, start, end, attributes, producer_id, last_offset
                    ):
                        kept_records += count
                        continue
                    is_fast_path = False
                elif batches.transactions.is_aborted(producer_id, last_offset):
                    # An aborted batch that has marks needs the full rules.
                    is_fast_path = mark > last_mark
            # Remove a batch without a latest record, unless it is the last batch of a producer.
            if mark > last_mark and is_fast_path and last_offset not in last_offsets:
                if run_start < start:
                    yield data[run_start:start]
                run_start = end
                removed_records += count
                continue
            latest_offsets, value_count = [], 0
            while mark <= last_mark:
                latest_offsets.append(mark >> 1)
                value_count += not mark & 1
                mark = next(marks, _END_OF_OFFSETS_SENTINEL)
            if (is_fast_path and value_count == count) or base_offset >= keys_end:
                if attributes & TRANSACTIONAL_BIT:
                    batches.producers_with_kept_batches.add(producer_id)
                kept_records += count
                continue
            batch = data[start:end]
            must_stay = last_offset == segment_last or leader_epoch != current_epoch
            current_epoch = leader_epoch
            filtered_batch = batches.apply(
                batch, read_header(batch), set(latest_offsets), must_stay=must_stay
            )
            if filtered_batch is not batch:
                if run_start < start:
                    yield data[run_start:start]
                run_start = end
                if filtered_batch is not None:
                    yield filtered_batch
        if run_start < size:
            yield data[run_start:]
        self._mark, self._leader_epoch = mark, current_epoch
        batches.records_before += removed_records + kept_records
        batches.records_after += kept_records

    def _keeps_marker(
        self, data: bytes, start: int, end: int, attributes: int, producer_id: int, last_offset: int
    ) -> bool:
        """Whether a control batch is a usual marker that its transaction's records keep."""
        if producer_id in self._producers_without_data:
            return False
        control_type = standard_marker_type(data, start, end, attributes)
        return control_type is not None and self._batches.keeps_marker(
            producer_id, last_offset, control_type, must_stay=False
        )
