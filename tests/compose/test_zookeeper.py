"""Brokers that have only `zookeeper.connect`, with a real ZooKeeper."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from tests.compose.kafka_services import variables
from tests.compose.stack import Stack
from tests.support.waiting import wait_until

STARTED = "Kafka Server started"
BROKERS = ("kafka1", "kafka2", "kafka3")
SESSION = "from kazoo.client import KazooClient; zk = KazooClient('zookeeper'); zk.start(60)\n"


class Project(Stack):
    def write(self, **brokers: dict[str, str]) -> None:
        services = {
            name: {"image": self.image, "environment": own, "volumes": [f"{name}:/kafka"]}
            for name, own in brokers.items()
        }
        compose = {
            "services": services | {"zookeeper": {"image": self.zookeeper}},
            "volumes": {name: {} for name in brokers},
            "networks": {"default": {"internal": True}},
        }
        (self.folder / "compose.yaml").write_text(json.dumps(compose), "utf-8")

    def wait_for(self, text: str, *services: str) -> None:
        def is_printed() -> bool:
            return all(text in self.compose("logs", one) for one in services)

        wait_until(
            is_printed, lambda: self.compose("logs", "--tail=25"), seconds_max=120, pause_seconds=1
        )

    def up(self, *services: str) -> None:
        self.compose("up", "-d", *services)
        self.wait_for(STARTED, *(one for one in services if one != "zookeeper"))

    def run(self, service: str, script: str) -> str:
        return self.docker("exec", self.container(service), "sh", "-ec", script, seconds_max=150)

    def wait_for_voters(self, count: int, service: str = "kafka1") -> None:
        def status() -> str:
            return self.run(service, "kafka-metadata-quorum -b :9092 describe --status")

        def voters() -> int:
            line = next(one for one in status().splitlines() if one.startswith("CurrentVoters"))
            return len(json.loads(line.partition(":")[2]))

        wait_until(lambda: voters() == count, status, seconds_max=60, pause_seconds=1)

    def send(self, service: str, record: str, replicas: int = 3) -> None:
        to = "-b :9092 --topic kept"
        self.run(
            service,
            f"kafka-topics {to} --create --if-not-exists --replication-factor {replicas}; "
            f"echo {record} | kafka-console-producer {to}",
        )

    def records(self, service: str) -> list[str]:
        return self.run(service, "ottla consume kept -e --bootstrap localhost:9092").split()

    def erase(self, *services: str) -> None:
        self.compose("kill", *services)
        self.compose("rm", "-f", *services)
        self.docker("volume", "rm", *(f"{self.project}_{one}" for one in services))


def broker(connect: str = "zookeeper:2181", **settings: object) -> dict[str, str]:
    return variables(zookeeper_connect=connect, **settings)


def numbered(number: int) -> dict[str, str]:
    return broker(broker_id=number, advertised_listeners=f"PLAINTEXT://kafka{number}:9092")


@pytest.fixture(scope="module")
def zookeeper_image(engine):
    stack = Stack("ottla-zookeeper", (0,) * 4, engine)
    text = Path(__file__).with_name("zookeeper.Dockerfile").read_text("utf-8")
    stack.docker("build", "-t", stack.image, "-", stdin=text, seconds_max=600)
    return stack.image


@pytest.fixture
def project(engine, image, zookeeper_image, tmp_path):
    project = Project(f"zookeeper-{os.getpid()}", (0,) * 4, engine, folder=tmp_path)
    project.image, project.zookeeper = image, zookeeper_image
    yield project
    project.compose("down", "-v", "--timeout", "0")


def test_three_brokers_form_one_cluster_that_survives_the_loss_of_any_one(project):
    project.write(**{name: numbered(number) for number, name in enumerate(BROKERS, 1)})
    project.compose("up", "-d", *BROKERS)
    project.wait_for("looking for other brokers", *BROKERS)
    project.up("zookeeper", *BROKERS)
    project.wait_for_voters(3)
    project.send("kafka1", "first")
    for lost, other in zip(BROKERS, (*BROKERS[1:], BROKERS[0]), strict=True):
        project.erase(lost)
        project.send(other, lost)
        project.up(lost)
        project.wait_for_voters(3, lost)
        in_sync = "kafka-topics -b :9092 --describe --topic kept | grep -cE 'Isr: .,.,.' || true"
        wait_until(lambda: project.run(other, in_sync) == "1\n", "in sync")  # noqa: B023
    assert project.records("kafka1") == ["first", *BROKERS]


def test_brokers_without_ids_and_names_restart_without_zookeeper(project):
    project.write(**dict.fromkeys(BROKERS, broker("zookeeper/some/path")))
    project.up("zookeeper", *BROKERS)
    project.wait_for_voters(3)
    project.send("kafka1", "first")
    project.compose("down", "--timeout", "0")
    project.up(*BROKERS)
    assert project.records("kafka3") == ["first"]
    # An empty ZooKeeper and one empty volume.
    project.erase("kafka1")
    project.up("zookeeper", "kafka1")
    assert project.records("kafka1") == ["first"]
    project.wait_for_voters(3)


def test_empty_brokers_form_a_new_cluster_in_a_zookeeper_that_lists_the_old_one(project):
    project.write(kafka1=numbered(1), kafka2=numbered(2))
    project.up("zookeeper", "kafka1", "kafka2")
    project.erase("kafka1", "kafka2")
    project.up("kafka2", "kafka1")
    project.wait_for_voters(2)


def test_an_emptied_broker_waits_while_all_others_are_stopped(project):
    project.write(**{name: numbered(number) for number, name in enumerate(BROKERS, 1)})
    project.up("zookeeper", *BROKERS)
    project.wait_for_voters(3)
    project.send("kafka1", "first")
    project.compose("kill", "kafka2", "kafka3")
    project.erase("kafka1")
    project.compose("up", "-d", "kafka1")
    project.wait_for("the stopped brokers [2, 3]", "kafka1")
    project.up(*BROKERS)
    assert project.records("kafka1") == ["first"]


def test_a_single_broker_keeps_its_records_when_its_name_changes(project):
    project.write(kafka1=broker(advertised_host_name="localhost"))
    project.up("zookeeper", "kafka1")
    project.send("kafka1", "first", replicas=1)
    project.compose("down", "--timeout", "0")
    project.compose("run", "-d", "--name", project.container("renamed"), "kafka1")
    try:
        project.run("renamed", "cub kafka-ready -b localhost:9092 1 60")
        project.send("renamed", "second", replicas=1)
        assert project.records("renamed") == ["first", "second"]
    finally:
        project.docker("rm", "-f", project.container("renamed"))


def test_a_broker_that_began_without_zookeeper_is_never_silently_a_second_cluster(project):
    project.write(kafka1=numbered(1), kafka2=numbered(2), kafka3=numbered(3))
    project.compose("up", "-d", "kafka1", "kafka2")
    project.wait_for("forms a cluster of its own", "kafka1")
    project.wait_for("may be one of several", "kafka2")
    project.wait_for(STARTED, "kafka1")
    project.send("kafka1", "first", replicas=1)
    project.compose("down", "--timeout", "0")
    project.up("zookeeper", "kafka3")
    project.up("kafka1")
    project.wait_for("ANOTHER CLUSTER", "kafka1", "kafka3")
    assert project.records("kafka1") == ["first"]


def test_a_used_id_a_protected_listener_and_a_running_kafka_are_refused(project):
    protected = broker(
        "zookeeper/protected",
        listeners="SASL_PLAINTEXT://:9092",
        security_inter_broker_protocol="SASL_PLAINTEXT",
        sasl_enabled_mechanisms="PLAIN",
        client_users="ann",
        client_passwords="pw-of-ann",
    )
    project.write(
        kafka1=numbered(1),
        twin=broker(broker_id=1),
        beside=broker("zookeeper/kafka"),
        closed=protected | variables(broker_id=0),
        second=protected | variables(broker_id=1),
    )
    project.up("zookeeper", "kafka1", "closed")
    assert "0.0.0.0:9592" in project.run("kafka1", "netstat -ltn").replace(":::", "0.0.0.0:")
    assert ":9592" not in project.run("closed", "netstat -ltn")
    python = ("exec", project.container("kafka1"), "python", "-c")
    project.docker(*python, SESSION + "zk.create('/kafka/brokers/ids/1', b'{}', makepath=True)")
    show = SESSION + "print([zk.get('/kafka/brokers' + one) for one in ('', '/ids', '/ids/1')])"
    before = project.docker(*python, show)
    project.compose("up", "-d")
    project.wait_for("has the id 1 too", "twin")
    project.wait_for("brokers of Apache Kafka are registered", "beside")
    project.wait_for("accepts no other nodes", "second")
    assert project.docker(*python, show) == before
