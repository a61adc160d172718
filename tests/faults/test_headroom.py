"""Real file systems are used nearly to their end, and the doctor warns before they are full."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest

from ottla.testing import Cluster
from ottla.tools.local.readiness import problems_at, why_not_ready
from tests.support.cluster.operating import ottla
from tests.support.machine.mounts import file_system, fill_up

PARTITIONS = 16
RECORD_BYTES = 200_000
DISK_MB = 1024


def write_until_refused(cluster: Cluster, topic: str) -> Iterator[int]:
    """Write evenly to all partitions, and yield the acknowledged bytes after each round."""
    errors: list[object] = []
    producer = confluent_kafka.Producer({**cluster.client_config, "retries": 0, "log_level": 0})
    value = os.urandom(RECORD_BYTES)
    while True:
        for index in range(PARTITIONS):
            producer.produce(
                topic, value, partition=index, on_delivery=lambda error, _: errors.append(error)
            )
        producer.flush()
        if any(errors):
            return
        yield len(errors) * RECORD_BYTES


def reported(cluster: Cluster) -> list[str]:
    return [problem.kind for problem in problems_at(cluster.http_address(1), "node 1") or ()]


@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs"])
def test_growing_partitions_use_most_of_a_disk_and_the_doctor_warns_first(
    tmp_path: Path, kind: str
) -> None:
    with file_system(kind, tmp_path / "plain", DISK_MB):
        fill_up(tmp_path / "plain")
        plain_bytes = (tmp_path / "plain/filler").stat().st_size
    disk, accepted_bytes, warned_bytes, has_restarted = tmp_path / "disk", 0, 0, False
    settings: dict[str, str | int | bool] = {"log.dirs": str(disk / "log")}
    with (
        file_system(kind, disk, DISK_MB),
        Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as cluster,
    ):
        topic = cluster.fresh_topic(partitions=PARTITIONS)
        for accepted_bytes in write_until_refused(cluster, topic):
            if not has_restarted and accepted_bytes > plain_bytes // 2:
                has_restarted = True  # XFS may keep the space that it has reserved for a file
                cluster.stop(1)
                cluster.start(1)
            if not warned_bytes and "disk_low" in reported(cluster):
                warned_bytes = accepted_bytes
            # btrfs frees a little space after a write, which can end a warning just at its limit.
            elif warned_bytes and accepted_bytes == warned_bytes + PARTITIONS * RECORD_BYTES:
                findings = ottla(cluster, "ottla doctor --json", code=1).json["findings"]
                # Whether the machine's disk is slow under this load is not the subject.
                (finding,) = [one for one in findings if one["kind"] != "disk_slow"]
                assert f"{disk}/log has only" in finding["problem"]
                assert "delete" not in finding["remedy"]
                assert why_not_ready(cluster.http_address(1)) == []
        assert "disk_full" in reported(cluster)
    assert accepted_bytes >= 0.8 * plain_bytes
    assert 0.8 * accepted_bytes < warned_bytes < 0.95 * accepted_bytes
