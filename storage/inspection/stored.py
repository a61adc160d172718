"""Reads the checkpoints of a log directory without a lock, and without creating a file.

The checkpoints are an LMDB database (an *environment*). An LMDB reader normally registers in the
lock file, so that the writer does not reuse the pages that it reads. That needs write access, so
this reader does not register. A running broker may then overwrite the pages of a state that is two
commits old. Each read here is therefore a separate transaction, far shorter than the five seconds
between commits. Each read also opens the environment again, so that it does not matter if the map
grows meanwhile.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import lmdb

from ottla.core.errors import DecodeError
from storage import names
from storage.checkpoints.cache import (
    FORMAT_VERSION,
    VERSION_KEY,
    Checkpoints,
    LogCheckpoint,
    LogKey,
)
from storage.checkpoints.lmdb_store import INITIAL_MAP_BYTES, refuse_newer_lmdb
from storage.errors import NewerFormat
from storage.producers.state import ProducerState


class ReadOnlyStore:
    """A `CheckpointStore` that rejects `write`.

    Raises DecodeError if LMDB reports damage, and NewerFormat if a newer release wrote the
    store."""

    def __init__(self, path: str) -> None:
        self._path = path
        try:
            stored_version = self.read(VERSION_KEY)
        except DecodeError:
            refuse_newer_lmdb(path)
            raise
        if stored_version is None:
            raise DecodeError(f"{path} has no format version")
        if (version := int.from_bytes(stored_version, "big")) > FORMAT_VERSION:
            raise NewerFormat(path, version, FORMAT_VERSION)

    def read(self, key: bytes) -> bytes | None:
        try:
            with self._open() as environment, environment.begin() as transaction:
                value: bytes | None = transaction.get(key)
                return value
        except lmdb.Error as error:
            raise DecodeError(f"{self._path}: {error}") from error

    def read_prefix(self, prefix: bytes) -> dict[bytes, bytes]:
        values: dict[bytes, bytes] = {}
        try:
            with self._open() as environment, environment.begin() as transaction:
                cursor = transaction.cursor()
                if cursor.set_range(prefix):
                    for key, value in cursor:
                        if not key.startswith(prefix):
                            break
                        values[key] = value
        except lmdb.Error as error:
            raise DecodeError(f"{self._path}: {error}") from error
        return values

    def write(self, changes: Mapping[bytes, bytes | None]) -> None:
        raise OSError(f"{self._path} is open for reading only")

    def close(self) -> None:
        pass

    def _open(self) -> Any:
        file = os.path.join(self._path, "data.mdb")
        try:
            size = os.path.getsize(file)
        except OSError as error:
            raise DecodeError(f"{file}: {error.strerror}") from error
        environment = lmdb.open(
            self._path,
            map_size=max(INITIAL_MAP_BYTES, -(-size // INITIAL_MAP_BYTES) * INITIAL_MAP_BYTES),
            readonly=True,
            lock=False,
            create=False,
            readahead=False,
        )
        # If the file was truncated, reading a page beyond its end would kill this process (SIGBUS).
        used_bytes = (environment.info()["last_pgno"] + 1) * environment.stat()["psize"]
        if used_bytes > os.path.getsize(file):
            environment.close()
            raise DecodeError(f"{file} is shorter than its own pages: it was truncated")
        return environment


@dataclass(slots=True)
class StoredCheckpoints:
    """The checkpoints of one log. Lost values are None or empty."""

    checkpoint: LogCheckpoint | None
    high_watermark: int | None
    clean_offset: int | None
    snapshots: dict[int, ProducerState | None]  # by offset; None if damaged
    manifest: bytes | None = None  # the copy of the manifest
    is_unclean: bool = False  # whether the log was not opened since an unclean stop
    stop_timestamp_ms: int | None = None  # the time of its directory's last clean stop

    @classmethod
    def unknown(cls) -> StoredCheckpoints:
        """Return the value for a log without any checkpoint."""
        return cls(None, None, None, {})

    @classmethod
    def load(cls, checkpoints: Checkpoints, key: LogKey) -> StoredCheckpoints:
        """Read the checkpoints of a log. Raises DecodeError if the store is damaged."""
        snapshots: dict[int, ProducerState | None] = {}
        for offset in checkpoints.snapshot_offsets(key):
            data = checkpoints.snapshot(key, offset)
            try:
                snapshots[offset] = None if data is None else ProducerState.decode(data)
            except DecodeError:
                snapshots[offset] = None
        if None in snapshots.values():  # unreadable snapshots may just have been removed
            remaining = set(checkpoints.snapshot_offsets(key))
            snapshots = {o: s for o, s in snapshots.items() if s is not None or o in remaining}
        return cls(
            checkpoints.log(key),
            checkpoints.high_watermark(key),
            checkpoints.clean_offset(key),
            snapshots,
            checkpoints.manifest(key),
            checkpoints.is_unclean(key),
            checkpoints.stop_timestamp_ms(key.directory_id),
        )


def open_checkpoints(directory: str) -> Checkpoints | None:
    """Open the checkpoints in a log directory. Returns None if it has none.

    A broker keeps all of its checkpoints in the first of its log directories. Raises DecodeError if
    they are damaged, and NewerFormat if a newer release wrote them.
    """
    path = os.path.join(directory, names.CHECKPOINTS_FOLDER)
    if not os.path.isdir(path):
        return None
    return Checkpoints(ReadOnlyStore(path))
