"""The store of the checkpoints: one LMDB environment for each broker.

LMDB itself keeps its file consistent. It copies on write and syncs at each commit, and an
interrupted commit leaves all earlier ones whole. The environment is never opened with MDB_WRITEMAP,
nor with its lock file: on a full disk, a write to mapped memory can kill the process with SIGBUS.
The lock of the log directory keeps other writers out. The map starts small and grows between
transactions. LMDB does its own input and output and bypasses the Vfs.

Reads use a copy in memory, so that a disk that hangs does not stop the event loop.

The environment is only a cache. A damaged one is moved aside, and the broker reads everything from
the logs again. An environment of a newer format is not damaged: `NewerFormat` is raised, and the
environment stays as it is. Discarding it would lose information that a scan cannot rebuild. For a
log without a manifest, only the checkpoints know which records were deleted at its start, and below
which offset unreadable data is damage and not an unfinished write.

LMDB has no checksums, and a wrong log start or leader epoch would make other replicas drop records.
Every commit therefore writes a *seal*, which is compared with all entries at the start:

    "s"    id of the transaction uint64 | XOR of the CRC-32C of each other key with its value uint32

Ottla's first release does not update the seal, but its commits increase the transaction id. A seal
whose id is not that of the last transaction is therefore out of date, and is ignored.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import threading
from collections.abc import Iterable, Mapping
from functools import partial
from struct import Struct
from typing import Any

import lmdb
from crc32c import crc32c

from ottla.core.system.disk_space import is_known_space
from storage.ballast import retry_freeing_ballast
from storage.checkpoints.cache import FORMAT_VERSION, VERSION_KEY
from storage.errors import NewerFormat
from storage.process.descriptors import retry_on_descriptor_shortage
from storage.vfs import OsVfs, disable_copy_on_write_in

_log = logging.getLogger(__name__)

INITIAL_MAP_BYTES = 1 << 20
_MAP_SIZE_STEP_MAX = 64 << 20
# The disk counts as full below this; a short write leaves only a few bytes free.
_FULL_DISK_FREE_BYTES_MAX = 64 << 10
_CORRUPTION_ERRORS = (
    lmdb.InvalidError,
    lmdb.CorruptedError,
    lmdb.PageNotFoundError,
    lmdb.VersionMismatchError,
    lmdb.PanicError,
)
# The size of a key's kind (1 byte) plus a log's id (36 bytes). All snapshot keys of one log share
# this prefix.
_KEY_PREFIX_BYTES = 37
_DATA_FILE = "data.mdb"
_INTEGRITY_RECORD_KEY = b"s"
"""The key of the seal."""
_INTEGRITY_RECORD_STRUCT = Struct(">QI")
_LMDB_FORMAT_VERSION = 1
"""The version of LMDB's own file format, in the library's releases 0.9."""
_LMDB_MAGIC = 0xBEEFC0DE
_LMDB_HEADER_STRUCT = Struct("=II")  # magic, format
_LMDB_HEADER_POSITIONS = (
    16,
    24,
)  # the position of `_LMDB_HEADER_STRUCT` in a file of LMDB 0.9, and of 1.0
_MAP_RESIZES_MAX = 64  # for one write; from 1 MB, they add more than 3 GB


class LmdbStore:
    """Implements `CheckpointStore`. Only one process at a time may use it.

    Raises OSError if the environment cannot be read, or if the disk has no room for a new one.
    Raises NewerFormat if a newer release wrote it.
    """

    def __init__(self, path: str, map_size: int = INITIAL_MAP_BYTES) -> None:
        self._path = path
        self._environment, self._checksum = _open(path, map_size)
        self._lock = threading.Lock()  # guards `_entries_by_prefix`
        self._write_lock = threading.Lock()  # guards `_environment`
        self._entries_by_prefix: dict[bytes, dict[bytes, bytes]] = {}
        with self._environment.begin() as transaction:
            self._update_memory_copy(
                entry for entry in transaction.cursor() if entry[0] != _INTEGRITY_RECORD_KEY
            )
        self._failure: OSError | None = None
        self._was_disk_full = False  # whether a full disk has refused the last commit
        stored_version = self.read(VERSION_KEY)
        if stored_version is None:
            self.write({VERSION_KEY: FORMAT_VERSION.to_bytes(4, "big")})
        elif (version := int.from_bytes(stored_version, "big")) > FORMAT_VERSION:
            self.close()
            raise NewerFormat(path, version, FORMAT_VERSION)

    def read(self, key: bytes) -> bytes | None:
        with self._lock:
            return self._entries_by_prefix.get(key[:_KEY_PREFIX_BYTES], {}).get(key)

    def read_prefix(self, prefix: bytes) -> dict[bytes, bytes]:
        with self._lock:
            groups: Iterable[dict[bytes, bytes]] = self._entries_by_prefix.values()
            if len(prefix) >= _KEY_PREFIX_BYTES:
                groups = [self._entries_by_prefix.get(prefix[:_KEY_PREFIX_BYTES], {})]
            return {k: v for group in groups for k, v in group.items() if k.startswith(prefix)}

    def _update_memory_copy(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Apply entries to the copy in memory. A value of None removes its key."""
        for key, value in entries:
            with self._lock:
                group = self._entries_by_prefix.setdefault(key[:_KEY_PREFIX_BYTES], {})
                if value is not None:
                    group[key] = value
                    continue
                group.pop(key, None)
                if not group:
                    del self._entries_by_prefix[key[:_KEY_PREFIX_BYTES]]

    def write(self, changes: Mapping[bytes, bytes | None]) -> None:
        with self._write_lock:
            write = partial(self._write, changes)
            retry_freeing_ballast(OsVfs(), os.path.dirname(self._path), write, is_routine=True)

    def _write(self, changes: Mapping[bytes, bytes | None]) -> None:
        if self._failure is not None:
            raise self._failure
        for _ in range(_MAP_RESIZES_MAX):
            try:
                with self._environment.begin(write=True) as transaction:
                    checksum = self._checksum
                    for key, value in changes.items():
                        checksum ^= _checksum(key, transaction.get(key)) ^ _checksum(key, value)
                        if value is None:
                            transaction.delete(key)
                        else:
                            transaction.put(key, value)
                    transaction.put(
                        _INTEGRITY_RECORD_KEY,
                        _INTEGRITY_RECORD_STRUCT.pack(transaction.id(), checksum),
                    )
                self._checksum, self._was_disk_full = checksum, False
                self._update_memory_copy(changes.items())
                return
            except lmdb.MapFullError:
                self._grow_map()
            except lmdb.DiskError as error:
                raise self._note_disk_full(error) from error
            except lmdb.Error as error:
                if isinstance(error, lmdb.PanicError) and self._was_disk_full:
                    self._reopen()
                    continue
                if not isinstance(error, _CORRUPTION_ERRORS) and self._is_disk_full(error):
                    raise self._note_disk_full(error) from error
                # A sync may have failed. Only the last commit on disk is then certain, so nothing
                # more is written until the process restarts.
                self._failure = OSError(errno.EIO, f"LMDB: {error}", self._path)
                raise self._failure from error
        raise OSError(errno.ENOSPC, "LMDB: the map is full", self._path)

    def _note_disk_full(self, error: Exception) -> OSError:
        """Remember that a commit failed because the disk is full, and return the error to raise."""
        self._was_disk_full = True
        return OSError(errno.ENOSPC, f"LMDB: {error}", self._path)

    def _reopen(self) -> None:
        """Close and reopen the environment.

        After a refused write of its meta page, LMDB rejects all transactions until it is reopened.
        """
        self._was_disk_full = False
        self._environment.close()
        try:
            self._environment, self._checksum = _open_environment(self._path, INITIAL_MAP_BYTES)
        except (OSError, lmdb.Error) as error:
            self._failure = OSError(errno.EIO, f"LMDB: {error}", self._path)
            raise self._failure from error

    def rewrite(self) -> None:
        """Replace the file by a new file with the entries in memory. A crash leaves either file.

        The scrubber (the periodic check for disk damage) rewrites the file instead of reading it,
        because LMDB can crash the process when it reads a damaged page. Raises OSError, with ENOSPC
        if the old file stays in use.
        """
        file = os.path.join(self._path, _DATA_FILE)
        with self._write_lock:
            if self._failure is not None or not os.path.exists(file):
                return
            entries = [
                entry for group in self._entries_by_prefix.values() for entry in group.items()
            ]
            checksum = _write_file(f"{file}.tmp", entries)
            self._environment.close()
            try:
                os.rename(f"{file}.tmp", file)
                retry_on_descriptor_shortage(OsVfs().fsync_dir, self._path)
                self._environment, self._checksum = _open_environment(self._path, INITIAL_MAP_BYTES)
                if self._checksum != checksum:
                    raise lmdb.CorruptedError("the new file has other entries")
            except (OSError, lmdb.Error) as error:
                self._failure = OSError(errno.EIO, f"LMDB: {error}", self._path)
                raise self._failure from error

    def close(self) -> None:
        with self._write_lock:
            self._failure = self._failure or OSError(errno.EIO, "LMDB: closed", self._path)
            self._environment.close()

    def _is_disk_full(self, error: Exception) -> bool:
        """Whether the disk is full. LMDB reports a short write as an input/output error."""
        if os.strerror(errno.EDQUOT) in str(error):
            return True
        try:
            stats = os.statvfs(self._path)
        except OSError:
            return False
        total_bytes, free_bytes = stats.f_blocks * stats.f_frsize, stats.f_bavail * stats.f_frsize
        is_known = is_known_space(total_bytes=total_bytes, free_bytes=free_bytes)
        return is_known and free_bytes < _FULL_DISK_FREE_BYTES_MAX

    def _grow_map(self) -> None:
        size = self._environment.info()["map_size"]
        self._environment.set_mapsize(size + min(size, _MAP_SIZE_STEP_MAX))


