"""The records of __consumer_offsets in Kafka's schemas, so that Kafka's tools can read them.

    key     version int16 | body      0 and 1: OffsetCommitKey; others belong to a kind of groups
    value   version int16 | body      null is a tombstone

This module encodes the committed offsets. Values are written in version 1 if they have an expiry
time, in version 4 if they have a topic id, and otherwise in version 3, as in Kafka 4.3. Ottla may
add a second tagged field to version 4, which other readers skip. It is one of these:

    10,000  mirror period int64   identifies the stretch of mirroring in which a client committed
    10,001  used_ms int64         the time since the group's first commit in the partition
"""

from __future__ import annotations

import struct
from struct import Struct
from typing import Final

from broker.control.restore_mark import RESTORE_MARK_KEY
from broker.coordinators.groups.all_kinds import EAGERLY_LOADED_KINDS, GroupKindClasses, all_kinds
from broker.coordinators.groups.kind import RecordFormat
from broker.coordinators.groups.stored import (
    RECORD_STRING_BYTES_MAX,
    BackupRestoreMarker,
    CommittedOffset,
    GroupStateRecord,
    OffsetRecord,
    Record,
)
from broker.coordinators.runtime.machine import VERSION_STRUCT, read_version
from ottla.core.identifiers import NIL_UUID, Uuid
from ottla.protocol.messages.offset_commit_key import OffsetCommitKey
from ottla.protocol.messages.offset_commit_value import OffsetCommitValue

_KEY_HEADER_STRUCT: Final = Struct(">hh")
_INT32_STRUCT: Final = Struct(">i")
_VALUE_HEADER_STRUCT: Final = Struct(">hqiB")
_INT64_STRUCT: Final = Struct(">q")
_TOPIC_ID_TAG_PREFIX: Final = b"\1\0\x10"
"""The start of the tagged fields: one field, with number 0 and 16 bytes."""
_TWO_TAGS_STRUCT: Final = Struct(">3s16s3sq")
_FIRST_OF_TWO_TAGS: Final = b"\2\0\x10"
_MIRROR_PERIOD_TAG_PREFIX: Final = b"\x90\x4e\x08"
"""The start of the period's tagged field: number 10,000, far above Kafka's, with 8 bytes."""
_USED_TAG_PREFIX: Final = b"\x91\x4e\x08"
KEY_PREFIXES_KEEPING_OLD_VALUES: Final = (VERSION_STRUCT.pack(8),)
"""The key prefix of consumers' current assignments.

For these keys, a load also replays some records before the latest one. They tell the coordinator in
which epoch a member received each partition.
"""
_OFFSET_KEY_VERSION: Final = 1
_OFFSET_VALUE_VERSION: Final = 3
_OFFSET_VALUE_WITH_EXPIRY: Final = 1
_OFFSET_VALUE_WITH_TOPIC_ID: Final = 4
_RECORD_FORMAT_BY_KIND: Final[dict[str, RecordFormat]] = {}
_RECORD_FORMAT_BY_KEY_VERSION: Final[dict[int, RecordFormat]] = {}


def _add_formats(kinds: GroupKindClasses) -> None:
    """Register the record formats of these group types. Rare types are added on first use."""
    for kind in kinds:
        _RECORD_FORMAT_BY_KIND[kind.name] = kind.record_format
        _RECORD_FORMAT_BY_KEY_VERSION.update(
            dict.fromkeys(kind.record_format.KEY_VERSIONS, kind.record_format)
        )


_add_formats(EAGERLY_LOADED_KINDS)


