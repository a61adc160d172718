"""Deleting and undeleting topics with the command line, on clusters of real processes."""

from __future__ import annotations

import json
import os
import pty
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest

from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import uuid_text
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla
from tests.support.cluster.shell import OTTLA, run_in_child
from tests.support.waiting import wait_until

SETTINGS = {
    "ottla.topic.undelete.ms": 3_600_000,
    "offsets.topic.num.partitions": 1,
    "audit.log.topic": "audit",
}


@pytest.fixture(scope="module")
def three() -> Iterator[Cluster]:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        yield cluster


def done(cluster: Cluster, *arguments: str) -> str:
    return run_in_child(*arguments, "--bootstrap", cluster.bootstrap, code=0).output


def write(cluster: Cluster, topic: str, count: int) -> list[bytes]:
    values = [os.urandom(20) for _ in range(count)]
    producer = confluent_kafka.Producer({**cluster.client_config, "acks": "all", "log_level": 0})
    for value in values:
        producer.produce(topic, value, partition=0)
    assert producer.flush(60) == 0
    return values


def read(cluster: Cluster, topic: str) -> list[bytes | None]:
    settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = confluent_kafka.Consumer({**cluster.client_config, **settings, "log_level": 0})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
    values = []
    while (record := consumer.poll(60)) is not None and record.error() is None:
        values.append(record.value())
    consumer.close()
    return values


def folders(cluster: Cluster, topic: str, node: str = "*") -> list[Path]:
    return sorted(cluster.directory.glob(f"node-{node}/log/{topic}-*"))


def are_kept(cluster: Cluster, topic: str, count: int) -> bool:
    return sum(one.name.endswith("-kept") for one in folders(cluster, topic)) == count


def offsets(admin: Admin, group: str) -> dict[str, int]:
    return {topic: offset for (topic, _), offset in admin.committed_offsets(group).items()}


def test_an_undeletion_survives_restarts_and_brokers_that_are_away(three: Cluster) -> None:
    with Admin(three.bootstrap) as admin:
        created = admin.create_topic("orders", 1, 3, {"retention.ms": "123456789"})
        values = write(three, "orders", 100)
        admin.delete_records({("orders", 0): 10})
        admin.set_offsets("billing", {("orders", 0): 42})
        three.stop(3)
        assert "ottla topic undelete orders" in ottla(three, "ottla topic delete orders").error
        assert offsets(admin, "billing") == {}
        three.start(3)
        three.kill(1)
        three.start(1)
        three.stop(2)
        done(three, "topic", "undelete", "orders")
        assert read(three, "orders") == values[10:]
        assert offsets(admin, "billing") == {"orders": 42}
        settings = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, "orders"))
        assert {one.name: one.value for one in settings}["retention.ms"] == "123456789"
        assert admin.describe_topic("orders").topic_id == created.topic_id
        three.start(2)
        wait_until(lambda: len(admin.describe_topic("orders").partitions[0].isr) == 3)
        assert [one.name for one in folders(three, "orders")] == ["orders-0"] * 3


def test_a_new_topic_of_the_same_name_and_the_old_one_keep_their_own_offsets(
    three: Cluster,
) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("twice", 1, 3)
        old = write(three, "twice", 5)
        admin.set_offsets("shipping", {("twice", 0): 4})
        admin.delete_topic("twice")
        admin.create_topic("twice", 1, 3)
        assert offsets(admin, "shipping") == {}
        new = write(three, "twice", 2)
        admin.set_offsets("shipping", {("twice", 0): 1})
        refused = ottla(three, "ottla topic undelete twice")
        assert (refused.code, "--as" in refused.error) == (1, True)
        admin.delete_topic("twice")
        assert "choose a deleted topic" in ottla(three, "ottla topic undelete twice").error
        listed = json.loads(done(three, "topic", "list", "--deleted", "--json"))
        first, second = [one["topic_id"] for one in listed if one["name"] == "twice"]
        done(three, "topic", "undelete", "twice", "--id", second)
        done(three, "topic", "undelete", "twice", "--id", first, "--as", "before")
        assert (read(three, "before"), read(three, "twice")) == (old, new)
        assert offsets(admin, "shipping") == {"before": 4, "twice": 1}


def test_a_replica_whose_folder_is_gone_copies_the_records_of_another(three: Cluster) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("thinned", 1, 3)
        values = write(three, "thinned", 20)
        replicas = admin.describe_topic("thinned").partitions[0].replicas
        admin.delete_topic("thinned")
        wait_until(lambda: are_kept(three, "thinned", 3))
        for node_id in replicas[:2]:
            shutil.rmtree(*folders(three, "thinned", str(node_id)))
        done(three, "topic", "undelete", "thinned")
        assert read(three, "thinned") == values
        wait_until(lambda: len(admin.describe_topic("thinned").partitions[0].isr) == 3)


def test_an_undeletion_says_that_all_folders_are_gone_and_how_to_continue(three: Cluster) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("lost", 1, 3)
        write(three, "lost", 20)
        admin.delete_topic("lost")
        wait_until(lambda: are_kept(three, "lost", 3))
        for folder in folders(three, "lost"):
            shutil.rmtree(folder)
        result = ottla(three, "ottla topic undelete lost")
        assert result.code == 1
        assert "ottla leader elect --topic lost --unclean" in result.error
        done(three, "leader", "elect", "--topic", "lost", "--unclean")
        wait_until(lambda: len(admin.describe_topic("lost").partitions[0].isr) == 3)
        assert write(three, "lost", 1) == read(three, "lost")


