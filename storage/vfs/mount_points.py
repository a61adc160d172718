"""The text with which a node reports a mount point, and what is mounted there. Pure.

In a container, a volume is a mount point even if the host's disk is not mounted. Only the mount's
*root* differs: the folder of the mounted file system that appears at the mount point. The ending of
the text says which kind of root it is:

    /data/     the root is "/", so a whole file system is mounted
    /data/.    the root is a subfolder, such as an empty folder of the host's root file system
    /data      the root is unknown

All three are the same path. Releases up to 0.7.0 compare them as paths and store them unchanged, so
the endings need no `metadata.version`. The mount point "/" has no ending.
"""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Final

_WHOLE_ENDING: Final = "/"
_SUBFOLDER_ENDING: Final = "/."


def mount_point_text(path: str, root: str | None) -> str:
    """Return the text for a mount at `path`. `root` is None if it is unknown."""
    if root is None or path == "/":
        return path
    return path + (_WHOLE_ENDING if root == "/" else _SUBFOLDER_ENDING)


def mount_point_path(text: str) -> str:
    """Return the mount point without its ending, as messages show it."""
    return str(PurePosixPath(text))


def has_become_subfolder(text: str, earlier: str) -> bool:
    """Return whether a subfolder is mounted at the mount point where a whole file system was."""
    path = mount_point_path(earlier)
    return (earlier, text) == (path + _WHOLE_ENDING, path + _SUBFOLDER_ENDING)
