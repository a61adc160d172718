"""A local cluster that starts again has its final leaders when it is reported as ready."""

import random
import shutil
import time

import pytest

from ottla.client import Admin
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local import leaders
from ottla.tools.local.cluster import LocalCluster
from tests.support.cluster.local_user import user as user
from tests.support.waiting import SECONDS_MAX

RARE_CHECKS = {"leader.imbalance.check.interval.seconds": 3600}


def move_leaders_off_first_node(cluster):
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", partitions=3, replication_factor=3)
    cluster.stop(1)


def partitions_of(bootstrap):
    with Admin(bootstrap) as admin:
        return admin.describe_topic("orders").partitions


def has_preferred_leaders(bootstrap):
    return all(one.leader_id == one.replicas[0] for one in partitions_of(bootstrap))


@pytest.mark.parametrize("rebalances", [True, False])
def test_up_returns_with_the_preferred_leaders_unless_rebalancing_is_off(user, rebalances):
    settings = RARE_CHECKS if rebalances else {"auto.leader.rebalance.enable": False}
    with Cluster(brokers=3, directory=user.folder / ".ottla", settings=settings) as cluster:
        move_leaders_off_first_node(cluster)
    bootstrap = user.well("up", "--detach", "--json").json["bootstrap"]
    for address in bootstrap.split(","):
        assert all(len(one.isr) == 3 for one in partitions_of(address))
        assert has_preferred_leaders(address) is rebalances


def test_a_test_cluster_has_its_preferred_leaders_after_a_change_of_settings():
    with Cluster(brokers=3, settings=RARE_CHECKS) as cluster:
        move_leaders_off_first_node(cluster)
        cluster.configure({"num.partitions": 2})
        assert has_preferred_leaders(cluster.bootstrap)


def test_up_warns_of_a_partition_that_has_lost_its_only_replica(user):
    with Cluster(brokers=1, directory=user.folder / ".ottla") as cluster:
        cluster.send("orders", "first")
        cluster.stop_all()
    shutil.rmtree(user.folder / ".ottla/node-1/log/orders-0")
    started = user.well("up", "--detach")
    assert "no broker leads partition orders-0; run 'ottla doctor'" in started.error


def test_the_doctor_reports_an_only_replica_that_was_removed_after_a_kill(user):
    with Cluster(brokers=1, directory=user.folder / ".ottla") as cluster:
        cluster.send("orders", "first")
        cluster.kill(1)
    shutil.rmtree(user.folder / ".ottla/node-1/log/orders-0")
    user.well("up", "--detach")
    assert "orders-0" in user.ottla("doctor").output


def test_a_node_that_dies_during_the_wait_fails_the_start(tmp_path):
    with Cluster(brokers=1, directory=tmp_path) as cluster:
        local = LocalCluster.load(tmp_path)
        cluster.kill(1)
        with pytest.raises(OttlaError, match="node 1 stopped unexpectedly"):
            leaders.rebalance_leaders(local)


def test_a_start_does_not_wait_for_a_throttled_move(tmp_path, monkeypatch):
    monkeypatch.setattr(leaders, "WAIT_SECONDS_MAX", SECONDS_MAX)
    with Cluster(brokers=2, directory=tmp_path) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", partitions=1, replication_factor=1)
        for _ in range(8):
            cluster.send("orders", random.Random(1).randbytes(500_000))
        admin.reassign({("orders", 0): [3 - cluster.leader("orders", 0)]}, rate=1_000)
        began = time.monotonic()
        assert leaders.rebalance_leaders(LocalCluster.load(tmp_path)) == []
        assert time.monotonic() - began < SECONDS_MAX
        assert admin.list_reassignments()
