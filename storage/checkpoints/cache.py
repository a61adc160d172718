"""Checkpoints: what a broker remembers about its logs, outside the logs.

The checkpoints are a cache, and the logs are the truth (SAFETY.md, rule 17). For each log they
hold:

- its recovery point, log start offset and leader epochs, in one record, so that they agree;
- its high watermark;
- a copy of its log manifest, by which a start notices a lost or older manifest file;
- snapshots of its producers.

The `note_…` methods buffer a change in memory, where reads find it at once. `commit` writes all
buffered changes durably, or none of them. If the disk is full, the changes stay buffered for the
next commit.

An *environment* is the set of files that holds the checkpoints. It has a random identity. Each log
directory has a *mark*, a small file that records whether the broker is running or has stopped
(directories/marks.py), and the mark repeats that identity. A broker therefore never trusts an older
environment that was left behind. If the environment itself fails, the broker abandons it: its
identity is removed from the marks, and the checkpoints live in memory alone until the process ends.
The next start then scans the logs.

The *index point* is the offset up to which the indexes of a log's segments are synced. The *resume
offset* is stored from `metadata.version` 31 on; manager/absent_logs.py explains it.

The keys are big endian. In a key, a log is directory id (16) + topic id (16) + partition (4):

    "v"                          format version uint32
    "i"                          identity of the environment, 22 characters
    "r" directory id             broker epoch int64 of the last process that used the directory
    "s" directory id             broker epoch int64 of the directory's last clean stop
    "t" directory id             wall time int64 of that stop, in ms
    "l" log                      recovery point int64 | index point int64 | log start int64
                                   | { leader epoch int32 | start offset int64 }
    "h" log                      high watermark int64
    "c" log                      clean offset int64: compaction has seen everything below
    "m" log                      the copy of the manifest (manifest/manifest.py)
    "u" log                      one byte: the log was not opened since an unclean stop
    "f" log                      resume offset int64
    "p" log, offset uint64       crc32c uint32 | producer snapshot (see `producers`)
"""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from struct import Struct
from typing import Protocol

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid, random_uuid, uuid_text
from storage.errors import DISK_FULL_ERRNOS

FORMAT_VERSION = 1
VERSION_KEY = b"v"
_ENVIRONMENT_ID_KEY = b"i"
_LOG_KEY_PREFIXES = (b"l", b"h", b"c", b"m", b"u", b"f")
"""The kinds of entries that have one key for each log."""

_PARTITION_STRUCT = Struct(">I")
_OFFSET_STRUCT = Struct(">Q")
OFFSETS_SINCE_CHECKPOINT_MAX = 100_000_000
"""The most offsets that a log is assumed to have received between its last checkpoint and a crash.

That is 20 million records a second, since checkpoints are written every 5 s.
"""
_INT64 = Struct(">q")
_LOG_CHECKPOINT_STRUCT = Struct(">qqq")
_EPOCH_ENTRY_STRUCT = Struct(">iq")
_CRC_STRUCT = Struct(">I")


@dataclass(frozen=True, slots=True)
class LogKey:
    """Identifies a log by ids, never by the topic's name (SAFETY.md, rule 4)."""

    directory_id: Uuid
    topic_id: Uuid
    partition: int
    encoded: bytes = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        encoded = self.directory_id + self.topic_id + _PARTITION_STRUCT.pack(self.partition)
        object.__setattr__(self, "encoded", encoded)

    def encode(self) -> bytes:
        return self.encoded


@dataclass(frozen=True, slots=True)
class LogCheckpoint:
    """The checkpoint of one log at one moment.

    Everything below `recovery_point` was synced. `epochs` holds at least the epochs that begin
    below `recovery_point`. Segments that end at or below `index_point` have their indexes saved and
    synced.
    """

    recovery_point: int
    index_point: int
    log_start_offset: int
    epochs: tuple[tuple[int, int], ...]

    def encode(self) -> bytes:
        parts = [
            _LOG_CHECKPOINT_STRUCT.pack(
                self.recovery_point, self.index_point, self.log_start_offset
            )
        ]
        parts.extend(_EPOCH_ENTRY_STRUCT.pack(*entry) for entry in self.epochs)
        return b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> LogCheckpoint:
        """Decode what `encode` returned. Raises DecodeError if `data` is anything else."""
        if (
            len(data) < _LOG_CHECKPOINT_STRUCT.size
            or (len(data) - _LOG_CHECKPOINT_STRUCT.size) % _EPOCH_ENTRY_STRUCT.size
        ):
            raise DecodeError(f"a log checkpoint of {len(data)} bytes")
        recovery_point, index_point, log_start_offset = _LOG_CHECKPOINT_STRUCT.unpack_from(data)
        epochs = tuple(_EPOCH_ENTRY_STRUCT.iter_unpack(data[_LOG_CHECKPOINT_STRUCT.size :]))
        for (leader_epoch, start_offset), (next_epoch, next_offset) in pairwise(epochs):
            if leader_epoch >= next_epoch or start_offset >= next_offset:
                raise DecodeError("the leader epochs of a log checkpoint do not grow")
        return cls(recovery_point, index_point, log_start_offset, epochs)


