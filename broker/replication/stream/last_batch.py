"""Compares a follower's last batch with the leader's batch at that offset (SAFETY rule 49).

Matching leader epochs prove that two logs are equal only if the files are the ones that the brokers
wrote. After a crash, nothing on disk records what the unsynced end of a log should contain. That
end could be a file from another log with the same offsets and epochs. It could also be a batch with
a damaged offset or leader epoch, two fields that the CRC does not cover.

Only an *original* batch, one that still has all its records, is the same on all replicas.
Compaction shortens, rewrites and removes batches on each replica at a different time. Empty batches
only fill offsets whose records are gone. A follower sends its last batch only if it is an intact
original.

Both functions read the log, so the event loop must call them through `run_from_page_cache`.
"""

from __future__ import annotations

import sys

from broker.replication.stream.frames import LastBatchIdentity, Subscribe
from ottla.core.errors import ProtocolError
from ottla.record.batch import BatchHeader, read_header
lazy from storage.log.log import Log


def last_batch_of(log: Log) -> LastBatchIdentity | None:
    """Describe the last batch of a follower's log. Returns None unless it is an intact original."""
    # This is the last batch, so no size limit is needed. Without one, the read does not have to
    # look up where the batch ends.
    header = _header_at(log, log.log_end_offset - 1, max_bytes=sys.maxsize)
    return (
        _to_last_batch(header)
        if header is not None and _is_untouched_by_compaction(header)
        else None
    )


def last_batch_differs_on_leader(log: Log, subscribe: Subscribe) -> bool:
    """Whether the leader's `log` has an intact batch at the follower's last offset that differs
    from the follower's last batch.
    """
    follower_batch = subscribe.last_batch
    header = (
        None
        if follower_batch is None
        else _header_at(log, subscribe.log_end_offset - 1, max_bytes=1)
    )
    if follower_batch is None or header is None or not header.record_count:
        return False
    if _is_untouched_by_compaction(header):
        return _to_last_batch(header) != follower_batch
    # Compaction changes the CRC of a batch, but neither its offsets nor its leader epoch.
    return _to_last_batch(header)._replace(crc=follower_batch.crc) != follower_batch


def _header_at(log: Log, offset: int, *, max_bytes: int) -> BatchHeader | None:
    """Return the header of the intact batch that contains `offset`, or None."""
    try:
        log_slice = log.read(offset, max_bytes, end_offset=log.written_end_offset)
        header = None if log_slice is None else read_header(log_slice.read())
    except OSError, ProtocolError:  # a later read for replication handles a failed disk
        return None
    return header if header is not None and header.base_offset <= offset else None


def _is_untouched_by_compaction(header: BatchHeader) -> bool:
    has_all_records = header.record_count == header.last_offset_delta + 1
    return has_all_records and header.delete_horizon_ms is None


def _to_last_batch(header: BatchHeader) -> LastBatchIdentity:
    return LastBatchIdentity(header.base_offset, header.leader_epoch, header.crc)
