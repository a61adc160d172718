"""Finds the volume that a service has mounted for Kafka's data.

The node's data goes into a folder `ottla` on it, so that it never mixes with Kafka's files.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from broker.server.settings.folders import refuse_kafka_data
from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import mount_of

OTTLA_VOLUME: Final = Path("/var/lib/ottla")
KAFKA_DEFAULT_FOLDERS: Final = (
    Path("/var/lib/kafka/data"),
    Path("/bitnami/kafka/data"),
    Path("/tmp/kraft-combined-logs"),
    Path("/tmp/kafka-logs"),
    Path("/kafka"),
)
"""Where the images keep their data if no setting names a folder."""


def folder_settings(properties: Mapping[str, str]) -> dict[str, str]:
    """Return `log.dirs` and `metadata.log.dir` for a node that has Kafka's `properties`.

    Writes nothing. Raises ConfigError if a volume has Kafka's data, or if this user cannot write to
    it.
    """
    configured = _parse_paths(properties.get("log.dirs") or properties.get("log.dir", ""))
    configured_metadata = _parse_paths(properties.get("metadata.log.dir", ""))
    # wurstmeister/kafka appends the container's name to its folder.
    by_container = [path for usual in KAFKA_DEFAULT_FOLDERS for path in usual.glob("kafka-logs-*")]
    for folder in (*configured, *configured_metadata, *KAFKA_DEFAULT_FOLDERS, *by_container):
        refuse_kafka_data("log.dirs", str(folder))
    logs = _log_folders(configured)
    choices = [path / "ottla" for path in configured_metadata if _volume_type(path)] + logs
    metadata = next((path for path in choices if os.path.exists(path / "metadata")), choices[0])
    for folder in (*logs, metadata):
        _require_writable(folder)
    return {
        "log.dirs": ",".join(str(folder / "log") for folder in logs),
        "metadata.log.dir": str(metadata / "metadata"),
    }


def _log_folders(configured: list[Path]) -> list[Path]:
    mounted = [path / "ottla" for path in configured if _volume_type(path)]
    # Many services mount a usual folder, although their log.dirs names another one.
    usual = [
        path / "ottla"
        for path in KAFKA_DEFAULT_FOLDERS
        if _volume_type(path) not in (None, "tmpfs")
    ]
    choices = [mounted, *([folder] for folder in usual), [OTTLA_VOLUME]]
    for folders in choices:  # a further mount must not hide the data
        if any(os.path.exists(path / part) for path in folders for part in ("log", "metadata")):
            return folders
    if mounted or usual:
        return mounted or usual[:1]
    # Only the image's own user can write to its volume.
    return [
        OTTLA_VOLUME if os.access(OTTLA_VOLUME, os.W_OK) else KAFKA_DEFAULT_FOLDERS[0] / "ottla"
    ]


def _parse_paths(text: str) -> list[Path]:
    return [Path(part.strip()).absolute() for part in text.split(",") if part.strip()]


def _nearest_existing(folder: Path) -> Path:
    return next(path for path in (folder, *folder.parents) if os.path.exists(path))


def _volume_type(folder: Path) -> str | None:
    """Return the type of the folder's file system, or None if that is the container's own."""
    mount = mount_of(str(_nearest_existing(folder)))
    return None if mount is None or mount == mount_of("/") else mount[1]


def _require_writable(folder: Path) -> None:
    existing = _nearest_existing(folder)
    if not os.access(existing, os.R_OK | os.W_OK | os.X_OK):
        owner, user = existing.stat().st_uid, os.getuid()
        raise ConfigError(
            f"user {user} cannot write to {existing}, which belongs to user {owner}; add "
            f"'user: \"{owner}\"' to the service, or run 'chown -R {user}' on the mounted folder, "
            "and do not mount it read-only"
        )
