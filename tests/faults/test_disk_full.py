"""A real full disk: no acknowledged record is lost, and what is full comes back by itself.

Each broker has a small disk of its own (tmpfs). Another program takes all of it; room is made by
making the disk larger. Nothing is restarted.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import kafka
import kafka.errors
import pytest
from prometheus_client.parser import text_string_to_metric_families

from ottla.core.clock import SystemClock
from ottla.testing import Cluster
from storage.ballast import BALLAST_FILE_BYTES
from storage.checkpoints.lmdb_store import LmdbStore
from storage.manager.manager import LogManager
from storage.vfs import OsVfs
from tests.support.cluster.ledger import SteadyProducer, account
from tests.support.cluster.ledger import read_all as read_topic
from tests.support.cluster.operating import ottla
from tests.support.cluster.partition_probes import partitions
from tests.support.cluster.readiness import wait_reported
from tests.support.cluster.topics import create_topic
from tests.support.machine.mounts import Tmpfs
from tests.support.storage.disk import SMALL, TOPIC_ID, fill, read_all
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

DISK_MB = 96
RESERVE_BYTES = 16 << 20


class Disks:
    """Three brokers, a small disk each."""

    def __init__(self, cluster: Cluster, disks: dict[int, Tmpfs]) -> None:
        self.cluster = cluster
        self.disks = disks


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Disks]:
    with contextlib.ExitStack() as stack:
        disks = {
            node: stack.enter_context(Tmpfs(tmp_path / f"disk-{node}", DISK_MB).mounted())
            for node in (1, 2, 3)
        }
        settings: dict[str, str | int | bool] = {
            "log.dirs": str(tmp_path / "disk-{node.id}" / "log"),
            "ottla.log.min.free.bytes": RESERVE_BYTES,
        }
        cluster = Cluster(brokers=3, settings=settings, directory=tmp_path / "cluster")
        stack.enter_context(cluster)
        # A broker writes its ballast soon after its start, unless the disk is nearly full by then.
        last_piece = f"log/ballast/{DISK_MB * 2**20 // 32 // BALLAST_FILE_BYTES - 1}"
        wait_until(
            lambda: all((disk.path / last_piece).exists() for disk in disks.values()), "the ballast"
        )
        yield Disks(cluster, disks)


def test_one_full_broker_gives_way_and_comes_back_by_itself(three: Disks) -> None:
    cluster, topic = three.cluster, "filled"
    create_topic(cluster.bootstrap, topic, partitions=6)
    cluster.wait_in_sync(topic)
    victim = cluster.leader(topic, 0)

    def has_given_way() -> bool:
        return all(
            p.leader_id != victim and victim not in p.isr for p in partitions(three.cluster, topic)
        )

    with SteadyProducer(cluster.bootstrap, topic) as producer:
        producer.wait_acknowledged_after(time.monotonic())
        three.disks[victim].fill()
        filled_at = time.monotonic()
        took = producer.wait_every_key_after(filled_at)
        wait_until(has_given_way, "leaderships and ISRs leave the full broker")
        left = time.monotonic() - filled_at - took
        time.sleep(5)  # the ISR does not flap while the disk is full
        assert has_given_way()
        assert set(cluster.running) == {1, 2, 3}
        three.disks[victim].grow(DISK_MB)
        cluster.wait_in_sync(topic)
        healed_at = time.monotonic()
        producer.wait_every_key_after(healed_at)
        ledger = producer.finish()
    print(  # noqa: T201
        f"broker {victim} full: all partitions written again after {took:.2f} s, it led nothing "
        f"{left:.2f} s later, longest gap {ledger.longest_gap(filled_at):.2f} s, "
        f"{len(ledger.acknowledged)} acknowledged"
    )
    assert not ledger.failed
    assert len(ledger.acknowledged) == producer.sent
    account(ledger, asyncio.run(read_topic(cluster.bootstrap, topic)))
    assert "accepts no appends" in cluster.log(victim)
    assert "accepts appends again" in cluster.log(victim)
    wait_until(lambda: _prefers(three, topic), "preferred leaders are restored")


def test_new_topics_avoid_a_full_broker_that_has_no_replica_yet(three: Disks) -> None:
    cluster = three.cluster
    three.disks[3].fill()
    wait_reported(cluster, 3, "is full")
    names = (f"new-{number}" for number in itertools.count())

    def is_avoided() -> bool:
        topic = next(names)
        ottla(cluster, f"ottla topic create {topic} --partitions 3 --replication-factor 1", code=0)
        return {one.replicas[0] for one in partitions(cluster, topic)} == {1, 2}

    wait_until(is_avoided, "a heartbeat reports the full disk")


def _prefers(three: Disks, topic: str) -> bool:
    return all(p.leader_id == p.replicas[0] for p in partitions(three.cluster, topic))


def produce(cluster: Cluster, topic: str, value: bytes) -> None:
    """One record, tried once."""
    producer = kafka.KafkaProducer(
        bootstrap_servers=cluster.bootstrap.split(","), acks="all", retries=0
    )
    try:
        producer.send(topic, value, partition=0).get(timeout=30)
    finally:
        producer.close(timeout=5)


def read_first(cluster: Cluster, topic: str) -> set[int]:
    """The partitions of which something could be read from the start on."""
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": cluster.bootstrap, "group.id": "none", "enable.auto.commit": False}
    )
    consumer.assign([confluent_kafka.TopicPartition(topic, index, 0) for index in range(3)])
    found: set[int] = set()
    try:
        for _ in attempts("a record of each partition", pause_seconds=0):
            message = consumer.poll(0.5)
            if message is not None and message.error() is None:
                partition = message.partition()
                assert partition is not None
                found.add(partition)
            if len(found) == 3:
                break
    finally:
        consumer.close()
    return found


def test_where_nobody_has_room_appends_wait_and_reads_go_on(three: Disks) -> None:
    cluster, topic = three.cluster, "all-filled"
    create_topic(cluster.bootstrap, topic)
    cluster.wait_in_sync(topic)
    with SteadyProducer(cluster.bootstrap, topic) as producer:
        producer.wait_acknowledged_after(time.monotonic())
        for disk in three.disks.values():
            disk.fill()

        refusals: list[kafka.errors.KafkaError] = []

        def is_refused() -> bool:
            try:
                produce(cluster, topic, b"0")
            except kafka.errors.KafkaError as error:
                refusals.append(error)
            return bool(refusals)

        wait_until(is_refused, "an append is refused")
        assert refusals[0].retriable, refusals
        described = partitions(three.cluster, topic)
        assert all(p.leader_id is not None for p in described)
        assert read_first(cluster, topic) == {p.index for p in described}
        for disk in three.disks.values():
            disk.grow(DISK_MB)
        producer.wait_every_key_after(time.monotonic())
        cluster.wait_in_sync(topic)
        ledger = producer.finish()
    assert set(cluster.running) == {1, 2, 3}
    assert not ledger.failed
    # Not once: the in-sync replicas become too few and enough again under way.
    account(ledger, asyncio.run(read_topic(cluster.bootstrap, topic)), once=False)


def produce_all(cluster: Cluster, topic: str, count: int, seconds_max: int = 90) -> bool:
    """Whether `count` records of 100 kB are acknowledged in time."""
    settings = {"acks": "all", "log_level": 0, "message.timeout.ms": 1000 * seconds_max}
    producer = confluent_kafka.Producer({**cluster.client_config, **settings})
    errors: list[object] = []
    for _ in range(count):
        producer.produce(topic, bytes(100_000), on_delivery=lambda error, _: errors.append(error))
    producer.flush(seconds_max + 2)
    return len(errors) == count and all(error is None for error in errors)


def measured_free_bytes(cluster: Cluster, node_id: int) -> float:
    """Return the free space of the broker's disk at its last measurement."""
    address = f"http://{cluster.http_address(node_id)}/metrics"
    with urllib.request.urlopen(address, timeout=SECONDS_MAX) as page:
        families = {one.name: one for one in text_string_to_metric_families(page.read().decode())}
    return families["ottla_log_directory_free_bytes"].samples[0].value


