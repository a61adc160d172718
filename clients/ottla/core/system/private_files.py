"""Writes files with secrets, and keeps them out of git."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import sync_folder

IGNORE_FILE: Final = ".gitignore"


def replace_file(file: Path, data: bytes, mode: int = 0o600, *, group_id: int = -1) -> None:
    """Replace a file in one step, so that it is never half written. The umask does not apply."""
    temporary = file.with_name(f".{file.name}.new")
    try:
        temporary.unlink(missing_ok=True)  # a killed command may have left it
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as opened:
            if group_id >= 0:
                os.fchown(opened.fileno(), -1, group_id)
            if mode != 0o600:
                os.fchmod(opened.fileno(), mode)
            opened.write(data)
            opened.flush()
            os.fsync(opened.fileno())
        temporary.replace(file)
        sync_folder(file.parent)
    except OSError as error:
        raise ConfigError(f"cannot write {file}: {error.strerror}") from None


def ignore_in_git(folder: Path, *secrets: str) -> None:
    """Keep `git add` from adding secrets. Call this before writing them.

    An empty folder is ignored as a whole. Any other folder may have the user's own files, so
    only the patterns in `secrets` are added to its rules. Without patterns, all files are secret.
    """
    file = folder / IGNORE_FILE
    try:
        content = file.read_bytes() if file.exists() else b""
        rules = content.splitlines()
        wanted_rules = (
            [f"/{pattern}".encode() for pattern in secrets] if any(folder.iterdir()) else []
        )
        missing = [rule for rule in wanted_rules or [b"*"] if rule not in rules]
        if missing and b"*" not in rules:
            separator = b"" if content[-1:] in (b"", b"\n") else b"\n"
            with open(file, "ab") as opened:
                opened.write(separator + b"\n".join(missing) + b"\n")
    except OSError as error:
        raise ConfigError(f"cannot write {file}: {error.strerror}") from None
