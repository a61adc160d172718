"""The set of controllers that vote in Raft, its encoding, and the sequence of such sets in a log.

A voter is identified by its node id and the directory id of its metadata folder. A node with a new
disk is therefore a different voter (SAFETY.md, rule 3). The layout of the set in an entry of kind
VOTERS and in snapshots, little-endian:

    u8 count, then for each voter, in ascending order of ids:
        i32 node id, 16s directory id (all zeros: a founder whose directory is unknown)
        u8 size, host, u16 port of the Raft listener (no host: as in the settings)
        u8 size, host, u16 port of the internal listener (no host: as in the settings)

The *founders* are the voters with which the cluster was formatted. They are the set at index 0.
After that, each voter uses the latest set in its own log, whether it is committed or not (Raft
thesis, 4.1). If that entry is truncated, the previous set applies again. Two consecutive sets
differ by one voter at most, and a leader appends the second only when the first is committed. Any
majority of the old set therefore shares a voter with any majority of the new set.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from ottla.core.addresses import Address
from ottla.core.checks import check
from ottla.core.errors import DecodeError
from ottla.core.identifiers import NIL_UUID, Uuid

VOTERS_MAX = 15
HOST_NAME_BYTES_MAX = 255
RECOVERY_INDEX_JUMP = 1_000_000_000
"""How far `ottla recover` puts the new set of voters above every index that it has seen."""

_VOTER_IDS_STRUCT = struct.Struct("<i16s")
_PORT_STRUCT = struct.Struct("<H")


@dataclass(frozen=True, slots=True)
class VoterNode:
    """The directory id and the addresses of a voter; None for what is unknown."""

    directory_id: Uuid | None = None
    raft: Address | None = None
    internal: Address | None = None


@dataclass(frozen=True, slots=True)
class VoterSet:
    """The voters, by node id."""

    voters: Mapping[int, VoterNode]

    def __contains__(self, node_id: object) -> bool:
        return node_id in self.voters

    def __len__(self) -> int:
        return len(self.voters)

    @property
    def ids(self) -> tuple[int, ...]:
        return tuple(sorted(self.voters))

    def get(self, node_id: int) -> VoterNode | None:
        return self.voters.get(node_id)

    def with_voter(self, node_id: int, node: VoterNode) -> VoterSet:
        return VoterSet({**self.voters, node_id: node})

    def without(self, node_id: int) -> VoterSet:
        return VoterSet(
            {voter_id: node for voter_id, node in self.voters.items() if voter_id != node_id}
        )

    def with_directory_ids(self, directory_ids: Mapping[int, Uuid]) -> VoterSet:
        """Return this set, with `directory_ids` filled in for the voters that have none yet."""
        return VoterSet(
            {
                voter_id: replace(
                    node, directory_id=node.directory_id or directory_ids.get(voter_id)
                )
                for voter_id, node in self.voters.items()
            }
        )

    def is_majority(self, node_ids: Iterable[int]) -> bool:
        return 2 * len(self.voters.keys() & set(node_ids)) > len(self.voters)

    def encode(self) -> bytes:
        parts = [bytes([len(self.voters)])]
        for node_id in self.ids:
            node = self.voters[node_id]
            parts.append(_VOTER_IDS_STRUCT.pack(node_id, node.directory_id or NIL_UUID))
            parts += [_encode_address(node.raft), _encode_address(node.internal)]
        return b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> VoterSet:
        """Decode a set of voters. Raises DecodeError unless `data` is exactly one set."""
        try:
            voters: dict[int, VoterNode] = {}
            position = 1
            for _ in range(data[0]):
                node_id, directory_id = _VOTER_IDS_STRUCT.unpack_from(data, position)
                raft, position = _decode_address(data, position + _VOTER_IDS_STRUCT.size)
                internal, position = _decode_address(data, position)
                known_directory_id = None if directory_id == NIL_UUID else directory_id
                voters[node_id] = VoterNode(known_directory_id, raft, internal)
        except (IndexError, struct.error, UnicodeDecodeError) as error:
            raise DecodeError("a set of voters is cut short or contains an invalid host") from error
        if position != len(data) or len(voters) != data[0]:
            raise DecodeError("a set of voters does not match its stated size")
        return cls(voters)


def initial_voter_set(addresses: Mapping[int, Address]) -> VoterSet:
    """Return the set at index 0, with the addresses from the settings."""
    return VoterSet({voter_id: VoterNode(raft=address) for voter_id, address in addresses.items()})


def _encode_address(address: Address | None) -> bytes:
    host, port = address or ("", 0)
    name = host.encode()
    check(len(name) <= HOST_NAME_BYTES_MAX, "a host's name is too long", host=host)
    return bytes([len(name)]) + name + _PORT_STRUCT.pack(port)


def _decode_address(data: bytes, position: int) -> tuple[Address | None, int]:
    end = position + 1 + data[position]
    (port,) = _PORT_STRUCT.unpack_from(data, end)
    host = data[position + 1 : end].decode()
    return (Address(host, port) if host else None), end + _PORT_STRUCT.size


class VoterSetHistory:
    """The sets in one log, in the order of their entries. The first may be older than the log."""

    def __init__(self, index: int, voters: VoterSet) -> None:
        self._sets = [(index, voters)]

    @property
    def current(self) -> VoterSet:
        """The latest set, which this voter uses."""
        return self._sets[-1][1]

    @property
    def index(self) -> int:
        """The index of the entry with the current set; 0 for the founders."""
        return self._sets[-1][0]

    def at(self, index: int) -> tuple[int, VoterSet]:
        """Return (index of its entry, set) for the latest set at or before `index`.

        If there is none, return the oldest known set.
        """
        return next((entry for entry in reversed(self._sets) if entry[0] <= index), self._sets[0])

    def append(self, index: int, voters: VoterSet) -> None:
        check(index > self.index, "a set of voters is appended before another", index=index)
        self._sets.append((index, voters))

    def truncate(self, index: int) -> None:
        """Drop the sets in the entries from `index` on. The oldest known set stays."""
        while len(self._sets) > 1 and self.index >= index:
            self._sets.pop()

    def forget_before(self, index: int) -> None:
        """Drop the sets that were replaced at or before `index`. Truncation cannot restore them,
        because that index is committed."""
        oldest, _ = self.at(index)
        self._sets = [entry for entry in self._sets if entry[0] >= oldest]
