"""Reads batches for a repair from the log folders that this broker has set aside.

A folder is *set aside* when it is renamed out of use but kept, with the ending `-stray`, `-damaged`
or `-diverged`. A repair uses these folders only if no replica and no archive has the batches.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

from broker.generated.repair_pb2 import INTACT, UNAVAILABLE, Copy, Read
from broker.repair.copies import best_copy, missing_copy
from broker.repair.log_source import PIECE_BYTES
from storage.names import STRAY_FOLDER_SUFFIX
from storage.repair.set_aside import intact_batches, set_aside_folders
lazy from ottla.core.identifiers import Uuid
lazy from ottla.record.batch import BatchHeader
lazy from storage.manager.manager import LogManager


class SetAsideSource:
    """Reads the batches for a repair from set-aside folders.

    A batch is returned only if it has the leader epoch that the damaged log has at its offset.

    A stray folder was a sound replica, so its batches are intact if compaction has not touched
    them. A damaged or diverged folder may contain another log's files. Its batches are therefore
    sent as UNAVAILABLE, like compacted ones, and the receiver uses them only if they match what is
    left of the damaged batches.
    """

    def __init__(self, logs: LogManager) -> None:
        self._logs = logs

    async def read(self, topic_id: Uuid, partition: int, read: Read) -> Copy:
        """Return the best copy in the set-aside folders. If the copy has batches, its `reason` is
        the path of its folder.
        """
        return await asyncio.to_thread(self._read_all, topic_id, partition, read)

    def _read_all(self, topic_id: Uuid, partition: int, read: Read) -> Copy:
        copies = [missing_copy(read.end_offset)]
        logs = self._logs
        for folder in set_aside_folders(logs.vfs, logs.directories, topic_id, partition):
            with contextlib.suppress(OSError):  # the operator may be deleting the folder
                copies.append(self._read_folder(folder, read))
        return best_copy(copies)

    def _read_folder(self, folder: str, read: Read) -> Copy:
        headers: list[BatchHeader] = []
        data = bytearray()
        for header, batch in intact_batches(self._logs.vfs, folder, read.base_offset):
            if header.next_offset > read.end_offset or len(data) >= PIECE_BYTES:
                break
            if header.record_count and header.leader_epoch == _epoch_at(read, header.last_offset):
                headers.append(header)
                data += batch
        if not headers:
            return missing_copy(read.end_offset)
        if headers[0].base_offset > read.base_offset:
            return missing_copy(headers[0].base_offset)
        outcome = UNAVAILABLE
        if folder.endswith(STRAY_FOLDER_SUFFIX) and (whole := _uncompacted_prefix(headers)):
            outcome, headers = INTACT, whole
        batches = bytes(data[: sum(header.size for header in headers)])
        return Copy(
            outcome=outcome, end_offset=headers[-1].next_offset, batches=batches, reason=folder
        )


def _epoch_at(read: Read, offset: int) -> int | None:
    return min((epoch for epoch, end in read.epoch_ends.items() if offset < end), default=None)


def _uncompacted_prefix(headers: Sequence[BatchHeader]) -> list[BatchHeader]:
    """Return the leading batches in which every offset has a record."""
    whole: list[BatchHeader] = []
    offset = headers[0].base_offset
    for header in headers:
        offset += header.record_count
        if header.next_offset != offset:
            break
        whole.append(header)
    return whole
