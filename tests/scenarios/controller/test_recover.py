"""The recipes for a lost controller quorum, followed with real processes and commands."""

from __future__ import annotations

import contextlib
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import confluent_kafka

from broker.node.recovery.metadata_copy import COPY_FILE_NAME
from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.options import ClientOptions
from ottla.client.quotas import QuotaEntity
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from storage import names
from storage.directories.marks import partition_metadata_text
from storage.process.setting_fields import environment_name
from tests.support.cluster.shell import User
from tests.support.waiting import wait_until

SECONDS_MAX = 60
SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
PARTITIONS = 3


@dataclass
class Site:
    """A cluster, with clients and an operator next to it."""

    cluster: Cluster
    operator: User

    def admin(self) -> Admin:
        options = ClientOptions.make(SECONDS_MAX, security=self.cluster.security)
        return Admin(self.cluster.bootstrap, options=options)

    def folder(self, node_id: int) -> Path:
        return self.cluster.directory / f"node-{node_id}"

    def config(self, node_id: int) -> str:
        return str(self.folder(node_id) / "node.toml")

    def recover(self, source: str, *options: str) -> str:
        data = str(self.cluster.directory)
        return self.operator.well("recover", source, "--data", data, *options).output

    def write(self, topic: str, *values: bytes, transactional: bool = False) -> None:
        """Write each value to each partition."""
        settings: dict[str, Any] = {"enable.idempotence": True, "log_level": 0}
        if transactional:
            settings["transactional.id"] = "writer"
        producer = confluent_kafka.Producer({**self.cluster.client_config, **settings})
        errors = []
        if transactional:
            producer.init_transactions(SECONDS_MAX)
            producer.begin_transaction()
        for value in values:
            for index in range(PARTITIONS):
                producer.produce(
                    topic, value, value, index, on_delivery=lambda error, _: errors.append(error)
                )
        if transactional:
            producer.commit_transaction(SECONDS_MAX)
        assert producer.flush(SECONDS_MAX) == 0
        assert not any(errors)

    def records(self, topic: str) -> list[tuple[int, int, bytes]]:
        """(partition, offset, value) of all committed records."""
        settings = {"group.id": "reader", "enable.partition.eof": True, "enable.auto.commit": False}
        consumer = confluent_kafka.Consumer(
            {**self.cluster.client_config, **settings, "fetch.wait.max.ms": 20, "log_level": 0}
        )
        found, open_partitions = [], set(range(PARTITIONS))
        with contextlib.closing(consumer):
            consumer.assign(
                [
                    confluent_kafka.TopicPartition(topic, index, confluent_kafka.OFFSET_BEGINNING)
                    for index in open_partitions
                ]
            )
            while open_partitions:
                message = consumer.poll(SECONDS_MAX)
                assert message is not None
                if (error := message.error()) is None:
                    found.append((message.partition(), message.offset(), message.value()))
                elif error.code() == confluent_kafka.KafkaError._PARTITION_EOF:
                    open_partitions.discard(message.partition())
        return sorted(found)

    def fill(self, topic: str) -> None:
        with self.admin() as admin:
            admin.create_topic(topic, PARTITIONS, configs={"retention.ms": "987654321"})
            self.write(topic, b"a", b"b")
            admin.set_offsets("billing", {(topic, 0): 1, (topic, 2): 2})

    def settings(self, topic: str) -> dict[str, str | None]:
        with self.admin() as admin:
            entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic))
        return {entry.name: entry.value for entry in entries}

    def contents(self) -> dict[str, Any]:
        """Everything that a recovery must bring back."""
        with self.admin() as admin:
            topics = admin.list_topics(internal=True)
            return {
                "records": {one.name: self.records(one.name) for one in admin.list_topics()},
                "ids": {one.name: one.topic_id for one in topics},
                "replicas": {one.name: [p.replicas for p in one.partitions] for one in topics},
                "settings": {one.name: self.settings(one.name) for one in topics},
                "offsets": admin.committed_offsets("billing"),
                "users": admin.describe_users(),
                "accounts": admin.describe_accounts(),
                "rights": admin.describe_acls() if self.cluster.security else None,
                "quotas": admin.describe_quotas(QuotaEntity({})),
            }

    def wait_in_sync(self) -> None:
        with self.admin() as admin:
            for topic in admin.list_topics(internal=True):
                self.cluster.wait_in_sync(topic.name)

    def elections(self) -> int:
        logs = map(self.cluster.log, self.cluster.node_ids)
        return sum(log.count("active controller, epoch") for log in logs)

    def voters(self) -> list[int]:
        with self.admin() as admin:
            return sorted(one.node_id for one in admin.describe_quorum().voters)

    @contextlib.contextmanager
    def server(self, node_id: int, *options: str, **variables: str) -> Iterator[Callable[[], str]]:
        """Run a node as an operator does on a machine. Yields a function that returns its next
        line of output."""
        command = [sys.executable, "-m", "broker.main", "--config", self.config(node_id), *options]
        environment = {**self.operator.environment, **variables}
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as node:
            try:
                assert node.stdout is not None
                yield node.stdout.readline
            finally:
                node.kill()


