"""Messages that carry their own version: int16 version, then the body in that version.

The keys and values of ``__consumer_offsets`` and ``__transaction_state`` have this form. So do the
consumer protocol's subscriptions and assignments, which clients put into JoinGroup and SyncGroup.
"""

from __future__ import annotations

import struct
from typing import cast

from ottla.core.errors import DecodeError
from ottla.protocol.message import Buffer, Message

_VERSION_STRUCT = struct.Struct(">h")
VERSION_SIZE = _VERSION_STRUCT.size


def encode_versioned(message: Message, version: int) -> bytes:
    """Encode `version`, followed by the message in that version.

    Raises ValueError as `Message.encode` does.
    """
    out = bytearray(_VERSION_STRUCT.pack(version))
    message.encode_into(out, version)
    return bytes(out)


def peek_version(data: Buffer) -> int:
    """Return the version that `data` starts with. In a record's key, it also identifies the key's
    kind.
    """
    if len(data) < VERSION_SIZE:
        raise DecodeError("a versioned message is shorter than its version")
    (version,) = _VERSION_STRUCT.unpack_from(data)
    return int(version)


def decode_versioned[MessageT: Message](
    kind: type[MessageT], data: Buffer, *, newer_as_newest: bool = False
) -> tuple[MessageT, int]:
    """Return the message and its version. Raises DecodeError for an unknown version.

    With `newer_as_newest`, a version above the known ones is read as the newest known version.
    Clients may extend the consumer protocol only at its end (KIP-429), and trailing bytes are
    ignored.
    """
    version = peek_version(data)
    read_as = min(version, kind.MAX_VERSION) if newer_as_newest else version
    return cast(MessageT, kind.decode(data, read_as, VERSION_SIZE)), version
