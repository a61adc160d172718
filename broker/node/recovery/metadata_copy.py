"""A broker's copy of the cluster's metadata, in each of its log directories.

    metadata.copy            the latest metadata that the broker has applied, or a little older
    metadata.copy.previous   an older copy with topics that metadata.copy lacks (copy_writer.py)
    quorum.mark              a controller epoch in decimal, written by `ottla recover`

`ottla recover` rebuilds the metadata from these copies if the controllers are lost. It then writes
the new quorum's epoch to quorum.mark, so that the broker never follows the old quorum again.

A copy omits the passwords and keys for mirrored clusters, because `ottla recover export` prints it.

Earlier releases ignore these files. A copy is replaced as a whole. It is little-endian:

    0   8s   magic "OTTLAMC1"
    8   u32  version, 1
    12  u64  controller epoch of the metadata
    20  u64  offset of the metadata
    28  u64  wall time of the write, in milliseconds
    36       the metadata, as in a controller's snapshot (controller/metadata/codec.py)
    -4  u32  CRC-32C of everything before
"""

from __future__ import annotations

import os
import struct
from dataclasses import dataclass, replace
from typing import Final

from crc32c import crc32c

from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.state import ClusterState
from ottla.core.errors import DecodeError
from storage.errors import NewerFormat
from storage.vfs import Vfs, read_file, replace_file

COPY_FILE_NAME: Final = "metadata.copy"
PREVIOUS_COPY_FILE_NAME: Final = "metadata.copy.previous"
MIN_EPOCH_FILE_NAME: Final = "quorum.mark"
MAGIC: Final = b"OTTLAMC1"
VERSION: Final = 1

_HEADER_STRUCT: Final = struct.Struct("<8sIQQQ")
_CRC_STRUCT: Final = struct.Struct("<I")


@dataclass(frozen=True, slots=True)
class MetadataCopy:
    """One copy of the metadata.

    Only `state` decodes `snapshot`, because a starting broker needs just the header fields.
    """

    controller_epoch: int
    offset: int
    timestamp_ms: int
    snapshot: bytes

    @classmethod
    def of(cls, state: ClusterState, offset: int, timestamp_ms: int) -> MetadataCopy:
        if links := state.mirror_links.values():
            state = state.copy()
            for link in links:
                state.replay(replace(link, security=link.security.without_secrets()))
        return cls(state.controller_epoch, offset, timestamp_ms, encode_snapshot(state, offset))

    def state(self) -> ClusterState:
        """Decode the metadata. Raises ConfigError if a newer release wrote it."""
        return decode_snapshot(self.snapshot)[0]

    def encode(self) -> bytes:
        header = _HEADER_STRUCT.pack(
            MAGIC, VERSION, self.controller_epoch, self.offset, self.timestamp_ms
        )
        content = header + self.snapshot
        return content + _CRC_STRUCT.pack(crc32c(content))

    @classmethod
    def decode(cls, content: bytes, path: str) -> MetadataCopy:
        """Decode the content of a copy's file.

        Raises DecodeError if `content` is damaged, and NewerFormat for a later version.
        """
        end = len(content) - _CRC_STRUCT.size
        if end < _HEADER_STRUCT.size or _CRC_STRUCT.unpack_from(content, end)[0] != crc32c(
            content[:end]
        ):
            raise DecodeError(f"{path} fails its checksum")
        magic, version, controller_epoch, offset, timestamp_ms = _HEADER_STRUCT.unpack_from(content)
        if magic != MAGIC:
            raise DecodeError(f"{path} is no copy of the metadata")
        if version > VERSION:
            raise NewerFormat(path, version, VERSION)
        return cls(controller_epoch, offset, timestamp_ms, content[_HEADER_STRUCT.size : end])


def read_copy(vfs: Vfs, directory: str, name: str = COPY_FILE_NAME) -> MetadataCopy | None:
    """Return the copy in a log directory, or None. Raises the errors of `MetadataCopy.decode`."""
    path = os.path.join(directory, name)
    return MetadataCopy.decode(read_file(vfs, path), path) if vfs.exists(path) else None


def read_min_controller_epoch(vfs: Vfs, directory: str) -> int:
    """Return the lowest controller epoch that the broker of this directory may follow.

    Returns 0 if the directory has no mark.
    """
    path = os.path.join(directory, MIN_EPOCH_FILE_NAME)
    text = read_file(vfs, path).strip() if vfs.exists(path) else b""
    return int(text) if text.isdigit() and len(text) < 11 else 0


def write_min_controller_epoch(vfs: Vfs, directory: str, controller_epoch: int) -> None:
    replace_file(vfs, os.path.join(directory, MIN_EPOCH_FILE_NAME), b"%d\n" % controller_epoch)