@contextlib.contextmanager
def new_site(folder: Path, brokers: int = 3, *, secure: bool = False) -> Iterator[Site]:
    with Cluster(brokers, settings=SETTINGS, secure=secure) as cluster:
        yield Site(cluster, User(folder))


def files_of(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.glob("node-*/*/**/*") if path.is_file()}


def test_the_brokers_alone_bring_back_a_secure_cluster(tmp_path: Path) -> None:
    with new_site(tmp_path, secure=True) as site:
        cluster = site.cluster
        site.fill("orders")
        site.write("orders", b"c", transactional=True)
        with site.admin() as admin:
            admin.set_password("alice", "secret")
            admin.alter_user_groups("alice", add=["payments"])
            admin.cut_off_user("mallory")
            admin.alter_quotas(QuotaEntity({"user": "alice"}), {"producer_byte_rate": 1e6})
            pattern = (ResourceType.TOPIC, PatternType.LITERAL, "orders")
            admin.create_acls(
                [Acl(*pattern, "User:alice", "*", Operation.READ, AclPermission.ALLOW)]
            )
        wait_until(lambda: len(site.records("orders")) == 9)
        before = site.contents()
        refused = site.operator.ottla("recover", "brokers", "--data", str(cluster.directory))
        assert (refused.code, "node 1 is running" in refused.error) == (1, True)

        cluster.stop_all()
        for node_id in cluster.node_ids:
            shutil.rmtree(site.folder(node_id) / "metadata")
        stored = files_of(cluster.directory)
        plan = site.recover("brokers")
        assert "users: 2, access control entries: 1, quotas: 1" in plan
        assert files_of(cluster.directory) == stored
        site.recover("brokers", "--execute")
        cluster.start_all()

        site.wait_in_sync()
        assert site.contents() == before
        assert site.voters() == [1, 2, 3]
        site.write("orders", b"d", transactional=True)
        site.write("orders", b"e")
        wait_until(lambda: len(site.records("orders")) == 15)


def test_exports_replace_controllers_that_were_formatted_by_mistake(tmp_path: Path) -> None:
    """Each node is on a machine of its own, and has its settings in variables."""
    with new_site(tmp_path) as site:
        cluster, operator = site.cluster, site.operator
        site.fill("orders")
        before = site.contents()
        cluster.stop_all()
        for node_id in cluster.node_ids:
            shutil.rmtree(site.folder(node_id) / "metadata")
        earlier = site.elections()
        with contextlib.ExitStack() as nodes:
            for node_id in cluster.node_ids:
                nodes.enter_context(site.server(node_id, "--initialize"))
            wait_until(lambda: len([*cluster.directory.glob("node-*/metadata/journal")]) == 3)
            wait_until(lambda: site.elections() > earlier)

        def on_machine(node_id: int) -> User:
            user = User(tmp_path)
            for name, value in tomllib.loads(Path(site.config(node_id)).read_text()).items():
                text = ",".join(value) if isinstance(value, list) else str(value)
                user.environment[environment_name(name)] = text
            return user

        lines = [on_machine(node_id).well("recover", "export").output for node_id in (2, 3)]
        command = ("recover", "brokers", "--inventory", "-")
        partial = on_machine(1).well(*command, stdin=lines[0]).output
        assert "Logs of broker 3 were not read" in partial
        assert "orders-0, orders-1, orders-2" in partial
        on_machine(1).well(*command, "--execute", stdin="".join(lines))

        with contextlib.ExitStack() as nodes:
            cluster.start(1)
            for node_id in (2, 3):
                (site.folder(node_id) / "metadata").rename(site.folder(node_id) / "metadata.old")
                read_line = nodes.enter_context(site.server(node_id, "--join"))
                _, *add_voter = shlex.split(read_line().partition("to make it one: ")[2])
                operator.well(*add_voter, "--bootstrap", cluster.address(1))
            assert site.voters() == [1, 2, 3]
            site.wait_in_sync()
            assert site.contents() == before
            cluster.kill(1)
            with site.admin() as admin:
                admin.create_topic("later", 1, 2)


