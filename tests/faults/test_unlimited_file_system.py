"""A cluster runs on a file system that reports 0 for its size and free space."""

from __future__ import annotations

import os
import urllib.request
from pathlib import Path

import confluent_kafka

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla
from tests.support.machine.mounts import Tmpfs
from tests.support.waiting import SECONDS_MAX


def test_a_disk_of_unknown_size_accepts_records_and_moves_and_is_no_finding(tmp_path: Path) -> None:
    with (
        Tmpfs(tmp_path / "disk", 0).mounted() as disk,  # the size 0 means no limit
        Cluster(2, directory=disk.path / "cluster") as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        assert os.statvfs(disk.path).f_bavail == 0
        admin.create_topics([NewTopic("orders", assignments={0: (1,), 1: (1,)})])
        producer = confluent_kafka.Producer(cluster.client_config)
        for number in range(100):
            producer.produce("orders", b"x" * 1_000, partition=number % 2)
        assert producer.flush(SECONDS_MAX) == 0

        ottla(cluster, "ottla broker fill 2 --execute", code=0)
        assert (2,) in [
            partition.replicas for partition in admin.describe_topic("orders").partitions
        ]
        assert "free" not in ottla(cluster, "ottla doctor", code=0).output
        url = f"http://{cluster.http_address(1)}/metrics"
        with urllib.request.urlopen(url, timeout=SECONDS_MAX) as response:
            page = response.read().decode()
        assert "ottla_log_directory_free_bytes{" not in page
        assert "ottla_disk_headroom_bytes{" not in page
