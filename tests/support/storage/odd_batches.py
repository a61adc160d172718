"""Random records and batch headers: valid, damaged, and with numbers at the edges of C's types."""

import struct

from ottla.record.batch import BatchHeader

_POWERS = (6, 13, 20, 31, 32, 48, 55, 56, 62, 63)


def extreme(chance, bits=64):
    """A signed number of `bits` bits, next to a power of two at which a varint or a type ends."""
    value = chance.choice([1, -1]) * 2 ** chance.choice(_POWERS) + chance.randint(-2, 2)
    return max(-(2 ** (bits - 1)), min(value, 2 ** (bits - 1) - 1))


def varint(value, padding=0):
    """`padding` adds bytes that do not change the value, as some encoders do."""
    rest, out = (value << 1) ^ (value >> 63), bytearray()
    while rest > 0x7F or padding:
        padding -= rest <= 0x7F
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*out, rest])


class _Encoder:
    def __init__(self, chance, oddness):
        self._chance, self._oddness = chance, oddness

    def number(self, value):
        if self._chance.random() >= self._oddness:
            return varint(value)
        wrong = value + self._chance.choice([-1, 1, 2**31, 2**32, -(2**32)])
        return self._chance.choice(
            [
                varint(extreme(self._chance)),
                varint(wrong if abs(wrong) < 2**63 else 0),
                varint(value, self._chance.randint(1, 10)),
                b"\xff" * self._chance.randint(7, 10) + self._chance.randbytes(1),
            ]
        )

    def field(self, sizes):
        size = self._chance.choice(sizes)
        return self.number(size) + self._chance.randbytes(max(size, 0))

    def record(self, number, timestamp_delta, is_small):
        chance = self._chance
        sizes = [-1, 0, 3] if is_small else [-1, 0, 1, 10, 63, 64, 200, 200, 8_191, 8_192]
        header_count = 0 if is_small else chance.choice([0, 0, 0, 0, 1, 1, 3, 63, 64])
        body = b"\x00" + self.number(timestamp_delta) + self.number(number)
        body += self.field(sizes) + self.field(sizes) + self.number(header_count)
        for _ in range(header_count):
            key_sizes = [0, 2, 2, 70] if header_count > 1 else [-1, 0, 2, 70]  # -1 is invalid
            body += self.field(key_sizes) + self.field([-1, 0, 5, 70])
        return self.number(len(body)) + body


def damaged(chance, data):
    data = bytearray(data)
    at = chance.randrange(len(data) + 1)
    byte = bytes([chance.choice([0, 1, 0x7F, 0x80, 0xFF, chance.randrange(256)])])
    kind = chance.randrange(4)
    if kind == 0:
        del data[at:]
    elif kind == 1:
        del data[at : at + 1]
    else:
        data[at : at + kind - 2] = byte
    return bytes(data)


def records_and_header(chance):
    """The decompressed records of a batch, and its header. About half of them are valid."""
    count = chance.choice([0, 1, 1, 1, 2, 2, 3, 3, 5, 5, 20, 70, 300])
    base = chance.choice([1_700_000_000_000, 1_700_000_000_000, 0, -1, extreme(chance)])
    encoder = _Encoder(chance, chance.choice([0, 0, 0.2 / (count + 1)]))
    usual_deltas = [0, 0, 1, -1, 63, 64, -65, 8_191, 8_192, 70_000, -1 - base]
    data = b""
    for number in range(count):
        is_extreme = chance.random() < 0.3 / count
        delta = extreme(chance) if is_extreme else chance.choice(usual_deltas)
        data += encoder.record(number, delta, is_small=count > 5)
    if chance.random() < 0.25:
        data = damaged(chance, data)
    claimed_count, last_offset_delta = (
        value
        if chance.random() < 0.9
        else chance.choice([value - 1, value + 1, extreme(chance, 32)])
        for value in (count, count - 1)
    )
    header = BatchHeader(
        0, 61 + len(data), 0, 2, 0, 0, last_offset_delta, base, base, -1, -1, -1, claimed_count
    )
    return data, header


def batches(chance):
    """Adjacent batches, whose records are random bytes."""

    def mostly(value, bits=64):
        return value if chance.random() < 0.95 else extreme(chance, bits)

    data, leader_epoch = b"", mostly(3, 32)
    for number in range(chance.choice([1, 2, 5, 40])):
        records = chance.randbytes(chance.randrange(30))
        length = 49 + len(records) if chance.random() < 0.99 else extreme(chance, 32)
        if chance.random() < 0.01:
            leader_epoch = extreme(chance, 32)
        data += struct.pack(">qiibI", mostly(number), length, leader_epoch, 2, 0)
        attributes = chance.choice([0, 3, 0x10, 0x10, 0x13, 0x30, 0x20, -1])
        data += struct.pack(">hiq", attributes, mostly(0, 32), 0)
        timestamp, producer_id = mostly(chance.randint(-1, 50)), mostly(chance.randint(-1, 3))
        data += struct.pack(">qqhii", timestamp, producer_id, 0, 0, 1) + records
    return damaged(chance, data) if chance.random() < 0.25 else data
