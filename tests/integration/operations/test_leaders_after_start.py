"""A local cluster that starts again has its final leaders when it is reported as ready."""

import shutil

import pytest

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.local_user import user as user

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


def test_up_returns_although_a_partition_has_lost_its_only_replica(user):
    with Cluster(brokers=1, directory=user.folder / ".ottla") as cluster:
        cluster.send("orders", "first")
        cluster.send("invoices", "first")
        cluster.stop_all()
    shutil.rmtree(user.folder / ".ottla/node-1/log/orders-0")
    bootstrap = user.well("up", "--detach", "--json").json["bootstrap"]
    assert partitions_of(bootstrap)[0].leader_id is None
