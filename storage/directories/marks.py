"""The files that identify a log directory and record how its last use ended (SAFETY.md, rule 2).

    meta.properties    version, cluster.id, node.id, directory.id; log.manifests=1 once the
                       cluster has finalized `metadata.version` 29, and log.checksums=1 with 30
    stop.mark          version, state (running | clean | failed), broker.epoch, boot.id,
                       mount.identity, checkpoints.id; counted=synced if the mark is *synced*;
                       journal=1 while the directory has a journal (journal.py)
    .lock              held while a process uses the directory

Both property files consist of lines of key=value and begin with their version. NewerFormat is
raised if a newer release wrote one. They are replaced as a whole. On a full disk, the mark is
overwritten in place instead. A power cut cannot leave half of that write, since the mark fills
exactly one sector, padded with empty lines.

The file `stop.mark` is called the *mark*. Its state is set to `running` before the first append. It
becomes `clean` only after every log of the directory was synced. It becomes `failed` after a failed
sync, because the page cache may then show data that never reaches the disk. A mark that cannot be
read counts as an unclean stop. `checkpoints.id` identifies the *environment*: the LMDB database
that stores the checkpoints of this directory's logs. The checkpoints in any other environment are
out of date.

A `running` mark is *synced* if every batch that has ever counted for a high watermark is synced. A
power cut then loses no committed record (SAFETY.md, rule 69). Release 0.8.0 ignores that line, and
does not write it.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from enum import Enum
from functools import partial

from ottla.core.errors import ConfigError
from ottla.core.identifiers import Uuid, uuid_from_text, uuid_text
from storage import names
from storage.ballast import retry_freeing_ballast
from storage.directories.directory import StopState
from storage.errors import DISK_FULL_ERRNOS, NewerFormat
from storage.vfs import OpenMode, Vfs, read_file, read_uncached, replace_file

FORMAT_VERSION = 1
PARTITION_METADATA_VERSION = 0
"""The version of partition.metadata, which is the same as in Apache Kafka."""
MOVING_FILE_VERSION = 0
"""In the first release, the file `moving` has no version. Later formats begin with `version=1`."""
_VERSION_DIGITS_MAX = 9
MARK_FILE_BYTES = 512
"""The size of a mark: one sector, which a disk writes completely or not at all."""


@dataclass(frozen=True, slots=True)
class MetaProperties:
    """The identity of a log directory."""

    cluster_id: str
    node_id: int
    directory_id: Uuid
    has_manifests: bool = False
    has_blocks: bool = False


def read_meta_properties(vfs: Vfs, directory: str) -> MetaProperties | None:
    """Return the identity of a directory, or None if it has none yet.

    Raises ConfigError if the file is damaged or of an unsupported version.
    """
    path = os.path.join(directory, names.META_PROPERTIES)
    if not vfs.exists(path):
        return None
    values = _parse_properties(read_file(vfs, path))
    version = values.get("version", "")
    _refuse_newer_version(path, version, FORMAT_VERSION)
    try:
        if int(version) != FORMAT_VERSION:
            raise ValueError(f"format version {version}")
        return MetaProperties(
            values["cluster.id"],
            int(values["node.id"]),
            uuid_from_text(values["directory.id"]),
            has_manifests="log.manifests" in values,
            has_blocks="log.checksums" in values,
        )
    except (KeyError, ValueError) as error:
        raise ConfigError(
            f"{path} is damaged ({error}): restore it, or choose another folder in log.dirs"
        ) from error


def write_meta_properties(vfs: Vfs, directory: str, meta: MetaProperties) -> None:
    replace_file(vfs, os.path.join(directory, names.META_PROPERTIES), meta_properties_text(meta))


def meta_properties_text(meta: MetaProperties) -> bytes:
    values = {
        "version": str(FORMAT_VERSION),
        "cluster.id": meta.cluster_id,
        "node.id": str(meta.node_id),
        "directory.id": uuid_text(meta.directory_id),
    }
    if meta.has_manifests:
        values["log.manifests"] = "1"
    if meta.has_blocks:
        values["log.checksums"] = "1"
    return _format_properties(values)


def is_removed_or_replaced(vfs: Vfs, directory: str, directory_id: Uuid) -> bool:
    """Whether the directory was removed, or another directory has its path.

    Directory ids are random, so another directory's id differs from `directory_id` in nearly all
    bytes. If at most half of the bytes differ, this is the same directory with a damaged file.
    """
    try:
        values = _parse_properties(read_file(vfs, os.path.join(directory, names.META_PROPERTIES)))
        stored_id = uuid_from_text(values.get("directory.id", ""))
    except FileNotFoundError:
        return True
    except ValueError:
        return False
    return sum(a != b for a, b in zip(stored_id, directory_id, strict=True)) > len(stored_id) // 2


def repair(vfs: Vfs, path: str, content: bytes, is_ours: Callable[[], bool] = lambda: True) -> bool:
    """Rewrite a property file if it lacks a value of `content`. Returns whether it was rewritten.

    `is_ours` returns whether the file still belongs to the caller. It is called while the file is
    open, and the write goes to that open file. So the write cannot hit another file that has
    replaced it at the same path. A missing file is not created.
    """
    equals = ":" if path.endswith(names.PARTITION_METADATA) else "="
    try:
        file = vfs.open(path, OpenMode.WRITE)
    except FileNotFoundError:
        return False
    with closing(file):
        stored = _parse_properties(read_uncached(file, file.size(), 0), equals)
        if _parse_properties(content, equals).items() <= stored.items() or not is_ours():
            return False
        if file.pwrite(content, 0) != len(content):
            raise OSError(errno.ENOSPC, "the file was only partly written", path)
        file.truncate(len(content))
        file.fsync()
    return True


class MarkState(Enum):
    RUNNING = "running"
    CLEAN = "clean"
    FAILED = "failed"


def read_stop_state(vfs: Vfs, directory: str) -> tuple[StopState, bool]:
    """Return how the last use of the directory ended, and whether a sync failed during it."""
    values = _read_mark(vfs, directory)
    match values.get("state"):
        case MarkState.CLEAN.value:
            return StopState.CLEAN, False
        case MarkState.RUNNING.value:
            same_boot = values.get("boot.id") == vfs.boot_id()
            same_mount = values.get("mount.identity") == vfs.mount_identity(directory)
            crashed = same_boot and same_mount
            return StopState.PROCESS_CRASH if crashed else StopState.UNCLEAN, False
        case MarkState.FAILED.value:
            return StopState.UNCLEAN, True
        case _:
            return StopState.UNCLEAN, False


def is_marked_synced(vfs: Vfs, directory: str) -> bool:
    """Return whether all batches that have counted in the directory are synced, by its mark."""
    values = _read_mark(vfs, directory)
    if values.get("state") == MarkState.RUNNING.value:
        return values.get("counted") == "synced"
    return values.get("state") == MarkState.CLEAN.value


def names_journal(vfs: Vfs, directory: str) -> bool:
    """Return whether the mark says that the directory has a journal."""
    return "journal" in _read_mark(vfs, directory)


def read_broker_epoch(vfs: Vfs, directory: str) -> int | None:
    """Return the broker epoch of the last process that used the directory, or None if unknown."""
    text = _read_mark(vfs, directory).get("broker.epoch", "")
    return int(text) if text.isdecimal() else None


def read_checkpoints_id(vfs: Vfs, directory: str) -> str | None:
    """Return the identity of the environment that holds the directory's checkpoints.

    An empty string means that no environment may be trusted. None means that the identity is
    unknown, as for a new directory.
    """
    return _read_mark(vfs, directory).get("checkpoints.id")


def _read_mark(vfs: Vfs, directory: str) -> dict[str, str]:
    """Return the content of the mark, or an empty dictionary if there is none."""
    path = os.path.join(directory, names.STOP_MARK_FILE)
    if not vfs.exists(path):
        return {}
    values = _parse_properties(read_file(vfs, path))
    _refuse_newer_version(path, values.get("version", ""), FORMAT_VERSION)
    return values


def write_mark(
    vfs: Vfs,
    directory: str,
    state: MarkState,
    broker_epoch: int,
    checkpoints_id: str = "",
    *,
    is_synced: bool = False,
    has_journal: bool = False,
) -> bytes:
    """Write the mark durably, and return its content.

    This works even on a full disk if the directory already has a mark, which is then overwritten in
    place.
    """
    path = os.path.join(directory, names.STOP_MARK_FILE)
    values = {
        "version": str(FORMAT_VERSION),
        "state": state.value,
        "broker.epoch": str(broker_epoch),
        "boot.id": vfs.boot_id(),
        "mount.identity": vfs.mount_identity(directory),
        "checkpoints.id": checkpoints_id,
    }
    if is_synced and state is MarkState.RUNNING:
        values["counted"] = "synced"
    if has_journal:
        values["journal"] = "1"
    data = _format_properties(values).ljust(MARK_FILE_BYTES, b"\n")
    try:
        replace_file(vfs, path, data)
    except OSError as error:
        if error.errno not in DISK_FULL_ERRNOS or not vfs.exists(path):
            raise
        retry_freeing_ballast(vfs, directory, partial(_overwrite_in_place, vfs, path, data))
    return data


def read_partition_metadata(vfs: Vfs, folder: str) -> Uuid | None:
    """Return the topic id in a log's folder, or None if the file is missing or damaged."""
    path = os.path.join(folder, names.PARTITION_METADATA)
    if not vfs.exists(path):
        return None
    values = _parse_properties(read_file(vfs, path), ":")
    _refuse_newer_version(path, values.get("version", ""), PARTITION_METADATA_VERSION)
    try:
        return uuid_from_text(values.get("topic_id", ""))
    except ValueError:
        return None


