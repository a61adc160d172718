"""Checks the folders in which a node keeps its data.

A suspicious name, such as one with quotes or a leading `~`, is an error only if the folder does not
exist yet. An existing folder may contain data that an earlier version of Ottla wrote.
"""

from __future__ import annotations

import os
from collections.abc import Container
from itertools import combinations, permutations

from broker.ports.addresses import has_placeholder
from broker.server.settings import NodeSettings
from broker.settings.node import IdentitySettings
from ottla.core.errors import ConfigError
from storage.names import STOP_MARK_FILE, parse_log_folder_name
lazy from storage.archive.urls import parse_url

_KAFKA_MARKER_FILE_NAMES = (
    ".kafka_cleanshutdown",
    "__cluster_metadata-0",
    "bootstrap.checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
)


def check_folders(settings: IdentitySettings) -> list[str]:
    """Check the node's folders, and return warnings of folders that lie inside others.

    Raises ConfigError if folders would harm each other, or if a name is probably a mistake.
    """
    folders = [("metadata.log.dir", settings.metadata_log_dir)] if settings.is_controller else []
    if settings.is_broker:
        folders += [("log.dirs", folder) for folder in settings.log_dirs]
    for name, folder in folders:
        fault = describe_unexpanded_path(folder)
        if fault is not None and not os.path.lexists(folder):
            raise ConfigError(f"{name}: '{folder}' {fault}")
        refuse_kafka_data(name, folder)
    if not settings.is_broker:
        return []
    resolved = [(name, folder, os.path.realpath(folder)) for name, folder in folders]
    for (name, folder, real_path), (other_name, other, other_real_path) in combinations(
        resolved, 2
    ):
        if real_path == other_real_path and name == other_name:
            raise ConfigError(
                f"log.dirs names a directory twice: {folder}, {other}; name each disk once"
            )
    warnings = []
    for (name, folder, inner), (other_name, other, outer) in permutations(resolved, 2):
        if (
            other_name != "log.dirs"
            or inner == outer
            or os.path.commonpath((inner, outer)) != outer
        ):
            continue
        first = os.path.relpath(inner, outer).split(os.sep)[0]
        if parse_log_folder_name(first) is not None:
            raise ConfigError(
                f"{name}: '{folder}' lies in '{other}' of log.dirs, where '{first}' is the folder "
                "of a topic's partition: the broker would take it away; choose a folder beside it"
            )
        warnings.append(
            f"{name}: '{folder}' lies in '{other}' of log.dirs; give each a folder of its own"
        )
    return warnings


def unset_folder_warnings(settings: IdentitySettings, given_names: Container[str]) -> list[str]:
    """Return a warning for each folder that depends on the working folder, because its setting is
    not among `given_names`.
    """
    return [
        f"{name} is not set, so the node's data depends on the working folder, and is now in "
        f"{folder}; set {name} to an absolute path"
        for name, folder in _unset_folders(settings, given_names).items()
    ]


def refuse_empty_unset_folders(settings: IdentitySettings, given_names: Container[str]) -> None:
    """Raise ConfigError if the node has default folders, and all of them are empty.

    The defaults are relative to the working folder. A node that is started in the wrong place would
    form an empty cluster, or join its cluster without its data. Data in one default folder proves
    that the working folder is the right one.
    """
    folders = _unset_folders(settings, given_names)
    if folders and all(map(_is_empty, folders.values())):
        names = " and ".join(folders)
        raise ConfigError(
            f"{names} {'is' if len(folders) == 1 else 'are'} not set, and the working folder has "
            f"no data in {' or '.join(folders.values())}. If this node has run before, start it in "
            f"the folder in which it ran. Otherwise set {names}, and use absolute paths"
        )


def _unset_folders(settings: IdentitySettings, given_names: Container[str]) -> dict[str, str]:
    """Return the absolute path of each default folder that the node uses, by its setting."""
    folders = {}
    if settings.is_broker and "log.dirs" not in given_names:
        folders["log.dirs"] = os.path.abspath(settings.log_dirs[0])
    if settings.is_controller and "metadata.log.dir" not in given_names:
        folders["metadata.log.dir"] = os.path.abspath(settings.metadata_log_dir)
    return folders


def _is_empty(folder: str) -> bool:
    """Return whether a folder is missing, or has only what a file system or a lock leaves in it."""
    try:
        return all(name == "lost+found" or name.startswith(".") for name in os.listdir(folder))
    except FileNotFoundError:
        return True
    except OSError:
        return False  # the node reports the error when it opens the folder


def refuse_kafka_data(setting: str, folder: str) -> None:
    """Raise ConfigError if `folder` contains Apache Kafka's files, and Ottla has never used it.

    A broker that started on this folder would rename Kafka's partition folders to take them out of
    use.
    """

    def contains(*names: str) -> bool:
        return any(os.path.exists(os.path.join(folder, name)) for name in names)

    # Ottla writes STOP_MARK_FILE in a log directory, and voter.mark in a metadata folder.
    if contains(*_KAFKA_MARKER_FILE_NAMES) and not contains(STOP_MARK_FILE, "voter.mark"):
        raise ConfigError(
            f"{setting}: '{folder}' contains data of Apache Kafka, which Ottla cannot use in "
            f"place; choose an empty folder, and copy the data with 'ottla restore --from-kafka "
            f"{folder}'"
        )


def check_archive_folder(settings: NodeSettings) -> list[str]:
    """Check the archive's folder, if it has one. Raises ConfigError for a bad name or place.

    A missing folder only causes a warning, because a broker can serve without its archive.
    """
    if settings.archive.url is None or not settings.identity.is_broker:
        return []
    folder = parse_url(settings.archive.url)
    # The archive is a bucket, not a folder.
    if not isinstance(folder, str):
        return []
    fault = describe_unexpanded_path(folder)
    if fault is not None and not os.path.lexists(folder):
        raise ConfigError(f"ottla.archive.url: the folder {fault}")
    archive = os.path.realpath(folder)
    for data_folder in (*settings.identity.log_dirs, settings.identity.metadata_log_dir):
        if os.path.commonpath((archive, os.path.realpath(data_folder))) == os.path.realpath(
            data_folder
        ):
            raise ConfigError(
                f"ottla.archive.url: '{folder}' lies in '{data_folder}', and would be lost "
                "together with the node's data; choose a folder on another disk"
            )
    if os.path.isdir(folder):
        return []
    return [
        f"ottla.archive.url: '{folder}' is no folder; mount or create it, or nothing is archived"
    ]


def describe_unexpanded_path(folder: str) -> str | None:
    """Describe what a shell or template failed to replace in a folder's name, or return None."""
    if folder[:1] in ("'", '"') or folder[-1:] in ("'", '"'):
        return "has quotes, which a shell or a compose file has kept; remove them"
    if folder != folder.strip():
        return "begins or ends with a blank; remove it"
    if folder.startswith("~"):
        home = os.path.expanduser(folder)
        return f"begins with '~', which only a shell replaces; write {home}"
    if has_placeholder(folder):
        return "has a placeholder that was not filled in; write the whole path"
    return None
