"""The file `used-logs`: which logs of a directory have received records (SAFETY.md, rule 62).

The file lets a broker detect that the whole folder of a log has vanished, so that it does not serve
an empty log in its place. The checkpoints cannot do that alone, because they are written only
seconds after a record. A log therefore gets an entry in this file before its first batch is
written. That costs one write without a sync, which survives a crash of the process.

A power cut may remove a folder that was never synced. That is the ordinary loss of unsynced
records, and no damage. After a power cut, an entry is therefore valid only if its flag "is synced"
is set. The flag is set once the log's folder has been synced.

The file exists from `metadata.version` 31 on. It is an array of slots, big endian:

    topic id (16) | partition uint32 | offset int64 | is synced uint8 | padding (3) | crc32c uint32

The CRC also covers the directory's id. A slot with a wrong CRC is treated as free. So a damaged
slot, or a file copied from another directory, never makes a log look lost.
"""

from __future__ import annotations

import logging
import os
import threading
from contextlib import closing
from struct import Struct
from typing import Final, NamedTuple, TypeAlias

from crc32c import crc32c

from ottla.core.identifiers import Uuid
from storage import names
from storage.vfs import OpenMode, Vfs, confirm_or_rewrite
from storage.vfs.syncing import Phases, run_alone

logger = logging.getLogger(__name__)

_SLOT_STRUCT: Final = Struct(">16sIq?3x")
_SLOT_BYTES: Final = _SLOT_STRUCT.size + 4
_EMPTY_SLOT_CONTENT: Final = bytes(_SLOT_BYTES)

_Key: TypeAlias = tuple[Uuid, int]


class _Entry(NamedTuple):
    """A slot's position in the file, the offset of the log's first batch, and its flag."""

    position: int
    offset: int
    is_synced: bool


class WrittenLogRegistry:
    """The entries of one directory, by (topic id, partition).

    Any thread may call the methods, and all but `first_offset` block. A failed write is only
    logged: the checkpoints soon record the log too, and a full disk must not stop a deletion.
    """

    def __init__(self, vfs: Vfs, directory_path: str, directory_id: Uuid) -> None:
        self._vfs = vfs
        self._directory_path = directory_path
        self._path = os.path.join(directory_path, names.USED_LOGS_FILE)
        self._seed = crc32c(directory_id)
        self._entries: dict[_Key, _Entry] = {}
        self._free_positions: list[int] = []
        self._end_position = 0
        self._is_name_synced = False
        self._is_sync_due = False
        self._has_warned = False
        self._lock = threading.Lock()
        self.is_enabled = False
        """Whether logs get new entries: true once `metadata.version` 31 is finalized."""

    def load(self, *, keeps_unsynced: bool) -> None:
        """Read the file. Raises OSError if the disk fails.

        `keeps_unsynced` is False after a possible power cut. Entries that are not flagged as synced
        are then erased from the file. Otherwise a later start, which does not know of the power
        cut, would report their folders as lost.
        """
        if not self._vfs.exists(self._path):
            return
        with closing(self._vfs.open(self._path, OpenMode.READ)) as file:
            try:  # a flag is written only once, and its sync may have failed (rule 75)
                confirm_or_rewrite(self._vfs, self._path)
                file.fsync()
            except OSError as error:
                self._warn(error)
            data = file.pread(file.size(), 0)
        self._end_position = len(data) - len(data) % _SLOT_BYTES
        for position in range(0, self._end_position, _SLOT_BYTES):
            slot = data[position : position + _SLOT_BYTES]
            topic_id, partition, offset, is_synced = _SLOT_STRUCT.unpack_from(slot)
            key, entry = (topic_id, partition), _Entry(position, offset, is_synced)
            if slot != self._encode(key, entry):
                self._free_positions.append(position)
            elif (is_synced or keeps_unsynced) and key not in self._entries:
                self._entries[key] = entry
            else:
                self._free(position, is_durable=False)

    def first_offset(self, key: _Key) -> int | None:
        """Return the offset that `note_first_batch` last stored for the log.

        Returns None if the log has no entry.
        """
        entry = self._entries.get(key)
        return None if entry is None else entry.offset

    def note_first_batch(self, key: _Key, offset: int) -> None:
        """Record that an empty log is about to receive a batch that contains `offset`."""
        with self._lock:
            if (entry := self._entries.get(key)) is None:
                entry = _Entry(self._allocate(), offset, is_synced=False)
            self._store(key, entry._replace(offset=offset), is_durable=False)

    def note_synced(self, key: _Key) -> None:
        """Record that the log's folder is synced, so that a power cut cannot remove it."""
        run_alone(self._vfs, self.note_synced_in_phases(key))

    def note_synced_in_phases(self, key: _Key) -> Phases[None]:
        """Like `note_synced`, but the logs of a phase share one sync of the file."""
        with self._lock:
            if (entry := self._entries.get(key)) is None or entry.is_synced:
                return
            self._store(key, entry._replace(is_synced=True), is_durable=False)
            self._is_sync_due = True
        yield ()  # the other logs of the phase write their flags
        with self._lock:
            if self._is_sync_due:
                self._is_sync_due = False
                self._write(b"", 0, is_durable=True)

    def forget(self, key: _Key, *, is_durable: bool = False) -> None:
        """Erase the entry of a log that was removed on purpose, if it has one."""
        if key in self._entries:
            with self._lock:
                if (entry := self._entries.pop(key, None)) is not None:
                    self._free(entry.position, is_durable=is_durable)

    def _allocate(self) -> int:
        """Return the position of a free slot, at the end of the file if there is no other."""
        if self._free_positions:
            return self._free_positions.pop()
        self._end_position += _SLOT_BYTES
        return self._end_position - _SLOT_BYTES

    def _free(self, position: int, *, is_durable: bool) -> None:
        self._free_positions.append(position)
        self._write(_EMPTY_SLOT_CONTENT, position, is_durable=is_durable)

    def _store(self, key: _Key, entry: _Entry, *, is_durable: bool) -> None:
        self._entries[key] = entry
        self._write(self._encode(key, entry), entry.position, is_durable=is_durable)

    def _encode(self, key: _Key, entry: _Entry) -> bytes:
        fields = _SLOT_STRUCT.pack(*key, entry.offset, entry.is_synced)
        return fields + crc32c(fields, self._seed).to_bytes(4)

    def _write(self, slot: bytes, position: int, *, is_durable: bool) -> None:
        try:
            with closing(self._vfs.open(self._path, OpenMode.CREATE)) as file:
                file.pwrite(slot, position)
                if is_durable:
                    file.fsync()
            if is_durable and not self._is_name_synced:
                self._vfs.fsync_dir(self._directory_path)
                self._is_name_synced = True
        except OSError as error:
            self._warn(error)

    def _warn(self, error: OSError) -> None:
        if not self._has_warned:
            self._has_warned = True
            logger.warning("%s was not written: %s", self._path, error)
