"""Formats the rows of `ottla log dump` as text or JSON, and reads the rows of `--checkpoints`.

A *row* is a dictionary whose `type` says what it describes (dump.py).
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from ottla.core.errors import DecodeError
from storage.checkpoints.cache import LogKey
from storage.directories import marks
from storage.inspection.dump import DumpError, Row, dump_checkpoint
from storage.inspection.selection import select_logs
from storage.inspection.stored import StoredCheckpoints, open_checkpoints
from storage.vfs import Vfs

SHOWN_CHARACTERS_MAX = 100
"""The most characters shown of a key or value, unless the user asks for full length."""


def row_json(row: Row) -> str:
    """Return one line of JSON. Bytes that are not UTF-8 appear as hex under the name `…_hex`."""
    fields: dict[str, Any] = {}
    for name, value in row.items():
        if isinstance(value, bytes):
            fields.update(_json_bytes(name, value))
        elif name == "headers":
            fields[name] = [{"name": key, **_json_bytes("value", header)} for key, header in value]
        else:
            fields[name] = value
    return json.dumps(fields, ensure_ascii=False)


def row_text(row: Row, *, full: bool) -> str:
    """Return one line of text. Bytes appear as escaped text if they are UTF-8, otherwise as hex."""
    match row["type"]:
        case "batch":
            return _batch_text(row)
        case "record":
            return _record_text(row, full=full)
        case "offset":
            return f"offset {row['last_offset']} ends the batch at byte {row['position']}"
        case "time":
            return f"timestamp {row['timestamp']} belongs to offset {row['last_offset']}"
        case "transaction":
            return (
                f"producer {row['producer_id']} aborted offsets {row['first_offset']} to "
                f"{row['last_offset']}, last stable offset {row['last_stable_offset']}"
            )
        case "manifest":
            return _manifest_text(row)
        case "segment":
            return _segment_text(row)
        case "partition":
            return (
                f"{row['topic']}-{row['partition']}: start offset {row['start_offset']}, "
                f"end offset {row['end_offset']}"
            )
        case "extent":
            return f"offsets {row['base_offset']} to {row['end_offset'] - 1} in {row['key']}"
        case "object":
            return json.dumps(row["content"], indent=2)
        case _:
            return _checkpoint_text(row)


def _batch_text(row: Row) -> str:
    parts = [
        f"byte {row['position']}",
        f"offsets {row['base_offset']} to {row['last_offset']}",
        f"{row['records']} records",
        f"{row['size']} bytes",
        f"epoch {row['leader_epoch']}",
        row["compression"],
        f"{row['timestamp_type']} {row['base_timestamp']} to {row['max_timestamp']}",
    ]
    if row["producer_id"] is not None:
        parts.append(f"producer {row['producer_id']} epoch {row['producer_epoch']}")
        if row["base_sequence"] >= 0:
            parts.append(f"sequences {row['base_sequence']} to {row['last_sequence']}")
    parts += [name for name in ("transactional", "control") if row[name]]
    if row["delete_horizon_ms"] is not None:
        parts.append(f"delete horizon {row['delete_horizon_ms']}")
    parts.append("crc ok" if row["crc_ok"] else "CRC WRONG")
    return " · ".join(parts)


def _record_text(row: Row, *, full: bool) -> str:
    parts = [f"  offset {row['offset']}", f"time {row['timestamp']}"]
    if "control" in row:
        parts.append(f"marker {row['control']}")
        if "coordinator_epoch" in row:
            parts.append(f"coordinator epoch {row['coordinator_epoch']}")
        return " · ".join(parts)
    parts.append(f"key {bytes_text(row['key'], full=full)}")
    parts.append(f"value {bytes_text(row['value'], full=full)}")
    parts += [
        f"header {bytes_text(name.encode(), full=full)}={bytes_text(value, full=full)}"
        for name, value in row["headers"]
    ]
    return " · ".join(parts)


def _manifest_text(row: Row) -> str:
    parts = [
        f"generation {row['generation']}",
        f"topic id {row['topic_id']}",
        f"partition {row['partition']}",
        f"log start {row['log_start_offset']}",
        f"deleted below {row['deleted_below']}",
        row["standing"].replace("_", " "),
    ]
    if row["refilling"]:
        parts.append("refilling")
    if row["damaged_offsets"]:
        parts.append(f"damaged at {', '.join(map(str, row['damaged_offsets']))}")
    if row["replay_offset"] is not None:
        parts.append(f"producers provisional from {row['replay_offset']}")
    if row["removed_offset"]:
        parts.append(f"tombstones removed below {row['removed_offset']}")
    if swap := row["pending_swap"]:
        parts.append(f"replacing offsets {swap['base_offset']} to {swap['end_offset'] - 1}")
    return " · ".join(parts)


def _segment_text(row: Row) -> str:
    base_offset, end_offset, size = row["base_offset"], row["end_offset"], row["size"]
    parts = [
        f"  segment {base_offset}",
        f"synced below offset {end_offset}",
        "content unknown" if size is None else f"{size} bytes · digest {row['digest']:08x}",
    ]
    match row["transaction_index_size"]:
        case None:
            parts.append("aborted transactions unknown")
        case 0:
            parts.append("no aborted transactions")
        case size if size < 0:
            parts.append("transaction index damaged")
        case size:
            parts.append(f"transaction index {size} bytes, crc {row['transaction_index_crc']:08x}")
    return " · ".join(parts)


def _checkpoint_text(row: Row) -> str:
    points = [
        f"{name} {row[field]}"
        for name, field in (
            ("recovery point", "recovery_point"),
            ("index point", "index_point"),
            ("log start", "log_start_offset"),
            ("high watermark", "high_watermark"),
            ("compacted below", "clean_offset"),
        )
        if row[field] is not None
    ]
    lines = [f"{row['folder']}: {', '.join(points) or 'no checkpoint'}"]
    lines += [
        f"  leader epoch {entry['leader_epoch']} from offset {entry['start_offset']}"
        for entry in row["leader_epochs"]
    ]
    for snapshot in row["producer_snapshots"]:
        summary = "damaged" if snapshot["damaged"] else str(len(snapshot["producers"]))
        lines.append(f"  producers below offset {snapshot['offset']}: {summary}")
        for producer in snapshot["producers"]:
            line = (
                f"    producer {producer['producer_id']} epoch {producer['producer_epoch']}, last "
                f"sequence {producer['last_sequence']}"
            )
            if producer["transaction_first_offset"] is not None:
                line += f", open transaction from {producer['transaction_first_offset']}"
            lines.append(line)
    return "\n".join(lines)


def bytes_text(data: bytes | None, *, full: bool) -> str:
    """Return bytes without control characters, so that a record cannot control a terminal."""
    if data is None:
        return "null"
    try:
        text = data.decode("utf-8")
        shown = "".join(c if c.isprintable() else _escape_character(c) for c in text)
        shown = f"'{shown}'"
    except UnicodeDecodeError:
        shown = f"0x{data.hex()}"
    if not full and len(shown) > SHOWN_CHARACTERS_MAX:
        return f"{shown[:SHOWN_CHARACTERS_MAX]}… ({len(data)} bytes)"
    return shown


def _escape_character(character: str) -> str:
    return character.encode("unicode_escape").decode("ascii")


def _json_bytes(name: str, data: bytes | None) -> dict[str, str | None]:
    if data is None:
        return {name: None}
    try:
        return {name: data.decode("utf-8")}
    except UnicodeDecodeError:
        return {f"{name}_hex": data.hex()}


def dump_checkpoints(vfs: Vfs, path: str) -> Iterator[Row]:
    """Yield one row for each log at `path`.

    Raises ConfigError if nothing there belongs to a log, or if its directory is damaged. Raises
    DumpError if the checkpoints are missing or damaged, or if a log has no topic id.
    """
    for selected in select_logs(vfs, [path]):
        meta = marks.read_meta_properties(vfs, selected.directory)
        try:
            store = open_checkpoints(selected.directory)
            if meta is None or store is None:
                raise DumpError(
                    f"{selected.directory or '.'} holds no checkpoints: a broker keeps them in the "
                    "first of its log.dirs"
                )
            for log in selected.logs:
                topic_id = marks.read_partition_metadata(vfs, log.path)
                if topic_id is None:
                    raise DumpError(f"{log.path} has no readable topic id")
                key = LogKey(meta.directory_id, topic_id, log.partition)
                yield dump_checkpoint(log.path, key, StoredCheckpoints.load(store, key))
        except DecodeError as error:
            raise DumpError(str(error)) from error