class CheckpointStore(Protocol):
    """Stores the checkpoints. Values are bytes; a value of None in `write` deletes the key."""

    def read(self, key: bytes) -> bytes | None: ...

    def read_prefix(self, prefix: bytes) -> dict[bytes, bytes]:
        """Return all keys that begin with `prefix`, with their values."""
        ...

    def write(self, changes: Mapping[bytes, bytes | None]) -> None:
        """Write all changes durably, or none. Raises OSError if they cannot be written."""
        ...

    def close(self) -> None: ...


class MemoryStore:
    """A store for tests. Its values survive a simulated crash of the process."""

    def __init__(self) -> None:
        self.values: dict[bytes, bytes] = {}
        self.failure: OSError | None = None

    def read(self, key: bytes) -> bytes | None:
        return self.values.get(key)

    def read_prefix(self, prefix: bytes) -> dict[bytes, bytes]:
        return {key: value for key, value in self.values.items() if key.startswith(prefix)}

    def write(self, changes: Mapping[bytes, bytes | None]) -> None:
        if self.failure is not None:
            raise self.failure
        for key, value in changes.items():
            if value is None:
                self.values.pop(key, None)
            else:
                self.values[key] = value

    def close(self) -> None:
        pass


class Checkpoints:
    """Buffers changes to the checkpoints, serves reads, and commits the changes to the store.

    `commit` and `abandon` may run in any thread, all other methods only in the event loop's thread.
    """

    def __init__(self, store: CheckpointStore) -> None:
        self._store = store
        self._is_store_abandoned = False
        self.on_store_failed: Callable[[OSError], None] | None = None
        """Called in any thread when the environment fails. The callback removes the environment's
        identity from the marks.
        """
        self._uncommitted: dict[bytes, bytes | None] = {}
        # The changes that a running commit is writing. In both dictionaries, None deletes a key.
        self._committing: dict[bytes, bytes | None] = {}
        self._snapshot_keys: dict[bytes, set[bytes]] = {}
        """The keys of the snapshots in `_uncommitted` and `_committing`, by their prefix ("p" and
        the log).

        Without this index, each log would search the changes of all logs.
        """
        self._lock = threading.Lock()  # guards the three dictionaries
        self._commit_lock = threading.Lock()  # one commit at a time

    # The environment

    def ensure_environment_id(self) -> str:
        """Return the identity of the environment, and create one if there is none.

        Raises OSError if the disk fails.
        """
        identity = self._read(_ENVIRONMENT_ID_KEY)
        if identity is None:
            identity = uuid_text(random_uuid(random.SystemRandom())).encode("ascii")
            self._set(_ENVIRONMENT_ID_KEY, identity)
            self.commit()
        return identity.decode("ascii", "replace")

    def forget_directory(self, directory_id: Uuid) -> None:
        """Drop the checkpoints of all logs in a directory."""
        for kind in (*_LOG_KEY_PREFIXES, b"p"):
            for name in self._read_prefix(kind + directory_id):
                self._set(name, None)

    def last_used_broker_epoch(self, directory_id: Uuid) -> int | None:
        """Return the broker epoch with which a directory was last used.

        If the directory's mark has a lower epoch, the mark is an older copy.
        """
        return self._read_int64(b"r" + directory_id)

    def note_last_used_broker_epoch(self, directory_id: Uuid, broker_epoch: int) -> None:
        self._set(b"r" + directory_id, _INT64.pack(broker_epoch))

    def clean_stop_broker_epoch(self, directory_id: Uuid) -> int | None:
        """Return the broker epoch of a directory's last clean stop.

        If the directory's mark has another epoch, these checkpoints are an older copy.
        """
        return self._read_int64(b"s" + directory_id)

    def note_clean_stop_broker_epoch(self, directory_id: Uuid, broker_epoch: int) -> None:
        self._set(b"s" + directory_id, _INT64.pack(broker_epoch))

    def stop_timestamp_ms(self, directory_id: Uuid) -> int | None:
        return self._read_int64(b"t" + directory_id)

    def note_stop_time(self, directory_id: Uuid, timestamp_ms: int) -> None:
        self._set(b"t" + directory_id, _INT64.pack(timestamp_ms))

    def abandon(self, error: OSError) -> None:
        """Stop using the environment after `error`, and keep the checkpoints only in memory.
        Blocks.
        """
        with self._commit_lock:
            self._abandon(error)

    # Logs

    def log(self, key: LogKey) -> LogCheckpoint | None:
        """Return the checkpoint of a log, or None if it is missing or damaged."""
        data = self._read(b"l" + key.encode())
        if data is None:
            return None
        try:
            return LogCheckpoint.decode(data)
        except DecodeError:
            return None

    def set_log_checkpoint(self, key: LogKey, checkpoint: LogCheckpoint) -> None:
        self._set(b"l" + key.encode(), checkpoint.encode())

    def high_watermark(self, key: LogKey) -> int | None:
        return self._read_int64(b"h" + key.encode())

    def note_high_watermark(self, key: LogKey, high_watermark: int) -> None:
        self.note_high_watermarks([(key, high_watermark)])

    def note_high_watermarks(self, offsets: Iterable[tuple[LogKey, int]]) -> None:
        values = {b"h" + key.encoded: _INT64.pack(offset) for key, offset in offsets}
        with self._lock:
            self._uncommitted.update(values)

    def clean_offset(self, key: LogKey) -> int | None:
        """Return the offset below which the log is compacted, or None if it is unknown."""
        return self._read_int64(b"c" + key.encode())

    def note_clean_offset(self, key: LogKey, clean_offset: int) -> None:
        self._set(b"c" + key.encode(), _INT64.pack(clean_offset))

    def manifest(self, key: LogKey) -> bytes | None:
        return self._read(b"m" + key.encode())

    def note_manifest(self, key: LogKey, data: bytes | None) -> None:
        if data != self.manifest(key):
            self._set(b"m" + key.encode(), data)

    def is_unclean(self, key: LogKey) -> bool:
        """Whether the log has not been opened since an unclean stop."""
        return self._read(b"u" + key.encode()) is not None

    def note_unclean(self, key: LogKey, is_unclean: bool) -> None:
        if is_unclean != self.is_unclean(key):
            self._set(b"u" + key.encode(), b"\1" if is_unclean else None)

    def resume_offset(self, key: LogKey) -> int:
        return self._read_int64(b"f" + key.encode()) or 0

    def note_resume_offset(self, key: LogKey, offset: int) -> None:
        self._set(b"f" + key.encode(), _INT64.pack(offset))

    def has_uncommitted_removal(self, key: LogKey) -> bool:
        """Whether the removal of the log's checkpoints is buffered, but not yet committed."""
        names = [kind + key.encoded for kind in _LOG_KEY_PREFIXES]
        with self._lock:
            return any(
                noted.get(name, b"") is None
                for noted in (self._uncommitted, self._committing)
                if noted
                for name in names
            )

    def forget(self, key: LogKey) -> None:
        """Drop all checkpoints of a deleted log."""
        log = key.encode()
        for name in (*(kind + log for kind in _LOG_KEY_PREFIXES), *self._read_snapshots(key)):
            if self._read(name) is not None:
                self._set(name, None)

    # Producer snapshots

    def snapshot_offsets(self, key: LogKey) -> list[int]:
        """Return the snapshots' offsets, ascending.

        A snapshot covers all records below its offset.
        """
        return sorted(
            _OFFSET_STRUCT.unpack(name[-_OFFSET_STRUCT.size :])[0]
            for name in self._read_snapshots(key)
        )

    def snapshot(self, key: LogKey, offset: int) -> bytes | None:
        """Return the snapshot taken at `offset`, or None if it is missing or damaged."""
        data = self._read(_snapshot_key(key, offset))
        if (
            data is None
            or len(data) < _CRC_STRUCT.size
            or _CRC_STRUCT.unpack_from(data)[0] != crc32c(data[4:])
        ):
            return None
        return data[_CRC_STRUCT.size :]

    def note_snapshot(self, key: LogKey, offset: int, data: bytes) -> None:
        self._set(_snapshot_key(key, offset), _CRC_STRUCT.pack(crc32c(data)) + data)

    def drop_snapshots(self, key: LogKey, offsets: Iterable[int]) -> None:
        for offset in offsets:
            self._set(_snapshot_key(key, offset), None)

    # Committing

    @property
    def has_changes(self) -> bool:
        return bool(self._uncommitted)

    def commit(self) -> None:
        """Write all buffered changes. Blocks.

        Raises OSError if nothing was written; all changes then stay buffered.
        """
        with self._commit_lock:
            if self._is_store_abandoned:
                with self._lock:
                    self._uncommitted = {
                        k: v for k, v in self._uncommitted.items() if v is not None
                    }
                    self._rebuild_snapshot_index()
                return
            with self._lock:
                changes = self._committing = self._uncommitted
                self._uncommitted = {}
            try:
                if changes:
                    self._store.write(changes)
            except BaseException as error:
                with self._lock:
                    self._uncommitted = {**changes, **self._uncommitted}
                if (
                    not isinstance(error, OSError)
                    or error.errno in DISK_FULL_ERRNOS
                    or self.on_store_failed is None
                ):
                    raise
                self._abandon(error)
            finally:
                with self._lock:
                    self._committing = {}
                    self._rebuild_snapshot_index()

    def try_commit(self) -> bool:
        """Write all buffered changes.

        Returns False if the write fails. Housekeeping reports such failures.
        """
        try:
            self.commit()
        except OSError:
            return False
        return True

    def close(self) -> None:
        """Close the store. Changes that were not committed are lost."""
        self._store.close()

    def _abandon(self, error: OSError) -> None:
        if not self._is_store_abandoned:
            if self.on_store_failed is not None:
                self.on_store_failed(error)
            self._is_store_abandoned = True

    def _set(self, key: bytes, value: bytes | None) -> None:
        with self._lock:
            self._uncommitted[key] = value
            self._index_snapshot_key(key)

    def _index_snapshot_key(self, key: bytes) -> None:
        if key.startswith(b"p"):
            self._snapshot_keys.setdefault(key[: -_OFFSET_STRUCT.size], set()).add(key)

    def _rebuild_snapshot_index(self) -> None:
        self._snapshot_keys = {}
        for key in self._uncommitted:
            self._index_snapshot_key(key)

    def _read_int64(self, key: bytes) -> int | None:
        data = self._read(key)
        if data is None or len(data) != _INT64.size:
            return None
        return int(_INT64.unpack(data)[0])

    def _read(self, key: bytes) -> bytes | None:
        with self._lock:
            for noted in (self._uncommitted, self._committing):
                if key in noted:
                    return noted[key]
        return None if self._is_store_abandoned else self._store.read(key)

    def _read_prefix(self, prefix: bytes) -> dict[bytes, bytes]:
        with self._lock:
            noted = {**self._committing, **self._uncommitted}
        return self._merge_with_stored(prefix, noted)

    def _read_snapshots(self, key: LogKey) -> dict[bytes, bytes]:
        prefix = b"p" + key.encode()
        with self._lock:
            noted = {
                name: self._uncommitted[name]
                if name in self._uncommitted
                else self._committing[name]
                for name in self._snapshot_keys.get(prefix, ())
            }
        return self._merge_with_stored(prefix, noted)

    def _merge_with_stored(
        self, prefix: bytes, noted: Mapping[bytes, bytes | None]
    ) -> dict[bytes, bytes]:
        """Return the stored values under `prefix`, with the changes in `noted` applied."""
        values = {} if self._is_store_abandoned else self._store.read_prefix(prefix)
        for key, value in noted.items():
            if not key.startswith(prefix):
                continue
            if value is None:
                values.pop(key, None)
            else:
                values[key] = value
        return values


def _snapshot_key(key: LogKey, offset: int) -> bytes:
    return b"p" + key.encode() + _OFFSET_STRUCT.pack(offset)
