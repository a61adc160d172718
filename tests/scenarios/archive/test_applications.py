"""Applications continue after a restore, with their schemas, transactions and retention."""

import time

import pytest

from ottla.client import Admin, Producer
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from tests.support.archive.restores import committed_records, restore
from tests.support.archive.running_clients import check_clients_outlive_cluster, register
from tests.support.cluster.operating import ottla
from tests.support.coordinators.transaction_requests import TOPIC, RawProducer, Step
from tests.support.kafka.kafka_directories import KafkaFolder, batch, transaction
from tests.support.waiting import wait_until

FAST = {"ottla.archive.lag.max.ms": 600, "log.retention.check.interval.ms": 100}


class FromTheSameFiles(Cluster):
    plan = None

    def _plan(self):
        self.plan = self.plan or super()._plan()
        return self.plan


def test_every_record_returns_although_the_clients_keep_running(tmp_path):
    def lose_cluster():
        cluster.close()
        cluster.__enter__()

    def run(command):
        done = ottla(cluster, command)
        return done.output + done.error

    with FromTheSameFiles(3, archive=tmp_path) as cluster:
        check_clients_outlive_cluster(
            cluster.bootstrap, cluster.schema_registry_url, lose_cluster, run
        )


@pytest.mark.parametrize("topic", ["_schemas", "registry"])
def test_schemas_are_backed_up_although_no_topic_is_by_default(tmp_path, topic):
    settings = {"ottla.log.backup.enable": False, "http.schemas.topic": topic}
    with Cluster(1, archive=tmp_path, settings=settings) as old, Admin(old.bootstrap) as admin:
        first = register(old.schema_registry_url, "string")
        admin.create_restore_point("last")
    with Cluster(1, archive=tmp_path, settings=settings) as new:
        restore(new)
        assert register(new.schema_registry_url, "long") != first


def repeat_commit(cluster, name, identity, *, is_classic):
    producer = RawProducer(cluster.bootstrap, name)
    producer.latest = identity
    try:
        return producer.run(Step("end", is_classic=is_classic))[0], producer.describe()[0]
    finally:
        producer.close()


def test_a_repeated_commit_finds_its_outcome_among_other_partitions(tmp_path):
    count, identities = "transaction.state.log.num.partitions", {}
    with Cluster(1, archive=tmp_path, settings={count: 2}) as old, Admin(old.bootstrap) as admin:
        admin.create_topic(TOPIC)
        for name in ("bumping", "classic", "open"):
            producer = RawProducer(old.bootstrap, name)
            for step in (Step("init", behind=None), Step("add"), Step("produce")):
                assert producer.run(step)[0] == "NONE"
            identities[name] = producer.latest
            if name != "open":
                producer.run(Step("end", is_classic=name == "classic"))
            producer.close()
        admin.create_restore_point("last")
    with Cluster(1, archive=tmp_path, settings={count: 7}) as new:
        restore(new, is_download=True)
        found = [
            repeat_commit(new, *one, is_classic=one[0] == "classic") for one in identities.items()
        ]
        assert found == [
            ("NONE", "CompleteCommit"),
            ("PRODUCER_FENCED", "CompleteCommit"),
            ("PRODUCER_FENCED", "CompleteAbort"),
        ]
        assert len(committed_records(new, [(TOPIC, 0)])) == 2


def test_a_kafka_with_zookeeper_keeps_its_commits_and_its_old_records(tmp_path):
    kafka = KafkaFolder(tmp_path / "kafka", 1)
    kafka.segment(f"{TOPIC}-0", batch(0, b"a", producer_id=1), batch(1, b"b", producer_id=2))
    kafka.segment("_schemas-0", batch(0, b"schema", key=b"key"))
    kafka.segment("__transaction_state-0", transaction(0, 1, 2, TOPIC), transaction(1, 2, 1, TOPIC))
    with Cluster(1, archive=tmp_path / "archive") as new:
        assert "is unknown" in ottla(new, f"ottla restore --from-kafka {kafka.path}").output
        assert repeat_commit(new, "id-1", (1, 0), is_classic=True)[0] == "NONE"
        assert repeat_commit(new, "id-2", (2, 0), is_classic=True)[0] == "PRODUCER_FENCED"
        shown = ottla(new, "ottla backup release").output
        nothing = "retention deletes nothing, since no record has expired"
        assert f"{TOPIC}: {nothing} (no limit)" in shown
        assert f"_schemas: {nothing} (delete.retention.ms=" in shown


@pytest.mark.parametrize("is_download", [False, True])
def test_a_release_deletes_what_it_has_shown_by_the_old_retention(tmp_path, is_download):
    month_ago_ms = int(time.time() - 30 * 86_400) * 1000
    with (
        Cluster(1, archive=tmp_path, settings={"log.retention.ms": -1}) as old,
        Admin(old.bootstrap) as admin,
    ):
        admin.create_topic("bookings")
        by_timestamp = {"retention.ms": "86400000", "ottla.retention.basis": "timestamp"}
        admin.create_topic("clicks", 2, 1, by_timestamp)
        with Producer(old.bootstrap) as producer:
            for topic, index in (("bookings", 0), ("clicks", 0), ("clicks", 1)):
                producer.send(topic, b"old", partition=index, timestamp_ms=month_ago_ms)
        admin.create_restore_point("last")
    with Cluster(2, archive=tmp_path, settings=FAST) as new, Admin(new.bootstrap) as admin:
        plan = restore(new, point_name="last", is_download=is_download, is_joining=True)
        assert "retention.ms is set to -1, since the default differs here: bookings." in plan.notes
        expired = ottla(new, "ottla backup release --dry-run --json").json["expired"]
        assert [one["expired_offsets"] for one in expired.values()] == [0, 2]
        assert (
            "clicks: retention deletes 2 of 2 offsets" in ottla(new, "ottla backup release").output
        )
        key = ("clicks", 0)
        wait_until(lambda: admin.list_offsets({key: OffsetSpec.EARLIEST})[key].offset == 1)
        assert len(committed_records(new, [("bookings", 0)])) == 1
