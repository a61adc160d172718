"""Looks for the original batches of damaged blocks at the other replicas and in the archive.

A *block* is about 32 KiB of a segment, with one checksum. A *source* is another replica or the
archive. Its batches are accepted if they make the damaged blocks match their checksums again
(storage/repair/by_checksum.py). What the source reports about its gaps and its compaction is
ignored. The requests are ordinary repair reads, so the source may run an earlier release.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection
from typing import Final

from broker.generated.repair_pb2 import DAMAGED, UNAVAILABLE
from broker.repair.sources import ARCHIVE_SOURCE_ID, RepairSources
lazy from storage.damage.log_damage import Damage
lazy from storage.log.log import Log
lazy from storage.repair.by_checksum import DamagedBlocks

RESPONSE_TIMEOUT_MS: Final = 1_000
"""The wait for one response, so that a source that hangs does not delay other ways to repair."""
UNWANTED_READ_BYTES_MAX: Final = 1 << 20
"""How many unwanted bytes are read from a source.

It may still have batches, before the wanted ones, that compaction has removed from the damaged log.
"""


class OriginalBatchSearch:
    """Searches the sources for the original batches of damaged blocks.

    It waits longer for the sources in `responsive`, which have responded before.
    """

    def __init__(
        self, sources: RepairSources, log: Log, blocks: DamagedBlocks, responsive: Collection[int]
    ) -> None:
        self._sources = sources
        self._log = log
        self._blocks = blocks
        self._responsive = responsive

    async def find(self, brokers: Collection[int]) -> tuple[int, bytes] | None:
        """Return the first source that has the blocks, and their bytes. Returns None if no source
        has them.
        """
        results: list[tuple[int, bytes]] = []
        tasks: list[asyncio.Task[None]] = []

        async def query_source(source: int) -> None:
            with contextlib.suppress(TimeoutError):
                if (proven := await self._fetch_verified_blocks(source)) is not None:
                    results.append((source, proven))
                    for task in tasks:
                        task.cancel()

        async with asyncio.TaskGroup() as group:
            tasks += [group.create_task(query_source(broker_id)) for broker_id in brokers]
        if not results and self._sources.has_archive:
            await query_source(ARCHIVE_SOURCE_ID)
        return results[0] if results else None

    async def _fetch_verified_blocks(self, source: int) -> bytes | None:
        """Return the bytes of the blocks if the source's batches match the checksums, or else None.

        Only the damaged parts are requested first, since the source may differ in the rest of the
        blocks. If that fails, the whole blocks are requested: a batch with a damaged base offset
        still has a valid CRC, so it may lie outside the parts known to be damaged.
        """
        blocks = self._blocks
        for parts in (blocks.parts, [blocks.mismatching_range]):
            copies = [(part, await self._fetch_batches(source, part)) for part in parts]
            if (proven := await asyncio.to_thread(blocks.proven, copies)) is not None:
                return proven
        return None

    async def _fetch_batches(self, source: int, part: Damage) -> bytes:
        """Return the source's last bytes in `part`, at most its size. Raises TimeoutError."""
        batches, offset = bytearray(), part.base_offset
        wait = None if source in self._responsive else RESPONSE_TIMEOUT_MS / 1000
        while offset < part.end_offset and len(batches) < part.size + UNWANTED_READ_BYTES_MAX:
            async with asyncio.timeout(wait):
                copy = await self._sources.read_unverified(
                    source, self._log, offset, part.end_offset
                )
            if copy.outcome in (UNAVAILABLE, DAMAGED):
                break
            batches += copy.batches
            offset = copy.end_offset
        return bytes(batches[max(0, len(batches) - part.size) :])
