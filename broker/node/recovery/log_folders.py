"""Lists the folders in a log directory from which a recovery can take logs."""

from __future__ import annotations

import os
import re
from typing import Final, NamedTuple

from storage import names
from storage.vfs import Vfs

RECOVERED: Final = ".recovered."
"""Part of the new name of a topic whose own name another topic has."""

_ASIDE: Final = re.compile(rf"(.+)\.[0-9a-f]{{32}}({names.STRAY_ENDING}|{names.KEPT_ENDING})")


class LogFolder(NamedTuple):
    """`is_stray`: the folder is set aside, or kept for an undeletion. Its name may then lack the
    end of a long `topic`."""

    path: str
    topic: str
    partition: int
    is_stray: bool


def log_folders(vfs: Vfs, directory: str) -> list[LogFolder]:
    """The logs in use and the stray logs, by their names alone."""
    found = []
    for name in vfs.listdir(directory):
        stray = _ASIDE.fullmatch(name)
        original_name = stray[1] if stray else name
        if (parsed := names.parse_folder(original_name)) is not None:
            found.append(LogFolder(os.path.join(directory, name), *parsed, stray is not None))
    return found
