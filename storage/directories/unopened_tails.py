"""Checks whether a sync would make an unopened log durable (SAFETY.md, rule 75).

Only recovery writes a log's pages again, because another thread may open the log at any time.
"""

from __future__ import annotations

import os

from storage import names
from storage.errors import NewerFormat
from storage.manifest.file import ManifestFile
from storage.vfs import Vfs, is_confirmed


def is_tail_confirmed(vfs: Vfs, folder: str) -> bool:
    """Return whether the disk has all bytes of a log that its manifest does not list as synced.

    Returns True for a folder that is never opened again. Blocks. Raises OSError.
    """
    folder_name = os.path.basename(folder)
    if not (names.parse_log_folder_name(folder_name) or names.parse_kept_folder_name(folder_name)):
        return True
    try:
        manifest = ManifestFile(vfs, folder).read()
    except NewerFormat:
        return False
    if manifest is None and not is_confirmed(vfs, os.path.join(folder, names.PARTITION_METADATA)):
        return False
    synced_sizes = {
        entry.base_offset: entry.content.size
        for entry in (manifest.segments if manifest else ())
        if entry.content
    }
    return all(
        is_confirmed(vfs, os.path.join(folder, name), synced_sizes.get(base_offset, 0))
        for name in vfs.listdir(folder)
        if (base_offset := names.base_offset_of(name)) is not None
    )
