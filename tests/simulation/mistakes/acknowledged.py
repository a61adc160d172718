"""The acknowledged batches of a run, and where they are: at a leader, on a disk, or nowhere.

This check knows only what producers were told, what Fetch returns and what the files contain. It
therefore stays valid after an accepted loss, when the ledger's invariants do not.
"""

from __future__ import annotations

import contextlib
import struct
from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from storage import names
from storage.directories import marks
from storage.vfs import read_file
from tests.simulation.clients import Client
from tests.simulation.disk import FOLDER, Disk
from tests.simulation.records import Key, batches_in


class Receipt(NamedTuple):
    """What identifies a batch in a partition."""

    base_offset: int
    crc: int


class Acknowledged:
    """Each batch must be served, or be on a disk if the operator has accepted its loss."""

    def __init__(self) -> None:
        self.to_serve: defaultdict[Key, set[Receipt]] = defaultdict(set)
        self.to_keep: defaultdict[Key, set[Receipt]] = defaultdict(set)

    def add(self, key: Key, base_offset: int, crc: int) -> None:
        self.to_serve[key].add(Receipt(base_offset, crc))

    def give_up(self, key: Key, receipts: set[Receipt]) -> None:
        self.to_serve[key] -= receipts
        self.to_keep[key] |= receipts


async def read_served(client: Client, key: Key) -> set[Receipt]:
    """Fetch a partition from its start, up to the high watermark or the first error."""
    await client.refresh()
    found: set[Receipt] = set()
    known = client.known.get(key)
    offset = 0
    while known is not None and known.leader_id is not None:
        data = await client.fetch(f"b{known.leader_id}", *key, offset)
        if data is None or data.error_code:
            break
        for batch in batches_in(data.records):
            found.add(Receipt(batch.base, batch.crc))
            offset = batch.next
        if offset >= data.high_watermark:
            break
    return found


def read_stored(disks: Iterable[Disk], key: Key) -> set[Receipt]:
    """The partition's batches in all folders that are not being deleted."""
    topic_id, index = key
    found: set[Receipt] = set()
    for disk in disks:
        for name in disk.listdir(FOLDER):
            folder = f"{FOLDER}/{name}"
            if (
                disk.is_dir(folder)
                and name.partition(".")[0].endswith(f"-{index}")
                and not name.endswith(names.DELETE_FOLDER_SUFFIX)
                and marks.read_partition_metadata(disk, folder) == topic_id
            ):
                found |= _read_folder(disk, folder)
    return found


def _read_folder(disk: Disk, folder: str) -> set[Receipt]:
    found = set()
    for name in disk.listdir(folder):
        if name.endswith(names.LOG_SUFFIX):
            with contextlib.suppress(struct.error):  # a snapshot may end within a batch
                for batch in batches_in(read_file(disk, f"{folder}/{name}")):
                    found.add(Receipt(batch.base, batch.crc))
    return found


def shown(receipts: set[Receipt]) -> str:
    offsets = [receipt.base_offset for receipt in receipts]
    return f"{len(offsets)} acknowledged batches between {min(offsets)} and {max(offsets)}"
