"""Real nodes with wrong wall clocks delete nothing early (docs/operate/operating.md#clocks)."""

import time

import pytest

from ottla.client import Admin, Consumer
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla, read, reported, write
from tests.support.cluster.wrong_clocks import YEAR_SECONDS, shift_clock, shiftable_clocks
from tests.support.waiting import wait_until

FAST = {"log.retention.check.interval.ms": 100, "offsets.retention.check.interval.ms": 100}
KEPT = [(0, 0), (1, 1)]


@pytest.fixture(autouse=True)
def _shiftable():
    with shiftable_clocks():
        yield


def filled(cluster, **settings):
    topic = cluster.fresh_topic(partitions=1, settings=settings)
    write(cluster, topic, range(2))
    return topic


def start_of(cluster, topic):
    with Admin(cluster.bootstrap) as admin:
        return admin.list_offsets({(topic, 0): OffsetSpec.EARLIEST})[topic, 0].offset


def let_retention_run(cluster):
    """It also proves that what is truly due still disappears."""
    topic = filled(cluster, **{"retention.ms": 1_500})
    wait_until(lambda: start_of(cluster, topic) == 2)


def test_a_single_node_that_boots_a_year_ahead_waits_for_the_command():
    expiring = {"ottla.topic.undelete.ms": 3_600_000, "offsets.retention.minutes": 10_080}
    with Cluster(1, settings={**FAST, **expiring}) as cluster:
        topic, deleted = filled(cluster), filled(cluster)
        lasting = [filled(cluster, **{"retention.ms": ms}) for ms in (-1, 2_000 * YEAR_SECONDS)]
        with Admin(cluster.bootstrap) as admin:
            admin.set_offsets("readers", {(topic, 0): 1})
            admin.delete_topic(deleted)

        def kept():
            with Admin(cluster.bootstrap) as admin:
                offsets, topics = admin.committed_offsets("readers"), admin.list_deleted_topics()
            return start_of(cluster, topic) == 0, bool(offsets), bool(topics)

        cluster.kill(1)
        shift_clock(cluster, 1, YEAR_SECONDS)
        cluster.start(1)
        assert "365 days ahead" in reported(cluster, 1, "clock_unconfirmed")
        preview = ottla(cluster, "ottla clock confirm --dry-run").output
        assert "Would confirm" in preview
        assert f"2 records of topic {topic}" in preview
        assert f"1 deleted topic ({deleted})" in preview
        assert not any(word in preview for word in (*lasting, "possibly"))
        cluster.restart(1)
        reported(cluster, 1, "clock_unconfirmed")
        assert all(kept())
        assert "Confirmed" in ottla(cluster, "ottla clock confirm").output
        wait_until(lambda: not any(kept()))
        assert ottla(cluster, "ottla doctor").code == 0


@pytest.mark.parametrize("years", [1, -1])
def test_the_majority_overrules_the_active_controller(years):
    with Cluster(3, settings=FAST) as cluster:
        wrong = cluster.controller()
        stamped = {"message.timestamp.type": "LogAppendTime"}
        topics = (filled(cluster, **stamped) for _ in range(50))
        topic = next(one for one in topics if cluster.leader(one, 0) == wrong)
        shift_clock(cluster, wrong, years * YEAR_SECONDS)
        write(cluster, topic, [2])
        assert f"node {wrong} is 365 days" in reported(cluster, wrong, "clock_differs")
        cluster.stop(wrong % 3 + 1)  # one clock against one
        let_retention_run(cluster)
        assert start_of(cluster, topic) == 0
        with Consumer(cluster.bootstrap) as consumer:
            consumer.assign({(topic, 0): 2})
            (record,) = consumer.poll(30)
        assert abs(record.timestamp / 1000 - time.time()) < 600


def test_a_cluster_that_was_stopped_for_a_weekend_deletes_at_once():
    with Cluster(3, settings=FAST) as cluster:
        daily, weekly = filled(cluster, **{"retention.ms": 86_400_000}), filled(cluster)
        cluster.stop_all()
        for node_id in cluster.node_ids:
            shift_clock(cluster, node_id, 3 * 86_400)
        cluster.start_all()
        wait_until(lambda: start_of(cluster, daily) == 2)
        assert read(cluster, weekly) == KEPT


def test_a_broker_that_is_a_year_ahead_takes_over_the_archive_and_deletes_nothing(tmp_path):
    settings = {**FAST, "ottla.archive.lag.max.ms": 1_000}
    tiered = {"remote.storage.enable": "true", "local.retention.ms": 500, "segment.ms": 500}
    with Cluster(3, archive=tmp_path, settings=settings) as cluster:
        topic = filled(cluster, **tiered)
        wait_until(lambda: not [*cluster.directory.glob(f"**/{topic}-0/{0:020}.log")])
        with Admin(cluster.address(3)) as admin:
            before = admin.list_restore_points()[-1].timestamp_ms
            shift_clock(cluster, 2, YEAR_SECONDS)
            cluster.stop(1)
            later_ms = time.time() * 1000 + 3_000
            wait_until(lambda: admin.list_restore_points()[-1].timestamp_ms > later_ms)
            admin.prune_archive()
            times = [point.timestamp_ms for point in admin.list_restore_points()]
        assert before in times
        assert max(times) <= time.time() * 1000
        assert read(cluster, topic) == KEPT


def test_a_single_node_that_jumps_a_year_keeps_its_tiered_records(tmp_path):
    settings = {**FAST, "ottla.archive.lag.max.ms": 1_000}
    tiered = {"remote.storage.enable": "true", "local.retention.ms": 500, "segment.ms": 500}
    with Cluster(1, archive=tmp_path, settings=settings) as cluster:
        topic = filled(cluster, **tiered)
        shift_clock(cluster, 1, YEAR_SECONDS)
        wait_until(lambda: not [*cluster.directory.glob(f"**/{topic}-0/{0:020}.log")])
        let_retention_run(cluster)
        assert start_of(cluster, topic) == 0
        assert read(cluster, topic) == KEPT
