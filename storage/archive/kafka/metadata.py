"""Replays `__cluster_metadata`: the newest snapshot, and the log after it (KIP-631, KIP-630).

    value of a record   frame version uvarint | type uvarint | version uvarint | flexible message

The types and fields are those of Kafka's definitions in common/metadata/. Later versions add
fields only at the end or as tags, and these are not read.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final, TypeAlias

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.wire import read_tag, read_uvarint
from ottla.record.batch import iter_records
from storage.archive.kafka.directories import Unconvertible
from storage.archive.kafka.replicas import Replica, iter_file_batches

METADATA_TOPIC: Final = "__cluster_metadata"
TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
"""The kinds of resources that have settings."""
QuotaEntity: TypeAlias = frozenset[tuple[str, str | None]]

_SNAPSHOT_NAME_PATTERN: Final = re.compile(r"(\d{20})-\d{10}\.checkpoint")
_BEGIN_TRANSACTION, _END_TRANSACTION, _ABORT_TRANSACTION = 23, 24, 25
_NO_LEADER_CHANGE: Final = -2


@dataclass(slots=True)
class PartitionState:
    replicas: list[int]
    isr: list[int]
    leader_epoch: int
    elr: list[int]
    last_known_elr: list[int]

    @property
    def complete_replicas(self) -> list[int]:
        """The brokers that have all committed records, as far as the controller knew."""
        return [*self.isr, *self.elr] or self.last_known_elr or self.replicas


@dataclass(slots=True)
class TopicState:
    name: str
    partitions: dict[int, PartitionState] = field(default_factory=dict)


class _FieldReader:
    """Reads the fields of a flexible message in order. `fixed` takes a format of `struct`."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def varint(self) -> int:
        value, self._position = read_uvarint(self._data, self._position)
        return value

    def fixed(self, code: str) -> Any:
        (value,) = struct.unpack_from(">" + code, self._data, self._position)
        self._position += struct.calcsize(">" + code)
        return value

    def blob(self) -> bytes:
        return bytes(self.fixed(f"{self.varint() - 1}s"))

    def nullable_text(self) -> str | None:
        size = self.varint()
        return self.fixed(f"{size - 1}s").decode() if size else None

    def text(self) -> str:
        return self.blob().decode()

    def numbers(self) -> list[int]:
        return [self.fixed("i") for _ in range(self.varint() - 1)]

    def tags(self) -> dict[int, _FieldReader]:
        readers_by_tag = {}
        for _ in range(self.varint()):
            tag, start, self._position = read_tag(self._data, self._position)
            readers_by_tag[tag] = _FieldReader(self._data[start : self._position])
        return readers_by_tag


