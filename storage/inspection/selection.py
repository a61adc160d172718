"""Finds out whether the folders to inspect are log directories or single logs."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass

from ottla.core.errors import ConfigError
from storage import names
from storage.vfs import Vfs


@dataclass(frozen=True, slots=True)
class LogFolder:
    """One log. `topic` is empty if the folder's name does not contain it."""

    path: str
    topic: str
    partition: int


@dataclass(frozen=True, slots=True)
class LogSelection:
    """A log directory and the logs in it to inspect.

    `whole` selects all logs and the directory itself.
    """

    directory: str
    whole: bool
    logs: tuple[LogFolder, ...]


def select_logs(vfs: Vfs, paths: Sequence[str]) -> list[LogSelection]:
    """Find the logs at `paths`, and group single logs by their directory.

    Raises ConfigError if nothing there belongs to a log, and OSError if the disk fails.
    """
    selections: dict[str, LogSelection] = {}
    for path in dict.fromkeys(os.path.normpath(path) for path in paths):
        if not vfs.is_dir(path):
            raise ConfigError(f"{path} is not a folder")
        entries = vfs.listdir(path)
        if _is_log_folder(entries):
            directory = os.path.dirname(path)
            selection = selections.get(directory, LogSelection(directory, False, ()))
            if not selection.whole:
                selections[directory] = LogSelection(
                    directory, False, (*selection.logs, _log_folder(path))
                )
        elif _is_log_directory(vfs, path, entries):
            logs: list[LogFolder] = []
            for name in entries:
                folder = os.path.join(path, name)
                parsed = names.parse_log_folder_name(name)
                if parsed and vfs.is_dir(folder):
                    logs.append(LogFolder(folder, *parsed))
            selections[path] = LogSelection(path, True, tuple(logs))
        else:
            raise ConfigError(
                f"{path} is neither a log directory nor the folder of a partition"
                + _parent_directory_hint(vfs, path, entries)
            )
    return list(selections.values())


def _is_log_folder(entries: Sequence[str]) -> bool:
    """Whether a folder with these file names is the folder of one log."""
    return not {names.PARTITION_METADATA, names.MANIFEST_FILE}.isdisjoint(entries) or any(
        names.base_offset_of(name) is not None for name in entries
    )


def _is_log_directory(vfs: Vfs, path: str, entries: Sequence[str]) -> bool:
    if names.META_PROPERTIES in entries or names.STOP_MARK_FILE in entries:
        return True
    inside = [os.path.join(path, name) for name in entries if names.parse_log_folder_name(name)]
    return any(vfs.is_dir(folder) and _is_log_folder(vfs.listdir(folder)) for folder in inside)


def _parent_directory_hint(vfs: Vfs, path: str, entries: Sequence[str]) -> str:
    """Return a hint if `path` is only the parent of a log directory: "data" for "data/log"."""
    for name in entries:
        inner = os.path.join(path, name)
        if vfs.is_dir(inner) and names.META_PROPERTIES in vfs.listdir(inner):
            return f"; {inner} is a log directory"
    return ""


def _log_folder(path: str) -> LogFolder:
    name = os.path.basename(os.path.abspath(path))
    parsed = names.parse_log_folder_name(name) or ("", names.partition_of_retired(name) or 0)
    return LogFolder(path, *parsed)
