"""Turns the content of a log's files into rows: dictionaries to print as text or as JSON.

Every row has a `type`: batch, record, offset, time, transaction, manifest, segment or checkpoint;
in an archive also partition, extent or object. A problem raises `DumpError`, but only after the
rows before it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from typing import Any, TypeAlias

from ottla.core.errors import DecodeError, OttlaError
from ottla.core.identifiers import uuid_text
from ottla.record.batch import COMPRESSION_MASK, BatchHeader, Record, iter_records
from ottla.record.compression import Compression
from ottla.record.control import control_record_type, coordinator_epoch_of
from storage import names
from storage.checkpoints.cache import LogKey
from storage.inspection.batches import Damage, StoredBatch, walk_batches
from storage.inspection.index_files import (
    OFFSET_ENTRY_STRUCT,
    TIME_ENTRY_STRUCT,
    TRANSACTION_ENTRY_STRUCT,
    read_entries,
)
from storage.inspection.stored import StoredCheckpoints
from storage.manifest.file import ManifestFile
from storage.vfs import OpenMode, Vfs

Row: TypeAlias = dict[str, Any]

_BASE_OFFSET_PATTERN = re.compile(r"(\d{20})\.")
_CODEC_NAMES = {int(codec): codec.name.lower() for codec in Compression}


class DumpError(OttlaError):
    """A file cannot be read. The message names the file, the position and the cause."""


def dump_file(
    vfs: Vfs, path: str, *, from_offset: int, max_rows: int | None, records: bool
) -> Iterator[Row]:
    """Yield the rows of one file. Its suffix decides how it is read.

    `max_rows` limits the rows. If `records` is set, only the rows of records count towards the
    limit. Raises DumpError if the file is damaged or of another kind, and OSError if the disk
    fails.
    """
    suffix = os.path.splitext(path)[1]
    if suffix == names.CUT_SUFFIX:
        suffix = names.LOG_SUFFIX
    match suffix:
        case names.LOG_SUFFIX:
            rows = _log_rows(vfs, path, from_offset, records=records)
        case names.INDEX_SUFFIX:
            rows = _offset_index_rows(vfs, path, from_offset)
        case names.TIME_INDEX_SUFFIX:
            rows = _time_index_rows(vfs, path, from_offset)
        case names.TRANSACTION_INDEX_SUFFIX:
            rows = _transaction_index_rows(vfs, path, from_offset)
        case _ if os.path.basename(path) == names.MANIFEST_FILE:
            rows = _manifest_rows(vfs, path, from_offset)
        case _:
            raise DumpError(f"{path}: neither a segment nor an index (.log, .index, …)")
    counted = "record" if records and suffix == names.LOG_SUFFIX else None
    yield from limit_rows(rows, max_rows, counted)


def limit_rows(rows: Iterable[Row], max_rows: int | None, counted: str | None) -> Iterator[Row]:
    """Yield at most `max_rows` rows. If `counted` is set, only rows of that type count."""
    rows_left = max_rows
    for row in rows:
        if rows_left is not None and counted in (None, row["type"]):
            if rows_left <= 0:
                return
            rows_left -= 1
        yield row


def dump_checkpoint(folder: str, key: LogKey, stored: StoredCheckpoints) -> Row:
    """Return what the checkpoints contain about one log."""
    checkpoint = stored.checkpoint
    return {
        "type": "checkpoint",
        "folder": folder,
        "topic_id": uuid_text(key.topic_id),
        "partition": key.partition,
        "recovery_point": None if checkpoint is None else checkpoint.recovery_point,
        "index_point": None if checkpoint is None else checkpoint.index_point,
        "log_start_offset": None if checkpoint is None else checkpoint.log_start_offset,
        "high_watermark": stored.high_watermark,
        "clean_offset": stored.clean_offset,
        "leader_epochs": [
            {"leader_epoch": leader_epoch, "start_offset": start_offset}
            for leader_epoch, start_offset in (checkpoint.epochs if checkpoint else ())
        ],
        "producer_snapshots": [
            {
                "offset": offset,
                "damaged": state is None,
                "producers": [
                    {
                        "producer_id": producer_id,
                        "producer_epoch": producer.producer_epoch,
                        "last_sequence": producer.last_sequence,
                        "transaction_first_offset": producer.transaction_first_offset,
                    }
                    for producer_id, producer in (state.items() if state else ())
                ],
            }
            for offset, state in sorted(stored.snapshots.items())
        ],
    }


# Files


def _log_rows(vfs: Vfs, path: str, from_offset: int, *, records: bool) -> Iterator[Row]:
    file = vfs.open(path, OpenMode.READ)
    try:
        batches = walk_batches(file, 0, file.size())
        yield from batch_rows(path, batches, from_offset, records=records)
    except Damage as damage:
        raise DumpError(f"{path}, byte {damage.position}: {damage.cause}") from damage
    finally:
        file.close()


def batch_rows(
    path: str, batches: Iterable[StoredBatch], from_offset: int, *, records: bool
) -> Iterator[Row]:
    """Yield a row for each batch that ends above `from_offset`, and with `records` for
    its records.
    """
    for batch in batches:
        if batch.header.next_offset > from_offset:
            yield _batch_row(batch)
            if records:
                yield from _record_rows(path, batch, from_offset)


def _batch_row(batch: StoredBatch) -> Row:
    header = batch.header
    codec = header.attributes & COMPRESSION_MASK
    return {
        "type": "batch",
        "position": batch.position,
        "size": header.size,
        "base_offset": header.base_offset,
        "last_offset": header.last_offset,
        "records": header.record_count,
        "leader_epoch": header.leader_epoch,
        "compression": _CODEC_NAMES.get(codec, str(codec)),
        "timestamp_type": "LogAppendTime" if header.log_append_time else "CreateTime",
        "base_timestamp": header.base_timestamp,
        "max_timestamp": header.max_timestamp,
        "producer_id": header.producer_id if header.has_producer_id else None,
        "producer_epoch": header.producer_epoch if header.has_producer_id else None,
        "base_sequence": header.base_sequence if header.has_producer_id else None,
        "last_sequence": header.last_sequence if header.has_producer_id else None,
        "transactional": header.is_transactional,
        "control": header.is_control,
        "delete_horizon_ms": header.delete_horizon_ms,
        "crc": header.crc,
        "crc_ok": batch.crc_ok,
    }


def _record_rows(path: str, batch: StoredBatch, from_offset: int) -> Iterator[Row]:
    header = batch.header
    where = f"{path}, byte {batch.position}, offset {header.base_offset}"
    if batch.data is None:
        raise DumpError(f"{where}: a batch of {header.size} bytes is too large to read its records")
    try:
        for record in iter_records(batch.data, 0, header):
            if record.offset >= from_offset:
                yield _record_row(header, record)
    except DecodeError as error:
        raise DumpError(f"{where}: {error}") from error


def _record_row(header: BatchHeader, record: Record) -> Row:
    row: Row = {"type": "record", "offset": record.offset, "timestamp": record.timestamp}
    if header.is_control:
        kind = control_record_type(record.key)
        row["control"] = "unknown" if kind is None else kind.name
        if header.has_producer_id:
            row["coordinator_epoch"] = coordinator_epoch_of(record.value)
        return row
    row["key"] = record.key
    row["value"] = record.value
    row["headers"] = list(record.headers)
    return row


def _offset_index_rows(vfs: Vfs, path: str, from_offset: int) -> Iterator[Row]:
    base_offset = _base_offset_from_path(path)
    _check_whole_index_entries(vfs, path, OFFSET_ENTRY_STRUCT.size)
    for at, (relative, position) in read_entries(vfs, path, OFFSET_ENTRY_STRUCT):
        if base_offset + relative >= from_offset:
            yield {
                "type": "offset",
                "at": at,
                "last_offset": base_offset + relative,
                "position": position,
            }


def _time_index_rows(vfs: Vfs, path: str, from_offset: int) -> Iterator[Row]:
    base_offset = _base_offset_from_path(path)
    _check_whole_index_entries(vfs, path, TIME_ENTRY_STRUCT.size)
    for at, (timestamp, relative) in read_entries(vfs, path, TIME_ENTRY_STRUCT):
        if base_offset + relative >= from_offset:
            yield {
                "type": "time",
                "at": at,
                "timestamp": timestamp,
                "last_offset": base_offset + relative,
            }


def _transaction_index_rows(vfs: Vfs, path: str, from_offset: int) -> Iterator[Row]:
    _check_whole_index_entries(vfs, path, TRANSACTION_ENTRY_STRUCT.size)
    for at, (version, producer_id, first, last, stable) in read_entries(
        vfs, path, TRANSACTION_ENTRY_STRUCT
    ):
        if last >= from_offset:
            yield {
                "type": "transaction",
                "at": at,
                "version": version,
                "producer_id": producer_id,
                "first_offset": first,
                "last_offset": last,
                "last_stable_offset": stable,
            }


def _manifest_rows(vfs: Vfs, path: str, from_offset: int) -> Iterator[Row]:
    vfs.open(path, OpenMode.READ).close()  # an absent file is not a damaged one
    manifest = ManifestFile(vfs, os.path.dirname(path)).read()
    if manifest is None:
        raise DumpError(f"{path}: neither of its two slots has a valid manifest")
    swap, deletions = manifest.pending_swap, manifest.deletions
    yield {
        "type": "manifest",
        "generation": manifest.generation,
        "topic_id": uuid_text(manifest.topic_id),
        "partition": manifest.partition,
        "log_start_offset": manifest.start_offset,
        "deleted_below": manifest.deleted_below,
        "standing": manifest.trust.name.lower(),
        "refilling": manifest.is_refilling,
        "damaged_offsets": list(manifest.damaged_offsets),
        "replay_offset": manifest.replay_offset,
        "gap_offset": manifest.gap_offset,
        "removed_offset": None if deletions is None else deletions.removed.end_offset,
        "pending_swap": swap and {"base_offset": swap[0], "end_offset": swap[1]},
    }
    for base_offset, end_offset, content, transactions in manifest.segments:
        if max(end_offset, base_offset + 1) > from_offset:
            yield {
                "type": "segment",
                "base_offset": base_offset,
                "end_offset": end_offset,
                "size": None if content is None else content.size,
                "digest": None if content is None else content.digest,
                "transaction_index_size": None if transactions is None else transactions.size,
                "transaction_index_crc": None if transactions is None else transactions.crc,
            }


def _base_offset_from_path(path: str) -> int:
    match = _BASE_OFFSET_PATTERN.match(os.path.basename(path))
    if match is None:
        raise DumpError(f"{path}: its name does not begin with the 20 digits of a base offset")
    return int(match[1])


def _check_whole_index_entries(vfs: Vfs, path: str, entry_size: int) -> None:
    """Raise DumpError unless the index file consists of whole entries."""
    file = vfs.open(path, OpenMode.READ)
    try:
        size = file.size()
    finally:
        file.close()
    if size % entry_size:
        position = size // entry_size * entry_size
        raise DumpError(f"{path}, byte {position}: it ends within an entry of {entry_size} bytes")
