"""Power cuts of real disks under load (SAFETY.md, rules 2 and 67 to 69).

With default settings, nothing that was acknowledged is lost. With write caching, that holds if one
machine of three loses its power. If all three do, each log is a prefix of what was written.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from storage.directories.directory import StopState
from storage.directories.marks import read_stop_state
from storage.vfs import OsVfs
from tests.chaos.clients import KEYS
from tests.chaos.history import UNKNOWN_OFFSET, identity_of
from tests.chaos.replicas import compare
from tests.support.cluster.ledger import Found, Ledger, SteadyProducer, account, read_all
from tests.support.machine.power import Machines, wait_stopped

TOPIC = "kept"
PARTITIONS = 3
SEED = 20_260_000
SMALL_SEGMENTS = {"segment.bytes": "20000", "index.interval.bytes": "512"}
TWO_SERVE_SECONDS_MAX = 45.0

Places = dict[tuple[int, int], int]
"""(partition, offset) → identity."""


class Site:
    """A cluster with the topic `TOPIC`, and the machines of its nodes."""

    def __init__(self, folder: Path, brokers: int, *, has_write_caching: bool = False) -> None:
        self.rng = random.Random(SEED + brokers)
        self.machines = Machines(folder, brokers, self.rng)
        settings = {**self.machines.settings, "ottla.log.write.caching": has_write_caching}
        self.cluster = Cluster(
            brokers, directory=folder / "cluster", settings=settings, start_seconds_max=120
        )

    @contextlib.contextmanager
    def running(self) -> Iterator[Site]:
        with self.machines.mounted(), self.cluster as cluster:
            with Admin(cluster.bootstrap) as admin:
                factor = len(cluster.node_ids)
                admin.create_topics([NewTopic(TOPIC, PARTITIONS, factor, SMALL_SEGMENTS)])
            cluster.wait_in_sync(TOPIC)
            yield self

    def produce(self, round_number: int = 0, per_second: int = 2_000) -> SteadyProducer:
        """Return a load whose batches fit into the small segments, also after an outage."""
        return SteadyProducer(
            self.cluster.bootstrap,
            TOPIC,
            first_key=round_number * KEYS,
            per_second=per_second,
            batch_bytes=10_000,
        )

    def cut(self, *node_ids: int) -> None:
        """Cut the power of these nodes, or of all."""
        self.machines.cut_power(self.cluster, *node_ids)
        for node_id in node_ids or self.cluster.node_ids:
            directory = self.machines.disks[node_id].path / "log"
            assert read_stop_state(OsVfs(), str(directory))[0] is StopState.UNCLEAN

    def let_it_run(self, producer: SteadyProducer) -> None:
        """Wait until something is acknowledged, and a random while longer."""
        producer.wait_acknowledged_after(time.monotonic())
        time.sleep(self.rng.uniform(0.0, 2.0))

    def log_bytes(self, node_id: int) -> list[bytes]:
        """Return the content of a node's segments, for each partition."""
        log = self.machines.disks[node_id].path / "log"
        folders = [log / f"{TOPIC}-{partition}" for partition in range(PARTITIONS)]
        return [
            b"".join(path.read_bytes() for path in sorted(folder.glob("*.log")))
            for folder in folders
        ]

    def check_replicas(self) -> None:
        """Stop the cluster, and check that all replicas have the same bytes."""
        self.cluster.wait_in_sync(TOPIC)
        assert self.cluster.stop_all()
        assert not compare(self.machines.log_directories, {TOPIC: PARTITIONS})

    def read(self) -> Found:
        addresses = ",".join(map(self.cluster.address, self.cluster.running))
        return asyncio.run(read_all(addresses, TOPIC))


@pytest.mark.parametrize("brokers", [1, 3])
def test_all_lose_their_power_and_nothing_is_lost(tmp_path: Path, brokers: int) -> None:
    with Site(tmp_path, brokers).running() as site, site.produce() as producer:
        for _ in range(4):
            site.let_it_run(producer)
            site.cut()
            site.cluster.start_all()
        site.let_it_run(producer)
        ledger = producer.finish()
        assert not ledger.failed
        account(ledger, site.read())
        site.check_replicas()


