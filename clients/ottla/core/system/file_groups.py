"""Replaces several files of one folder in one step, such as a key and its certificate.

A rename replaces only one file. So the files become symbolic links for a moment, which all lead
through one further link. Changing that link changes all files at once:

    NAME               a link to .FIRST.swap/current/NAME, where FIRST is the first file's name
    .FIRST.swap/old/   copies of the present files
    .FIRST.swap/new/   the new files
    .FIRST.swap/current   a link to old, and then to new

After a crash at any step, the names lead either to all old or to all new contents.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path

from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import sync_folder
from ottla.core.system.private_files import ignore_in_git


def replace_together(contents: Mapping[Path, bytes]) -> None:
    """Replace all files or none. Raises ConfigError. The caller locks the folder.

    Each file keeps its owner and mode, so the same programs can read it. A missing file is created
    for its owner alone.
    """
    files = list(contents)
    swap = _swap_folder(files)
    finish_replacement(files)
    try:
        for folder in (swap, swap / "old", swap / "new"):
            folder.mkdir()
            folder.chmod(0o755)  # the modes of the files decide who reads them
            ignore_in_git(folder)
        for file, data in contents.items():
            if file.exists():
                _write_like(file, swap / "old" / file.name, file.read_bytes())
            _write_like(file, swap / "new" / file.name, data)
        _link(swap / "current", Path("old"), swap)
        _sync(swap / "old", swap / "new", swap, swap.parent)
        for file in files:
            _link(file, Path(swap.name, "current", file.name), swap)
        _sync(swap.parent)
        _link(swap / "current", Path("new"), swap)
    except OSError as error:
        raise ConfigError(f"cannot write {files[0]}: {error.strerror}") from None
    finally:
        finish_replacement(files)


def finish_replacement(files: Sequence[Path]) -> None:
    """Make ordinary files of the links that `replace_together` has left, and delete its copies.

    The contents do not change. `files` has the same order as there. Raises ConfigError.
    """
    swap = _swap_folder(files)
    if not swap.exists():
        return
    try:
        _sync(swap)  # a power failure must not turn `current` back after a file has left it
        for file in files:
            target = Path(swap.name, "current", file.name)
            if not file.is_symlink() or file.readlink() != target:
                continue
            if file.exists():
                (file.parent / target).replace(file)
            else:
                file.unlink()
        _sync(swap.parent)
        shutil.rmtree(swap)
    except OSError as error:
        raise ConfigError(f"cannot remove {swap}: {error.strerror}") from None


def _swap_folder(files: Sequence[Path]) -> Path:
    return files[0].with_name(f".{files[0].name}.swap")


def _write_like(model: Path, file: Path, data: bytes) -> None:
    """Write a new file with the owner and the mode of `model`, if that exists."""
    with open(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as opened:
        with contextlib.suppress(FileNotFoundError):
            status = model.stat()
            os.fchown(opened.fileno(), status.st_uid, status.st_gid)
            os.fchmod(opened.fileno(), stat.S_IMODE(status.st_mode))
        opened.write(data)
        opened.flush()
        os.fsync(opened.fileno())


def _link(path: Path, target: Path, swap: Path) -> None:
    """Replace `path` by a symbolic link in one step."""
    (swap / "link").symlink_to(target)
    (swap / "link").replace(path)


def _sync(*folders: Path) -> None:
    for folder in folders:
        sync_folder(folder)
