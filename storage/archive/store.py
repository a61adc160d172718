"""The interface of the folder or bucket that stores an archive, and its errors.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. It
consists of *objects*, each with a key. Its manifests list the objects with their sizes and
checksums. An *extent* is a range of one partition's batches inside an object of the archive.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import NamedTuple, Protocol

from ottla.core.errors import OttlaError
from storage.vfs import Buffer


class ArchiveError(OttlaError):
    """The archive cannot be used as requested. The message never contains a credential."""


class StoreError(ArchiveError):
    """The store is down or slow, or refuses a request. A write may or may not have happened."""


class DamagedObject(ArchiveError):
    """An object does not match its manifest."""

    def __init__(self, key: str, cause: str) -> None:
        super().__init__(f"the object {key} of the archive {cause}")
        self.key = key


class MissingObject(DamagedObject):
    def __init__(self, key: str) -> None:
        super().__init__(key, "is missing")


class ListedObject(NamedTuple):
    key: str
    size: int


class Store(Protocol):
    """Stores objects by key.

    Every call has a time limit, does not block the event loop, and may raise StoreError.
    """

    object_bytes_max: int
    """The size limit of an object that combines extents; a single extent may exceed it. An object
    is stored with one request."""

    @property
    def url(self) -> str:
        """The URL of the store, for messages. It contains no credentials."""
        ...

    async def put(self, key: str, parts: Sequence[Buffer]) -> None:
        """Store the joined parts durably. The object appears whole or not at all.

        After an error, a request that timed out may still be reading `parts`, so the caller must
        not reuse their memory.
        """
        ...

    async def get(self, key: str, position: int = 0, size: int | None = None) -> bytes:
        """Return the object or a range. The result is shorter if the object ends early.

        Raises MissingObject if the key does not exist.
        """
        ...

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete the objects. A missing key is not an error."""
        ...

    def list(self, prefix: str) -> AsyncIterator[ListedObject]:
        """Yield all objects below `prefix`, which is empty or ends with a slash, in any order."""
        ...
