"""Decides how a partition's extents change between archive manifests. Pure.

An *extent* is a range of one partition's batches inside an object of the archive. A *page* is a
stored list of extents, which the manifest refers to with a single entry. A compacted log is
uploaded *whole* from time to time, which replaces all its extents.

The functions change the protobuf messages that they are given, which belong to a manifest that is
not committed yet.

A `position` has the offsets that the partition's leader has reported.
`Partition.compared_leader_epoch` is the leader epoch in which the leader last compared its log with
the archive.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import takewhile
from operator import attrgetter
from typing import Final

from broker.archive.cuts import LeaderOffsets
from broker.archive.uploads.uploader import SMALL_EXTENT_BYTES
from broker.generated.archiving_pb2 import Range
from storage.archive.packing import (
    PAGE_EXTENTS,
    extent_retention_start_ms,
    set_first_aborted_offset,
)
from storage.config import LogConfig
from storage.generated.archive_pb2 import Extent, Manifest, Partition
from storage.log.retention import SegmentRetentionFacts, count_deletable_segments
from storage.process.slicing import paced

DAY_MS: Final = 86_400_000
MERGED_EXTENTS_MIN: Final = 8
"""When a partition ends with this many small extents, they are uploaded again as one extent."""
REWRITE_SLACK_BYTES: Final = 1024 * 1024
"""A compacted log is uploaded whole once the archive has twice its size plus this many bytes."""

_get_end_offset: Final = attrgetter("end_offset")


def next_manifest(manifest: Manifest) -> Manifest:
    """Return the next manifest, with the same points and without topics."""
    return Manifest(
        generation=manifest.generation + 1,
        points=manifest.points,
        expiry_timestamp_ms=manifest.expiry_timestamp_ms,
        retired_cluster_ids=manifest.retired_cluster_ids,
        deletions=manifest.deletions,
        terms=manifest.terms,
    )


def raise_start_offset(partition: Partition, offset: int) -> None:
    """Drop the records below `offset`. An offset at or below the start changes nothing."""
    if offset <= partition.start_offset:
        return
    partition.start_offset = offset
    del partition.extents[: bisect_right(partition.extents, offset, key=_get_end_offset)]
    if not partition.extents:
        if offset > partition.end_offset:  # the transactions' markers may be skipped
            del partition.open_transactions[:]
        partition.end_offset = offset
        del partition.epochs[:]
    while len(partition.epochs) > 1 and partition.epochs[1].start_offset <= offset:
        del partition.epochs[0]


def apply_retention(
    partition: Partition,
    config: LogConfig,
    timestamp_ms: int,
    node_time: Callable[[int], int] = int,
) -> None:
    """Apply the total retention of a tiered topic. `retention.bytes` is compared with the archived
    bytes alone, without the replicas' local copies.

    `node_time` translates a client's timestamp to the time of a clock that a test has moved.
    """
    if not config.deletes or not partition.extents:
        return
    extents = partition.extents if config.retention_bytes is not None else partition.extents[:64]
    count = count_deletable_segments(
        [
            SegmentRetentionFacts(
                extent.records_bytes,
                extent.end_offset,
                node_time(extent_retention_start_ms(extent, counts_arrival=config.counts_arrival)),
            )
            for extent in extents
        ],
        replace(config, is_tiered=False),  # the total retention, not the local one
        timestamp_ms=timestamp_ms,
        log_start_offset=partition.start_offset,
        high_watermark=partition.end_offset,
    )
    if count:
        raise_start_offset(partition, extents[count - 1].end_offset)


def is_caught_up(partition: Partition, position: LeaderOffsets) -> bool:
    """Return whether the archive has exactly the leader's committed records."""
    is_compared = not partition.epochs or partition.compared_leader_epoch == position.leader_epoch
    return is_compared and partition.end_offset == position.high_watermark


def next_upload_range(
    partition: Partition,
    position: LeaderOffsets,
    *,
    compacts: bool,
    timestamp_ms: int,
    is_erasing: bool = False,
) -> Range | None:
    """Return the range that the leader has to upload, or None if there is nothing to upload.

    The caller sets the range's topic id and index. With `is_erasing`, a compacted log is uploaded
    whole if the archive can have any record that compaction has removed.
    """
    is_whole = compacts and _is_whole_log_upload_due(
        partition, position, timestamp_ms, is_erasing=is_erasing
    )
    if is_caught_up(partition, position) and not is_whole:
        return None
    upload_range = Range(
        leader_epoch=position.leader_epoch,
        from_offset=partition.start_offset if is_whole else _merge_start_offset(partition),
        to_offset=position.high_watermark,
        archived_offset=partition.end_offset,
        is_whole=is_whole,
    )
    if partition.epochs:
        upload_range.archived_leader_epoch = partition.epochs[-1].leader_epoch
    if partition.extents and partition.compared_leader_epoch != position.leader_epoch:
        upload_range.last_extent = partition.extents[-1].SerializeToString()
    if partition.open_transactions and not is_whole:
        open_at_end = Partition(open_transactions=partition.open_transactions)
        upload_range.open_transactions = open_at_end.SerializeToString()
    return upload_range


