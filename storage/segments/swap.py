"""Replaces segments with the output of their compaction, safely against crashes (a *swap*).

The old segments are the *sources*, and the new one is the *cleaned* segment. A crash leaves either
the sources or the cleaned segment.

1. The files of the cleaned segment N are written and synced as `N.*.cleaned`.
2. The manifest lists it in the place of the sources, and records the swap as pending. From then on,
   recovery uses the cleaned segment.
3. The files of the sources are renamed to `*.deleted`.
4. The files `N.*.cleaned` get their final names, the .log file last.
5. The names are synced, and the manifest records that the swap is done.

After a crash before step 2, the next start removes the `*.cleaned` files. After a later crash it
calls `complete`. manifest/marker_files.py has the steps for a log without a manifest.

An index of aborted transactions is always written, even an empty one. Without it, nobody could tell
in the middle of step 4 whether an existing index belongs to the old segment.

All functions block, and raise OSError. `path` is that of a segment without a suffix.
"""

from __future__ import annotations

import logging
import os
from typing import Final

from storage import names
from storage.vfs import Vfs

logger = logging.getLogger(__name__)

SUFFIXES_IN_RENAME_ORDER: Final = (*names.INDEX_SUFFIXES, names.LOG_SUFFIX)
_ALL_SUFFIXES: Final = (names.OFFSETS_SUFFIX, names.CHECKSUMS_SUFFIX, *SUFFIXES_IN_RENAME_ORDER)


def install(vfs: Vfs, path: str, ending: str = names.CLEANED_SUFFIX) -> None:
    """Give the cleaned files their final names, the .log file last. This may be repeated."""
    for suffix in _ALL_SUFFIXES:
        if vfs.exists(path + suffix + ending):
            vfs.rename(path + suffix + ending, path + suffix)


def discard(vfs: Vfs, path: str) -> None:
    """Remove the `*.cleaned` files of a segment."""
    for suffix in _ALL_SUFFIXES:
        if vfs.exists(path + suffix + names.CLEANED_SUFFIX):
            vfs.unlink(path + suffix + names.CLEANED_SUFFIX)


def complete(
    vfs: Vfs, folder: str, base_offset: int, end_offset: int, ending: str = names.CLEANED_SUFFIX
) -> None:
    """Complete an interrupted swap: remove the sources in these offsets, and install the cleaned
    segment. Does nothing if its .log file already has its final name.
    """
    path = os.path.join(folder, names.segment_name(base_offset))
    if not vfs.exists(path + names.LOG_SUFFIX + ending):
        return
    logger.info("completing the compaction of %s.log", path)
    for source in names.offsets_in_file_names(vfs.listdir(folder), names.LOG_SUFFIX):
        if base_offset < source < end_offset:  # recovery later removes the orphaned indexes
            vfs.unlink(os.path.join(folder, names.segment_name(source) + names.LOG_SUFFIX))
    install(vfs, path, ending)
    vfs.fsync_dir(folder)
