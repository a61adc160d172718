"""The point that keeps the archive's history after a leader's history has diverged."""

import shutil
from unittest import mock

from controller.partitions.elections import LOST_OFFSETS_MAX
from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.archive.restores import restore
from tests.support.cluster.operating import log_directory, read, write
from tests.support.waiting import wait_until

ONLY_TIERED = {"remote.storage.enable": "true", "ottla.backup.enable": "false"}
SETTINGS = {"ottla.backup.retention.ms": 0}


def test_a_topic_that_is_only_tiered_is_restored_from_that_point_after_sweeps(tmp_path):
    archive, snapshot = tmp_path / "archive", tmp_path / "snapshot"
    with Cluster(1, archive=archive, settings=SETTINGS) as cluster:
        topic = cluster.fresh_topic(partitions=1, settings=ONLY_TIERED)
        logs = log_directory(cluster, 1)
        write(cluster, topic, [0])
        cluster.stop(1)
        shutil.copytree(logs, snapshot)
        cluster.start(1)
        write(cluster, topic, [1, 2])
        cluster.stop(1)
        shutil.rmtree(logs)
        snapshot.rename(logs)
        with mock.patch.dict(cluster._cluster.plan.settings) as settings:
            del settings["ottla.archive.url"]  # or else the stale replica would be refilled
            cluster.start(1)
        with Admin(cluster.bootstrap) as admin:
            admin.elect_leaders(unclean=True)
        write(cluster, topic, [9])
        cluster.restart(1)
        with Admin(cluster.bootstrap) as admin:
            wait_until(lambda: any(point.name for point in admin.list_restore_points()))
        cluster.restart(1)  # the next sweeper knows only what the archive has
        with Admin(cluster.bootstrap) as admin:
            assert sum(admin.prune_archive(now=True) for _ in range(3))
            (name,) = (point.name for point in admin.list_restore_points() if point.name)
        assert name.startswith("before-unclean-election-")
        restore(cluster, topic=topic, new_name="before", point_name=name)
        assert read(cluster, "before") == [(0, 0), (1, 1), (2, 2)]
        assert read(cluster, topic) == [(0, 0), (1 + LOST_OFFSETS_MAX, 9)]
