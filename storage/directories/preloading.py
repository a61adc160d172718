"""Asks the kernel to load the files that opening the logs of a directory will read.

A start opens one log after the other. If the page cache lacks their files, as after a reboot, it
waits for the disk three times or more for each log. Requested in advance, these reads overlap.
This is only advice: it changes nothing, and the reads that follow report any error.
"""

from __future__ import annotations

import contextlib
import os
from typing import Final

from ottla.core.system.operating_system import read_ahead
from storage import names
from storage.vfs import OpenMode, Vfs, is_cached

LOGS_PER_PAGE_CACHE_PROBE: Final = 32
"""The logs are handled in groups of this size.

If the first log of a group is in the page cache, the whole group is skipped, since preloading
cached files only costs time.
"""
PRELOADED_FILES_PER_LOG_MAX: Final = 8
"""The most files preloaded for one log: the newest two segments with their indexes and checksums.
"""
PRELOAD_BYTES_PER_FILE_END: Final = 8 << 10
"""The number of bytes that are preloaded at each end of a file."""

_SUFFIXES: Final = (names.LOG_SUFFIX, *names.INDEX_SUFFIXES, names.CHECKSUMS_SUFFIX)


def preload_logs(vfs: Vfs, directory: str) -> None:
    """Ask the kernel to load the files of a directory's logs.

    Blocks while it lists folders, but does not wait for the content of files.
    """
    folders = [name for name in vfs.listdir(directory) if names.parse_log_folder_name(name)]
    for first in range(0, len(folders), LOGS_PER_PAGE_CACHE_PROBE):
        group = [
            os.path.join(directory, name)
            for name in folders[first : first + LOGS_PER_PAGE_CACHE_PROBE]
        ]
        if _is_absent_from_page_cache(vfs, group[0]):
            for folder in group:
                with contextlib.suppress(OSError):
                    _preload(vfs, folder)


def _is_absent_from_page_cache(vfs: Vfs, folder: str) -> bool:
    """Whether the page cache lacks the folder's partition.metadata, and so probably its other
    files.
    """
    try:
        file = vfs.open(os.path.join(folder, names.PARTITION_METADATA), OpenMode.READ)
        with contextlib.closing(file):
            return not is_cached(file.fileno(), 0)
    except OSError:
        return False


def _preload(vfs: Vfs, folder: str) -> None:
    segment_files = [name for name in vfs.listdir(folder) if name.endswith(_SUFFIXES)]
    for name in [
        names.PARTITION_METADATA,
        *segment_files[-PRELOADED_FILES_PER_LOG_MAX:],
        names.MANIFEST_FILE,
    ]:
        with contextlib.closing(vfs.open(os.path.join(folder, name), OpenMode.READ)) as file:
            read_ahead(file.fileno(), 0, PRELOAD_BYTES_PER_FILE_END)
            if (size := file.size()) > PRELOAD_BYTES_PER_FILE_END:
                read_ahead(
                    file.fileno(), size - PRELOAD_BYTES_PER_FILE_END, PRELOAD_BYTES_PER_FILE_END
                )
