"""Encodes the entries of the controllers' Raft log. It does no I/O.

An entry contains a new set of voters, or a *command*, which is a change of the cluster's metadata.
pysyncobj is the Raft library.

An entry's bytes, after the one byte that pysyncobj puts first (0 regular, 1 no-op):

    u8 kind   1 WHOLE      rest: the command
              2 PART       u16 number (from 0), u16 count, rest: that part of the command
              4 VOTERS     the set of voters from this entry on (voter_set.py)

All integers are little-endian. A command above `COMMAND_PART_BYTES_MAX` is split into consecutive
entries of one term. The leader appends all of them without any other entry between them. If the
leader fails, a new leader may find only the first parts. The new leader's entries have a higher
term and cannot continue the command, so every voter discards the incomplete parts.

Commands are split because of a bug in pysyncobj, which ends the transfer of an entry early if its
pickle crosses a multiple of 64 KiB.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from enum import IntEnum

from controller.quorum.voter_set import VoterSet
from ottla.core.errors import DecodeError

COMMAND_PART_BYTES_MAX = 48 * 1024 - 64  # the whole entry stays under 48 KiB
COMMAND_BYTES_MAX = 16 << 20
"""The largest command. A CreateTopics of 10,000 partitions needs about 1 MiB."""

_PART_HEADER_STRUCT = struct.Struct("<HH")


class EntryKind(IntEnum):
    WHOLE = 1
    PART = 2
    VOTERS = 4


@dataclass(frozen=True, slots=True)
class Command:
    """A whole command, ready to be applied."""

    data: bytes


def encode_command(command: bytes) -> list[bytes]:
    """Return the entries that carry `command`, in log order."""
    if len(command) <= COMMAND_PART_BYTES_MAX:
        return [bytes([EntryKind.WHOLE]) + command]
    starts = range(0, len(command), COMMAND_PART_BYTES_MAX)
    return [
        bytes([EntryKind.PART])
        + _PART_HEADER_STRUCT.pack(number, len(starts))
        + command[start : start + COMMAND_PART_BYTES_MAX]
        for number, start in enumerate(starts)
    ]


def encode_voters(voters: VoterSet) -> bytes:
    return bytes([EntryKind.VOTERS]) + voters.encode()


def decode_voters(entry: bytes) -> VoterSet | None:
    """Return the set of voters in an entry, or None if the entry is of another kind. Raises
    DecodeError if the set cannot be read.
    """
    return VoterSet.decode(entry[1:]) if entry[:1] == bytes([EntryKind.VOTERS]) else None


@dataclass(slots=True)
class CommandAssembler:
    """Reassembles the parts of a command. Its fields are part of the replicated state: they are the
    same on every voter at the same index, and snapshots contain them."""

    term: int = 0
    next_index: int = 0
    """The log index at which the next part must be."""
    part_count: int = 0
    parts: bytes = b""
    """The bytes of the parts that have arrived so far."""
    received_count: int = 0

    def reset(self) -> None:
        self.term = self.next_index = self.part_count = self.received_count = 0
        self.parts = b""

    def feed(self, index: int, term: int, entry: bytes) -> Command | VoterSet | None:
        """Process one entry and return what it completes. Returns None for a part that is not the
        last, and for a part whose predecessors are missing. Raises DecodeError if the entry does
        not have this format."""
        if not entry:
            raise DecodeError("an entry of the metadata log is empty")
        kind = entry[0]
        if kind == EntryKind.PART and len(entry) > 1 + _PART_HEADER_STRUCT.size:
            return self._feed_part(index, term, entry)
        self.reset()
        if kind == EntryKind.WHOLE:
            return Command(entry[1:])
        if kind == EntryKind.VOTERS:
            return VoterSet.decode(entry[1:])
        raise DecodeError(f"an entry of the metadata log has the unknown kind {kind}")

    def _feed_part(self, index: int, term: int, entry: bytes) -> Command | None:
        number, count = _PART_HEADER_STRUCT.unpack_from(entry, 1)
        if number == 0:
            self.reset()
            self.term, self.part_count = term, count
        elif (term, index, number, count) != (
            self.term,
            self.next_index,
            self.received_count,
            self.part_count,
        ):
            self.reset()
            return None
        self.parts += entry[1 + _PART_HEADER_STRUCT.size :]
        self.received_count = number + 1
        self.next_index = index + 1
        if self.received_count < self.part_count:
            return None
        command = Command(self.parts)
        self.reset()
        return command
