"""The only access to the disk: a small file system interface.

`OsVfs` is the machine's file system. Tests use one in memory, which loses data that was not synced
and fails on command. Logs, indexes, marks and the Raft journal use this interface.
Only LMDB does its own input and output (see storage/README.md).
"""

from storage.vfs.btrfs import count_freed_space, prefer_in_place, prefer_in_place_in
from storage.vfs.interface import (
    Buffer,
    Capacity,
    Inodes,
    OpenMode,
    Vfs,
    VfsFile,
    VfsLock,
    read_file,
    replace_file,
    write_all,
)
from storage.vfs.page_cache import (
    NotCached,
    from_cache,
    is_cached,
    read_cached_into,
    read_if_cached,
    read_into,
    waiting_for_disk,
    write_uncached,
)
from storage.vfs.real import OsVfs
from storage.vfs.uncached import read_file_uncached, read_uncached

__all__ = [
    "Buffer",
    "Capacity",
    "Inodes",
    "NotCached",
    "OpenMode",
    "OsVfs",
    "Vfs",
    "VfsFile",
    "VfsLock",
    "count_freed_space",
    "from_cache",
    "is_cached",
    "prefer_in_place",
    "prefer_in_place_in",
    "read_cached_into",
    "read_file",
    "read_file_uncached",
    "read_if_cached",
    "read_into",
    "read_uncached",
    "replace_file",
    "waiting_for_disk",
    "write_all",
    "write_uncached",
]
