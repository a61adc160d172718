"""Snapshots of the metadata log: their format, their file, and how a leader sends one to a voter.

The file `snapshot` is written under a temporary name, synced and renamed, and then the folder is
synced. Its layout is little-endian:

    0   8s   magic "OTTLARS1"
    8   u32  version, 2
    12  u64  index, u64 term, u32 size, command: the entry before the last applied one
        u64  index, u64 term, u32 size, command: the last entry applied
        u64  term, u64 next index, u16 count, u16 received, u32 size, bytes: a command whose parts
             are not all applied (commands.CommandAssembler; all zero when there is none)
        u64  index of the entry with the current set of voters, u16 size, the set (voter_set.py);
             all zero while the initial voters apply
        u64  size, bytes: the state machine's own snapshot
    -4  u32  CRC-32C of everything before

The snapshot contains the last two entries whole, because a leader may have to send the last one
from its log. A snapshot is sent in pieces: u64 index, u64 term, u64 total size, u64 position,
bytes.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Any

import crc32c

from controller.quorum.commands import CommandAssembler
from controller.quorum.raft_log import Entry
from controller.quorum.raft_log_format import refuse_newer_file
from controller.quorum.remedies import damaged_file_error
from controller.quorum.voter_set import VoterSet
from ottla.core.errors import DecodeError
from storage.vfs import Vfs, read_file, replace_file

FILE_NAME = "snapshot"
MAGIC = b"OTTLARS1"
VERSION = 2
SNAPSHOT_BYTES_MAX = 1 << 30
PIECE_BYTES_MAX = 256 * 1024

_MAGIC_AND_VERSION = struct.Struct("<8sI")
_ENTRY = struct.Struct("<QQI")
_PARTIAL_COMMAND_STRUCT = struct.Struct("<QQHHI")
_VOTERS_HEADER_STRUCT = struct.Struct("<QH")
_STATE_SIZE_STRUCT = struct.Struct("<Q")
_CRC_STRUCT = struct.Struct("<I")
_PIECE_HEADER_STRUCT = struct.Struct("<QQQQ")


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state after `last`, and what the log needs to continue from there."""

    previous: Entry
    last: Entry
    """The last applied entry, as (command, index, term). `previous` is the entry before it."""
    partial: CommandAssembler
    """The parts of a split command that is not applied completely."""
    voters: tuple[int, VoterSet] | None
    """The index of the entry with the current set of voters, and that set.

    None for the initial voters.
    """
    state: bytes

    @property
    def index(self) -> int:
        return self.last[1]

    @property
    def term(self) -> int:
        return self.last[2]

    @property
    def entries(self) -> list[Entry]:
        return [self.previous, self.last]

    def encode(self) -> bytes:
        parts = [_MAGIC_AND_VERSION.pack(MAGIC, VERSION)]
        for command, index, term in self.entries:
            parts += [_ENTRY.pack(index, term, len(command)), command]
        assembler = self.partial
        parts.append(
            _PARTIAL_COMMAND_STRUCT.pack(
                assembler.term,
                assembler.next_index,
                assembler.part_count,
                assembler.received_count,
                len(assembler.parts),
            )
        )
        index, voters = (
            (0, b"") if self.voters is None else (self.voters[0], self.voters[1].encode())
        )
        parts += [assembler.parts, _VOTERS_HEADER_STRUCT.pack(index, len(voters)), voters]
        parts += [_STATE_SIZE_STRUCT.pack(len(self.state)), self.state]
        content = b"".join(parts)
        return content + _CRC_STRUCT.pack(crc32c.crc32c(content))

    @classmethod
    def decode(cls, content: bytes) -> Snapshot:
        """Decode a snapshot. Raises DecodeError with the reason if it is invalid."""
        if len(content) < _MAGIC_AND_VERSION.size + _CRC_STRUCT.size:
            raise DecodeError(f"it has only {len(content)} bytes")
        magic, version = _MAGIC_AND_VERSION.unpack_from(content)
        if magic != MAGIC:
            raise DecodeError("it does not begin with the magic bytes of a snapshot")
        body = memoryview(content)[: -_CRC_STRUCT.size]
        if _CRC_STRUCT.unpack_from(content, len(body))[0] != crc32c.crc32c(body):
            raise DecodeError("it fails its checksum")
        if version != VERSION:
            raise DecodeError(f"it has format version {version}, this release reads {VERSION}")
        try:
            return cls._decode_body(_Reader(bytes(body), _MAGIC_AND_VERSION.size))
        except struct.error as error:
            raise DecodeError("its fields do not fit its size") from error

    @classmethod
    def _decode_body(cls, reader: _Reader) -> Snapshot:
        entries: list[Entry] = []
        for _ in range(2):
            index, term, size = reader.fields(_ENTRY)
            entries.append((reader.bytes(size), index, term))
        term, next_index, count, received, size = reader.fields(_PARTIAL_COMMAND_STRUCT)
        partial = CommandAssembler(term, next_index, count, reader.bytes(size), received)
        index, size = reader.fields(_VOTERS_HEADER_STRUCT)
        voters = (index, VoterSet.decode(reader.bytes(size))) if size else None
        (size,) = reader.fields(_STATE_SIZE_STRUCT)
        return cls(entries[0], entries[1], partial, voters, reader.bytes(size))


