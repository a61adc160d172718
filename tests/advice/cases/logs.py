"""Logs that are damaged, missing, unknown or set aside, and the limits of coordinators."""

import shutil
import signal
from pathlib import Path

import confluent_kafka

from ottla.core.health.steps import Action
from ottla.core.identifiers import uuid_text
from tests.advice.case import case
from tests.advice.site import TOPIC
from tests.support.storage.rot import flip
from tests.support.waiting import wait_until

ALONE = {"brokers": 1, "replication_factor": 1}


def allow_deletions(site):
    def delete(step):
        path = Path(step.path)
        assert path.is_relative_to(site.directory), f"a step names no path: {step.text}"
        shutil.rmtree(path) if path.is_dir() else path.unlink()

    site.on(Action.DELETE_FILES, delete)


def folder(site, broker_id, name=f"{TOPIC}-0"):
    return site.log_directory(broker_id) / name


def restart(site, broker_id):
    site.start(broker_id)
    site.wait_serving(broker_id)


def write_segments(site, topic, count):
    """Create a topic on broker 1 whose only partition has at least `count` segments."""
    site.create_topic(topic, [1], settings={"segment.bytes": str(1 << 20)})
    for _ in range(count):
        site.write(topic, 0, count=1, value_bytes=600_000)


def remove_under_load(site, topic, broker_id):
    """Remove the folder of a log that is in use, and have the broker acknowledge another record."""
    site.sleep(3)  # a log is checked for a second after a write, and would then refuse the next one
    shutil.rmtree(folder(site, broker_id, f"{topic}-0"))
    site.write(topic, 0, count=1)


@case("log_damaged", **ALONE)
def the_only_folder_of_a_partition_is_removed(site):
    site.stop(1)
    shutil.rmtree(folder(site, 1))
    restart(site, 1)
    site.accept_loss(TOPIC)


@case("log_damaged", **ALONE)
def the_only_folder_of_a_partition_is_moved_away(site):
    site.stop(1)
    away = folder(site, 1).rename(site.directory / "away")
    restart(site, 1)
    site.on(Action.REPAIR_DISK, lambda _: away.rename(folder(site, 1)))


@case("log_damaged", **ALONE, vary=["unclean"])
def the_only_folder_of_a_partition_is_removed_while_its_broker_runs(site):
    remove_under_load(site, TOPIC, 1)


@case("log_damaged", "records_damaged", **ALONE)
def a_running_broker_rescues_only_the_last_segments_of_a_removed_folder(site):
    write_segments(site, "ledger", 30)
    site.stop(1)  # a start leaves the older segments closed
    restart(site, 1)
    site.acknowledged["ledger", 0].clear()
    remove_under_load(site, "ledger", 1)
    site.may_risk_loss = True


@case("log_damaged")
def a_running_broker_rescues_a_log_whose_other_replica_is_gone(site):
    site.create_topic("ledger", [2, 3], settings={"min.insync.replicas": "1"})
    site.lose(3)
    site.wait_isr("ledger", 0, [2])
    remove_under_load(site, "ledger", 2)


@case("log_set_aside", **ALONE)
def an_operator_gives_up_a_log_that_its_broker_has_rescued(site):
    remove_under_load(site, TOPIC, 1)
    site.wait_for_finding("log_damaged")
    site.ottla("leader", "elect", "--unclean")
    site.accept_loss(TOPIC)
    allow_deletions(site)


@case("records_damaged", **ALONE)
def one_command_gives_up_all_removed_segments_of_a_partition(site):
    write_segments(site, "ledger", 9)
    site.stop(1)
    segments = sorted(folder(site, 1, "ledger-0").glob("*.log"))
    lost = set()
    for index in (0, 1, 2, 5, 6):
        segments[index].unlink()
        lost.update(range(int(segments[index].stem), int(segments[index + 1].stem)))
    kept = {record for record in site.acknowledged["ledger", 0] if record[0] not in lost}
    site.acknowledged["ledger", 0] = kept
    restart(site, 1)
    site.may_risk_loss = True
    site.impossible("scrub give-up ledger 0 0")


@case("undeleted_log_missing", **ALONE, settings={"ottla.topic.undelete.ms": 3_600_000})
def the_folder_of_an_undeleted_topic_is_gone(site):
    site.ottla("topic", "delete", TOPIC, "--yes")
    # The running broker does not notice the removal, so the undeletion is accepted.
    wait_until(lambda: any(site.log_directory(1).glob(f"{TOPIC}-0*-kept")))
    (kept,) = site.log_directory(1).glob(f"{TOPIC}-0*")
    shutil.rmtree(kept)
    site.ottla("topic", "undelete", TOPIC, code=None)
    site.accept_loss(TOPIC)


@case("log_set_aside", unclean=True)
def an_unclean_election_leaves_records_in_a_diverged_folder(site):
    site.create_topic("ledger", [2, 3], settings={"min.insync.replicas": "1"})
    site.stop(3)
    site.wait_isr("ledger", 0, [2])
    site.write("ledger", 0)
    site.stop(2)
    restart(site, 3)
    site.write("ledger", 0)
    restart(site, 2)
    site.accept_loss("ledger")
    allow_deletions(site)


@case("records_damaged", **ALONE)
def the_only_copy_of_a_batch_is_damaged(site):
    site.write(TOPIC, 0)
    flip(folder(site, 1), 0)
    site.ottla("scrub", code=1)
    site.accept_loss(TOPIC)


@case("disk_damages_data")
def a_disk_has_damaged_three_logs(site):
    for index in range(3):
        flip(folder(site, 2, f"{TOPIC}-{index}"), 0)
    site.ottla("scrub")


@case("bytes_set_aside", **ALONE)
def a_log_has_a_file_with_records_that_were_cut_off(site):
    site.stop(1)
    (segment,) = folder(site, 1).glob("*.log")
    shutil.copy(segment, segment.with_name(f"1000-{segment.stem}.cut"))
    restart(site, 1)
    allow_deletions(site)


@case("unknown_logs", **ALONE)
def a_log_of_another_cluster_is_copied_to_a_broker(site):
    site.stop(1)
    copy = shutil.copytree(folder(site, 1), folder(site, 1, "foreign-0"))
    for manifest in copy.glob("*manifest*"):
        manifest.unlink()
    topic_id = uuid_text(b"of another topic")
    (copy / "partition.metadata").write_text(f"version: 0\ntopic_id: {topic_id}\n", "utf-8")
    restart(site, 1)
    site.may_risk_loss = True
    allow_deletions(site)


@case("internal_topic_missing", **ALONE, settings={"offsets.topic.replication.factor": 2})
def the_offsets_topic_needs_another_broker(site):
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": site.bootstrap, "group.id": "readers", "log_level": 0}
    )
    consumer.subscribe([TOPIC])
    site.cleanup.callback(consumer.close)


@case("broker_isolated", settings={"broker.session.timeout.ms": 6_000})
def the_controller_and_the_other_broker_are_silent(site):
    def send(number):
        for node_id in (1, 2):
            site.signal(node_id, number)

    send(signal.SIGSTOP)
    site.doctor_options += ["--bootstrap", f"127.0.0.1:{site.ports[3].client_port}"]
    site.on(Action.REPAIR_NETWORK, lambda _: send(signal.SIGCONT))


@case("records_lost", **ALONE, unclean=True)
def the_only_folder_of_a_partition_is_removed_with_unclean_elections(site):
    the_only_folder_of_a_partition_is_removed(site)
