"""The prefix that identifies a record's schema, as Confluent's serializers write it. Pure.

    0x00  id    4 bytes, big-endian
    0x01  GUID  16 bytes

The prefix is at the start of the record's key or value. Alternatively it is in the record header
`__key_schema_id` or `__value_schema_id`, which takes precedence. In both places, Protobuf's message
indexes follow the prefix.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple
from uuid import UUID

KEY_HEADER: Final = "__key_schema_id"
VALUE_HEADER: Final = "__value_schema_id"


class Framed(NamedTuple):
    schema: int | str
    """The schema's id, or its GUID in lower case with hyphens."""
    payload: bytes
    """The bytes to pass to `Schema.decode`."""


def frame(schema: int | str, payload: bytes = b"") -> bytes:
    """Put the id or GUID before the payload."""
    if isinstance(schema, int):
        return b"\0" + schema.to_bytes(4) + payload
    return b"\1" + UUID(schema).bytes + payload


def unframe(
    data: bytes, headers: Iterable[tuple[str, bytes | None]] = (), *, is_key: bool = False
) -> Framed | None:
    """Split a key or a value into its schema and its payload.

    Returns None if the data names no schema, or if its header is malformed.
    """
    header_name = KEY_HEADER if is_key else VALUE_HEADER
    header = None
    for name, value in headers:
        if name == header_name:
            header = value  # the last header counts, as in Kafka's `lastHeader`
    if header is None:
        return _split_schema_id(data)
    header_prefix = _split_schema_id(header)
    return (
        None
        if header_prefix is None
        else Framed(header_prefix.schema, header_prefix.payload + data)
    )


def _split_schema_id(data: bytes) -> Framed | None:
    if len(data) >= 5 and data[0] == 0:
        return Framed(int.from_bytes(data[1:5]), data[5:])
    if len(data) >= 17 and data[0] == 1:
        return Framed(str(UUID(bytes=bytes(data[1:17]))), data[17:])
    return None
