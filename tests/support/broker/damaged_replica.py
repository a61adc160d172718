"""Damages one batch of a replica on any `Vfs`. The test takes the part of the repair."""

from storage.repair.ranges import give_up, repair
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
from storage.vfs import OpenMode
from tests.support.storage.rot import FIELDS
from tests.support.waiting import async_wait_until


class DamagedBatchOf:
    """Also moves the log's clock, so that all its batches are old."""

    def __init__(self, log, offset, field="records", bit=0):
        found = log.read(offset, 1, end_offset=log.log_end_offset)
        self._log, self._offsets = log, (found.base_offset, found.end_offset)
        self._intact = found.read()
        at = FIELDS[field] % found.size
        file = log.vfs.open(found.file.path, OpenMode.WRITE)
        file.pwrite(bytes([self._intact[at] ^ 1 << bit]), found.position + at)
        log.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)

    async def found(self):
        await async_wait_until(lambda: self._log.damage.at(self._offsets[0]), pause_seconds=0)
        await self._log.damage.settled()

    async def repair(self):
        await self.found()
        assert await repair(self._log, *self._offsets, self._intact)

    async def give_up(self):
        await self.found()
        assert await give_up(self._log, *self._offsets)
