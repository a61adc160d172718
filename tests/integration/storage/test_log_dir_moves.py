"""A replica is moved between the log directories of its broker, under load and through a kill."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import confluent_kafka
import kafka.admin
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from ottla.testing import Cluster
from tests.support.client import command_line
from tests.support.waiting import SECONDS_MAX, wait_until


def read_all(cluster: Cluster, count: int) -> list[bytes]:
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": cluster.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
    )
    consumer.assign([confluent_kafka.TopicPartition("moved", 0, 0)])
    found: list[bytes] = []
    while len(found) < count:
        message = consumer.poll(SECONDS_MAX)
        assert message is not None
        assert message.error() is None
        value = message.value()
        assert isinstance(value, bytes)
        found.append(value)
    consumer.close()
    return found


def test_nothing_is_lost_by_moving(tmp_path: Path) -> None:
    paths = [tmp_path / name for name in "ab"]
    with Cluster(brokers=1, settings={"log.dirs": ",".join(map(str, paths))}) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("moved", 1, 1)])["moved"].result(SECONDS_MAX)
        mover = kafka.admin.KafkaAdminClient(bootstrap_servers=cluster.bootstrap)
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "linger.ms": 1}
        )
        sent: list[bytes] = []

        def send(count: int) -> None:
            for _ in range(count):
                sent.append(str(len(sent)).encode().ljust(1_000))
                producer.produce("moved", sent[-1], partition=0)
            assert producer.flush(SECONDS_MAX) == 0

        def move_to(path: Path) -> None:
            (error,) = mover.alter_replica_log_dirs({("moved", 0, 1): str(path)}).values()
            assert error.errno == 0

        def is_in(path: Path) -> bool:
            others = [one for one in paths if one != path]
            return (path / "moved-0").is_dir() and not any(
                (one / "moved-0").is_dir() for one in others
            )

        send(5_000)
        here = next(path for path in paths if (path / "moved-0").is_dir())
        there = next(path for path in paths if path != here)
        move_to(there)
        send(2_000)
        wait_until(lambda: is_in(there) and not (there / "moved-0" / "moving").exists())
        send(100)
        move_to(here)
        cluster.kill(1)
        cluster.restart(1)
        wait_until(lambda: is_in(here))
        send(100)
        assert read_all(cluster, len(sent)) == sent
        mover.close()


def test_empty_partitions_have_leaders_after_an_emptied_disk_is_retired(tmp_path: Path) -> None:
    kept, retired = tmp_path / "a", tmp_path / "b"
    with Cluster(brokers=1, settings={"log.dirs": f"{kept},{retired}"}) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("empty", 4, 1)])["empty"].result(SECONDS_MAX)
        mover = kafka.admin.KafkaAdminClient(bootstrap_servers=cluster.bootstrap)
        mover.alter_replica_log_dirs({("empty", index, 1): str(kept) for index in range(4)})
        mover.close()
        folders = [kept / f"empty-{index}" for index in range(4)]
        wait_until(lambda: not any((retired / one.name).exists() for one in folders))
        wait_until(lambda: not any((one / "moving").exists() for one in folders))
        cluster.configure({"log.dirs": str(kept)})

        def leaders() -> set[int]:
            topic = admin.list_topics("empty", SECONDS_MAX).topics["empty"]
            return {one.leader for one in topic.partitions.values()}

        wait_until(lambda: leaders() == {1})


def test_commands_cordon_a_disk_show_that_and_end_it(tmp_path: Path) -> None:
    old, new = tmp_path / "a", tmp_path / "b"
    with Cluster(brokers=1, settings={"log.dirs": f"{old},{new}"}) as cluster:
        ottla = partial(command_line.ottla, cluster.bootstrap)

        def cordoned() -> list[bool]:
            directories = ottla("broker describe 1 --json").json["directories"]
            return [directory["cordoned"] for directory in directories]

        ottla(f"config set cordoned.log.dirs={old}/ --broker 1")
        cluster.restart(1)
        ottla("topic create later --partitions 4")
        wait_until(lambda: len([*new.glob("later-?")]) == 4)
        assert cordoned() == [True, False]
        ottla("config unset cordoned.log.dirs --broker 1")
        assert cordoned() == [False, False]
