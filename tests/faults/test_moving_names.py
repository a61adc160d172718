"""Nodes that return under other addresses, as every pod of Kubernetes does."""

from __future__ import annotations

import time
from pathlib import Path

import confluent_kafka

from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from tests.support.cluster.topics import create_topic
from tests.support.machine.names import Names

SECONDS_MAX = 20.0
"""A restart takes 3 s. By default, gRPC would keep the old address of a name for 30 s."""


def test_a_rolling_restart_gives_every_node_another_address(tmp_path: Path) -> None:
    names = Names(tmp_path, {f"node-{number}": f"127.0.0.1{number}" for number in (1, 2, 3)})

    def restart_all() -> None:
        internal, raft = free_ports(2)
        settings = {
            "allow.plaintext": True,
            "internal.listener": f"node-{{node.id}}:{internal}",
            "raft.listener": f"node-{{node.id}}:{raft}",
            "controller.quorum.voters": ",".join(f"{n}@node-{n}:{raft}" for n in (1, 2, 3)),
            "controller.quorum.bootstrap.servers": ",".join(
                f"node-{n}:{internal}" for n in (1, 2, 3)
            ),
        }
        with Cluster(brokers=3, settings=settings) as cluster:
            create_topic(cluster.bootstrap, "orders")
            producer = confluent_kafka.Producer(
                {"bootstrap.servers": cluster.bootstrap, "acks": "all"}
            )
            for number in (1, 2, 3):
                assert cluster.stop(number)
                names.set({f"node-{number}": f"127.0.0.2{number}"})
                began = time.monotonic()
                cluster.start(number)
                cluster.wait_in_sync("orders")
                assert time.monotonic() - began < SECONDS_MAX
                for partition in range(3):
                    producer.produce("orders", b"x", partition=partition)
                assert producer.flush(60) == 0

    names.run(restart_all)
