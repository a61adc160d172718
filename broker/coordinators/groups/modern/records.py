"""The records that consumer, share and streams groups have in common, and their byte format.

    key     record type int16 | group id | member id, if the record belongs to a member
    value   version int16 | body

Each record completely replaces the previous record with the same key. A value of None is a
tombstone. A *kind* is a group type. A member's *target* is the set of partitions or tasks that the
assignor chose for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Any, Final, NamedTuple, Self, TypeAlias

from broker.coordinators.groups.stored import GroupStateRecord
from broker.coordinators.runtime.machine import VERSION_STRUCT, DatedRecord, read_version
from ottla.core.identifiers import Uuid

TopicPartitions: TypeAlias = frozenset[tuple[Uuid, int]]
NO_PARTITIONS: Final[TopicPartitions] = frozenset()
RECORD_BYTES_PER_PARTITION: Final = 4
RECORD_BYTES_PER_TOPIC: Final = 24
"""The estimated sizes of a partition and of a topic in the record of a member's partitions."""


class MemberState(IntEnum):
    """How far a member is on the way to its target. Values are those in the log."""

    STABLE = 0
    """The member has the partitions of its epoch's target."""
    UNREVOKED_PARTITIONS = 1
    """The member has yet to confirm that it gave up partitions.

    It stays in its epoch until then.
    """
    UNRELEASED_PARTITIONS = 2
    """The member waits for partitions that other members must give up."""


@dataclass(frozen=True, slots=True)
class StoredGroupEpoch:
    group_epoch: int = 0
    metadata_hash: int = 0
    """The hash of the subscribed topics when the epoch began."""


@dataclass(frozen=True, slots=True)
class MemberAssignment[UnitT]:
    """A member's epoch and its units of work: partitions, or the tasks of a streams group."""

    member_epoch: int
    previous_epoch: int
    state: MemberState
    assigned: frozenset[UnitT]
    pending_revocation: frozenset[UnitT]
    """Units that the member still owns, until it confirms that it has given them up."""


class ModernRecord(GroupStateRecord):
    """A record of a consumer, share or streams group.

    Its fields are those of the key, then `value`, then the `kind` of its group.
    """

    __slots__ = ()
    value: Any

    @property
    def is_tombstone(self) -> bool:
        return self.value is None


@dataclass(frozen=True, slots=True)
class GroupEpochRecord(ModernRecord, DatedRecord):
    """The group's epoch. Each removal of a member writes this record."""

    group_id: str
    value: StoredGroupEpoch | None
    kind: str
    timestamp_ms: int | None = field(default=None, kw_only=True)
    """The record's timestamp in the log. It is None until the record is written."""

    def written_at(self, timestamp_ms: int) -> Self:
        return replace(self, timestamp_ms=timestamp_ms)


@dataclass(frozen=True, slots=True)
class TargetEpochRecord(ModernRecord):
    """The group epoch for which the targets were computed."""

    group_id: str
    value: int | None
    kind: str


@dataclass(frozen=True, slots=True)
class _MemberKeyedRecord(ModernRecord):
    group_id: str
    member_id: str
    value: Any
    kind: str


class MemberRecord(_MemberKeyedRecord):
    """The properties and the subscription that a member sent."""

    __slots__ = ()


class TargetAssignmentRecord(_MemberKeyedRecord):
    """The partitions or tasks that the assignor chose for a member."""

    __slots__ = ()


class CurrentAssignmentRecord(_MemberKeyedRecord):
    """The epoch of a member, and the partitions or tasks that it has."""

    __slots__ = ()


class RecordSchema(NamedTuple):
    """Kafka's messages for one type of records, and the conversions of its value."""

    record_type: Any
    key_type: Any
    value_type: Any
    to_message: Callable[[Any], Any]
    from_message: Callable[[Any], Any]


class GroupRecordCodec:
    """Encodes and decodes the records of one kind of group; implements `RecordFormat`.

    `schemas` maps the record type at the start of a key to its schema.
    """

    def __init__(self, kind: str, schemas: Mapping[int, RecordSchema]) -> None:
        self._kind = kind
        self._schemas = schemas
        self._versions = {schema.record_type: version for version, schema in schemas.items()}
        self.KEY_VERSIONS = frozenset(schemas)

    def encode(self, record: ModernRecord) -> tuple[bytes, bytes | None]:
        """Return key and value. Raises ValueError if a text is longer than 32,767 bytes."""
        version = self._versions[type(record)]
        schema = self._schemas[version]
        # All fields except the last two, `value` and `kind`, form the key.
        names = schema.key_type(*_field_values(record)[:-2])
        key = VERSION_STRUCT.pack(version) + names.encode(names.MAX_VERSION)
        if record.value is None:
            return key, None
        return key, VERSION_STRUCT.pack(0) + schema.to_message(record.value).encode(0)

    def decode(self, key: bytes, value: bytes | None) -> ModernRecord:
        """Decode a record. Raises DecodeError if it is damaged, or its value's version is newer."""
        schema = self._schemas[read_version(key)]
        names = schema.key_type.decode(key, schema.key_type.MAX_VERSION, 2)
        stored = None
        if value is not None:
            stored = schema.from_message(schema.value_type.decode(value, read_version(value), 2))
        record: ModernRecord = schema.record_type(*_field_values(names), stored, self._kind)
        return record


def _field_values(instance: Any) -> list[Any]:
    """Return the positional values of a dataclass, in order."""
    return [getattr(instance, name) for name in instance.__match_args__]


def flatten_partitions(topics: Iterable[Any]) -> TopicPartitions:
    """Return the partitions in messages with the fields `topic_id` and `partitions`.

    This is the inverse of `by_topic`.
    """
    return frozenset((topic.topic_id, index) for topic in topics for index in topic.partitions)
