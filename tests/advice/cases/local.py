"""Stopped nodes of a local cluster, and the problems that appear only after some time."""

import contextlib
import shutil

import confluent_kafka

from broker.node.recovery.metadata_copy import COPY_FILE_NAME
from ottla.client.model import NewTopic
from ottla.core.health.steps import Action
from ottla.protocol.calls.backup import RestoreRequest
from tests.advice.case import case
from tests.advice.site import TOPIC
from tests.support.storage.rot import flip, flip_at
from tests.support.waiting import SECONDS_MAX

ALONE = {"brokers": 1, "replication_factor": 1}


def send_with_new_producer(site, topic, key, value):
    settings = {"bootstrap.servers": site.bootstrap, "enable.idempotence": True, "log_level": 0}
    producer = confluent_kafka.Producer(settings)
    producer.produce(topic, value, key, partition=0)
    assert producer.flush(SECONDS_MAX) == 0


@case("cluster_stopped", local=True)
def a_local_cluster_is_stopped(site):
    site.cluster.kill_all()


@case("node_stopped", local=True)
def a_local_node_has_crashed(site):
    site.kill(2)


@case("node_stopped", local=True)
def a_majority_of_the_local_nodes_has_crashed(site):
    site.kill(2)
    site.kill(3)


@case("node_stopped", local=True)
def a_local_node_has_lost_its_folders(site):
    site.kill(2)
    for name in ("log", "metadata"):
        shutil.rmtree(site.folder(2) / name)


@case("too_many_producers", local=True, settings={"ottla.producer.state.max.entries": 3}, **ALONE)
def every_record_has_a_new_producer(site):
    for _ in range(2):
        send_with_new_producer(site, TOPIC, None, b"idle")
    site.cluster.advance(hours=2)
    send_with_new_producer(site, TOPIC, None, b"new")


@case("too_many_idle_groups", local=True, settings={"ottla.offsets.idle.max.entries": 1}, **ALONE)
def a_group_is_abandoned(site):
    with site.admin() as admin:
        admin.set_offsets("abandoned", {(TOPIC, 0): 0})
    site.cluster.advance(days=2)
    site.on(
        Action.CHANGE_CLIENTS, lambda _: site.ottla("group", "delete", "abandoned", "--execute")
    )


@case("compaction_waits", brokers=4, local=True)
def tombstones_wait_for_a_broker_that_is_down(site):
    settings = {"cleanup.policy": "compact", "segment.ms": "3600000"}
    with site.admin() as admin:
        admin.create_topics([NewTopic("table", configs=settings, assignments={0: (1, 2, 4)})])
    site.ottla("config", "set", "retention.ms=-1", "--topic", TOPIC)
    site.wait_isr("table", 0, [1, 2, 4])
    site.kill(4)
    site.wait_isr("table", 0, [1, 2])
    for value in (b"value", None, b"later"):
        send_with_new_producer(site, "table", b"key" if value != b"later" else b"other", value)
        site.cluster.advance(days=2)
    # The tombstone must have been expired for half of ottla.compaction.replica.wait.max.ms.
    site.cluster.advance(days=5)
    site.wait_for_finding("compaction_waits")


@case("scrub_overdue", **ALONE)
def a_scrub_cannot_read_a_file(site):
    copy = site.log_directory(1) / COPY_FILE_NAME

    def replace_with_folder():
        copy.unlink(missing_ok=True)
        with contextlib.suppress(FileExistsError):  # the broker has just written the file again
            copy.mkdir()
        return copy.is_dir()

    site.wait_until(replace_with_folder, "a folder in place of the file")
    site.ottla("scrub", code=1)
    site.on(Action.REPAIR_DISK, lambda _: copy.rmdir())


@case("requests_refused", "under_min_isr")
def a_producer_is_refused_for_a_minute(site):
    site.kill(2)
    site.kill(3)
    site.patience_seconds = 120
    settings = {"bootstrap.servers": site.bootstrap, "log_level": 0}
    producer = confluent_kafka.Producer(settings)
    producer.produce(TOPIC, b"refused", partition=0)
    site.wait_for_finding("requests_refused")
    producer.purge()


def add_archive(site):
    archive = site.directory / "archive"
    archive.mkdir()
    site.cluster.configure({"ottla.archive.url": str(archive), "ottla.archive.lag.max.ms": 2_000})
    return archive


@case("background_work_fails", "records_damaged", local=True, **ALONE)
def damaged_records_cannot_be_uploaded(site):
    flip(site.log_directory(1) / f"{TOPIC}-0", 0)
    site.accept_loss(TOPIC)
    add_archive(site)
    site.patience_seconds = 150
    site.wait_for_finding("background_work_fails")


@case("restore_stalled", local=True, **ALONE)
def the_objects_of_a_restore_are_damaged(site):
    archive = add_archive(site)
    site.ottla("backup", "create", "one")
    (_, value), *_ = site.acknowledged[TOPIC, 0]
    objects = [path for path in archive.rglob("*") if path.is_file() and value in path.read_bytes()]
    flips = [flip_at(path, path.read_bytes().index(value)) for path in objects]
    with site.admin() as admin:
        admin.restore(RestoreRequest(topic=TOPIC, new_name="copy", is_download=True))
    site.on(Action.REPAIR_ARCHIVE, lambda _: [flip_at(*place) for place in flips])