def encode(record: Record) -> tuple[bytes, bytes | None]:
    """Return key and value. Raises ValueError if a text is longer than 32,767 bytes."""
    if isinstance(record, OffsetRecord):
        value = None if record.committed is None else _encode_offset(record.committed)
        return _encode_key(record), value
    if isinstance(record, GroupStateRecord):
        if record.kind not in _RECORD_FORMAT_BY_KIND:
            _add_formats(all_kinds())
        return _RECORD_FORMAT_BY_KIND[record.kind].encode(record)
    if isinstance(record, BackupRestoreMarker):
        return RESTORE_MARK_KEY, b"" if record.is_set else None
    raise TypeError(f"a {type(record).__name__} is not a record of __consumer_offsets")


def decode(key: bytes, value: bytes | None) -> Record | None:
    """Decode what `encode` returned. Returns None for unknown kinds of keys.

    Raises DecodeError if the record is damaged, or if its value has a later version.
    """
    key_version = read_version(key)
    if key_version in (0, _OFFSET_KEY_VERSION):
        committed = None
        if value is not None:
            committed = _decode_offset_fast(value) or _decode_offset(value)
        names = _decode_key_fast(key)
        if names is not None:
            return OffsetRecord(*names, committed)
        offset_key = OffsetCommitKey.decode(key, key_version, 2)
        return OffsetRecord(offset_key.group, offset_key.topic, offset_key.partition, committed)
    if key == RESTORE_MARK_KEY:
        return BackupRestoreMarker(value is not None)
    if key_version not in _RECORD_FORMAT_BY_KEY_VERSION:
        _add_formats(all_kinds())
    record_format = _RECORD_FORMAT_BY_KEY_VERSION.get(key_version)
    return None if record_format is None else record_format.decode(key, value)


def _decode_key_fast(key: bytes) -> tuple[str, str, int] | None:
    """Decode the key of an offset, which has the same format in versions 0 and 1.

    Returns None if the key is damaged; the general decoder then finds the error. This fast path
    exists because a coordinator that takes over a partition decodes hundreds of thousands of
    keys."""
    try:
        # The layout is: version int16, length int16, group, length int16, topic, partition int32.
        group_end = 4 + _KEY_HEADER_STRUCT.unpack_from(key)[1]
        topic_end = group_end + 2 + VERSION_STRUCT.unpack_from(key, group_end)[0]
        if not 4 <= group_end <= topic_end - 2 or topic_end + 4 != len(key):
            return None
        partition: int = _INT32_STRUCT.unpack_from(key, topic_end)[0]
        return (
            str(key[4:group_end], "utf-8"),
            str(key[group_end + 2 : topic_end], "utf-8"),
            partition,
        )
    except struct.error, UnicodeDecodeError:
        return None


def _decode_offset_fast(data: bytes) -> CommittedOffset | None:
    """Decode the most frequent format of a value: with a topic id, and metadata below 127 bytes.

    Returns None for all others."""
    if len(data) < _VALUE_HEADER_STRUCT.size:
        return None
    version, offset, leader_epoch, size = _VALUE_HEADER_STRUCT.unpack_from(data)
    if version != _OFFSET_VALUE_WITH_TOPIC_ID or not 0 < size < 128:
        return None
    # The header has 15 bytes, and `size` is the length of the metadata plus 1. After the metadata,
    # 27 bytes follow: the timestamp (8), the tag (3) and the topic id (16). `used_ms` adds 11.
    end = 14 + size
    used_ms = None
    if len(data) == end + 8 + _TWO_TAGS_STRUCT.size:
        first_tag, _, second_tag, used_ms = _TWO_TAGS_STRUCT.unpack_from(data, end + 8)
        if first_tag != _FIRST_OF_TWO_TAGS or second_tag != _USED_TAG_PREFIX:
            return None
    elif len(data) != end + 27 or data[end + 8 : end + 11] != _TOPIC_ID_TAG_PREFIX:
        return None
    try:
        metadata = str(data[15:end], "utf-8")
    except UnicodeDecodeError:
        return None
    timestamp_ms = _INT64_STRUCT.unpack_from(data, end)[0]
    topic_id = Uuid(data[end + 11 : end + 27])
    return CommittedOffset(
        offset, leader_epoch, metadata, timestamp_ms, None, topic_id, None, used_ms
    )


