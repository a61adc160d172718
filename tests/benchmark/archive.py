"""`make bench WHAT=archive`: what an archive costs, and how fast it gives records back.

sustained  a producer's throughput, with and without a backup in turn
restore    the time until a restored cluster serves, and reads from the archive
"""

from __future__ import annotations

import contextlib
import os
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import confluent_kafka

from ottla.client import Admin, Producer
from ottla.protocol.calls.backup import RestoreRequest
from ottla.testing import Cluster
from tests.benchmark.compare import librdkafka
from tests.benchmark.measure import Brokers, SyncedCluster
from tests.benchmark.recorded import Figures, Parser

MB = 1_000_000
LAG = "ottla.archive.lag.max.ms"
TOPIC = "archived"
PARTITIONS = 3
LARGE_RECORD_BYTES = 100_000
SEGMENT_BYTES = 8 * MB
_SECONDS_MAX = 120


@dataclass(frozen=True, slots=True)
class Size:
    step_mb: int
    lag_ms: int
    archives_mb: tuple[int, ...]


FULL = Size(300, 60_000, (200, 2_000))
SMALL = Size(10, 4_000, (10,))


def sustained(size: Size, rounds: int) -> Figures:
    """One interval between manifests fills the logs, and the next one is measured.

    In that one, the brokers upload about as much as they receive.
    """
    figures = Figures()
    for number in range(rounds):
        for is_on in (True, False) if number % 2 else (False, True):
            os.sync()
            with (
                _archive() as url,
                SyncedCluster(
                    3, archive=url if is_on else None, settings={LAG: size.lag_ms}
                ) as cluster,
            ):
                topic, brokers = cluster.fresh_topic(partitions=PARTITIONS), Brokers(cluster)
                _produce_for_interval(cluster, topic, size)
                before = brokers.cpu_seconds()
                megabytes, seconds = _produce_for_interval(cluster, topic, size)
                used = brokers.cpu_seconds() - before
                column = "with a backup" if is_on else "without a backup"
                figures.note("throughput", megabytes / seconds, "MB/s", column)
                figures.note("CPU of the nodes", 1_000 * used / megabytes, "s/GB", column)
    return figures


def restore(size: Size, rounds: int) -> Figures:
    """A restored cluster has no record on its disk. Each round has a new one."""
    figures = Figures()
    for megabytes in size.archives_mb:
        column = f"an archive of {megabytes:,} MB"
        with _archive() as url:
            cluster_id = _fill(url, megabytes)
            os.sync()
            for _ in range(rounds):
                with SyncedCluster(1, archive=url) as cluster:
                    seconds = _restore(cluster, cluster_id)
                    figures.note("the restored cluster serves after", seconds, "s", column)
                    rate = megabytes / _consume(cluster, megabytes * MB // LARGE_RECORD_BYTES)
                    figures.note("a consumer reads from the archive", rate, "MB/s", column)
                    (memory,) = Brokers(cluster).resident_megabytes()
                    figures.note("memory of the node afterwards", memory, "MiB", column)
    return figures


def _produce_for_interval(cluster: Cluster, topic: str, size: Size) -> tuple[int, float]:
    """Returns the megabytes and the seconds."""
    began, megabytes, step_mb = time.monotonic(), 0, size.step_mb
    while time.monotonic() - began < size.lag_ms / 2_000:
        librdkafka.produce(cluster.bootstrap, topic, 1_000, step_mb * 1_000, {})
        megabytes += step_mb
    return megabytes, time.monotonic() - began


@contextlib.contextmanager
def _archive() -> Iterator[str]:
    """The URL of an empty archive, which is removed afterwards."""
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
        yield Path(folder).as_uri()


def _fill(url: str, megabytes: int) -> str:
    """Let a broker tier a topic. Returns the cluster's id."""
    settings = {LAG: 2_000, "log.retention.check.interval.ms": 1_000}
    with (
        SyncedCluster(1, archive=url, settings=settings) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        tiered = {
            "remote.storage.enable": "true",
            "segment.bytes": str(SEGMENT_BYTES),
            "local.retention.bytes": str(SEGMENT_BYTES),
        }
        admin.create_topic(TOPIC, PARTITIONS, 1, tiered)
        count = megabytes * MB // LARGE_RECORD_BYTES
        queue = {"queue.buffering.max.kbytes": "100000"}
        librdkafka.produce(cluster.bootstrap, TOPIC, LARGE_RECORD_BYTES, count, queue)
        admin.create_restore_point("end")
        return admin.backup_status().cluster_id


def _restore(cluster: Cluster, cluster_id: str) -> float:
    """Seconds from the request until an old record is read and a new one is acknowledged."""
    with Admin(cluster.bootstrap) as admin:
        began = time.monotonic()
        admin.restore(RestoreRequest(cluster_id=cluster_id, point_name="end"))
        while not all(topic.is_finished for topic in admin.restore_progress()):
            time.sleep(0.01)
    seconds = time.monotonic() - began + _consume(cluster, 1)
    with Producer(cluster.bootstrap) as producer:
        began = time.monotonic()
        producer.send(TOPIC, b"new")
        producer.flush()
        return seconds + time.monotonic() - began


def _consume(cluster: Cluster, count: int) -> float:
    """Seconds until a new consumer has the first `count` records."""
    began = time.monotonic()
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "bench", "log_level": 0}
    consumer = confluent_kafka.Consumer(
        {**settings, "enable.auto.commit": False, **librdkafka.EAGER}
    )
    with contextlib.closing(consumer):
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, n, 0) for n in range(PARTITIONS)])
        for _ in range(count):
            if (record := consumer.poll(_SECONDS_MAX)) is None or record.error():
                raise RuntimeError(f"the archive is not read: {record and record.error()}")
        return time.monotonic() - began


def main() -> None:
    parts = {"restore": restore, "sustained": sustained}
    parser = Parser("archive", __doc__)
    parser.add_argument("--short", action="store_true", help="small sizes, to try it")
    parser.add_argument("--only", choices=parts)
    options = parser.parse_args()
    for name in [options.only] if options.only else parts:
        parser.report(options, name, parts[name](SMALL if options.short else FULL, options.rounds))


if __name__ == "__main__":
    main()