class _Reader:
    def __init__(self, content: bytes, position: int) -> None:
        self._content = content
        self._position = position

    def fields(self, layout: struct.Struct) -> tuple[Any, ...]:
        values = layout.unpack_from(self._content, self._position)
        self._position += layout.size
        return values

    def bytes(self, size: int) -> bytes:
        end = self._position + size
        if end > len(self._content):
            raise DecodeError("one of its fields extends beyond its end")
        data = self._content[self._position : end]
        self._position = end
        return data


def write_snapshot(vfs: Vfs, folder: str, content: bytes) -> None:
    """Replace the snapshot of `folder` durably."""
    replace_file(vfs, f"{folder}/{FILE_NAME}", content)


def load_snapshot(vfs: Vfs, folder: str) -> tuple[Snapshot, bytes] | None:
    """Return the snapshot of `folder` and its bytes, or None if there is none. Raises ConfigError
    if the file is damaged or a newer release wrote it.
    """
    path = f"{folder}/{FILE_NAME}"
    if not vfs.exists(path):
        return None
    refuse_newer_file(vfs, path, MAGIC, VERSION)
    content = read_file(vfs, path)
    try:
        return Snapshot.decode(content), content
    except DecodeError as error:
        raise damaged_file_error(path, str(error)) from error


class OutgoingSnapshot:
    """A snapshot that the leader is sending to one voter."""

    def __init__(self, index: int, term: int, content: bytes) -> None:
        self._index = index
        self._term = term
        self._content = content
        self._position = 0

    def next_piece(self) -> tuple[bytes, bool, bool]:
        """Return (piece, whether it is the first, whether it is the last)."""
        start = self._position
        data = self._content[start : start + PIECE_BYTES_MAX]
        self._position = start + len(data)
        header = _PIECE_HEADER_STRUCT.pack(self._index, self._term, len(self._content), start)
        return header + data, start == 0, self._position >= len(self._content)


class IncomingSnapshot:
    """Collects the pieces of a snapshot.

    If a piece is missing, it discards all pieces until the next first piece arrives.
    """

    def __init__(self) -> None:
        self._identity: tuple[int, int, int] | None = None
        self._content = bytearray()

    def feed(self, piece: bytes) -> bytes | None:
        """Add a piece. Returns the whole content after the last piece, and None before that.

        Raises DecodeError if `piece` is invalid.
        """
        if len(piece) < _PIECE_HEADER_STRUCT.size:
            raise DecodeError("a piece of a snapshot is too short")
        index, term, total, position = _PIECE_HEADER_STRUCT.unpack_from(piece)
        if total > SNAPSHOT_BYTES_MAX:
            raise DecodeError(f"a snapshot of {total} bytes exceeds the limit")
        identity = (index, term, total)
        if position == 0:
            self._identity = identity
            self._content = bytearray()
        if identity != self._identity or position != len(self._content):
            self.reset()
            return None
        self._content += piece[_PIECE_HEADER_STRUCT.size :]
        if len(self._content) < total:
            return None
        content = bytes(self._content)
        self.reset()
        return content

    def reset(self) -> None:
        self._identity = None
        self._content = bytearray()