def _encode_key(record: OffsetRecord) -> bytes:
    group, topic = record.group_id.encode(), record.topic.encode()
    if max(len(group), len(topic)) > RECORD_STRING_BYTES_MAX:
        raise ValueError(
            f"a group id or a topic name has more than {RECORD_STRING_BYTES_MAX} bytes"
        )
    start = _KEY_HEADER_STRUCT.pack(_OFFSET_KEY_VERSION, len(group)) + group
    return start + VERSION_STRUCT.pack(len(topic)) + topic + _INT32_STRUCT.pack(record.partition)


def _encode_offset(committed: CommittedOffset) -> bytes:
    """Encode the value of an offset.

    The format of `_decode_offset_fast` has a fast path, because consumers commit all the time.
    """
    metadata = committed.metadata.encode()
    is_plain = committed.expire_timestamp_ms is None
    if not is_plain or committed.topic_id == NIL_UUID or len(metadata) >= 127:
        return _encode_offset_slow(committed)
    start = _VALUE_HEADER_STRUCT.pack(
        _OFFSET_VALUE_WITH_TOPIC_ID, committed.offset, committed.leader_epoch, len(metadata) + 1
    )
    timestamp = _INT64_STRUCT.pack(committed.commit_timestamp_ms)
    return start + metadata + timestamp + _encode_tags(committed)


def _encode_tags(committed: CommittedOffset) -> bytes:
    """Encode the tagged fields of a value of version 4."""
    if committed.mirror_period is not None:
        tag, number = _MIRROR_PERIOD_TAG_PREFIX, committed.mirror_period
    elif committed.used_ms is not None:
        tag, number = _USED_TAG_PREFIX, committed.used_ms
    else:
        return _TOPIC_ID_TAG_PREFIX + committed.topic_id
    return _TWO_TAGS_STRUCT.pack(_FIRST_OF_TWO_TAGS, committed.topic_id, tag, number)


def _encode_offset_slow(committed: CommittedOffset) -> bytes:
    value = OffsetCommitValue(
        offset=committed.offset,
        leader_epoch=committed.leader_epoch,
        metadata=committed.metadata,
        commit_timestamp=committed.commit_timestamp_ms,
        topic_id=committed.topic_id,
    )
    version = (
        _OFFSET_VALUE_VERSION if committed.topic_id == NIL_UUID else _OFFSET_VALUE_WITH_TOPIC_ID
    )
    if committed.expire_timestamp_ms is not None:
        value.expire_timestamp = committed.expire_timestamp_ms
        version = _OFFSET_VALUE_WITH_EXPIRY
    data = VERSION_STRUCT.pack(version) + value.encode(version)
    if version != _OFFSET_VALUE_WITH_TOPIC_ID:
        return data
    return data.removesuffix(_TOPIC_ID_TAG_PREFIX + committed.topic_id) + _encode_tags(committed)


def _decode_offset(data: bytes) -> CommittedOffset:
    value = OffsetCommitValue.decode(data, read_version(data), 2)
    tag = number = None
    tags = data[-_TWO_TAGS_STRUCT.size :]
    if value.topic_id != NIL_UUID and tags[:19] == _FIRST_OF_TWO_TAGS + value.topic_id:
        _, _, tag, number = _TWO_TAGS_STRUCT.unpack(tags)
    return CommittedOffset(
        offset=value.offset,
        leader_epoch=value.leader_epoch,
        metadata=value.metadata,
        commit_timestamp_ms=value.commit_timestamp,
        expire_timestamp_ms=None if value.expire_timestamp == -1 else value.expire_timestamp,
        topic_id=value.topic_id,
        mirror_period=number if tag == _MIRROR_PERIOD_TAG_PREFIX else None,
        used_ms=number if tag == _USED_TAG_PREFIX else None,
    )