def fill_all(three: Disks) -> tuple[str, str]:
    """Return a topic that fills all disks and cannot commit its last records, and an empty one."""
    cluster = three.cluster
    large, small = cluster.fresh_topic(partitions=1), cluster.fresh_topic(partitions=1)
    leader = cluster.leader(large, 0)
    for node, disk in three.disks.items():
        disk.take(52 if node == leader else 55)  # the followers fill first
    # Until its next measurement, a broker would append beyond its reserve.
    wait_until(
        lambda: all(
            measured_free_bytes(cluster, node) < (DISK_MB << 20) / 2 for node in three.disks
        ),
        "each broker measures its disk",
    )
    assert produce_all(cluster, large, 150)
    settings = {"acks": 1, "log_level": 0, "batch.num.messages": 1}
    filler = confluent_kafka.Producer({**cluster.client_config, **settings})
    for _ in range(200):
        filler.produce(large, bytes(100_000))
    for node in three.disks:
        assert f"largest topics are {large}" in wait_reported(
            cluster, node, f"'ottla topic delete-records {large} --partition 0 --before "
        )
    filler.purge()
    filler.flush(10)
    assert not produce_all(cluster, small, 1, seconds_max=2)
    return large, small


def check_writes_resume(cluster: Cluster, topic: str) -> None:
    assert produce_all(cluster, topic, 1)
    for node in cluster.node_ids:
        wait_reported(cluster, node, "is full", is_reported=False)
    cluster.wait_in_sync(topic)


