"""Reads the records of a log's folder as a consumer with read_committed would receive them."""

from __future__ import annotations

import os
from collections.abc import Iterator

from ottla.core.errors import ConfigError, DecodeError
from ottla.record.batch import Record, iter_records
from ottla.record.control import ControlRecordType, control_record_type
from storage import names
from storage.inspection.batches import Damage, StoredBatch, walk_batches
from storage.inspection.dump import DumpError
from storage.vfs import OpenMode, Vfs


def committed_records(vfs: Vfs, source: str, from_offset: int) -> Iterator[Record]:
    """Yield the records from `from_offset` on, except those of transactions that did not commit.

    `source` is a log's folder, or a `.cut` file (the truncated end of a damaged log). Raises
    ConfigError if the folder has no segments. If there is damage, raises DumpError after the last
    record before it.
    """
    paths = (
        [source] if source.endswith(names.CUT_SUFFIX) else _segment_paths(vfs, source, from_offset)
    )
    uncommitted = _uncommitted_base_offsets(vfs, paths)
    for path, batch in _read_batches(vfs, paths):
        header = batch.header
        is_wanted = header.next_offset > from_offset and header.base_offset not in uncommitted
        if is_wanted and not header.is_control:
            yield from (
                record for record in _read_records(path, batch) if record.offset >= from_offset
            )


def _segment_paths(vfs: Vfs, folder: str, from_offset: int) -> list[str]:
    """Return the paths of the segments, from the one that contains `from_offset` on."""
    file_names = vfs.listdir(folder) if vfs.is_dir(folder) else []
    paths = [
        os.path.join(folder, n) for n in sorted(file_names) if names.base_offset_of(n) is not None
    ]
    if not paths:
        raise ConfigError(f"{folder} is not the folder of a log: it has no files like 0….log")
    while len(paths) > 1 and int(os.path.basename(paths[1])[:20]) <= from_offset:
        del paths[0]  # skip earlier segments, so that damage in them does not stop the read
    return paths


def _uncommitted_base_offsets(vfs: Vfs, paths: list[str]) -> set[int]:
    """Return the base offsets of the batches of aborted and unfinished transactions."""
    aborted: set[int] = set()
    undecided: dict[int, list[int]] = {}
    try:
        for path, batch in _read_batches(vfs, paths):
            header = batch.header
            if header.is_control:
                kinds = [control_record_type(record.key) for record in _read_records(path, batch)]
                offsets = undecided.pop(header.producer_id, [])
                if ControlRecordType.COMMIT not in kinds:
                    aborted.update(offsets)
            elif header.is_transactional:
                undecided.setdefault(header.producer_id, []).append(header.base_offset)
    except DumpError:
        pass  # the second pass reports it, after the records that can be read
    return aborted.union(*undecided.values())


def _read_batches(vfs: Vfs, paths: list[str]) -> Iterator[tuple[str, StoredBatch]]:
    for path in paths:
        file = vfs.open(path, OpenMode.READ)
        try:
            for batch in walk_batches(file, 0, file.size()):
                if not batch.crc_ok:
                    raise DumpError(f"{path}, byte {batch.position}: the batch fails its checksum")
                yield path, batch
        except Damage as damage:
            raise DumpError(f"{path}, byte {damage.position}: {damage.cause}") from damage
        finally:
            file.close()


def _read_records(path: str, batch: StoredBatch) -> Iterator[Record]:
    where = f"{path}, byte {batch.position}"
    if batch.data is None:
        raise DumpError(f"{where}: a batch of {batch.header.size} bytes is too large")
    try:
        yield from iter_records(batch.data, 0, batch.header)
    except DecodeError as error:
        raise DumpError(f"{where}: {error}") from error
