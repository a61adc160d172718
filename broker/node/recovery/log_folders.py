"""Lists the folders in a log directory from which a recovery can take logs."""

from __future__ import annotations

import os
import re
from typing import Final, NamedTuple

from storage import names
from storage.vfs import Vfs

RECOVERED_INFIX: Final = ".recovered."
"""The text that is added to a topic's name if another topic has that name."""

_SET_ASIDE_PATTERN: Final = re.compile(
    rf"(.+)\.[0-9a-f]{{32}}({names.STRAY_ENDING}|{names.KEPT_ENDING})"
)


class LogFolder(NamedTuple):
    """The folder of one log.

    `is_stray` is true if the folder is set aside, or kept for an undeletion. The folder's name may
    then lack the end of a long `topic`.
    """

    path: str
    topic: str
    partition: int
    is_stray: bool


def log_folders(vfs: Vfs, directory: str) -> list[LogFolder]:
    """Return the folders of the logs in use and of the stray logs, judged by their names alone."""
    folders = []
    for name in vfs.listdir(directory):
        stray = _SET_ASIDE_PATTERN.fullmatch(name)
        original_name = stray[1] if stray else name
        if (parsed := names.parse_folder(original_name)) is not None:
            folders.append(LogFolder(os.path.join(directory, name), *parsed, stray is not None))
    return folders
