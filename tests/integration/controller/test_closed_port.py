"""A firewall closes the internal port of the active controller. Its Raft port stays open."""

from __future__ import annotations

import pytest

from ottla.testing import Cluster
from tests.support.cluster.partition_probes import Sender, partitions
from tests.support.cluster.topics import create_topic
from tests.support.machine.lines import Lines, settings_on_lines
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases


def test_the_controller_hands_over_and_all_partitions_accept_writes() -> None:
    with Lines() as lines:
        settings = settings_on_lines(lines, 3)
        with Cluster(3, settings=settings) as cluster:
            create_topic(cluster.bootstrap, "orders")
            cluster.wait_in_sync("orders")
            faulty = cluster.controller()
            address = str(settings["advertised.internal.listener"])
            lines.refuse(int(address.replace("{node.id}", str(faulty)).rpartition(":")[2]))

            wait_until(lambda: "so it hands over" in cluster.log(faulty))
            wait_until(lambda: all(p.leader_id != faulty for p in partitions(cluster, "orders")))
            sender = Sender(cluster, "orders")
            for index in range(3):
                sender.seconds(index)
            assert cluster.controller() != faulty
