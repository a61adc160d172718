"""Damages the files of a node that does not run, and measures what is left of a log."""

from __future__ import annotations

import contextlib
import random
import string
from collections.abc import Sequence
from pathlib import Path

from ottla.core.errors import DecodeError
from ottla.record.batch import crc_matches, iter_headers

_PATTERNS = {
    "segment": "*.log",
    "last segment": "*.log",
    "batch header": "*.log",
    "offset index": "*.index",
    "time index": "*.timeindex",
    "partition.metadata": "partition.metadata",
}
_BYTES_WITHOUT_CRC = (3, 6, 7, 7, 10, 11, 12, 15, 15)
"""Of a batch's base offset, length and leader epoch. Low bytes give the most plausible values."""


def choose(node: Path, logs: Sequence[Path], kind: str, rng: random.Random) -> list[Path]:
    """The files of a kind in `plan.FILES`: one of the node, or one of each log that has any."""
    if kind not in _PATTERNS:
        return [node / kind]
    chosen = []
    for log in logs:
        if found := [path for path in sorted(log.glob(_PATTERNS[kind])) if path.stat().st_size]:
            chosen.append(found[-1] if kind == "last segment" else rng.choice(found))
    return chosen


def flip(path: Path, kind: str, rng: random.Random) -> str:
    """Flip one bit, and return which."""
    data = bytearray(path.read_bytes())
    if kind == "batch header":
        position = _some_batch(data, rng) + rng.choice(_BYTES_WITHOUT_CRC)
    elif path.suffix == ".mdb":  # its pages are mostly empty
        position = rng.choice([index for index, byte in enumerate(data) if byte])
    else:
        position = _some_byte(data, rng)
    bit = rng.randrange(8)
    data[position] ^= 1 << bit
    path.write_bytes(data)
    return f"{path.parent.name}/{path.name}: bit {bit} of byte {position} of {len(data)}"


def cut(path: Path, kind: str, rng: random.Random) -> str:
    """Cut the file short, and return where. A cut at a batch header leaves only whole batches."""
    data = bytearray(path.read_bytes())
    size = _some_batch(data, rng) if kind == "batch header" else _some_byte(data, rng)
    path.write_bytes(data[:size])
    return f"{path.parent.name}/{path.name}: {size} of {len(data)} bytes"


def contents(log: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in log.iterdir()}


def mistreat(
    log: Path, older: dict[str, bytes], foreign: dict[str, bytes], rng: random.Random
) -> str:
    """Remove, empty, truncate, age or swap one file of a log, and return what was done.

    Each kind of file is equally likely. `older` and `foreign` are the `contents` of this log at an
    earlier time, and of another log. The last segment is never foreign: after a crash, nothing
    records what it contains.
    """
    present = contents(log)
    kind = rng.choice(sorted({name.lstrip(string.digits) for name in present}))
    name = rng.choice(sorted(one for one in present if one.lstrip(string.digits) == kind))
    data, is_last = present[name], name == max(log.glob("*.log"), default=log).name
    choices = {"remove": None, "empty": b"", "truncate": data[: len(data) // 2]}
    choices |= {"age": older.get(name, data), "swap": data if is_last else foreign.get(name, data)}
    verb = rng.choice([verb for verb, content in choices.items() if content != data])
    (log / name).unlink()
    if (content := choices[verb]) is not None:
        (log / name).write_bytes(content)
    return f"{verb} {log.name}/{name}"


def intact_records(log: Path) -> dict[int, int]:
    """The leader epoch by offset, for all batches that can be found and have a correct CRC."""
    records: dict[int, int] = {}
    for path in log.glob("*.log"):
        with contextlib.suppress(DecodeError, FileNotFoundError):
            data = path.read_bytes()
            for position, header in iter_headers(data):
                if crc_matches(data, position, header):
                    offsets = range(header.base_offset, header.next_offset)
                    records.update(dict.fromkeys(offsets, header.leader_epoch))
    return records


def _some_batch(data: bytearray, rng: random.Random) -> int:
    positions = {0}
    with contextlib.suppress(DecodeError):  # a kill can tear the last batch
        positions.update(position for position, _ in iter_headers(data))
    return rng.choice(sorted(positions))


def _some_byte(data: bytearray, rng: random.Random) -> int:
    """A position before the padding of a Raft log or a mark."""
    return rng.randrange(len(data.rstrip(b"\0\n")))