@pytest.mark.parametrize("is_loaded", [False, True], ids=["idle", "under load"])
def test_two_machines_serve_all_records_while_the_third_stays_silent(
    tmp_path: Path, is_loaded: bool
) -> None:
    with Site(tmp_path, 3).running() as site, site.produce() as producer:
        cluster = site.cluster
        site.let_it_run(producer)
        if not is_loaded:
            producer.finish()
        cluster.wait_in_sync(TOPIC)
        cluster.pause(3)  # a machine without power refuses no connection
        site.cut(1, 2)
        before = producer.abandon() if is_loaded else producer.ledger
        cluster.start(1, wait=False)
        cluster.start(2, wait=False)
        with site.produce(1, per_second=100) as successor:
            successor.wait_every_key_after(time.monotonic(), TWO_SERVE_SECONDS_MAX)
            after = successor.finish()
        cluster.kill(3)
        written = {**acknowledged_places(before), **acknowledged_places(after)}
        found = site.read()
        assert check_prefix(written, found) >= before.acknowledged | after.acknowledged

        site.machines.disks[3].shut_down()
        site.machines.disks[3].mount_again()
        cluster.start_all()
        cluster.wait_in_sync(TOPIC)
        assert site.read() == found
        site.check_replicas()


def test_one_of_three_loses_its_power_and_nothing_is_lost(tmp_path: Path) -> None:
    with Site(tmp_path, 3, has_write_caching=True).running() as site, site.produce() as producer:
        for _ in range(4):
            site.let_it_run(producer)
            victim = site.cluster.leader(TOPIC, site.rng.randrange(PARTITIONS))
            site.cut(victim)
            site.cluster.start(victim)
            site.cluster.wait_in_sync(TOPIC)
        ledger = producer.finish()
        assert not ledger.failed
        account(ledger, site.read())
        site.check_replicas()


def test_with_write_caching_a_cut_of_all_leaves_a_prefix(tmp_path: Path) -> None:
    places: Places = {}
    with Site(tmp_path, 3, has_write_caching=True).running() as site:
        for number in range(4):
            # Each round has its own producer. One that continues after a loss leaves a gap.
            with site.produce(number) as producer:
                site.let_it_run(producer)
                site.cut()
                ledger = producer.abandon()
            site.cluster.start_all()
            site.cluster.wait_in_sync(TOPIC)
            found = site.read()
            check_prefix({**places, **acknowledged_places(ledger)}, found)
            places = places_in(found)
        site.check_replicas()


def test_with_write_caching_a_recovered_log_is_a_prefix_byte_by_byte(tmp_path: Path) -> None:
    with Site(tmp_path, 1, has_write_caching=True).running() as site:
        for number in range(6):
            with site.produce(number, per_second=4_000) as producer:
                site.let_it_run(producer)
                site.cluster.pause(1)  # in the middle of whatever it does
                wait_stopped(site.cluster.pid(1))
                written = site.log_bytes(1)
                site.cut()
                producer.abandon()
            site.cluster.start_all()
            for left, whole in zip(site.log_bytes(1), written, strict=True):
                assert whole.startswith(left)
            check_prefix({}, site.read())


def acknowledged_places(ledger: Ledger) -> Places:
    known = (ack for ack in ledger.acks if ack.offset != UNKNOWN_OFFSET)
    return {(ack.partition, ack.offset): ack.identity for ack in known}


def places_in(found: Found) -> Places:
    return {
        (partition, offset): identity_of(int(key), number)
        for partition, records in found.items()
        for offset, key, number in records
    }


def check_prefix(written: Places, found: Found) -> set[int]:
    """What was found is a prefix of what was written, of whose places some are known."""
    for records in found.values():
        assert [offset for offset, _, _ in records] == list(range(len(records)))
        per_key: dict[str, list[int]] = defaultdict(list)
        for _, key, number in records:
            per_key[key].append(number)
        for key, numbers in per_key.items():
            assert numbers == list(range(len(numbers))), f"key {key} has a gap, or another order"
    present = places_in(found)
    moved = {
        place: (written[place], present[place])
        for place in written.keys() & present.keys()
        if written[place] != present[place]
    }
    assert not moved, f"other records than were acknowledged: {list(moved.items())[:5]}"
    return set(present.values())
