"""Removes the files and folders that `ottla up` has created, if the first start of a new cluster
fails.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from ottla.core.errors import OttlaError
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.folder_lock import LOCK_FILE


def missing_folders(directory: Path) -> list[Path]:
    """Return `directory` and its parents as far as they are missing, the deepest first."""
    directory = directory.absolute()
    return [path for path in (directory, *directory.parents) if not path.exists()]


@contextlib.contextmanager
def left_as_found(directory: Path, made: Sequence[Path]) -> Iterator[None]:
    """If the block fails, delete the cluster that it created, and then the folders in `made`.

    A cluster that existed before is kept. So is a cluster with a topic, since its records may have
    been acknowledged. The caller holds the lock of the folder, and no node runs when the block
    ends.
    """
    if LocalCluster.exists_in(directory):
        yield
        return
    try:
        yield
    except BaseException:
        with contextlib.suppress(OttlaError, OSError):
            cluster = LocalCluster.load(directory)
            if cluster is None:
                (directory / LOCK_FILE).unlink(missing_ok=True)
            elif not cluster.has_partition_logs():
                cluster.empty()
            for folder in made:
                folder.rmdir()  # fails if the folder is not empty
        raise
