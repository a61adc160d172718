"""The only access to the disk: a small file system interface.

`OsVfs` is the machine's file system. Tests use one in memory, which loses data that was not synced
and fails on command. Logs, indexes, metadata files and the Raft journal use this interface. Only
LMDB does its own input and output (see storage/README.md).
"""

from storage.vfs.btrfs import commit_freed_space, disable_copy_on_write, disable_copy_on_write_in
from storage.vfs.inherited import confirm_or_rewrite, is_confirmed
from storage.vfs.interface import (
    UNLIMITED_FREE_BYTES,
    Buffer,
    FileSystemCapacity,
    InodeCounts,
    OpenMode,
    Vfs,
    VfsFile,
    VfsLock,
    is_missing,
    pwrite_all,
    read_file,
    replace_file,
    write_all,
)
from storage.vfs.page_cache import (
    NotCached,
    allow_disk_reads,
    is_cached,
    read_cached_into,
    read_if_cached,
    read_into,
    run_from_page_cache,
    write_bypassing_cache,
)
from storage.vfs.real import OsVfs
from storage.vfs.uncached import read_file_uncached, read_uncached

__all__ = [
    "UNLIMITED_FREE_BYTES",
    "Buffer",
    "FileSystemCapacity",
    "InodeCounts",
    "NotCached",
    "OpenMode",
    "OsVfs",
    "Vfs",
    "VfsFile",
    "VfsLock",
    "allow_disk_reads",
    "commit_freed_space",
    "confirm_or_rewrite",
    "disable_copy_on_write",
    "disable_copy_on_write_in",
    "is_cached",
    "is_confirmed",
    "is_missing",
    "pwrite_all",
    "read_cached_into",
    "read_file",
    "read_file_uncached",
    "read_if_cached",
    "read_into",
    "read_uncached",
    "replace_file",
    "run_from_page_cache",
    "write_all",
    "write_bypassing_cache",
]
