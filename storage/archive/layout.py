"""The keys of an archive, and the envelope of its small objects. Pure.

    clusters/ID                           Member
    ID/data/GENERATION-UNIQUE             record batches, pages or cluster settings
    ID/manifests/GENERATION-UNIQUE        Manifest
    ID/heads/GENERATION                   Head
    ID/pins/NAME                          Pin

GENERATION has 12 digits, and is that of the first manifest that may refer to the object. Objects
below `data/` are bare bytes: a `Location` has their size and CRC. The others have an envelope:

    "OTTLAARC" | version uint16 | CRC-32C of the rest, uint32 | zlib stream of the message

ID is the id of the cluster that wrote the object. A *member* object registers that cluster in the
archive. A manifest's *generation* is its sequence number. A *head* is a small object that publishes
the key of a committed manifest, so that other clusters can find the manifest. A *pin* is an object
by which one cluster stops another from deleting a manifest and its objects. A *page* is a part of a
manifest's list of record ranges that is stored separately.
"""

from __future__ import annotations

import zlib
from struct import Struct
from typing import Final

from crc32c import crc32c
from google.protobuf.message import DecodeError, Message

from storage.archive.store import ArchiveError, DamagedObject

NEWEST_ENVELOPE_VERSION: Final = 2
"""The newest envelope version. Only manifests have version 2, from metadata.version 28 on."""
MESSAGE_BYTES_MAX: Final = 1 << 30
CLUSTER_KEYS_PREFIX: Final = "clusters/"
_MAGIC: Final = b"OTTLAARC"
_ENVELOPE_STRUCT: Final = Struct(">8sHI")


def cluster_member_key(cluster_id: str) -> str:
    return CLUSTER_KEYS_PREFIX + cluster_id


def data_key(cluster_id: str, generation: int, unique: str) -> str:
    return f"{cluster_id}/data/{generation:012d}-{unique}"


def manifest_key(cluster_id: str, generation: int, unique: str) -> str:
    return f"{manifests_prefix(cluster_id)}{generation:012d}-{unique}"


def manifests_prefix(cluster_id: str) -> str:
    return f"{cluster_id}/manifests/"


def heads_prefix(cluster_id: str) -> str:
    return f"{cluster_id}/heads/"


def head_key(cluster_id: str, generation: int) -> str:
    return f"{heads_prefix(cluster_id)}{generation:012d}"


def pins_prefix(cluster_id: str) -> str:
    return f"{cluster_id}/pins/"


def cluster_id_of_key(key: str) -> str:
    """Return the cluster id with which a key begins."""
    return key.partition("/")[0]


def may_be_archive_key(key: str) -> bool:
    """Return whether a key is directly in one of the archive's folders."""
    match key.split("/"):
        case ["clusters", _] | [_, "data" | "manifests" | "heads" | "pins", _]:
            return True
        case _:
            return False


def generation_of(key: str) -> int | None:
    """Return the generation of a data object, a manifest or a head, or None for any other key."""
    _, _, rest = key.partition("/")
    kind, _, name = rest.partition("/")
    digits = name.partition("-")[0]
    is_number = len(digits) == 12 and digits.isascii() and digits.isdigit()
    return int(digits) if is_number and kind in ("data", "manifests", "heads") else None


def encode(message: Message) -> bytes:
    body = zlib.compress(message.SerializeToString(deterministic=True), 1)
    return _ENVELOPE_STRUCT.pack(_MAGIC, getattr(message, "format", 0) or 1, crc32c(body)) + body


def decode[M: Message](kind: type[M], key: str, data: bytes) -> M:
    """Decode an object.

    Raises DamagedObject, or ArchiveError if a newer release wrote the object.
    """
    if len(data) < _ENVELOPE_STRUCT.size or not data.startswith(_MAGIC):
        raise DamagedObject(key, "is not in Ottla's format")
    _, version, crc = _ENVELOPE_STRUCT.unpack_from(data)
    if version > NEWEST_ENVELOPE_VERSION:
        raise ArchiveError(
            f"the object {key} of the archive has format {version}, and this release reads format "
            f"{NEWEST_ENVELOPE_VERSION}; use a newer release"
        )
    body = memoryview(data)[_ENVELOPE_STRUCT.size :]
    if crc32c(body) != crc:
        raise DamagedObject(key, "has a wrong CRC")
    stream = zlib.decompressobj()
    try:
        message = stream.decompress(body, MESSAGE_BYTES_MAX)
        if not stream.eof:
            raise DamagedObject(key, "is cut short, or too large")
        return kind.FromString(message)
    except (zlib.error, DecodeError) as error:
        raise DamagedObject(key, f"cannot be decoded: {error}") from error
