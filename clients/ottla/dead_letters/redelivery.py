"""The header by which a retried record names the groups that it is meant for. Pure logic.

A *letter* is a record in a dead letter topic. `ottla dlt retry` appends the letter's record to its
partition again, where every group receives it. The record's first header, `ottla_redelivery`, is a
`Redelivery` as JSON. A listener of another group can then skip the record.

The header comes first, because a queue expects its own header at the end of a postponed record.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Final

from ottla.dead_letters.headers import Header

HEADER: Final = "ottla_redelivery"


@dataclass(frozen=True, slots=True)
class Redelivery:
    """Where a retried record was before, and which groups have failed to process it there."""

    topic: str
    partition: int
    offset: int
    groups: list[str]
    is_compacted: bool
    """Whether compaction may remove the original before a slow group has read it."""
    checksum: int
    """The `checksum` of the record. A handler may copy the header to a different record."""

    def header(self) -> Header:
        return HEADER, json.dumps(asdict(self), separators=(",", ":")).encode()


def checksum(key: bytes | None, value: bytes | None) -> int:
    """Return the CRC-32 of a record's key, followed by its value."""
    return zlib.crc32(value or b"", zlib.crc32(key or b""))


def read_redelivery(headers: Sequence[Header]) -> Redelivery | None:
    """Decode a record's first header. Returns None if it is another header, or is damaged."""
    if not headers or headers[0][0] != HEADER:
        return None
    try:
        fields = json.loads(headers[0][1] or b"")
    except ValueError, RecursionError:
        return None
    match fields:
        case {
            "topic": str(topic),
            "partition": int(partition),
            "offset": int(offset),
            "groups": [str(), *_] as groups,
            "is_compacted": bool(is_compacted),
            "checksum": int(crc),
        }:
            return Redelivery(topic, partition, offset, [*map(str, groups)], is_compacted, crc)
    return None
