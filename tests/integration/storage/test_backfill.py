"""Records with old timestamps stay for `retention.ms` after their arrival (SAFETY.md, rule 73)."""

import time

import pytest

from ottla.client import Admin, Producer
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from tests.support.waiting import wait_until


@pytest.mark.parametrize("is_tiered", [False, True])
def test_a_backfill_stays_for_a_week_unless_its_topic_has_kafkas_rule(tmp_path, is_tiered):
    def expire(days):
        cluster.advance(days=days)
        admin.create_restore_point(f"after-{days}-days")  # the archive expires with an upload

    def start_offset(topic):
        cluster.advance(seconds=1)  # runs retention, which waits for the archive after a restart
        return admin.list_offsets({(topic, 0): OffsetSpec.EARLIEST})[topic, 0].offset

    with Cluster(1, archive=tmp_path) as cluster, Admin(cluster.bootstrap) as admin:
        settings = {"remote.storage.enable": is_tiered}
        usual = cluster.fresh_topic(partitions=1, settings=settings)
        settings["ottla.retention.basis"] = "timestamp"
        like_kafka = cluster.fresh_topic(partitions=1, settings=settings)
        with Producer(cluster.bootstrap) as producer:
            for topic in (usual, like_kafka):
                producer.send(topic, b"in seconds", timestamp_ms=int(time.time()))
        admin.create_restore_point("written")
        cluster.kill(1)
        cluster.start(1)
        expire(days=6)
        wait_until(lambda: start_offset(like_kafka) == 1)
        assert start_offset(usual) == 0
        expire(days=2)
        wait_until(lambda: start_offset(usual) == 1)