def _new_file_options() -> dict[str, Any]:
    """Return the arguments of `lmdb.open` for a file that every version of the library can read.

    From version 3, the library contains LMDB 0.9 and 1.0, and an environment variable changes the
    default. An existing file is opened without these arguments, so that its own format applies.
    """
    try:
        lmdb.version(lib_version=0)
    except TypeError, lmdb.Error:  # an earlier version, or a build with the system's LMDB
        return {}
    return {"lib_version": 0}


def _write_file(path: str, entries: list[tuple[bytes, bytes]]) -> int:
    """Create a synced and sealed data file, and return its checksum."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)
    size = 4 * sum(len(key) + len(value) for key, value in entries)  # pages may be half empty
    map_size = (size // INITIAL_MAP_BYTES + 2) * INITIAL_MAP_BYTES
    checksum = 0
    try:
        with (
            lmdb.open(
                path, map_size=map_size, subdir=False, mode=0o600, lock=False, **_new_file_options()
            ) as new,
            new.begin(write=True) as transaction,
        ):
            for key, value in entries:
                transaction.put(key, value)
                checksum ^= _checksum(key, value)
            transaction.put(
                _INTEGRITY_RECORD_KEY, _INTEGRITY_RECORD_STRUCT.pack(transaction.id(), checksum)
            )
    except lmdb.Error as error:
        with contextlib.suppress(OSError):
            os.unlink(path)
        raise OSError(errno.ENOSPC, f"LMDB: {error}", path) from error
    return checksum


def _open(path: str, map_size: int) -> tuple[Any, int]:
    """Return the environment and the checksum of its entries."""
    os.makedirs(path, mode=0o700, exist_ok=True)
    disable_copy_on_write_in(path)
    try:
        return _open_environment(path, map_size)
    except lmdb.DiskError as error:
        raise OSError(errno.ENOSPC, f"LMDB: {error}", path) from error
    except lmdb.Error as error:
        refuse_newer_lmdb(path)
        if not isinstance(
            error, _CORRUPTION_ERRORS
        ):  # the committed checkpoints stay where they are
            raise OSError(errno.EIO, f"LMDB: {error}", path) from error
        damaged_path = f"{path}.damaged"
        number = 1
        while os.path.exists(damaged_path):
            number += 1
            damaged_path = (
                f"{path}.damaged.{number}"  # with a hyphen, it would be the name of a log
            )
        _log.warning(
            "%s cannot be opened (%s): moved to %s, created anew", path, error, damaged_path
        )
        os.rename(path, damaged_path)
        os.makedirs(path, mode=0o700)
        return _open_environment(path, map_size)


def refuse_newer_lmdb(path: str) -> None:
    """Raise NewerFormat if a later release of LMDB wrote the environment.

    LMDB itself reports such a file as damaged, or with an error that has no distinct reason.
    """
    file = os.path.join(path, _DATA_FILE)
    try:
        with open(file, "rb") as data:
            start = data.read(_LMDB_HEADER_POSITIONS[-1] + _LMDB_HEADER_STRUCT.size)
    except OSError:
        return
    for position in _LMDB_HEADER_POSITIONS:
        if len(start) >= position + _LMDB_HEADER_STRUCT.size:
            magic, version = _LMDB_HEADER_STRUCT.unpack_from(start, position)
            if magic == _LMDB_MAGIC and version > _LMDB_FORMAT_VERSION:
                raise NewerFormat(file, f"{version} of LMDB", _LMDB_FORMAT_VERSION)


def _open_environment(path: str, map_size: int) -> tuple[Any, int]:
    """Open the environment and verify its seal. Returns it with the checksum of its entries."""
    file = os.path.join(path, _DATA_FILE)
    options = _new_file_options()
    if os.path.exists(file) and os.path.getsize(file):
        options = {}
        # A map smaller than the file's contents cannot be opened for writing.
        map_size = max(map_size, -(-os.path.getsize(file) // INITIAL_MAP_BYTES) * INITIAL_MAP_BYTES)
    environment = lmdb.open(
        path, map_size=map_size, mode=0o600, lock=False, readahead=False, writemap=False, **options
    )
    try:
        # Reading a page beyond the end of the file kills the process (SIGBUS). A short file is not
        # always damaged, because LMDB may leave free pages unwritten. So pad the file with zeros.
        # The check of the seal then detects whether data is missing.
        size = (environment.info()["last_pgno"] + 1) * environment.stat()["psize"]
        if size > map_size + _MAP_SIZE_STEP_MAX:
            raise lmdb.CorruptedError("its pages reach far beyond its end")
        if os.path.getsize(file) < size:
            os.truncate(file, size)
        return environment, _verify(environment)
    except lmdb.Error, OSError:
        environment.close()
        raise


def _verify(environment: Any) -> int:
    """Return the checksum of all entries. Raises lmdb.CorruptedError if the seal differs."""
    checksum = count = 0
    with environment.begin() as transaction:
        for key, value in transaction.cursor():
            count += 1
            if key != _INTEGRITY_RECORD_KEY:
                checksum ^= _checksum(key, value)
        if count != environment.stat()["entries"]:
            raise lmdb.CorruptedError("entries are missing")
        seal = transaction.get(_INTEGRITY_RECORD_KEY, b"")
        if len(seal) == _INTEGRITY_RECORD_STRUCT.size:
            transaction_id, sealed_checksum = _INTEGRITY_RECORD_STRUCT.unpack(seal)
            if transaction_id == transaction.id() and sealed_checksum != checksum:
                raise lmdb.CorruptedError("its checksum is wrong")
    return checksum


def _checksum(key: bytes, value: bytes | None) -> int:
    return 0 if value is None else crc32c(key + value)