def test_a_purged_topic_leaves_all_disks_also_that_of_a_broker_that_is_away(three: Cluster) -> None:
    with Admin(three.bootstrap) as admin:
        for name in ("early", "late"):
            admin.create_topic(name, 1, 3)
            write(three, name, 5)
        three.stop(3)
        admin.delete_topic("early")
        done(three, "topic", "delete", "early", "late", "--purge")
        assert not {"early", "late"} & {topic.name for topic in admin.list_deleted_topics()}
        three.start(3)
        wait_until(lambda: not folders(three, "early") and not folders(three, "late"))


def test_internal_topics_and_the_audit_topic_need_execute(three: Cluster) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("plain", 1, 1)
        admin.set_offsets("counting", {("plain", 0): 0})
        for name in ("__consumer_offsets", "audit"):
            result = ottla(three, "ottla topic delete plain", name)
            assert (result.code, "--execute" in result.error) == (1, True)
        assert offsets(admin, "counting") == {"plain": 0}


def test_a_protected_topic_and_its_records_cannot_be_deleted(three: Cluster) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("ledger", 1, 1, {"ottla.deletion.protection": "true"})
        values = write(three, "ledger", 3)
        with pytest.raises(ProtocolError, match="ottla.deletion.protection"):
            admin.delete_records({("ledger", 0): 3})
        with pytest.raises(ProtocolError, match="ottla config unset ottla.deletion.protection --t"):
            admin.delete_topic("ledger")
        assert read(three, "ledger") == values
        done(three, "config", "unset", "ottla.deletion.protection", "--topic", "ledger")
        admin.delete_topic("ledger")


def test_the_command_asks_on_a_terminal(three: Cluster) -> None:
    def asked(reply: bytes, *arguments: str) -> str:
        ours, theirs = pty.openpty()
        os.write(ours, reply)
        command = [OTTLA, *arguments, "--bootstrap", three.bootstrap]
        subprocess.run(command, stdin=theirs, stdout=theirs, stderr=theirs, check=False, timeout=90)
        text = os.read(ours, 65_536).decode()
        os.close(theirs)
        os.close(ours)
        return text

    with Admin(three.bootstrap) as admin:
        admin.create_topic("asked", 1, 1)
        values = write(three, "asked", 7)
        assert "1 partition, up to 7 records" in asked(b"\n", "topic", "delete", "asked")
        delete_records = ("topic", "delete-records", "asked", "--before", "end")
        assert "offsets 0 to 6" in asked(b"n\n", *delete_records)
        config = ("config", "set", "--topic", "asked")
        assert "Changed" in asked(b"", *config, "retention.ms=-1")
        assert "retention of 7 ms" in asked(b"n\n", *config, "retention.ms=7")
        assert "without one" in asked(b"n\n", *config, "cleanup.policy+=compact")
        assert "604,800,000 ms" in asked(b"n\n", "config", "unset", "-t", "asked", "retention.ms")
        assert read(three, "asked") == values
        assert "[y/N]" not in asked(b"", *delete_records, "--yes")
        assert "Deleted topic asked" in asked(b"y\n", "topic", "delete", "asked")


def test_a_deleted_topic_is_purged_when_its_time_is_over_and_deletion_can_be_disabled() -> None:
    with Cluster(brokers=1, settings={"ottla.topic.undelete.ms": 500}) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("brief", 1, 1)
            admin.delete_topic("brief")
            wait_until(lambda: not folders(cluster, "brief") and not admin.list_deleted_topics())
        assert "no deleted topic 'brief'" in ottla(cluster, "ottla topic undelete brief").error
    with (
        Cluster(brokers=1, settings={"delete.topic.enable": False}) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        admin.create_topic("stays", 1, 1)
        with pytest.raises(ProtocolError) as refusal:
            admin.delete_topic("stays")
        assert refusal.value.code is ErrorCode.TOPIC_DELETION_DISABLED


@pytest.mark.parametrize("is_created_again", [False, True])
def test_transactions_that_end_while_their_topic_is_deleted_stay_whole(
    three: Cluster, is_created_again: bool
) -> None:
    topic = three.fresh_topic(partitions=1)
    producers = {
        outcome: confluent_kafka.Producer(
            {**three.client_config, "transactional.id": f"{topic}-{outcome}", "log_level": 0}
        )
        for outcome in (b"committed", b"aborted")
    }
    for value, producer in producers.items():
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce(topic, value, partition=0)
        assert producer.flush(60) == 0
    with Admin(three.bootstrap) as admin:
        topic_id = admin.describe_topic(topic).topic_id
        admin.delete_topic(topic)
        if is_created_again:
            admin.create_topic(topic, 1, 3)
        producers[b"committed"].commit_transaction(60)
        producers[b"aborted"].abort_transaction(60)
        for producer in producers.values():
            producer.begin_transaction()
        if is_created_again:
            wait_until(lambda: not [t for t in admin.list_transactions() if "Prepare" in t.state])
            admin.delete_topic(topic)
    done(three, "topic", "undelete", topic, f"--id={uuid_text(topic_id)}")
    for value, producer in producers.items():  # each ends its next transaction in the other way
        producer.produce(topic, b"after " + value, partition=0)
        assert producer.flush(60) == 0
    producers[b"committed"].abort_transaction(60)
    producers[b"aborted"].commit_transaction(60)
    wait_until(lambda: read(three, topic) == [b"committed", b"after aborted"])
