"""Damages a log on the disk in memory, reads what it still serves, and repairs it."""

import asyncio

from ottla.record.batch import iter_headers, read_header
from storage.damage.examining import check_segment_range
from storage.damage.log_damage import NotRepaired
from storage.errors import DamagedBatch
from storage.repair.ranges import repair
from storage.segments.locating import locate_batch
from storage.vfs import OpenMode


def overwrite(disk, path, position, data):
    file = disk.vfs.open(path, OpenMode.WRITE)
    file.pwrite(data[: file.size() - position], position)
    file.fsync()


def flip(disk, path, position, mask=1):
    file = disk.vfs.open(path, OpenMode.READ)
    position %= file.size()
    overwrite(disk, path, position, bytes([file.pread(1, position)[0] ^ mask]))


def place_of(log, offset, byte=0):
    """(path, position) of a byte of the batch that holds `offset`."""
    segment = log.segment_at(offset)
    position, header = locate_batch(segment, offset)
    return segment.file_path(".log"), position + byte % header.size


def ranges(log):
    return [(one.base_offset, one.end_offset) for one in log.damage.ranges]


def retried(look_up, *arguments):
    """Repeat a look-up as a client does. Only a damaged range makes it fail."""
    for _ in range(50):
        try:
            return look_up(*arguments)
        except NotRepaired as error:
            if error.damage is not None:
                raise
        except DamagedBatch:
            pass
    raise AssertionError("the look-up never ends")


def served(log, max_bytes=700):
    """The bytes of each batch that a reader receives, by its base offset."""
    found, offset = {}, log.log_start_offset
    while offset < (end := log.log_end_offset):
        try:
            data = retried(lambda at: log.read(at, max_bytes, end_offset=end).read(), offset)
        except NotRepaired as error:
            offset = error.damage.end_offset
            continue
        for position, header in iter_headers(data):
            found[header.base_offset] = data[position : position + header.size]
            offset = header.next_offset
    return found


def settle(log, work):
    async def run():
        result = await work
        await log.damage.settled()
        return result

    return asyncio.run(run())


def scrub(log, bytes_max=900):
    async def check():
        offset = 0
        while offset < log.log_end_offset:
            offset, _ = await check_segment_range(log, offset, bytes_max)

    settle(log, check())


def repair_from(log, batches, *parts):
    """Repair these (base offset, end offset), or all ranges, from a result of `served`."""
    for first, end in parts or ranges(log):
        copy = [
            one for at, one in batches.items() if at < end and read_header(one).next_offset > first
        ]
        assert settle(log, repair(log, first, end, b"".join(copy)))
