"""Flips bits in the files of running brokers, and never in all copies of a batch.

A batch rots at most once between two scrubs, on `copies` of its three replicas. The campaign scrubs
after each event that costs a second copy, so an intact one always remains.
"""

from __future__ import annotations

import contextlib
import os
import random
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader, crc_matches, iter_headers
from tests.support.storage.rot import FIELDS


class Rot:
    def __init__(self, seed: int) -> None:
        self.flips: list[str] = []
        self._rng = random.Random(f"rot {seed}")
        self._damaged: dict[str, set[int]] = defaultdict(set)
        """Offsets, by the name of the partition's folder."""

    def note_scrubbed(self) -> None:
        self._damaged.clear()

    def hit_batch(self, replicas: Sequence[Path], end_offset: int, copies: int = 1) -> None:
        """Damage one batch below `end_offset`, which all `replicas` have reached."""
        damaged, chosen = self._damaged[replicas[0].name], None
        for folder in self._rng.sample(replicas, copies):
            with contextlib.ExitStack() as files:
                found = [
                    (descriptor, position, header)
                    for descriptor, position, header in _intact_batches(folder, files)
                    if _offsets(header) == chosen
                    or (
                        chosen is None
                        and header.next_offset <= end_offset
                        and damaged.isdisjoint(_offsets(header))
                    )
                ]
                if found:
                    descriptor, position, header = self._rng.choice(found)
                    damaged.update(chosen := _offsets(header))
                    field = self._rng.choice(list(FIELDS))
                    what = f"{folder}: {field} of the batch at offset {header.base_offset}"
                    self._flip(descriptor, position + FIELDS[field] % header.size, what)

    def hit_index(self, replicas: Sequence[Path]) -> None:
        paths = sorted(self._rng.choice(replicas).glob("*index"))
        for path in self._rng.sample(paths, len(paths)):
            with contextlib.suppress(FileNotFoundError), path.open("r+b") as file:
                if size := len(file.read()):
                    self._flip(file.fileno(), self._rng.randrange(size), str(path))
                    return

    def _flip(self, descriptor: int, position: int, what: str) -> None:
        bit = self._rng.randrange(8)
        for byte in os.pread(descriptor, 1, position):
            os.pwrite(descriptor, bytes([byte ^ 1 << bit]), position)
            self.flips.append(f"{what}, bit {bit} of byte {position}")


def _offsets(header: BatchHeader) -> range:
    return range(header.base_offset, header.next_offset)


def _intact_batches(
    folder: Path, files: contextlib.ExitStack
) -> Iterator[tuple[int, int, BatchHeader]]:
    """Descriptor, position and header. Files stay open, because compaction reuses their names."""
    for path in sorted(folder.glob("*.log")):
        with contextlib.suppress(FileNotFoundError, DecodeError):
            file = files.enter_context(path.open("r+b"))
            data = file.read()
            for position, header in iter_headers(data):
                if crc_matches(data, position, header):
                    yield file.fileno(), position, header