def test_a_lagging_survivor_recovers_and_the_lost_voters_lead_nobody(tmp_path: Path) -> None:
    with new_site(tmp_path) as site:
        cluster = site.cluster
        site.fill("orders")
        cluster.stop(1)
        site.write("orders", b"missed by broker 1")
        with site.admin() as admin:
            admin.create_topic("newer", PARTITIONS, 2, {"retention.ms": "123456789"})
            admin.set_password("alice", "secret")
        site.write("newer", b"n")
        wait_until(lambda: (len(site.records("orders")), len(site.records("newer"))) == (9, 3))
        before = site.contents()
        cluster.stop_all()

        configs = [f"--config={site.config(node_id)}" for node_id in cluster.node_ids]
        plan = site.operator.well("recover", "controller", *configs, "--execute").output
        assert "Controller 1 becomes a quorum of one" in plan
        assert "The metadata comes from the copy of broker" in plan

        # Nodes 2 and 3 return with their old metadata, and are a majority of the old voters.
        earlier = site.elections()
        with site.server(2) as read_second, site.server(3) as read_third:
            wait_until(lambda: site.elections() > earlier)
            cluster.start(1)
            assert " serves " in read_second()
            assert " serves " in read_third()
            assert site.voters() == [1]
            site.wait_in_sync()
            assert site.contents() == before
            site.write("newer", b"o")
            assert len(site.records("newer")) == 6


def test_topics_are_adopted_from_stray_folders_without_any_copy(tmp_path: Path) -> None:
    """Release 0.2.0 keeps no copy, and renames all logs if it meets an empty quorum."""
    with new_site(tmp_path, brokers=2) as site:
        cluster = site.cluster
        site.fill("orders")
        site.fill("payments")
        before = site.contents()
        cluster.stop_all()
        shutil.rmtree(site.folder(1) / "metadata")
        for directory in cluster.directory.glob("node-*/log"):
            (directory / COPY_FILE_NAME).unlink()
            for folder in [*directory.iterdir()]:
                if (parsed := names.parse_log_folder_name(folder.name)) is not None:
                    stray = names.retired_folder_name(*parsed, bytes(16), names.STRAY_FOLDER_SUFFIX)
                    folder.rename(directory / stray)
            for index in range(PARTITIONS):  # a client has created the topic again
                folder = directory / names.folder_name("orders", index)
                folder.mkdir()
                (folder / names.PARTITION_METADATA).write_bytes(partition_metadata_text(b"n" * 16))

        plan = site.recover("brokers", "--execute")
        assert "orders: adopted from its folders, with unlimited retention" in plan
        cluster.start_all()

        site.wait_in_sync()
        after = site.contents()
        for part in ("records", "ids", "offsets"):
            assert after[part] == before[part]
        assert after["settings"]["orders"]["retention.ms"] == "-1"
        assert after["settings"]["__consumer_offsets"]["cleanup.policy"] == "compact"
        site.write("orders", b"c", transactional=True)
        wait_until(lambda: len(site.records("orders")) == 9)


def test_a_broker_that_kept_running_joins_the_recovered_quorum(tmp_path: Path) -> None:
    """Nobody has read its logs, and the survivor's metadata lacks one of its topics."""
    with new_site(tmp_path, brokers=2) as site:
        cluster, metadata = site.cluster, site.folder(1) / "metadata"
        site.fill("orders")
        cluster.stop(1)
        shutil.copytree(metadata, tmp_path / "older")
        cluster.start(1)
        site.fill("newer")
        site.wait_in_sync()
        before = site.contents()
        cluster.kill(1)
        shutil.rmtree(metadata)
        shutil.copytree(tmp_path / "older", metadata)
        (site.folder(1) / "log" / COPY_FILE_NAME).unlink()

        command = ("recover", "controller", "--config", site.config(1), "--execute")
        assert "broker 2 was not read" in site.operator.ottla(*command).error
        assert "newer: adopted" in site.operator.well(*command, "--unread-broker=2").output
        process_id = cluster.pid(2)
        cluster.start_all()

        site.wait_in_sync()
        after = site.contents()
        for part in ("records", "ids", "offsets"):
            assert after[part] == before[part]
        assert cluster.pid(2) == process_id


def test_one_node_of_three_is_enough_once_the_others_are_given_up(tmp_path: Path) -> None:
    with new_site(tmp_path) as site:
        cluster = site.cluster
        site.fill("orders")
        before = site.contents()
        cluster.kill_all()
        for node_id in (1, 3):
            shutil.rmtree(site.folder(node_id))

        assert "add --without-broker 3" in site.recover("controller")
        site.recover("controller", "--without-broker=1", "--without-broker=3", "--execute")
        cluster.start_all()

        site.wait_in_sync()
        assert site.contents() == before
