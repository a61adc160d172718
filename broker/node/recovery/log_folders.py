"""Lists the folders in a log directory from which a recovery can take logs.

A *recovery* (`ottla recover`) rebuilds the cluster's metadata after the controllers are lost. A
*stray* log is one whose folder the broker has renamed out of use while keeping its records.
"""

from __future__ import annotations

import os
import re
from typing import Final, NamedTuple

from storage import names
from storage.vfs import Vfs

RECOVERED_TOPIC_NAME_INFIX: Final = ".recovered."
"""Part of the new name that a recovery gives a topic if another topic has the same name."""

_SET_ASIDE_PATTERN: Final = re.compile(
    rf"(.+)\.[0-9a-f]{{32}}({names.STRAY_FOLDER_SUFFIX}|{names.KEPT_FOLDER_SUFFIX})"
)


class LogFolder(NamedTuple):
    """The folder of one log.

    `is_stray` is true if the folder was renamed out of use, which includes the folders of a deleted
    topic that can still be undeleted. Such a rename shortens a long name, so `topic` may then be
    truncated.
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
        if (parsed := names.parse_log_folder_name(original_name)) is not None:
            folders.append(LogFolder(os.path.join(directory, name), *parsed, stray is not None))
    return folders
