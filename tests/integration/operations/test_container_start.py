"""The image's command that starts a node, without a container."""

from __future__ import annotations

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.tools.local.ports import free_ports
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.shell import plain_environment
from tests.support.paths import program_text
from tests.support.waiting import wait_until

STARTED = "Kafka Server started"
PROGRAM = program_text(__file__, "container_start_main.py")


class Container:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        self.folder = folder
        self.address, self.internal = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.raft = f"127.0.0.1:{free_ports(1)[0]}"

    def output(self, stream: str = "stdout") -> str:
        return (self.folder / stream).read_text("utf-8")

    def wait_for(self, text: str, stream: str = "stdout") -> None:
        wait_until(lambda: text in self.output(stream), lambda: self.output("stderr"))

    @contextlib.contextmanager
    def running(self, patch: str = "", **settings: str) -> Iterator[None]:
        """The ports between nodes are named, because the derived ones may be in use."""
        own = {
            "listeners": f"PLAINTEXT://{self.address}",
            "process_roles": "broker,controller",
            "internal_listener": self.internal,
            "raft_listener": self.raft,
            "controller_quorum_voters": f"1@{self.raft}",
            "controller_quorum_bootstrap_servers": self.internal,
            "offsets_topic_replication_factor": "1",
            "transaction_state_log_replication_factor": "1",
            "transaction_state_log_min_isr": "1",
        }
        variables = {f"KAFKA_{name.upper()}": one for name, one in (own | settings).items() if one}
        with (
            (self.folder / "stdout").open("w") as stdout,
            (self.folder / "stderr").open("w") as stderr,
            subprocess.Popen(
                [sys.executable, "-P", "-c", PROGRAM.replace("# PATCH", patch)],
                cwd=self.folder,
                env=plain_environment() | variables,
                stdout=stdout,
                stderr=stderr,
            ) as node,
        ):
            try:
                yield
            finally:
                node.kill()

    def topics(self) -> dict[str, tuple[int, int]]:
        with Admin(self.address) as admin:
            found = admin.list_topics(internal=False)
        return {one.name: (len(one.partitions), one.replication_factor) for one in found}

    def partitions_for_a_producer(self, topic: str) -> int:
        """A producer creates a topic that is missing."""
        producer = confluent_kafka.Producer({"bootstrap.servers": self.address, "log_level": 0})

        def partitions() -> int:
            with contextlib.suppress(confluent_kafka.KafkaException):
                return len(producer.list_topics(topic, 1).topics[topic].partitions)
            return 0

        wait_until(partitions, lambda: self.output("stderr"))
        return partitions()


def test_the_lines_that_scripts_wait_for_are_on_standard_output_at_any_level(tmp_path):
    node = Container(tmp_path)
    with node.running(cfg_log_level="error", log_format="json"):
        node.wait_for(STARTED)
        check_group_and_transaction(node.address)
    events = [json.loads(line) for line in node.output().splitlines() if "serves" not in line]
    lines = "\n".join(event["message"] for event in events)
    for pattern in (r"\[KafkaServer id=1\] started", "from RECOVERY to RUNNING$", STARTED):
        assert len(re.findall(pattern, lines, re.MULTILINE)) == 1
    assert not re.search(f"(?i){STARTED}|\\binfo\\b", node.output("stderr"))


def test_declared_topics_exist_at_the_line_and_a_restart_changes_none(tmp_path):
    node = Container(tmp_path)
    with node.running(create_topics="a:3:1,wrong:1:1:shred,b:1:1:compact"):
        node.wait_for(STARTED)
        assert "Created topic b." in node.output().partition(STARTED)[0]
        assert node.topics() == {"a": (3, 1), "b": (1, 1)}
        with Admin(node.address) as admin:
            entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, "b"))
        assert {one.name: one.value for one in entries}["cleanup.policy"] == "compact"
        assert re.search("ERROR.* wrong is not created: .*cleanup.policy", node.output("stderr"))
    with node.running(create_topics="a:5:1,c:2:1"):
        node.wait_for(STARTED)
        assert node.topics() == {"a": (3, 1), "b": (1, 1), "c": (2, 1)}
        assert "is not created" not in node.output("stderr")


def test_a_client_that_is_first_creates_the_topic_as_it_is_declared(tmp_path):
    never = (
        "from broker.node.roles.parts import SharedNodeComponents; "
        "SharedNodeComponents.has_joined_cluster = lambda _: False"
    )
    node = Container(tmp_path)
    with node.running(never, create_topics="a:3:1"):
        assert node.partitions_for_a_producer("a") == 3
        assert "Created topic" not in node.output()


def test_a_topic_waits_for_further_brokers_and_does_not_block_clients(tmp_path):
    first, second = Container(tmp_path / "1"), Container(tmp_path / "2")
    with first.running(create_topics="waits:2:2,used:2:2"):
        first.wait_for(STARTED)
        assert "the topic waits is not created yet" in first.output("stderr")
        assert first.partitions_for_a_producer("used") == 1
        with second.running(
            node_id="2",
            process_roles="broker",
            raft_listener="",
            controller_quorum_voters="",
            controller_quorum_bootstrap_servers=first.internal,
        ):
            first.wait_for("Created topic waits.")
            assert first.topics() == {"waits": (2, 2), "used": (1, 1)}
