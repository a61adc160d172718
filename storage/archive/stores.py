"""Opens the store that a URL names."""

from __future__ import annotations

from storage.archive.folder_store import FolderStore
from storage.archive.store import Store
from storage.archive.urls import parse_url
from storage.vfs import OsVfs
lazy from storage.archive.cloud_store import CloudStore


def open_store(url: str) -> Store:
    """Return the store that `url` names. Raises ArchiveError if the URL is not valid.

    No request is sent, so the store may be down.
    """
    bucket_or_path = parse_url(url)
    if isinstance(bucket_or_path, str):
        return FolderStore(OsVfs(), bucket_or_path)
    return CloudStore(bucket_or_path)