class Metadata:
    """The cluster metadata of Kafka's controller, rebuilt from its records."""

    def __init__(self) -> None:
        self.topics: dict[Uuid, TopicState] = {}
        self.configs: dict[tuple[int, str], dict[str, str]] = {}
        self.acls: dict[Uuid, Acl] = {}
        self.credentials: dict[tuple[str, ScramMechanism], ScramCredential] = {}
        self.quotas: dict[QuotaEntity, dict[str, float]] = {}
        self.token_ids: set[str] = set()
        self.next_producer_id = 0
        self._transaction: list[tuple[int, int, _FieldReader]] | None = None

    def replay(self, value: bytes) -> None:
        """Apply one record. The records of a transaction are applied when the transaction ends."""
        reader = _FieldReader(value)
        _, kind, version = reader.varint(), reader.varint(), reader.varint()
        if kind in (_BEGIN_TRANSACTION, _END_TRANSACTION, _ABORT_TRANSACTION):
            for record in (self._transaction or ()) if kind == _END_TRANSACTION else ():
                self._apply(*record)
            self._transaction = [] if kind == _BEGIN_TRANSACTION else None
        elif self._transaction is not None:
            self._transaction.append((kind, version, reader))
        else:
            self._apply(kind, version, reader)

    def _apply(self, kind: int, version: int, read: _FieldReader) -> None:
        match kind:
            case 2:  # TopicRecord
                topic = TopicState(read.text())
                self.topics[read.fixed("16s")] = topic
            case 3:
                self._apply_partition(version, read)
            case 4:  # ConfigRecord
                values = self.configs.setdefault((read.fixed("b"), read.text()), {})
                name, value = read.text(), read.nullable_text()
                values.pop(name, None)
                if value is not None:
                    values[name] = value
            case 5:
                self._apply_partition_change(read)
            case 9:  # RemoveTopicRecord
                self.configs.pop((TOPIC, self.topics.pop(read.fixed("16s")).name), None)
            case 10:
                self._apply_delegation_token(read)
            case 11:  # UserScramCredentialRecord
                user = (read.text(), ScramMechanism(read.fixed("b")))
                self.credentials[user] = ScramCredential(
                    read.blob(), read.blob(), read.blob(), read.fixed("i")
                )
            case 14:
                self._apply_quota(read)
            case 15:  # ProducerIdsRecord, after a broker's id and epoch
                self.next_producer_id = read.fixed("12xq")
            case 18:
                self._apply_acl(read)
            case 19:  # RemoveAccessControlEntryRecord
                self.acls.pop(read.fixed("16s"), None)
            case 22:  # RemoveUserScramCredentialRecord
                self.credentials.pop((read.text(), ScramMechanism(read.fixed("b"))), None)
            case 26:  # RemoveDelegationTokenRecord
                self.token_ids.discard(read.text())

    def _apply_partition(self, version: int, read: _FieldReader) -> None:
        index, topic_id = read.fixed("i"), read.fixed("16s")
        replicas, isr, _, _ = (read.numbers() for _ in range(4))
        leader_epoch = read.fixed("4xi4x")  # between the leader and the partition epoch
        if version >= 1:
            read.fixed(f"{16 * (read.varint() - 1)}s")  # directories
        tags = read.tags()
        elr, last_known = (tags[tag].numbers() if tag in tags else [] for tag in (1, 2))
        state = PartitionState(replicas, isr, leader_epoch, elr, last_known)
        self.topics[topic_id].partitions[index] = state

    def _apply_partition_change(self, read: _FieldReader) -> None:
        index, topic_id = read.fixed("i"), read.fixed("16s")
        state, tags = self.topics[topic_id].partitions[index], read.tags()
        for tag, name in ((0, "isr"), (2, "replicas"), (6, "elr"), (7, "last_known_elr")):
            if tag in tags:
                setattr(state, name, tags[tag].numbers())
        # Tag 1 is the new leader.
        if 1 in tags and tags[1].fixed("i") != _NO_LEADER_CHANGE:
            state.leader_epoch += 1

    def _apply_delegation_token(self, read: _FieldReader) -> None:
        read.text(), read.text()  # owner, requester
        for _ in range(read.varint() - 1):  # renewers
            read.text()
        read.fixed("24s")  # three timestamps
        self.token_ids.add(read.text())

    def _apply_quota(self, read: _FieldReader) -> None:
        parts = [(read.text(), read.nullable_text(), read.tags()) for _ in range(read.varint() - 1)]
        values = self.quotas.setdefault(frozenset(part[:2] for part in parts), {})
        name = read.text()
        values[name] = read.fixed("d")
        # The last field says whether the quota is removed.
        if read.fixed("?"):
            del values[name]

    def _apply_acl(self, read: _FieldReader) -> None:
        acl_id = read.fixed("16s")
        self.acls[acl_id] = Acl(
            resource=ResourceType(read.fixed("b")),
            name=read.text(),
            pattern=PatternType(read.fixed("b")),
            principal=read.text(),
            host=read.text(),
            operation=Operation(read.fixed("b")),
            permission=AclPermission(read.fixed("b")),
        )


def read_metadata(replica: Replica) -> Metadata:
    metadata = Metadata()
    try:
        for value in _iter_record_values(replica):
            metadata.replay(value)
    except (DecodeError, struct.error, LookupError, ValueError) as error:
        raise Unconvertible(
            f"Kafka's metadata in {replica.path} cannot be read: {error!r}. Move this folder out "
            "of its directory, so that another node's copy is used"
        ) from error
    return metadata


def _iter_record_values(replica: Replica) -> Iterator[bytes]:
    snapshots = sorted(
        file for file in replica.path.iterdir() if _SNAPSHOT_NAME_PATTERN.fullmatch(file.name)
    )
    offset = int(snapshots[-1].name[:20]) if snapshots else 0
    if replica.first_offset > offset:
        raise DecodeError(f"no snapshot has the records before offset {replica.first_offset}")
    snapshot_batches = (
        (data, header, 0) for file in snapshots[-1:] for data, header, _ in iter_file_batches(file)
    )
    log_batches = ((data, header, offset) for data, header in replica.batches(offset))
    for data, header, first in chain(snapshot_batches, log_batches):
        if not header.is_control:
            for record in iter_records(data, 0, header):
                if record.offset >= first and record.value:
                    yield record.value
