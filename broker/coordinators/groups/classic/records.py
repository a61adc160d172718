"""The records of classic groups in Kafka's schemas, with key version 2 in __consumer_offsets.

Values are written in version 3, as in Kafka 4.3. All older versions can be read.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from broker.coordinators.groups.stored import GroupStateRecord
from broker.coordinators.runtime.machine import VERSION_STRUCT, read_version
from ottla.protocol.messages.group_metadata_key import GroupMetadataKey
from ottla.protocol.messages.group_metadata_value import GroupMetadataValue, MemberMetadata

CLASSIC_GROUP_TYPE: Final = "classic"
GENERATION_MAX = 2**31 - 1
_MEMBER_FIELDS_BYTES: Final = 128
"""An upper bound for a member's integer fields, host address and length prefixes, in bytes."""
_KEY_VERSION: Final = 2
_VALUE_VERSION: Final = 3
KEY_VERSIONS: Final = frozenset({_KEY_VERSION})


def member_overhead_bytes(member_id: str, instance_id: str | None, client_id: str) -> int:
    """Return the most bytes that a member needs in the record for its names and fixed fields.

    The subscription and the assignment are not included.
    """
    return len(f"{member_id}{instance_id or ''}{client_id}".encode()) + _MEMBER_FIELDS_BYTES


@dataclass(frozen=True, slots=True)
class StoredMember:
    """A member of the stored generation."""

    member_id: str
    instance_id: str | None
    """The instance id of a static member (KIP-345), else None."""
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    subscription: bytes
    """The member's metadata for the chosen protocol."""
    assignment: bytes
    """The member's assignment. It is empty until the leader has assigned."""


@dataclass(frozen=True, slots=True)
class StoredGroup:
    """The stored state of one generation.

    A value without members records when the group became empty.
    """

    protocol_type: str
    generation: int
    """The generation, from 1. No generation is used twice while the group is stored."""
    protocol: str | None
    """The chosen protocol, or None if there are no members."""
    leader_id: str | None
    state_timestamp_ms: int
    """Wall time of the record, or -1 in old records."""
    members: tuple[StoredMember, ...]

    @property
    def members_record_bytes_max(self) -> int:
        """The most bytes that the members need in the record."""
        return sum(
            member_overhead_bytes(m.member_id, m.instance_id, m.client_id)
            + len(m.subscription)
            + len(m.assignment)
            for m in self.members
        )

    @property
    def has_assignments(self) -> bool:
        """Whether the leader has assigned.

        Kafka's format has no field for this. If a leader assigns nothing to anybody, the group
        looks as if the leader had not assigned yet. After a reload, its members must sync again,
        which is harmless.
        """
        return any(member.assignment for member in self.members)


@dataclass(frozen=True, slots=True)
class GroupRecord(GroupStateRecord):
    kind = CLASSIC_GROUP_TYPE
    group_id: str
    group: StoredGroup | None
    """The group's state, or None for a tombstone."""

    @property
    def is_tombstone(self) -> bool:
        return self.group is None


def encode(record: GroupRecord) -> tuple[bytes, bytes | None]:
    """Return key and value. Raises ValueError if a text is longer than 32,767 bytes."""
    key = VERSION_STRUCT.pack(_KEY_VERSION) + GroupMetadataKey(record.group_id).encode(_KEY_VERSION)
    return key, None if record.group is None else _encode_group(record.group)


def decode(key: bytes, value: bytes | None) -> GroupRecord:
    """Decode a record whose key version is in KEY_VERSIONS.

    Raises DecodeError if the record is damaged, or if its value has a later version."""
    group_id = GroupMetadataKey.decode(key, _KEY_VERSION, 2).group
    return GroupRecord(group_id, None if value is None else _decode_group(value))


def _encode_group(group: StoredGroup) -> bytes:
    value = GroupMetadataValue(
        protocol_type=group.protocol_type,
        generation=group.generation,
        protocol=group.protocol,
        leader=group.leader_id,
        current_state_timestamp=group.state_timestamp_ms,
        members=[
            MemberMetadata(
                member_id=member.member_id,
                group_instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                rebalance_timeout=member.rebalance_timeout_ms,
                session_timeout=member.session_timeout_ms,
                subscription=member.subscription,
                assignment=member.assignment,
            )
            for member in group.members
        ],
    )
    return VERSION_STRUCT.pack(_VALUE_VERSION) + value.encode(_VALUE_VERSION)


def _decode_group(data: bytes) -> StoredGroup:
    value = GroupMetadataValue.decode(data, read_version(data), 2)
    return StoredGroup(
        protocol_type=value.protocol_type,
        generation=value.generation,
        protocol=value.protocol,
        leader_id=value.leader,
        state_timestamp_ms=value.current_state_timestamp,
        members=tuple(
            StoredMember(
                member_id=member.member_id,
                instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                # Version 0 has no rebalance time-out, so the session time-out applies.
                rebalance_timeout_ms=(
                    member.session_timeout
                    if member.rebalance_timeout < 0
                    else member.rebalance_timeout
                ),
                session_timeout_ms=member.session_timeout,
                subscription=member.subscription,
                assignment=member.assignment,
            )
            for member in value.members
        ),
    )
