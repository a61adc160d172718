"""The ballast: files that only occupy space, and are removed when an essential write needs it.

Another program can fill a disk to its last block. Even the steps that free space need a little free
space first: a rename or a new name may need a block, and so does every overwrite where blocks are
copied on write (btrfs, ZFS, a file with a snapshot or a reflink).

Each log directory and each metadata folder has a ballast, `ballast/0` to `ballast/15`. Pieces are
removed as late as possible, because the other program may take what is freed. They are separate
files, since btrfs frees an extent only as a whole. Their content is random, since a file system
that compresses would not store zeros.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable, Iterator
from typing import Final

from storage import names
from storage.errors import DISK_FULL_ERRNOS
from storage.vfs import OpenMode, Vfs, write_all

logger = logging.getLogger(__name__)


BALLAST_FILE_BYTES: Final = 512 << 10
BALLAST_FILES_MAX: Final = 16
_DISK_TO_BALLAST_RATIO_MIN: Final = (
    32  # on a small disk, the ballast uses at most 1/32 of the space
)


def retry_freeing_ballast[T](
    vfs: Vfs, directory: str, work: Callable[[], T], *, is_routine: bool = False
) -> T:
    """Call `work`. While the disk is full, remove a piece of the ballast and call `work` again.

    `work` must be safe to repeat, so it must not sync data that it does not write again. Set
    `is_routine` for work that recurs while the disk stays full. Such work may remove only half of
    the pieces, so that the other half remains for the steps that free space.
    """
    numbers = _removable_file_numbers(vfs, directory, is_routine=is_routine)
    while True:
        try:
            return work()
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS or not any(
                _remove(vfs, directory, n) for n in numbers
            ):
                raise


def fill_ballast(vfs: Vfs, directory: str, *, reserve_bytes: int = 0) -> None:
    """Write the missing pieces, if the disk has ample space beyond `reserve_bytes`. Blocks.

    Errors are ignored: the next call continues, and a failing disk is detected by other writes.
    """
    with contextlib.suppress(OSError):
        paths = [
            _path(directory, number) for number in range(_target_ballast_file_count(vfs, directory))
        ]
        if not paths or _has_full_size(vfs, paths[-1]):
            return
        if vfs.free_bytes(directory) < 2 * reserve_bytes + 4 * len(paths) * BALLAST_FILE_BYTES:
            return
        vfs.mkdirs(os.path.join(directory, names.BALLAST_FOLDER))
        piece = os.urandom(BALLAST_FILE_BYTES)
        for path in paths:
            if not _has_full_size(vfs, path):
                with contextlib.closing(vfs.open(path, OpenMode.CREATE)) as file:
                    write_all(file, piece)


def spare_ballast_bytes(vfs: Vfs, directory: str) -> int:
    """Return how many bytes routine work may still free, or 0 if the disk fails. Blocks."""
    with contextlib.suppress(OSError):
        numbers = _removable_file_numbers(vfs, directory, is_routine=True)
        return BALLAST_FILE_BYTES * sum(vfs.exists(_path(directory, number)) for number in numbers)
    return 0


def free_spare_ballast(vfs: Vfs, directory: str) -> None:
    """Free `spare_ballast_bytes` at once, for work that cannot be repeated cheaply.

    Blocks. Raises OSError.
    """
    for number in _removable_file_numbers(vfs, directory, is_routine=True):
        _remove(vfs, directory, number)


def _removable_file_numbers(vfs: Vfs, directory: str, *, is_routine: bool) -> Iterator[int]:
    """Yield the numbers of the pieces that may be removed.

    This is a generator, so that successful work costs no further system call.
    """
    kept_count = _target_ballast_file_count(vfs, directory) // 2 if is_routine else 0
    yield from reversed(range(kept_count, BALLAST_FILES_MAX))


def _target_ballast_file_count(vfs: Vfs, directory: str) -> int:
    return min(
        BALLAST_FILES_MAX,
        vfs.total_bytes(directory) // _DISK_TO_BALLAST_RATIO_MIN // BALLAST_FILE_BYTES,
    )


def _has_full_size(vfs: Vfs, path: str) -> bool:
    """Whether a piece has its full size. Pieces are not synced, so a power cut may shorten them."""
    if not vfs.exists(path):
        return False
    with contextlib.closing(vfs.open(path, OpenMode.READ)) as file:
        return file.size() >= BALLAST_FILE_BYTES


def _remove(vfs: Vfs, directory: str, number: int) -> bool:
    """Remove one piece. Returns False if it does not exist."""
    path = _path(directory, number)
    if not vfs.exists(path):
        return False
    with contextlib.suppress(FileNotFoundError):  # another thread was faster
        vfs.unlink(path)
        logger.warning("the disk is full: %s was removed to make room for an essential write", path)
    return True


def _path(directory: str, number: int) -> str:
    return os.path.join(directory, names.BALLAST_FOLDER, str(number))
