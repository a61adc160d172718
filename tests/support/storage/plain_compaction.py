"""Compaction without shortcuts: every record is read, and every batch passes the filter."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ottla.record.batch import read_header
from ottla.record.compression import Buffer
from storage.compaction.cleaner import group_source_segments
from storage.compaction.filter import BatchFilter, TransactionFilter, read_record_spans
from storage.compaction.job import CompactionJob, Finished
from storage.producers.markers import read_marker


class FilterWithKeys(BatchFilter):
    """Looks up the key of each record in `last_offsets`."""

    def __init__(self, last_offsets: Mapping[bytes, int], *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._last_offsets = last_offsets

    def apply_by_key(self, batch: bytes, *, must_stay: bool) -> Buffer | None:
        header = read_header(batch)
        latest = {
            offset for key, offset in _keys_of(batch) if self._last_offsets.get(key, 0) <= offset
        }
        return self.apply(batch, header, latest, must_stay=must_stay)


def compact_plainly(job: CompactionJob, batches: Sequence[bytes]) -> tuple[list[bytes], Finished]:
    """Return the content of each cleaned segment, and the end of the pass.

    If the job may sort its keys, the disk has room for all of them.
    """
    last_offsets, keys_end = _last_offsets(job, batches)
    if keys_end <= job.dirty_offset < job.end_offset:
        return [], Finished(job.dirty_offset, 0, 0, 0, 0)
    rules = FilterWithKeys(
        last_offsets,
        keys_end,
        TransactionFilter(job.aborted, job.sources[0].base_offset),
        job.producers,
        timestamp_ms=job.timestamp_ms,
        delete_retention_ms=job.delete_retention_ms,
        limits=job.limits,
    )
    segments, bytes_before = [], 0
    for group in group_source_segments(job, keys_end):
        leader_epoch = job.epochs[0][0] if len(job.epochs) == 1 else None
        segment, end_offset = b"", group[-1].next_offset
        for batch in batches:
            header = read_header(batch)
            if group[0].base_offset <= header.base_offset < end_offset:
                must_stay = header.next_offset == end_offset or header.leader_epoch != leader_epoch
                leader_epoch = header.leader_epoch
                segment += rules.apply_by_key(batch, must_stay=must_stay) or b""
                bytes_before += len(batch)
        segments.append(segment)
    sizes = bytes_before, sum(map(len, segments))
    records = rules.records_before, rules.records_after
    return segments, Finished(keys_end, *sizes, *records, rules.pending, rules.unreadable_offset)


def _last_offsets(job: CompactionJob, batches: Sequence[bytes]) -> tuple[dict[bytes, int], int]:
    transactions = TransactionFilter(job.aborted, job.dirty_offset)
    last_offsets: dict[bytes, int] = {}
    end_offset = job.dirty_offset
    for batch in batches:
        header = read_header(batch)
        if header.next_offset <= job.dirty_offset:
            continue
        if header.base_offset >= job.end_offset:
            return last_offsets, max(end_offset, job.end_offset)
        if header.is_control:
            marker = read_marker(batch, 0, header)
            control_type = marker.control_type if marker else None
            transactions.is_marker_obsolete(header.producer_id, header.last_offset, control_type)
        elif not (
            header.is_transactional
            and transactions.is_aborted(header.producer_id, header.last_offset)
        ):
            for key, offset in _keys_of(batch):
                if offset >= job.dirty_offset:
                    is_full = len(last_offsets) >= job.keys_max and not job.sort_bytes_max
                    if is_full and key not in last_offsets:
                        return last_offsets, max(end_offset, header.base_offset)
                    last_offsets[key] = offset
        end_offset = header.next_offset
    return last_offsets, end_offset


def _keys_of(batch: bytes) -> list[tuple[bytes, int]]:
    header = read_header(batch)
    _, spans = read_record_spans(batch, header)
    return [
        (key, header.base_offset + delta) for _, _, delta, _, key, _ in spans if key is not None
    ]
