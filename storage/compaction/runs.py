"""Decides what compaction keeps of a chunk, mostly without reading a record. Pure.

The marks of the latest records (latest_offsets.py) decide about most batches. A batch is removed if
it has none of them. It stays if all its records are latest and have a value, and neighbours that
stay form one *run*. Every other batch goes to the `BatchFilter`, which has the rules.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from struct import Struct
from typing import Final

from ottla.record.batch import CONTROL_BIT, LENGTH_OVERHEAD, TRANSACTIONAL_BIT, read_header
from ottla.record.compression import Buffer
from storage.compaction.chunks import Chunk
from storage.compaction.filter import BatchFilter
from storage.compaction.job import LastBatch
from storage.compaction.latest_offsets import RecordMark

# base offset, length, leader epoch, attributes, last offset delta, producer id, record count
_FIELDS: Final = Struct(">qii5xhi16xq6xi")
_NO_MARK: Final = 1 << 64


class RunFilter:
    """Filters all chunks of a pass, in order. `keys_end` must equal the `keys_end` of `batches`."""

    def __init__(
        self, batches: BatchFilter, keys_end: int, producers: Mapping[int, LastBatch]
    ) -> None:
        self._batches = batches
        self._keys_end = keys_end
        self._last_offsets = {last.last_offset for last in producers.values()}
        self._marks: Iterator[RecordMark] = iter(())
        self._mark = _NO_MARK
        self._leader_epoch: int | None = None
        self._segment_end = 0

    def begin_segment(self, next_offset: int, leader_epoch: int | None) -> None:
        """Begin the segment that the next chunks form.

        `leader_epoch` is its leader epoch if that is known without its first batch, or else None.
        """
        self._segment_end, self._leader_epoch = next_offset, leader_epoch

    def use_marks(self, marks: Iterator[RecordMark]) -> None:
        """Set the ascending marks of the latest records, from the next chunk on."""
        self._marks, self._mark = marks, next(marks, _NO_MARK)

    def apply(self, chunk: Chunk, *, may_be_unreadable: bool) -> Iterator[Buffer]:
        """Yield what stays, as runs of whole batches. Raises as `BatchFilter.apply` does."""
        batches, data, unpack = self._batches, chunk.data, _FIELDS.unpack_from
        marks, mark, last_offsets = self._marks, self._mark, self._last_offsets
        usual_epoch, keys_end = self._leader_epoch, self._keys_end
        # The last batch must stay, since it marks where the segment ends and the next one begins.
        # The first batch of a leader epoch must stay too. A copy of this log learns the epochs from
        # the batches, and needs them to find where an absent replica has diverged.
        segment_last = self._segment_end - 1
        usual_end = 0 if may_be_unreadable else min(segment_last, keys_end)
        run_start = end = removed = kept = 0
        size = len(data)
        while end < size:
            start = end
            base_offset, length, leader_epoch, attributes, delta, producer_id, count = unpack(
                data, start
            )
            end = start + length + LENGTH_OVERHEAD
            last_offset = base_offset + delta
            last_mark = last_offset * 2 + 1
            is_usual = last_offset < usual_end and leader_epoch == usual_epoch and count
            if attributes & (CONTROL_BIT | TRANSACTIONAL_BIT) and is_usual:
                if attributes & CONTROL_BIT:
                    is_usual = False
                elif batches.transactions.is_aborted(producer_id, last_offset):
                    is_usual = mark > last_mark  # marks never keep an aborted batch
            if mark > last_mark and is_usual and last_offset not in last_offsets:
                if run_start < start:
                    yield data[run_start:start]
                run_start = end
                removed += count
                continue
            latest, values = [], 0
            while mark <= last_mark:
                latest.append(mark >> 1)
                values += not mark & 1
                mark = next(marks, _NO_MARK)
            if (is_usual and values == count) or base_offset >= keys_end:
                if attributes & TRANSACTIONAL_BIT:
                    batches.producers_with_kept_batches.add(producer_id)
                kept += count
                continue
            batch = data[start:end]
            must_stay = last_offset == segment_last or leader_epoch != usual_epoch
            usual_epoch = leader_epoch
            rest = batches.apply(batch, read_header(batch), set(latest), must_stay=must_stay)
            if rest is not batch:
                if run_start < start:
                    yield data[run_start:start]
                run_start = end
                if rest is not None:
                    yield rest
        if run_start < size:
            yield data[run_start:]
        self._mark, self._leader_epoch = mark, usual_epoch
        batches.records_before += removed + kept
        batches.records_after += kept
