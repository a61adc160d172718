"""Reads batches from a log of this broker, to repair another replica that is damaged.

The result is a `Copy`: the batches, or the reason why this log cannot provide them.

A `Read` is the request. It has the damaged offsets, and the end offset of each leader epoch in the
damaged log. A log's *clean offset* is how far it is compacted. Its *removed offset* is how far
compaction has removed tombstones and transaction markers.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from broker.generated.repair_pb2 import DAMAGED, MISSING, Copy, Read
from broker.repair.copies import common_history_end, epoch_ends, extract_copy, unavailable_copy
from broker.replication.feed import next_offset_of
from ottla.record.batch import read_header
from storage.errors import DamagedBatch
from storage.lookups import run_lookup
from storage.repair.ranges import may_be_compacted
lazy from storage.log.log import Log, LogSlice

PIECE_BYTES: Final = 1 << 20
"""The largest size of a copy, unless its only batch is larger."""
READ_ATTEMPTS_MAX: Final = 8
"""The most reads for one copy. A read is repeated if it finds damage, or if the log changes
meanwhile.
"""


async def read_copy(log: Log, read: Read) -> Copy:
    """Return checked batches, or why there are none. Raises the errors of `Log.read`."""
    for _ in range(READ_ATTEMPTS_MAX):
        # Wait until the log has finished examining the damage that reads have found.
        await log.damage.settled()
        truncations, clean_offset = log.truncations, log.rewrites.compacted.clean_offset
        try:
            copy = await _read_once(log, read)
        except DamagedBatch:
            continue
        except OSError as error:
            log.reader.fail_reading(error)
        if truncations == log.truncations:
            # Compaction may have run during the read. Report the clean offset from before the read
            # and the removed offset from after it. The copy is then compacted at least as far as
            # reported, and lacks no more tombstones than reported.
            copy.clean_offset, copy.removed_offset = (
                clean_offset,
                log.rewrites.compacted.removed_offset,
            )
            return copy
    return unavailable_copy(read, "is still examining its own log")


def knows_transactions(log: Log, base_offset: int) -> bool:
    """Whether the log has seen the damaged batches from `base_offset` on while they were intact."""
    replay_offset = log.damage.replay_offset
    return replay_offset is None or replay_offset > base_offset


async def _read_once(log: Log, read: Read) -> Copy:
    base_offset, written_end_offset = read.base_offset, log.written_end_offset
    common_end_offset = min(
        common_history_end(epoch_ends(log.epochs.entries, written_end_offset), read.epoch_ends),
        written_end_offset,
    )
    offset, end_offset = (
        max(base_offset, log.log_start_offset),
        min(read.end_offset, common_end_offset),
    )
    if offset >= end_offset:
        has_other_records = common_end_offset <= base_offset < written_end_offset
        reason = "has other records there" if has_other_records else "does not have them"
        return Copy(outcome=MISSING, end_offset=read.end_offset, reason=reason)
    if common_end_offset < min(log.rewrites.clean_offset, max(read.epoch_ends.values())):
        return unavailable_copy(read, "has compacted them with records of another history")
    if (damage := log.damage.at(offset)) is not None:
        return Copy(
            outcome=DAMAGED,
            end_offset=min(damage.end_offset, end_offset),
            knows_transactions=knows_transactions(log, damage.base_offset),
            reason="has the same damage",
        )
    log_slice = await run_lookup(partial(_find_slice, log, offset, end_offset))
    if log_slice is None:
        return unavailable_copy(read, "is changing its log")
    data = await asyncio.to_thread(log_slice.read)
    # The log start may lie inside a batch.
    if (start_offset := min(offset, read_header(data).base_offset)) > base_offset:
        return Copy(outcome=MISSING, end_offset=start_offset, reason="has deleted them")
    end_offset = min(end_offset, await asyncio.to_thread(next_offset_of, data))
    compacts = may_be_compacted(log, offset)
    return await asyncio.to_thread(extract_copy, data, base_offset, end_offset, compacts=compacts)


def _find_slice(log: Log, offset: int, end_offset: int) -> LogSlice | None:
    """Read the batches that end by `end_offset`. If there are none, read the next batch, which
    proves that there is a gap.
    """
    log_slice = log.read(offset, PIECE_BYTES, end_offset=end_offset)
    return log_slice or log.read(offset, 1, end_offset=log.written_end_offset)
