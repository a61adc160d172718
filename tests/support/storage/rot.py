"""Flips bits in the files of a replica, as an ageing disk does. The broker may be running."""

from pathlib import Path
from struct import Struct

FIELDS = {
    "base_offset": 7,
    "length": 11,
    "leader_epoch": 15,
    "magic": 16,
    "crc": 20,
    "attributes": 22,
    "last_offset_delta": 26,
    "max_timestamp": 42,
    "producer_id": 50,
    "record_count": 60,
    "records": -2,  # the end of the last value, if that record has no headers
}
"""The position of each field's lowest byte in a batch. The CRC begins at `attributes`."""

_START = Struct(">qi11xi")  # base offset, length, last offset delta


def replica_folder(cluster, node, topic, partition=0):
    return cluster.directory / f"node-{node}" / "log" / f"{topic}-{partition}"


def batches(folder):
    """Yield (path, position, size, range of offsets) of each batch. It trusts the headers."""
    for path in sorted(Path(folder).glob("*.log")):
        data, position = path.read_bytes(), 0
        while position + _START.size <= len(data):
            base_offset, length, delta = _START.unpack_from(data, position)
            if length <= 0:
                break
            yield path, position, length + 12, range(base_offset, base_offset + delta + 1)
            position += length + 12


def flip_at(path, position, bit=0):
    """Flip one bit in place. Returns (path, position, bit); `flip_at(*result)` undoes it."""
    with Path(path).open("r+b") as file:
        file.seek(position)
        (byte,) = file.read(1)
        file.seek(position)
        file.write(bytes([byte ^ (1 << bit)]))
    return path, position, bit


def flip(folder, offset, field="records", bit=0):
    """Flip a bit of a field in the batch that holds `offset`. Bit 0 is the field's lowest."""
    for path, position, size, offsets in batches(folder):
        if offset in offsets:
            return flip_at(path, position + FIELDS[field] % size - bit // 8, bit % 8)
    raise LookupError(f"{folder} has no batch with offset {offset}")


def flip_in(folder, content, bit=0):
    """Flip a bit in the last byte of the last occurrence of `content`."""
    for path in sorted(Path(folder).glob("*.log"), reverse=True):
        if (position := path.read_bytes().rfind(content)) >= 0:
            return flip_at(path, position + len(content) - 1, bit)
    raise LookupError(f"{folder} does not contain {content!r}")
