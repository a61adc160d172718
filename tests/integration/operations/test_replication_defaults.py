"""Nodes that have only the settings that they need to start replicate their topics."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

import confluent_kafka
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.cluster.shell import INSTALLED, plain_environment
from tests.support.waiting import SECONDS_MAX, wait_until

CONTROLLER_ID = 0


def test_a_producer_waits_for_the_third_broker_and_its_topic_gets_three_replicas(
    tmp_path: Path,
) -> None:
    raft, *addresses = (f"127.0.0.1:{port}" for port in free_ports(9))
    clients, internal = addresses[:4], addresses[4:]

    def start(node_id: int) -> None:
        file = tmp_path / f"{node_id}.toml"
        file.write_text(f"""
            node.id = {node_id}
            cluster.id = "{CLUSTER_ID}"
            process.roles = ["{"controller" if node_id == CONTROLLER_ID else "broker"}"]
            log.dirs = ["{tmp_path}/{node_id}/log"]
            metadata.log.dir = "{tmp_path}/{node_id}/metadata"
            listeners = ["PLAINTEXT://{clients[node_id]}"]
            internal.listener = "{internal[node_id]}"
            raft.listener = "{raft}"
            controller.quorum.voters = ["{CONTROLLER_ID}@{raft}"]
            controller.quorum.bootstrap.servers = ["{internal[CONTROLLER_ID]}"]
            controller.quorum.auto.join.enable = true
        """)
        log = stack.enter_context((tmp_path / f"{node_id}.log").open("w"))
        command = [INSTALLED / "ottla-server", "--config", file]
        node = subprocess.Popen(command, env=plain_environment(), stdout=log, stderr=log)
        stack.callback(stack.enter_context(node).kill)

    with contextlib.ExitStack() as stack:
        start(CONTROLLER_ID)
        start(1)
        client = {"bootstrap.servers": clients[1], "log_level": 0}
        producer, errors = confluent_kafka.Producer(client), []
        producer.produce("early", b"first", on_delivery=lambda error, _: errors.append(error))
        read_log = (tmp_path / "1.log").read_text
        wait_until(lambda: "only 1 broker(s) are registered" in read_log(), read_log)
        start(2)
        start(3)
        assert producer.flush(SECONDS_MAX) == 0
        assert errors == [None]

        admin = AdminClient(client)
        for created in admin.create_topics([NewTopic("plain", 1), NewTopic("two", 1, 2)]).values():
            created.result(SECONDS_MAX)
        found = {}
        for name, topic in admin.list_topics(timeout=SECONDS_MAX).topics.items():
            (described,) = admin.describe_configs([ConfigResource("topic", name)]).values()
            min_isr = described.result(SECONDS_MAX)["min.insync.replicas"].value
            found[name] = len(topic.partitions[0].replicas), min_isr
        assert found.pop("__ottla_audit", (3, "2")) == (3, "2")  # it is created in the background
        assert found == {"early": (3, "2"), "plain": (3, "2"), "two": (2, "1")}