def partition_metadata_text(topic_id: Uuid) -> bytes:
    """Return the content of partition.metadata, in Kafka's format."""
    text = f"version: {PARTITION_METADATA_VERSION}\ntopic_id: {uuid_text(topic_id)}"
    return text.encode("ascii")


def refuse_newer_format(vfs: Vfs, directory: str) -> None:
    """Raise NewerFormat if a newer release wrote a file of the directory or its logs.

    This only reads.
    """
    read_meta_properties(vfs, directory)
    _read_mark(vfs, directory)
    for name in vfs.listdir(directory):
        if names.parse_log_folder_name(name) is None:
            continue
        folder = os.path.join(directory, name)
        read_partition_metadata(vfs, folder)
        moving = os.path.join(folder, names.MOVING_MARKER)
        if vfs.exists(moving):
            values = _parse_properties(read_file(vfs, moving))
            _refuse_newer_version(moving, values.get("version", ""), MOVING_FILE_VERSION)


def _refuse_newer_version(path: str, version: str, known: int) -> None:
    """Raise NewerFormat if `version` is above `known`.

    A version that is no number means a damaged file, which the caller handles.
    """
    if version.isdecimal() and len(version) <= _VERSION_DIGITS_MAX and int(version) > known:
        raise NewerFormat(path, version, known)


def _overwrite_in_place(vfs: Vfs, path: str, data: bytes) -> None:
    """Overwrite a file in place with content of the same size."""
    file = vfs.open(path, OpenMode.WRITE)
    try:
        if file.pwrite(data, 0) != len(data):
            raise OSError(errno.ENOSPC, "the mark was only partly written", path)
        file.fsync()
    finally:
        file.close()


def _format_properties(values: dict[str, str]) -> bytes:
    return "".join(f"{key}={value}\n" for key, value in values.items()).encode("utf-8")


def _parse_properties(data: bytes, equals: str = "=") -> dict[str, str]:
    values = {}
    for line in data.decode("utf-8", "replace").splitlines():
        if line and not line.startswith("#"):
            key, separator, value = line.partition(equals)
            if separator:
                values[key.strip()] = value.strip()
    return values
