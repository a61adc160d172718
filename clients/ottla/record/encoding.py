"""The bytes of keys, headers and values that use no schema registry.

`ottla.app` and the helpers of `ottla.testing` share this module, so that a test sends exactly what
an application would.
"""

from __future__ import annotations

from enum import Enum
from typing import Any, TypeAlias
from uuid import UUID

from ottla.record.json_writing import is_pydantic as is_pydantic
from ottla.record.json_writing import to_json as to_json

Key: TypeAlias = str | bytes | int | UUID | None
"""The types of a key. An int or a UUID is sent as its text, so 7 and "7" are the same key."""


def key_bytes(key: Key) -> bytes | None:
    """Return the bytes of a key. Raises TypeError if its type is not in `Key`."""
    if isinstance(key, str):
        return key.encode("utf-8", "surrogateescape")
    if key is None or isinstance(key, bytes):
        return key
    if isinstance(key, UUID):
        return str(key).encode()
    if isinstance(key, bool) or not isinstance(key, int):
        raise TypeError(
            f"a key is str, bytes, int or UUID, not {type(key).__name__}; convert it with str()"
        )
    return b"%d" % key


def header_bytes(name: object, value: object) -> bytes | None:
    """Return the bytes of a header's value. Raises TypeError if the name or the value has a wrong
    type.
    """
    if not (isinstance(name, str) and isinstance(value, str | bytes | None)):
        raise TypeError(f"the header {name!r} needs a str as name, and str or bytes as value")
    return value.encode() if isinstance(value, str) else value


def value_bytes(value: Any) -> bytes | None:
    """Return the bytes of a value, in the format that its type implies.

    A value of None is a tombstone, and returns None. Raises the errors of the library that writes
    the value.
    """
    if type(value) is dict:
        return to_json(value)
    if value is None:
        return None
    if isinstance(value, str) and not isinstance(value, Enum):
        return value.encode()
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    if hasattr(value, "SerializeToString"):
        return bytes(value.SerializeToString())
    return to_json(value)