def _is_whole_log_upload_due(
    partition: Partition, position: LeaderOffsets, timestamp_ms: int, *, is_erasing: bool
) -> bool:
    """Return whether a compacted log should be uploaded whole, so that the archive also drops the
    records that compaction has removed.
    """
    if not partition.extents:
        return position.high_watermark > partition.end_offset
    if partition.start_offset < position.start_offset and position.unexplained_missing_offset_count:
        return False  # the archive has records that the leader has lost
    size = sum(extent.records_bytes for extent in partition.extents)
    if is_erasing:  # new records can hide that the log has shrunk
        return size != position.size or position.high_watermark > partition.end_offset
    if timestamp_ms - partition.rewritten_timestamp_ms > DAY_MS:
        return size > position.size  # so that a deleted key leaves the archive too
    return size > 2 * position.size + REWRITE_SLACK_BYTES


def _merge_start_offset(partition: Partition) -> int:
    """Return the offset from which small extents are uploaded again.

    The new upload merges the small extents at the partition's end into one, so that a quiet
    partition has few extents. Apart from the newest few, an extent is included only if the extents
    after it are together at least twice as large. Each byte is therefore uploaded only a few times.
    """
    offset, size, count = partition.end_offset, 0, 0
    for extent in reversed(partition.extents):
        if extent.is_page or max(size, extent.records_bytes) >= SMALL_EXTENT_BYTES:
            break
        if extent.base_offset < partition.start_offset:
            break
        if count >= MERGED_EXTENTS_MIN // 2 and extent.records_bytes > size // 2:
            break
        offset, size, count = extent.base_offset, size + extent.records_bytes, count + 1
    return offset if count >= MERGED_EXTENTS_MIN else partition.end_offset


def partitions_due_for_extent_page(manifest: Manifest) -> list[Partition]:
    """Return the partitions that may have enough extents for a page."""
    return [
        partition
        for topic in manifest.topics
        for partition in paced(topic.partitions)
        if len(partition.extents) >= PAGE_EXTENTS and not partition.extents[-PAGE_EXTENTS].is_page
    ]


def count_mergeable_extents(partition: Partition) -> int:
    """Return how many extents at the end may still be merged, at most PAGE_EXTENTS."""
    last = reversed(partition.extents[-PAGE_EXTENTS:])
    return len([*takewhile(lambda extent: extent.records_bytes < SMALL_EXTENT_BYTES, last)])


def add_uploaded_extents(
    partition: Partition, wanted: Range, uploaded: Partition, timestamp_ms: int
) -> None:
    """Add the extents of `uploaded` to `partition`, replacing those that cover the same offsets.

    An upload that ends before the archived end offset is ignored.
    """
    partition.compared_leader_epoch = uploaded.compared_leader_epoch = wanted.leader_epoch
    if not uploaded.extents or uploaded.end_offset < partition.end_offset:
        return
    if wanted.is_whole:
        partition.CopyFrom(uploaded)
        partition.rewritten_timestamp_ms = timestamp_ms
        return
    kept_count = bisect_right(partition.extents, uploaded.start_offset, key=_get_end_offset)
    # Move the aborted transactions of the replaced extents to the new extents.
    for replaced in partition.extents[kept_count:]:
        for aborted in replaced.aborted:
            at = bisect_right(uploaded.extents, aborted.last_offset, key=_get_end_offset)
            uploaded.extents[at].aborted.append(aborted)
    for extent in uploaded.extents:
        extent.aborted.sort(key=attrgetter("last_offset"))
        set_first_aborted_offset(extent)
    del partition.extents[kept_count:]
    partition.extents.extend(uploaded.extents)
    partition.end_offset = uploaded.end_offset
    for entry in uploaded.epochs:
        if not partition.epochs or entry.leader_epoch > partition.epochs[-1].leader_epoch:
            partition.epochs.append(entry)
    del partition.open_transactions[:]
    partition.open_transactions.extend(uploaded.open_transactions)


def truncate(
    partition: Partition, tail: Sequence[Extent], offset: int, rest: Extent | None
) -> None:
    """End the partition at `offset`, after an unclean election.

    `tail` has the extents of all entries that end above `offset`, with pages resolved. `rest` is
    the part below `offset` of the extent that `offset` lies in.
    """
    # A transaction whose ABORT marker is cut off becomes open again.
    open_by_producer = {
        transaction.producer_id: transaction for transaction in partition.open_transactions
    }
    first_offsets = {
        transaction.producer_id: transaction.first_offset
        for transaction in open_by_producer.values()
    }
    for aborted in (transaction for extent in tail for transaction in extent.aborted):
        if aborted.first_offset < offset <= aborted.last_offset:
            first_offsets[aborted.producer_id] = aborted.first_offset
    producer_epochs = {
        producer_id: transaction.producer_epoch
        for producer_id, transaction in open_by_producer.items()
    }
    del partition.open_transactions[:]
    for producer_id, first_offset in first_offsets.items():
        if first_offset < offset:
            partition.open_transactions.add(
                producer_id=producer_id,
                producer_epoch=producer_epochs.get(producer_id, 0),
                first_offset=first_offset,
            )
    del partition.extents[bisect_right(partition.extents, offset, key=_get_end_offset) :]
    partition.extents.extend(extent for extent in tail if extent.end_offset <= offset)
    if rest is not None:
        partition.extents.append(rest)
    if partition.extents:
        offset = partition.extents[-1].end_offset
    partition.start_offset, partition.end_offset = min(partition.start_offset, offset), offset
    while partition.epochs and partition.epochs[-1].start_offset >= offset:
        del partition.epochs[-1]