@pytest.mark.parametrize(
    "command",
    [
        "config set retention.ms=1s --topic {}",
        "config set retention.bytes=1MB --topic {}",
        "topic delete-records {} --before end",
        "topic delete {}",
    ],
)
def test_giving_up_records_frees_disks_that_are_all_full(three: Disks, command: str) -> None:
    large, small = fill_all(three)
    ottla(three.cluster, f"ottla {command.format(large)}", code=0)
    check_writes_resume(three.cluster, small)


def test_a_shorter_retention_frees_full_disks_after_a_crash_of_all_brokers(three: Disks) -> None:
    large, small = fill_all(three)
    three.cluster.kill_all()
    three.cluster.start_all()
    ottla(three.cluster, f"ottla config set retention.ms=1s --topic {large}", code=0)
    check_writes_resume(three.cluster, small)


def test_without_a_free_byte_retention_needs_a_leader_that_commits_alone(three: Disks) -> None:
    large, small = fill_all(three)
    for disk in three.disks.values():
        disk.fill()
    ottla(
        three.cluster,
        f"ottla config set retention.ms=1s min.insync.replicas=1 --topic {large}",
        code=0,
    )
    check_writes_resume(three.cluster, small)


def test_a_full_disk_keeps_the_last_checkpoint(tmp_path: Path) -> None:
    disk = Tmpfs(tmp_path / "disk", 8)
    with disk.mounted():
        path = str(disk.path / "checkpoints.lmdb")
        store = LmdbStore(path)
        store.write({b"k": b"committed"})
        last: dict[bytes, bytes] = {}

        def write_until_full() -> None:
            for number in range(1_000):
                store.write({b"k": b"later", b"%d" % number: bytes(100_000)})
                last.update(store.read_prefix(b""))

        with pytest.raises(OSError, match="LMDB") as caught:
            write_until_full()
        assert caught.value.errno == errno.ENOSPC
        for number in range(3):  # nor is anything lost by trying again, with not a byte left
            disk.fill()
            with pytest.raises(OSError, match="LMDB") as caught:
                store.write({b"k": b"never", b"x%d" % number: bytes(1_000_000)})
            assert caught.value.errno == errno.ENOSPC
        assert store.read_prefix(b"") == last
        store.close()
        store = LmdbStore(path)
        assert store.read_prefix(b"") == last
        assert store.read(b"k") == b"later"
        assert not list(disk.path.glob("*.damaged*"))
        disk.grow(8)
        store.write({b"k": b"again"})
        store.close()


def test_a_broker_starts_on_a_full_disk(tmp_path: Path) -> None:
    disk = Tmpfs(tmp_path / "disk", 8)
    with disk.mounted():

        def start() -> LogManager:
            return LogManager.open(
                [str(disk.path)],
                cluster_id="c",
                node_id=1,
                clock=SystemClock(),
                vfs=OsVfs(),
                min_free_bytes=1 << 20,
            )

        manager = start()
        manager.mark_running(1)
        fill(manager.open_log("t", 0, TOPIC_ID, SMALL), 20)
        manager.close()
        disk.fill()
        manager = start()
        log = manager.open_log("t", 0, TOPIC_ID, SMALL)
        assert [header.base_offset for header in read_all(log)] == [*range(20)]
        assert not manager.directories[0].offline
        manager.close()
