"""ShareUpdateKey, versions 1 (none is flexible).

Generated from share_group_state.schema by ottla.protocol.generator; do not edit.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar

from ottla.core.identifiers import NIL_UUID
from ottla.protocol.message import Buffer, Message
from ottla.protocol.wire import (
    MALFORMED,
    malformed,
    null_fault,
    unknown_version,
)

_pack_h = struct.Struct(">h").pack
_pack_ui = struct.Struct(">16si").pack
_unpack_h = struct.Struct(">h").unpack_from
_unpack_ui = struct.Struct(">16si").unpack_from


@dataclass(slots=True)
class ShareUpdateKey(Message):
    group_id: str = ""
    topic_id: bytes = NIL_UUID
    partition: int = 0

    MIN_VERSION: ClassVar[int] = 1
    MAX_VERSION: ClassVar[int] = 1
    FLEXIBLE_VERSION: ClassVar[int | None] = None

    @classmethod
    def decode(cls, data: Buffer, version: int, offset: int = 0) -> ShareUpdateKey:
        return cls.decode_from(data, offset, version)[0]

    @classmethod
    def decode_from(cls, data: Buffer, offset: int, version: int) -> tuple[ShareUpdateKey, int]:
        try:
            if version == 1:
                (message,), end = _read_share_update_key_classic(data, offset, 1, version)
            else:
                raise unknown_version("ShareUpdateKey", version)
        except MALFORMED as error:
            raise malformed("ShareUpdateKey", version, error) from error
        if end > len(data):
            raise malformed("ShareUpdateKey", version, IndexError())
        return message, end

    def _write(self, out: bytearray, version: int) -> None:
        if version == 1:
            _write_share_update_key_classic(out, (self,), version)
        else:
            raise ValueError(f"ShareUpdateKey has no version {version}")


def _read_share_update_key_classic(
    data: Buffer, position: int, count: int, version: int
) -> tuple[list[ShareUpdateKey], int]:
    items: list[ShareUpdateKey] = []
    group_id: str
    for _ in range(count):
        (n,) = _unpack_h(data, position)
        position += 2
        if n < 0:
            raise null_fault("ShareUpdateKey.group_id")
        end = position + n
        group_id = str(data[position:end], "utf-8")
        position = end
        topic_id, partition = _unpack_ui(data, position)
        position += 20
        items.append(ShareUpdateKey(group_id, topic_id, partition))
    return items, position


def _write_share_update_key_classic(
    out: bytearray, items: Sequence[ShareUpdateKey], version: int
) -> None:
    for item in items:
        raw = item.group_id.encode()
        out += _pack_h(len(raw))
        out += raw
        out += _pack_ui(item.topic_id, item.partition)
