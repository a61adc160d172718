"""A node that was paused or cut off has old metadata, and the test cluster does not rely on it."""

import pytest

from ottla.client import Admin
from ottla.client.model import OffsetSpec
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local.probes import brokers_seen
from tests.support.cluster.operating import is_isolated
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases

FIRST = 1
"""The node that a client of the test cluster asks first."""


@pytest.fixture
def cluster():
    with Cluster(settings={"auto.leader.rebalance.enable": False}) as cluster:
        yield cluster


@pytest.fixture
def topic(cluster):
    """Each of three partitions has one record, and each node leads one of them."""
    topic = cluster.fresh_topic(partitions=3, replication_factor=3)
    write_to_all_partitions(cluster, topic)
    return topic


def write_to_all_partitions(cluster, topic):
    for index in range(3):
        cluster.send(topic, "value", partition=index)


def wait_until_fenced(cluster):
    for other in (2, 3):
        wait_until(lambda other=other: brokers_seen(cluster.address(other)) == {2, 3})


def pause_and_miss_records(cluster, topic):
    cluster.pause(FIRST)
    wait_until_fenced(cluster)
    write_to_all_partitions(cluster, topic)
    cluster.resume(FIRST)


def end_offsets_from_first(cluster, topic):
    with Admin(cluster.address(FIRST)) as admin:
        ends = admin.list_offsets({(topic, index): OffsetSpec.LATEST for index in range(3)})
    return [end.offset for end in ends.values()]


def test_wait_in_sync_waits_for_a_resumed_node(cluster, topic):
    pause_and_miss_records(cluster, topic)
    cluster.wait_in_sync(topic)
    assert end_offsets_from_first(cluster, topic) == [2, 2, 2]


def test_a_resumed_leader_hides_no_record_from_the_test(cluster, topic):
    pause_and_miss_records(cluster, topic)
    assert len(cluster.records(topic)) == 6


def test_wait_serving_does_not_believe_a_node_that_missed_its_own_fencing(cluster):
    cluster.partition(FIRST)
    wait_until_fenced(cluster)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "_start_seconds_max", 1)
        with pytest.raises(OttlaError, match="did not become ready"):
            cluster.wait_serving(FIRST)
    cluster.heal()
    cluster.wait_serving(FIRST)
    assert FIRST in brokers_seen(cluster.address(2))


def test_a_replaced_leader_does_not_report_its_old_end_offset(cluster, topic):
    cluster.partition(FIRST)
    wait_until_fenced(cluster)
    write_to_all_partitions(cluster, topic)
    try:
        ends = end_offsets_from_first(cluster, topic)
    except OttlaError:
        return
    assert ends == [2, 2, 2]


def test_the_helpers_and_waits_work_while_the_first_node_is_isolated(cluster, topic):
    cluster.partition(FIRST)
    wait_until(lambda: is_isolated(cluster, FIRST))
    write_to_all_partitions(cluster, topic)
    assert len(cluster.records(topic)) == 6
    assert FIRST not in {cluster.controller(), *(cluster.leader(topic, one) for one in range(3))}
    cluster.fresh_topic(replication_factor=2)
    cluster.heal()
    cluster.wait_in_sync(topic)
    cluster.partition(FIRST)
    wait_until(lambda: is_isolated(cluster, FIRST))
    cluster.reset()
    assert brokers_seen(cluster.address(FIRST)) == {1, 2, 3}
