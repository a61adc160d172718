"""One broker of the source is cut off from the other nodes, and the link still reaches it."""

import pytest

from ottla.client import Producer
from ottla.client.model import NewTopic
from tests.support.mirror.pair import two_clusters
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases


def test_status_and_promote_count_the_records_that_a_cut_off_broker_has_missed():
    with two_clusters(3, settings={"offsets.topic.num.partitions": 3}) as pair:
        source, target = pair.source, pair.target

        def write(count):
            with Producer(source.address(2)) as producer:
                for _ in range(count):
                    producer.send("orders", b"order")

        with source.admin() as admin:
            admin.create_topics([NewTopic("orders", assignments={0: (1, 2, 3)})])
            write(10)
            admin.set_offsets("billing", {("orders", 0): 10})
        pair.create("main")
        target.well("mirror", "status", "main", "--wait")
        wait_until(lambda: source.leader("orders", 0) == 1)
        source.partition(1)
        wait_until(lambda: source.leader("orders", 0) in (2, 3))
        write(90)
        with target.admin() as admin:
            wait_until(lambda: admin.mirror_status("main").has_caught_up(0))
            assert len(target.records("orders")) == 100
            assert admin.promote_mirror("main").topics[0].end_offsets == (100,)
