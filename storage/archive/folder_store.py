"""An archive in a folder, which may be on a network file system.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import islice
from typing import Final

from storage.archive.store import ListedObject, MissingObject, StoreError
from storage.archive.urls import check_key
from storage.vfs import Buffer, OpenMode, Vfs, write_bypassing_cache

INCOMPLETE_FOLDER: Final = ".incomplete"
INCOMPLETE_FILE_AGE_SECONDS_MAX: Final = 3600
CALL_SECONDS_MAX: Final = 120.0
_THREAD_COUNT: Final = 8
_FILES_PER_CALL: Final = 500


class FolderStore:
    """Stores each object as a file whose path is its key. Names that begin with a dot are ignored.

    A put writes and syncs `.incomplete/SECONDS-UNIQUE`, renames it, and syncs the folders of the
    key. It also removes what a crash left in `.incomplete` more than an hour ago.

    The store never creates the root, and never removes a folder. An unmounted file system leaves an
    empty root behind. To tell that from an empty archive, the store remembers one subfolder that it
    has seen, and all calls fail while that subfolder is absent. The store has its own threads, so
    that a hanging mount does not occupy the broker's threads.
    """

    object_bytes_max = 16 * 1024 * 1024

    def __init__(self, vfs: Vfs, root: str) -> None:
        self.url = os.path.abspath(root)
        self._vfs = vfs
        self._known_folder = self.url
        self._threads = ThreadPoolExecutor(_THREAD_COUNT, "archive-folder")

    async def put(self, key: str, parts: Sequence[Buffer]) -> None:
        check_key(key)
        await self._run_in_thread(f"write {key}", lambda: self._put(key, parts))

    async def get(self, key: str, position: int = 0, size: int | None = None) -> bytes:
        check_key(key)
        data = await self._run_in_thread(f"read {key}", lambda: self._get(key, position, size))
        if data is None:
            raise MissingObject(key)
        return data

    async def delete(self, keys: Sequence[str]) -> None:
        remaining_keys = iter(keys)
        while key_batch := tuple(islice(remaining_keys, _FILES_PER_CALL)):
            await self._run_in_thread("delete objects", partial(self._delete, key_batch))

    async def list(self, prefix: str) -> AsyncIterator[ListedObject]:
        if prefix:
            check_key(prefix.removesuffix("/"))
        remaining_objects = self._walk(prefix)
        while page := await self._run_in_thread(
            "list objects", lambda: tuple(islice(remaining_objects, _FILES_PER_CALL))
        ):
            for listed in page:
                yield listed

    async def _run_in_thread[T](self, action: str, work: Callable[[], T]) -> T:
        def checked() -> T:
            self._check_folder_exists()
            result = work()
            self._check_folder_exists()  # otherwise an unmount could look like a missing file
            return result

        try:
            async with asyncio.timeout(CALL_SECONDS_MAX):
                return await asyncio.get_running_loop().run_in_executor(self._threads, checked)
        except OSError as error:
            cause = error.strerror or f"no response within {CALL_SECONDS_MAX:.0f} s"
            raise StoreError(f"cannot {action} in the archive {self.url}: {cause}") from error

    def _check_folder_exists(self) -> None:
        if not self._vfs.is_dir(self._known_folder):
            raise StoreError(
                f"the folder {self._known_folder} of the archive is missing or cannot be read; "
                "check the path, mount it or move it back. If the archive is new, create that "
                "folder; if it is lost for good, create the folder and run 'ottla backup repair'"
            )

    def _path(self, key: str) -> str:
        return os.path.join(self.url, key)

    def _remember_folder(self, key: str) -> None:
        if self._known_folder == self.url and "/" in key:
            self._known_folder = self._path(key.partition("/")[0])

    def _put(self, key: str, parts: Sequence[Buffer]) -> None:
        vfs, now = self._vfs, int(time.time())
        vfs.mkdirs(self._path(INCOMPLETE_FOLDER))
        self._remove_old_incomplete_files(before=now - INCOMPLETE_FILE_AGE_SECONDS_MAX)
        temporary = self._path(f"{INCOMPLETE_FOLDER}/{now:012d}-{secrets.token_hex(8)}")
        try:
            with contextlib.closing(vfs.open(temporary, OpenMode.CREATE_NEW)) as file:
                position = 0
                for part in parts:
                    write_bypassing_cache(file, part, position)
                    position += len(part)
                file.fsync()
            vfs.mkdirs(os.path.dirname(self._path(key)))
            vfs.rename(temporary, self._path(key))
        except OSError as error:
            with contextlib.suppress(OSError):
                vfs.unlink(temporary)
            # A write-once file system refuses a repeated put, as after a restart. The put still
            # succeeds if the file already has this content.
            is_refused = isinstance(error, PermissionError | FileExistsError)
            if not is_refused or self._get(key, 0, None) != b"".join(parts):
                raise
        # Sync every folder up to the root, since another broker may have created a folder and not
        # yet synced its name.
        folder = self._path(key)
        while folder != self.url:
            folder = os.path.dirname(folder)
            vfs.fsync_dir(folder)
        self._remember_folder(key)

    def _remove_old_incomplete_files(self, before: int) -> None:
        """Remove the incomplete files that were begun before the time `before`, in seconds.

        If a clock is wrong and a file is still being written, its put fails at the rename.
        """
        for name in self._vfs.listdir(self._path(INCOMPLETE_FOLDER)):
            if name < f"{before:012d}":
                with contextlib.suppress(OSError):
                    self._vfs.unlink(self._path(f"{INCOMPLETE_FOLDER}/{name}"))

    def _get(self, key: str, position: int, size: int | None) -> bytes | None:
        try:
            file = self._vfs.open(self._path(key), OpenMode.READ)
        except FileNotFoundError:
            return None
        self._remember_folder(key)
        with contextlib.closing(file):
            remaining_bytes = max(0, file.size() - position)
            return file.pread(
                remaining_bytes if size is None else min(size, remaining_bytes), position
            )

    def _delete(self, keys: Sequence[str]) -> None:
        folders = set()
        for key in keys:
            check_key(key)
            with contextlib.suppress(FileNotFoundError):
                self._vfs.unlink(self._path(key))
                folders.add(os.path.dirname(self._path(key)))
        for folder in sorted(folders):
            self._vfs.fsync_dir(folder)

    def _walk(self, prefix: str) -> Iterator[ListedObject]:
        try:
            names = self._vfs.listdir(self._path(prefix))
        except FileNotFoundError:
            return
        for name in names:
            key = prefix + name
            if name.startswith(".") or key == "lost+found":
                continue
            if self._vfs.is_dir(self._path(key)):
                yield from self._walk(key + "/")
                continue
            try:
                file = self._vfs.open(self._path(key), OpenMode.READ)
            except FileNotFoundError:  # deleted since the folder was read
                continue
            with contextlib.closing(file):
                size = file.size()
            self._remember_folder(key)
            yield ListedObject(key, size)
