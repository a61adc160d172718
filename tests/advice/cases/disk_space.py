"""Disks that are low or full, of bytes or of inodes. The disks are mounted, which needs root."""

import os
import shutil

import confluent_kafka
import pytest

from ottla.core.health.steps import Action
from tests.advice.case import case
from tests.advice.cases.logs import remove_under_load
from tests.support.machine.mounts import Tmpfs

NEEDS_ROOT = [pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")]
RESERVE = {"ottla.log.min.free.bytes": 4 << 20}
RECORD_BYTES = 500_000
RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


def small_disk(site, node_id, folder="disk-1", megabytes=40, inodes=None):
    """Move a folder of a node to a small disk of its own."""
    disk, earlier = Tmpfs(site.folder(node_id) / folder, megabytes, inodes), site.directory / "copy"
    site.stop(node_id)
    disk.path.rename(earlier)
    site.cleanup.enter_context(disk.mounted())
    shutil.copytree(earlier, disk.path, dirs_exist_ok=True, ignore=lambda *_: ["ballast"])
    site.start(node_id)
    site.wait_serving(*site.broker_ids)
    return disk


def leave_free(disk, megabytes):
    """Another program takes the rest of the disk."""
    found = os.statvfs(disk.path)
    disk.take((found.f_bavail * found.f_frsize >> 20) - megabytes)


def write_until_refused(site, topic, value_bytes):
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": site.bootstrap, "retries": 0, "log_level": 0}
    )
    errors = []
    while not any(errors):
        value = bytes(value_bytes)
        producer.produce(topic, value, partition=0, on_delivery=lambda e, _: errors.append(e))
        producer.flush()
        site.sleep(0.005)


@case("disk_low", brokers=1, settings=RESERVE, vary=["combined"], marks=NEEDS_ROOT)
def another_program_fills_a_disk_slowly(site):
    disk = small_disk(site, 1)
    leave_free(disk, 6)
    site.on(Action.ENLARGE_DISK, lambda _: disk.grow(40))


@case("disk_low", brokers=1, controllers=3, combined=False, marks=NEEDS_ROOT)
def the_disk_of_a_controller_that_is_not_active_is_low(site):
    disk = small_disk(site, 102, "metadata", megabytes=100)
    leave_free(disk, 5)

    def enlarge(step):
        assert (step.node_ids, step.path) == ((102,), str(disk.path))
        disk.grow(100)

    site.on(Action.ENLARGE_DISK, enlarge)


@case("disk_full", brokers=2, replication_factor=1, settings=RESERVE, marks=NEEDS_ROOT)
def a_full_disk_is_drained(site):
    small_disk(site, 2)
    site.create_topic("events", [2])
    write_until_refused(site, "events", RECORD_BYTES)


def put_on_disk(site, topic, disk):
    """Create a topic on broker 1, in the log directory with this number."""
    site.create_topic(topic, [1])
    directory = site.log_directory(1, disk)
    site.write(topic, 0)
    site.ottla("reassign", "disks", 1, "--to", directory, "--topic", topic)
    other = site.log_directory(1, 3 - disk) / f"{topic}-0"
    site.wait_until(lambda: not other.exists(), f"the move of {topic}")


@case("disk_full", brokers=1, disks=2, settings=RESERVE, vary=["combined"], marks=NEEDS_ROOT)
def one_disk_is_full_and_the_other_is_empty(site):
    small_disk(site, 1)
    put_on_disk(site, "events", 1)
    site.write("events", 0, 10, RECORD_BYTES)
    write_until_refused(site, "events", RECORD_BYTES)


@case("move_paused", brokers=1, disks=2, settings=RESERVE, marks=NEEDS_ROOT)
def a_move_between_disks_will_not_fit_any_more(site):
    disk = small_disk(site, 1)
    put_on_disk(site, "events", 2)
    site.write("events", 0, 20, RECORD_BYTES)
    site.ottla("config", "set", f"{RATE}=0", "--broker", 1)
    site.ottla("reassign", "disks", 1, "--to", site.log_directory(1), "--topic", "events")
    leave_free(disk, 12)
    site.wait_for_finding("disk_low")
    site.ottla("config", "unset", RATE, "--broker", 1)


@case("disk_low", brokers=2, replication_factor=1, settings=RESERVE, marks=NEEDS_ROOT)
def a_move_will_not_fit_any_more(site):
    disk = small_disk(site, 2)
    site.create_topic("events", [1])
    site.write("events", 0, 40, RECORD_BYTES)
    site.ottla("config", "set", "follower.replication.throttled.rate=10000", "--broker", 2)
    site.ottla("config", "set", "follower.replication.throttled.replicas=*", "--topic", "events")
    with site.admin() as admin:
        admin.alter_reassignments({("events", 0): [2]})
    leave_free(disk, 20)


@case("disk_full", brokers=1, settings=RESERVE, vary=["combined"], marks=NEEDS_ROOT)
def only_old_records_can_free_a_disk(site):
    small_disk(site, 1)
    site.create_topic("ledger", [1], settings={"ottla.deletion.protection": "true"})
    site.write("ledger", 0, 40, RECORD_BYTES)
    site.create_topic("events", [1], settings={"segment.bytes": "2000000"})
    write_until_refused(site, "events", RECORD_BYTES)
    site.accept_loss("events")


@case("disk_full", brokers=1, settings=RESERVE, marks=NEEDS_ROOT)
def only_a_compacted_topic_can_free_a_disk(site):
    small_disk(site, 1)
    site.create_topic("state", [1])
    write_until_refused(site, "state", RECORD_BYTES)
    site.ottla("config", "set", "cleanup.policy=compact", "--topic", "state")
    site.accept_loss("state")


@case("disk_full", brokers=1, settings=RESERVE, marks=NEEDS_ROOT)
def tiny_segments_use_up_the_inodes(site):
    small_disk(site, 1, inodes=200)
    site.write("orders", 0, 10, 100_000)
    site.create_topic("ticks", [1], settings={"segment.ms": "1"})
    write_until_refused(site, "ticks", 20)
    site.accept_loss("ticks")


@case("disk_full", brokers=1, settings=RESERVE, marks=NEEDS_ROOT)
def an_old_copy_fills_a_disk(site):
    small_disk(site, 1)
    site.create_topic("events", [1])
    site.write("events", 0, 25, RECORD_BYTES)
    site.stop(1)
    folder = site.log_directory(1) / "events-0"
    shutil.copytree(folder, folder.with_name(f"events-0.{'0' * 32}-stray"))
    site.start(1)
    site.wait_serving(1)
    write_until_refused(site, "events", RECORD_BYTES)
    site.on(Action.DELETE_FILES, lambda step: shutil.rmtree(step.path))


@case("log_damaged", brokers=1, settings=RESERVE, marks=NEEDS_ROOT)
def a_removed_folder_does_not_fit_on_its_disk_again(site):
    """The removed segment is still open, so its removal frees no space."""
    disk = small_disk(site, 1)
    site.create_topic("ledger", [1])
    site.write("ledger", 0, 50, RECORD_BYTES)
    remove_under_load(site, "ledger", 1)
    site.on(Action.ENLARGE_DISK, lambda _: disk.grow(80))
