"""Prepares the archive of a cluster that runs on this machine.

The *archive* is the folder or object store that holds backups and tiered storage. The setting
`ottla.archive.url` points to it.
"""

from __future__ import annotations

import re
from pathlib import Path

from ottla.core.errors import ConfigError

URL_SETTING = "ottla.archive.url"
LAG_SETTING = "ottla.archive.lag.max.ms"


def archive_url(archive: Path | str) -> str:
    """Return a URL unchanged, and a folder as an absolute path.

    A relative path would not work, because each node runs in its own folder.
    """
    text = str(archive).removeprefix("file://")
    return text if not text or _is_url(text) else str(Path(text).expanduser().absolute())


def create_archive(url: str) -> None:
    """Create the folder of a new archive.

    Brokers never create it, because a missing folder could mean that its file system is not
    mounted.
    """
    if url and not _is_url(url):
        try:
            Path(url).mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise ConfigError(f"cannot create the archive {url}: {error.strerror}") from None


def change_archive(old: str, new: str, cluster_id: str) -> None:
    """Prepare the archive `new` for an existing cluster.

    If the cluster has never written to the archive `old`, `new` is created. Otherwise `new` must be
    a copy of `old`. Raises ConfigError if `new` is a folder that contains no archive.
    """
    archived_cluster_ids = (
        [] if _is_url(old) else [path.name for path in Path(old, "clusters").glob("*")]
    )
    if not old or (archived_cluster_ids and cluster_id not in archived_cluster_ids):
        create_archive(new)
    elif new and not _is_url(new) and not Path(new, "clusters").is_dir():
        raise ConfigError(
            f"the cluster has its archive in {old}, and {new} is no copy of it; copy the archive "
            "there first, or leave --archive out. If the cluster has never written to its archive, "
            f"create the folder {Path(new, 'clusters')}"
        )


def _is_url(text: str) -> bool:
    return re.match(r"[A-Za-z][A-Za-z0-9+.-]*:", text) is not None
