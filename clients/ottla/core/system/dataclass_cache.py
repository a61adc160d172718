"""Keeps the compiled methods of dataclasses in `__pycache__`, as Python keeps compiled modules.

`dataclasses` writes the source of `__init__`, `__eq__` and the others, and compiles it at every
import. That is a quarter of the CPU time of a node's imports.

The key of an entry is that source, so an entry is never outdated. Only a user who can replace
Ottla's compiled modules can write the file. Without a usable file, the start is merely slower.

    file = Python's magic number (4 bytes) | CRC-32 of the rest (4) | marshal of {source: code}
"""

from __future__ import annotations

import contextlib
import dataclasses
import marshal
import os
import sys
import zlib
from collections.abc import Iterator
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path
from typing import Any, Final

ENTRIES_MAX: Final = 5000
"""A file with more entries is discarded. Edits and upgrades leave entries that no class needs."""
_HEADER_BYTES: Final = 8


@contextlib.contextmanager
def cached_dataclasses(name: str, module_prefix: str = "") -> Iterator[None]:
    """Use the cache of this name for the imports in the block. Blocks must not be nested.

    The cache covers only the modules whose names begin with `module_prefix`.
    """
    file = Path(cache_from_source(__file__)).with_suffix(f".{name}")
    entries = _read(file)
    count_before = len(entries)

    def execute(source: Any, *namespaces: Any, **options: Any) -> None:
        if isinstance(source, str) and namespaces[0].get("__name__", "").startswith(module_prefix):
            if source not in entries:
                code = compile(source, "<string>", "exec", dont_inherit=True)
                entries[source] = marshal.dumps(code)
            # Each class gets its own copy, because Python specializes code for one class.
            source = marshal.loads(entries[source])  # noqa: S302
        exec(source, *namespaces, **options)

    vars(dataclasses)["exec"] = execute  # hides the built-in function in that module alone
    try:
        yield
    finally:
        del vars(dataclasses)["exec"]
    if len(entries) > count_before and not sys.dont_write_bytecode:
        _write(file, entries)


def _header(body: bytes) -> bytes:
    return MAGIC_NUMBER + zlib.crc32(body).to_bytes(4)


def _read(file: Path) -> dict[str, bytes]:
    try:
        with file.open("rb") as opened:
            header, body = opened.read(_HEADER_BYTES), opened.read()
    except OSError:
        return {}
    if header != _header(body):
        return {}
    entries: dict[str, bytes] = marshal.loads(body)  # noqa: S302
    return entries if len(entries) <= ENTRIES_MAX else {}


def _write(file: Path, entries: dict[str, bytes]) -> None:
    """Write the cache file without a lock. A torn file fails its checksum, and the next start
    writes it again.
    """
    with contextlib.suppress(OSError):
        no_link = getattr(os, "O_NOFOLLOW", 0)  # Windows lacks it
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | no_link
        with open(os.open(file, flags, 0o644), "wb") as opened:
            body = marshal.dumps(entries)
            opened.write(_header(body) + body)
