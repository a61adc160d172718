"""Kafka's log directories become a restore point. tests/conformance has those of a real Kafka."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import gzip
import struct
import time
from pathlib import Path

import pytest

from broker.archive.restore.from_kafka import write_point_from_kafka
from controller.generated import metadata_pb2 as pb
from ottla.core.hashing import coordinator_partition
from ottla.protocol.messages.offset_commit_key import OffsetCommitKey
from ottla.protocol.messages.offset_commit_value import OffsetCommitValue
from ottla.protocol.versioned import decode_versioned, encode_versioned
from ottla.record.batch import Record, iter_headers, iter_records
from storage.archive import layout, manifests
from storage.archive.folder_store import FolderStore
from storage.archive.kafka import converting
from storage.archive.store import ArchiveError
from storage.generated.archive_pb2 import Manifest, Partition
from tests.support.archive.memory_store import MemoryStore
from tests.support.kafka.kafka_directories import (
    CLUSTER_ID,
    KafkaFolder,
    batch,
    marker,
    metadata_record,
    old_message,
    topic_id_of,
    topic_records,
    transaction,
)

OFFSETS = "__consumer_offsets"


class Converted:
    def __init__(self, *folders: KafkaFolder, store: MemoryStore | None = None) -> None:
        self.store = store or MemoryStore()
        self.progress: list[tuple[int, int]] = []
        paths = [folder.path for folder in folders]
        result = asyncio.run(
            write_point_from_kafka(
                paths, self.store, on_progress=lambda *both: self.progress.append(both)
            )
        )
        key = result.manifest_key
        self.notes = "\n".join(result.notes)
        self.manifest = layout.decode(Manifest, key, self.store.objects[key])
        self.topics = {topic.name: topic for topic in self.manifest.topics}

    def partition(self, topic: str = "orders", index: int = 0) -> Partition:
        return self.topics[topic].partitions[index]

    def records(self, topic: str = "orders", index: int = 0) -> list[Record]:
        async def read() -> bytes:
            extents = manifests.extents_of(self.store, self.partition(topic, index))
            return b"".join(
                [
                    await manifests.read_bytes_at_location(self.store, one.location)
                    async for one in extents
                ]
            )

        data = asyncio.run(read())
        return [one for at, header in iter_headers(data) for one in iter_records(data, at, header)]

    def values(self) -> dict[int, bytes | None]:
        return {record.offset: record.value for record in self.records()}

    def committed(self, group: str) -> list[OffsetCommitValue]:
        return [
            decode_versioned(OffsetCommitValue, record.value or b"")[0]
            for record in self.records(OFFSETS, coordinator_partition(group, 50))
            if record.key == offset_key(group)
        ]


def offset_key(group: str) -> bytes:
    return encode_versioned(OffsetCommitKey(group, "orders", 0), 1)


def commit(at: int, group: str, offset: int | None, producer_id: int = -1) -> bytes:
    value = None if offset is None else encode_versioned(OffsetCommitValue(offset=offset), 3)
    return batch(at, value, key=offset_key(group), producer_id=producer_id)


@pytest.fixture
def one(tmp_path: Path) -> KafkaFolder:
    return KafkaFolder(tmp_path / "one", 1)


@pytest.fixture
def two(tmp_path: Path) -> KafkaFolder:
    return KafkaFolder(tmp_path / "two", 2)


@pytest.fixture
def killed(tmp_path: Path) -> KafkaFolder:
    return KafkaFolder(tmp_path / "killed", 1, is_clean=False)


def refusal(*folders: KafkaFolder) -> str:
    store = MemoryStore()
    with pytest.raises(ArchiveError) as raised:
        Converted(*folders, store=store)
    assert all("/data/" in key for key in store.objects)
    return str(raised.value)


def test_records_keep_their_offsets_and_the_directory_stays_as_it_is(
    one: KafkaFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(converting, "EXTENT_BYTES_MAX", 100)
    monkeypatch.setattr(FolderStore, "object_bytes_max", 1000)
    for base in (0, 30):
        batches = [batch(offset, b"%d" % offset) for offset in range(base, base + 30)]
        file = one.segment("orders-0", *batches, base_offset=base)
    file.with_suffix(".index").write_bytes(struct.pack(">II", 1, len(batches[0])))
    for ending in ("delete", "future", "stray"):
        one.segment(f"orders-1.{'0' * 32}-{ending}", batch(0, b"no"))
    before = {file: file.stat().st_mtime_ns for file in [one.path, *one.path.rglob("*")]}
    converted = Converted(one)
    assert converted.values() == {offset: b"%d" % offset for offset in range(60)}
    assert [(name, len(topic.partitions)) for name, topic in converted.topics.items()] == [
        ("orders", 1)
    ]
    assert converted.partition().extents[0].is_page
    assert converted.topics["orders"].topic_id == topic_id_of("orders")
    assert converted.progress[-1][0] == converted.progress[0][1] > 0
    assert {file: file.stat().st_mtime_ns for file in [one.path, *one.path.rglob("*")]} == before


def test_a_newer_leader_epoch_wins_over_a_longer_log(one: KafkaFolder, two: KafkaFolder) -> None:
    one.segment("orders-0", batch(0, b"a"), batch(1, b"diverged", b"diverged"))
    two.segment("orders-0", batch(0, b"a"), batch(1, b"b", leader_epoch=1))
    one.segment("orders-1", batch(0, b"a", b"b"))
    two.segment("orders-1", batch(0, b"a"))
    converted = Converted(one, two)
    assert converted.values() == {0: b"a", 1: b"b"}
    assert converted.partition(index=1).end_offset == 2
    assert converted.topics["orders"].replication_factor == 2


def test_a_log_that_retention_has_emptied_keeps_its_end(one: KafkaFolder, two: KafkaFolder) -> None:
    one.segment("orders-0", batch(0, b"outdated"))
    two.segment("orders-0", base_offset=90)
    assert Converted(one, two).partition() == Partition(start_offset=90, end_offset=90)


def test_an_empty_replica_does_not_win(one: KafkaFolder, two: KafkaFolder) -> None:
    one.segment("orders-0")
    two.segment("orders-0", batch(0, b"a"))
    assert Converted(one, two).values() == {0: b"a"}


def test_records_that_one_replica_knows_as_deleted_stay_deleted(
    one: KafkaFolder, two: KafkaFolder
) -> None:
    for folder in (one, two):
        folder.segment("orders-0", batch(0, b"a"), batch(1, b"b", b"c"))
    two.checkpoint("log-start", "orders", 2)
    converted = Converted(one, two)
    assert converted.partition().start_offset == 2
    assert 0 not in converted.values()


def test_gaps_of_compaction_stay_also_at_the_end(one: KafkaFolder) -> None:
    one.segment("orders-0", batch(3, b"a"), batch(8, b"b"))
    one.segment("orders-0", base_offset=20)
    assert "although the topic is not compacted: orders-0 from offset 0" in Converted(one).notes
    one.checkpoint("cleaner", "orders", 20)
    converted = Converted(one)
    assert converted.values() == {3: b"a", 8: b"b"}
    assert converted.partition().end_offset == 20
    assert converted.topics["orders"].settings == {"cleanup.policy": "compact"}
    assert "although" not in converted.notes


@pytest.mark.parametrize(
    "rest", [batch(1, b"b")[:-1], batch(1, b"b")[:5], bytes(100), batch(1, b"b")[:-1] + b"x"]
)
def test_a_torn_tail_ends_the_log_unless_it_was_synced(killed: KafkaFolder, rest: bytes) -> None:
    killed.segment("orders-0", batch(0, b"a"), rest)
    killed.segment("orders-0", batch(2, b"after the hole"), base_offset=2)
    killed.checkpoint("replication", "orders", 3)
    converted = Converted(killed)
    assert converted.values() == {0: b"a"}
    assert "after a crash: orders-0 from offset 1 on" in converted.notes
    assert "no given replica has: 2 at the end of orders-0" in converted.notes
    killed.checkpoint("recovery-point", "orders", 2)
    assert "00000000000000000000.log is damaged" in refusal(killed)


def test_a_missing_last_segment_is_refused(one: KafkaFolder) -> None:
    one.segment("orders-0", batch(0, b"a"))
    one.checkpoint("recovery-point", "orders", 5)
    assert "it ends at offset 1, and Kafka wrote 5" in refusal(one)


def test_an_interrupted_compaction_is_refused(killed: KafkaFolder) -> None:
    file = killed.segment("orders-0", batch(0, b"a"))
    file.rename(file.with_suffix(".log.swap"))
    assert "start it and stop it cleanly" in refusal(killed)


def test_directories_of_others_are_refused(one: KafkaFolder, tmp_path: Path) -> None:
    other = KafkaFolder(tmp_path / "other", 2, cluster_id="another")
    assert "several clusters" in refusal(one, other)
    (other.path / "stop.mark").touch()
    assert "is a log directory of Ottla" in refusal(other)
    (other.path / "meta.properties").unlink()
    assert "give the folders that log.dirs names" in refusal(other)


@pytest.mark.parametrize("free_count", [0, 1])
def test_a_directory_in_use_is_refused_also_if_kafka_starts_meanwhile(
    one: KafkaFolder, monkeypatch: pytest.MonkeyPatch, free_count: int
) -> None:
    calls = []

    def lockf(*arguments: object) -> None:  # a process never conflicts with its own POSIX locks
        calls.append(arguments)
        if len(calls) > free_count:
            raise OSError(errno.EAGAIN, "locked")

    (one.path / ".lock").touch()
    monkeypatch.setattr(fcntl, "lockf", lockf)
    assert "is in use; stop all of Kafka's nodes" in refusal(one)


def test_a_missing_partition_is_refused(one: KafkaFolder) -> None:
    one.segment("orders-1")
    assert "lack orders-0;" in refusal(one)
    one.metadata(topic_records("orders", 3))
    assert "orders-0 (on broker 1 or 2), orders-2 (on broker 1 or 2); give all" in refusal(one)


def test_a_replica_that_was_not_in_sync_is_not_enough(one: KafkaFolder) -> None:
    one.segment("orders-0", batch(0, b"a"))
    change = (5, bytes(4), topic_id_of("orders"))
    one.metadata([*topic_records("orders"), metadata_record(*change, tag0=[2])])
    assert "lack an in-sync replica of orders-0 (on broker 2)" in refusal(one)
    one.metadata([*topic_records("orders"), metadata_record(*change, tag0=[], tag6=[1])])
    assert Converted(one).values() == {0: b"a"}


def test_the_metadata_decides_between_two_topics_of_one_name(
    one: KafkaFolder, two: KafkaFolder
) -> None:
    one.segment("orders-0", batch(0, b"new"))
    file = two.segment("orders-0", batch(0, b"old", b"old"))
    file.with_name("partition.metadata").write_text(f"version: 0\ntopic_id: {CLUSTER_ID}")
    assert "several topics of this name" in refusal(one, two)
    one.metadata(topic_records("orders"))
    converted = Converted(one, two)
    assert converted.values() == {0: b"new"}
    assert f"metadata does not have: {file.parent}." in converted.notes


def test_settings_come_from_the_snapshot_and_the_log_after_it(one: KafkaFolder) -> None:
    one.segment("orders-0")
    records = topic_records("orders", retention_ms="5", segment_ms="60000", of_a_vendor="1")
    log = one.metadata(records)
    log.rename(log.with_name(f"{2:020d}-{1:010d}.checkpoint"))
    later = [
        metadata_record(9, topic_id_of("orders")),  # the snapshot has replaced this record
        metadata_record(4, b"\2", "orders", "segment.ms", None),
        *(metadata_record(23), *topic_records("aborted"), metadata_record(25)),
        metadata_record(23),
        metadata_record(4, b"\4", "", "log.retention.ms", "7"),
        metadata_record(24),
        metadata_record(4, b"\4", "1", "ssl.key.password", "secret"),
        metadata_record(15, struct.pack(">iqq", 1, 1, 3000)),
    ]
    one.segment("__cluster_metadata-0", batch(1, *later), base_offset=1)
    converted = Converted(one)
    (topic,) = converted.manifest.topics
    assert (topic.settings, topic.leader_epoch_max) == ({"retention.ms": "5"}, 7)
    assert converted.manifest.next_producer_id == 3000
    assert "Settings of orders: of.a.vendor." in converted.notes
    assert "Settings of broker 1: ssl.key.password." in converted.notes
    data = asyncio.run(
        manifests.read_bytes_at_location(converted.store, converted.manifest.cluster_settings)
    )
    (record,) = pb.Snapshot.FromString(data).records
    assert record.config.values == {"log.retention.ms": "7"}


def test_a_tiered_topic_keeps_its_longest_local_part_and_is_named(
    one: KafkaFolder, two: KafkaFolder
) -> None:
    one.metadata(topic_records("orders", remote_storage_enable="true"))
    one.segment("orders-0", batch(51, b"b"), base_offset=51)
    two.segment("orders-0", batch(50, b"a"), batch(51, b"b"), base_offset=50)
    converted = Converted(one, two)
    assert converted.values() == {50: b"a", 51: b"b"}
    assert not converted.topics["orders"].settings
    assert "remote storage has: orders-0 below offset 50" in converted.notes


def test_old_formats_become_batches_at_the_same_offsets(one: KafkaFolder) -> None:
    absolute = gzip.compress(old_message(1, 0, b"b") + old_message(3, 0, b"c"))
    relative = gzip.compress(old_message(0, 1, b"d") + old_message(2, 1, b"e"))
    old = old_message(0, 0, b"a") + old_message(3, 0, absolute, 1) + old_message(6, 1, relative, 1)
    one.segment("orders-0", old, batch(7, b"f", leader_epoch=2))
    converted = Converted(one)
    assert converted.values() == {0: b"a", 1: b"b", 3: b"c", 4: b"d", 6: b"e", 7: b"f"}
    assert [record.timestamp for record in converted.records()] == [-1] * 3 + [1000] * 3
    assert [epoch.leader_epoch for epoch in converted.partition().epochs] == [0, 2]
    assert "formats 0 and 1" in converted.notes


def test_only_decided_commits_are_completed_with_their_offsets(one: KafkaFolder) -> None:
    ongoing, prepare_commit, prepare_abort, complete_commit = 1, 2, 3, 4
    one.segment(
        "__transaction_state-0",
        transaction(0, 10, prepare_commit, "orders", OFFSETS),
        transaction(1, 11, prepare_abort, "orders", OFFSETS),
        transaction(2, 12, prepare_commit, "orders", OFFSETS),
        transaction(3, 12, complete_commit),
        transaction(4, 12, ongoing, "orders", OFFSETS),
    )
    one.segment("orders-0", *(batch(at, b"x", producer_id=10 + at) for at in range(3)))
    one.segment(f"{OFFSETS}-0", *(commit(at, f"group-{at}", 5, 10 + at) for at in range(3)))
    converted = Converted(one)
    assert [open.producer_id for open in converted.partition().open_transactions] == [11, 12]
    assert (converted.records()[-1].offset, converted.records()[-1].key) == (3, b"\0\0\0\1")
    assert [len(converted.committed(f"group-{at}")) for at in range(3)] == [1, 0, 0]
    assert converted.manifest.next_producer_id == 13
    assert not converted.topics["__transaction_state"].is_backed_up
    assert len(converted.records("__transaction_state")) == 3


def test_the_latest_offsets_move_to_fifty_partitions_and_do_not_expire_at_once(
    one: KafkaFolder,
) -> None:
    one.segment("orders-0")
    one.segment(
        f"{OFFSETS}-0",
        *(commit(0, "plain", 1), commit(1, "plain", 2)),
        *(commit(2, "deleted", 1), commit(3, "deleted", None)),
        *(commit(4, "aborted", 1), commit(5, "aborted", 2, 7), marker(6, 7, is_commit=False)),
        *(commit(7, "overtaken", 1, 7), commit(8, "overtaken", 2), marker(9, 7, is_commit=True)),
        batch(10, b"x", key=b"\0\x0b\0\5queue"),
    )
    before_ms = int(time.time() * 1000)
    converted = Converted(one)
    groups = ("plain", "deleted", "aborted", "overtaken")
    found = [[value.offset for value in converted.committed(group)] for group in groups]
    assert found == [[2], [], [1], [2]]
    assert len(converted.topics[OFFSETS].partitions) == 50
    assert converted.committed("plain")[0].commit_timestamp >= before_ms
    assert "Share groups and their offsets: queue." in converted.notes


@pytest.mark.parametrize("group", ["a", "b"])
def test_after_partitions_were_added_the_present_coordinator_counts(
    one: KafkaFolder, group: str
) -> None:
    one.segment("orders-0")
    for index in range(2):
        offset = 9 if coordinator_partition(group, 2) == index else 1
        one.segment(f"{OFFSETS}-{index}", commit(0, group, offset))
    assert [value.offset for value in Converted(one).committed(group)] == [9]


def test_a_second_conversion_follows_the_first_but_not_a_cluster_of_ottla(one: KafkaFolder) -> None:
    store = MemoryStore()
    assert [Converted(one, store=store).manifest.generation for _ in range(2)] == [1, 2]
    store.objects = {layout.cluster_member_key(CLUSTER_ID): b""}
    with pytest.raises(ArchiveError, match="an Ottla cluster with Kafka's id"):
        Converted(one, store=store)
