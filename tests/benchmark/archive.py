"""`make bench WHAT=archive`: what an archive costs, and how fast it gives records back.

    cost       a producer's throughput and latency, with and without a backup in turn
    latency    a producer's latency with the default lag, with and without a backup in turn
    sustained  a producer's throughput with the default lag, with and without a backup in turn
    limit      a producer's throughput without a backup, while `dd` copies as many bytes
    read       a consumer that reads from the archive, and a plain download in turn
    restore    the time until a restored cluster serves, and memory, at two sizes
    requests   what a broker with many busy partitions sends to the store

The clients and the store run on the same machine as the brokers.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import re
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import confluent_kafka
import pytest

from ottla.client import Admin, Producer
from ottla.core.backup import RestoreRequest
from ottla.testing import Cluster
from storage.archive.stores import open_store
from tests.benchmark.compare import librdkafka, open_loop
from tests.benchmark.measure import Brokers, Measure, print_table
from tests.support.archive.object_stores import KINDS, object_store

MB = 1_000_000
LAG = "ottla.archive.lag.max.ms"
TOPIC = "archived"
PARTITIONS = 3
LARGE_RECORD_BYTES = 100_000
SEGMENT_BYTES = 8 * MB
_SECONDS_MAX = 120


@dataclass(frozen=True, slots=True)
class Size:
    rounds: int
    produced_mb: int
    latency_seconds: float
    archive_mb: int
    """Of the smaller archive. The larger has ten times as much."""
    partitions: int
    lag_ms: int
    """While requests are counted, which takes this long."""


FULL = Size(7, 600, 6.0, 1_000, 1_000, 60_000)
SMALL = Size(1, 20, 1.0, 10, 50, 4_000)


def cost(size: Size, folder: Path, kind: str) -> list[Measure]:
    """A lag of 2 s makes the brokers upload all the time, so no run ends before its uploads."""
    measures = {
        is_on: (
            Measure(f"produce 1 KB, acks=all, {label}", "MB/s", False, rate_aim),
            Measure(f"p99 at 5,000 records/s, {label}", "ms", True, p99_aim),
        )
        for is_on, label, rate_aim, p99_aim in (
            (False, "no archive", "", ""),
            (True, "with backup", "", "within the spread without one"),
        )
    }
    share = Measure("throughput with backup, of that without", "%", False, "at least 90")
    behind = Measure("from the last record to its restore point", "s", True)
    for number in range(size.rounds):
        for is_on in (True, False) if number % 2 else (False, True):
            rate, p99 = measures[is_on]
            with (
                _store("folder", folder) as url,
                Cluster(3, archive=url if is_on else None, settings={LAG: 2_000}) as cluster,
                Admin(cluster.bootstrap) as admin,
            ):
                brokers, bootstrap = Brokers(cluster), cluster.bootstrap
                topic = cluster.fresh_topic(partitions=PARTITIONS)
                p99.values.append(_p99(cluster, topic, size.latency_seconds))
                os.sync()
                cpu, count = brokers.cpu_seconds(), size.produced_mb * 1_000
                rate.values.append(librdkafka.produce(bootstrap, topic, 1_000, count, {}))
                if is_on:
                    began = time.monotonic()
                    admin.create_restore_point("end")
                    behind.values.append(time.monotonic() - began)
                rate.cpu_seconds.append(brokers.cpu_seconds() - cpu)
        share.values.append(100 * measures[True][0].values[-1] / measures[False][0].values[-1])
    (rate, p99), (backup_rate, backup_p99) = measures.values()
    return [rate, backup_rate, share, behind, p99, backup_p99]


def latency(size: Size, folder: Path, kind: str) -> list[Measure]:
    """Each run lasts as long as the lag, and so meets two uploads."""
    seconds = size.lag_ms / 1000
    measures = {
        is_on: Measure(f"p99 at 5,000 records/s for {seconds:g} s, {label}", "ms", True, aim)
        for is_on, label, aim in (
            (False, "no archive", ""),
            (True, "with backup", "within the spread without one"),
        )
    }
    for number in range(min(size.rounds, 4)):
        for is_on in (True, False) if number % 2 else (False, True):
            with (
                _store("folder", folder) as url,
                Cluster(3, archive=url if is_on else None, settings={LAG: size.lag_ms}) as cluster,
            ):
                topic = cluster.fresh_topic(partitions=PARTITIONS)
                measures[is_on].values.append(_p99(cluster, topic, seconds))
    return list(measures.values())


def sustained(size: Size, folder: Path, kind: str) -> list[Measure]:
    """One interval between manifests fills the logs, and the next one is measured. In that one, the
    brokers upload about as much as they receive. It needs up to 30 GB of disk. The CPU time
    is for each GB."""
    rates = {
        is_on: Measure(f"produce 1 KB, acks=all, {label}", "MB/s", False)
        for is_on, label in ((False, "no archive"), (True, "with backup"))
    }
    share = Measure("throughput with backup, of that without", "%", False, "at least 90")
    uploaded = Measure("uploaded meanwhile, of what was produced", "%", False, "about 100")
    for number in range(min(size.rounds, 5)):
        for is_on in (True, False) if number % 2 else (False, True):
            os.sync()
            with (
                _store("folder", folder) as url,
                Cluster(3, archive=url if is_on else None, settings={LAG: size.lag_ms}) as cluster,
            ):
                topic, brokers = cluster.fresh_topic(partitions=PARTITIONS), Brokers(cluster)
                _produce_for_interval(cluster, topic, size)
                stored, cpu = _stored_mb(folder), brokers.cpu_seconds()
                megabytes, seconds = _produce_for_interval(cluster, topic, size)
                rates[is_on].values.append(megabytes / seconds)
                rates[is_on].cpu_seconds.append((brokers.cpu_seconds() - cpu) * 1_000 / megabytes)
                if is_on:
                    uploaded.values.append(100 * (_stored_mb(folder) - stored) / megabytes)
        share.values.append(100 * rates[True].values[-1] / rates[False].values[-1])
    return [*rates.values(), share, uploaded]


def limit(size: Size, folder: Path, kind: str) -> list[Measure]:
    """No backup to this disk can cost less than writing the bytes. If they have left the page
    cache, it must read them too. `dd` does both past the page cache, and checks nothing. It needs
    50 GB of disk."""
    megabytes, old = size.produced_mb // 2, folder / "old"
    old.write_bytes(os.urandom(MB) * megabytes)
    sources = {
        "alone": [],
        "beside dd that writes": ["if=/dev/zero", "iflag=count_bytes"],
        "beside dd that reads and writes": [f"if={old}", "iflag=count_bytes,direct"],
    }
    common = [
        "bs=4M",
        f"count={megabytes * MB >> 20}M",
        "oflag=direct",
        "conv=fsync",
        "status=none",
    ]
    rates = {name: Measure(f"produce 1 KB, acks=all, {name}", "MB/s", False) for name in sources}
    with Cluster(3) as cluster, tempfile.TemporaryDirectory(dir=folder) as copies:
        topic = cluster.fresh_topic(partitions=PARTITIONS)
        librdkafka.produce(cluster.bootstrap, topic, 1_000, size.produced_mb * 1_000, {})
        for number in range(size.rounds):
            for name in [*sources][:: 1 if number % 2 else -1]:
                began, source = time.monotonic(), sources[name]
                for step in range(2):
                    dd = ["dd", *source, *common, f"of={copies}/{name} {number} {step}"]
                    with subprocess.Popen(dd if source else ["true"]) as copying:
                        librdkafka.produce(cluster.bootstrap, topic, 1_000, megabytes * 1_000, {})
                    if copying.returncode:
                        raise RuntimeError("dd has failed")
                rates[name].values.append(2 * megabytes / (time.monotonic() - began))
    measures = [*rates.values()]
    for name in [*sources][1:]:
        measures.append(share := Measure(f"throughput {name}, of that alone", "%", False))
        pairs = zip(rates[name].values, rates["alone"].values, strict=True)
        share.values += [100 * beside / alone for beside, alone in pairs]
    return measures


def _produce_for_interval(cluster: Cluster, topic: str, size: Size) -> tuple[int, float]:
    """Returns the megabytes and the seconds."""
    began, megabytes, step_mb = time.monotonic(), 0, size.produced_mb // 2
    while time.monotonic() - began < size.lag_ms / 2_000:
        librdkafka.produce(cluster.bootstrap, topic, 1_000, step_mb * 1_000, {})
        megabytes += step_mb
    return megabytes, time.monotonic() - began


def _stored_mb(folder: Path) -> float:
    return sum(path.stat().st_size for path in folder.glob("**/data/**/*") if path.is_file()) / MB


def read(size: Size, folder: Path, kind: str) -> list[Measure]:
    """A restored cluster has no record on its disk. Each round has a new one."""
    plain = Measure(f"plain download of the objects, {kind}", "MB/s", False)
    remote = Measure(f"consume from the archive, {kind}", "MB/s", False)
    share = Measure("consuming, of the plain download", "%", False, "at least 50")
    count = size.archive_mb * MB // LARGE_RECORD_BYTES
    with _store(kind, folder) as url:
        cluster_id, _ = _fill(url, size.archive_mb)
        for _ in range(size.rounds):
            plain.values.append(asyncio.run(_download(url, cluster_id)))
            with Cluster(1, archive=url) as cluster:
                _restore(cluster, cluster_id)
                cpu = Brokers(cluster).cpu_seconds()
                remote.values.append(size.archive_mb / _consume(cluster, count))
                remote.cpu_seconds.append(Brokers(cluster).cpu_seconds() - cpu)
            share.values.append(100 * remote.values[-1] / plain.values[-1])
    return [plain, remote, share]


def restore(size: Size, folder: Path, kind: str) -> list[Measure]:
    """The larger archive also has ten times as many segments and extents."""
    times, memory = [], []
    with contextlib.ExitStack() as stores:
        sources = []
        for megabytes in (size.archive_mb, 10 * size.archive_mb):
            aim = "as with the smaller" if sources else ""
            url = stores.enter_context(_store("folder", folder))
            cluster_id, resident = _fill(url, megabytes)
            serves = Measure(f"a restore of {megabytes:,} MB serves after", "s", True, aim)
            writer = Measure(f"memory of a broker that tiered {megabytes:,} MB", "MB", True, aim)
            reader = Measure(f"memory after a restore of {megabytes:,} MB", "MB", True, aim)
            writer.values.append(resident)
            sources.append((url, cluster_id, serves, reader))
            times.append(serves)
            memory += [writer, reader]
        os.sync()
        for _ in range(size.rounds):
            for url, cluster_id, serves, reader in sources:
                with Cluster(1, archive=url) as cluster:
                    serves.values.append(_restore(cluster, cluster_id))
                    reader.values += Brokers(cluster).resident_megabytes()
    return [*times, *memory[::2], *memory[1::2]]


def requests(size: Size, folder: Path, kind: str) -> list[Measure]:
    """The only broker is also the archive coordinator, which makes most of the requests."""
    name = f"requests in {size.lag_ms // 1000} s, {size.partitions:,} busy partitions"
    measure = Measure(name, "requests", True, "at most 10 with the default lag")
    with (
        _store("folder", folder) as url,
        Cluster(1, archive=url, settings={LAG: size.lag_ms}) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        topic = cluster.fresh_topic(partitions=size.partitions)
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        )

        def produce_for(seconds: float) -> None:
            ends = time.monotonic() + seconds
            while (began := time.monotonic()) < ends:
                for index in range(size.partitions):
                    producer.produce(topic, bytes(100), partition=index)
                if producer.flush(_SECONDS_MAX):
                    raise RuntimeError("not everything was acknowledged")
                time.sleep(max(0, min(began + 1, ends) - time.monotonic()))

        produce_for(1)
        admin.create_restore_point("start")
        produce_for(size.lag_ms / 10_000)  # so that the count begins between two manifests
        before, cpu = _requests(cluster), Brokers(cluster).cpu_seconds()
        produce_for(size.lag_ms / 1000)
        measure.values.append(_requests(cluster) - before)
        measure.cpu_seconds.append(Brokers(cluster).cpu_seconds() - cpu)
    return [measure]


def _p99(cluster: Cluster, topic: str, seconds: float) -> float:
    return open_loop.measure(
        *(cluster.bootstrap, topic, PARTITIONS),
        rate=5_000,
        size=1_000,
        seconds=seconds,
        warm_up_seconds=1.0,
        linger_ms=5,
    ).p99


@contextlib.contextmanager
def _store(kind: str, folder: Path) -> Iterator[str]:
    """The URL of an empty archive, which is removed afterwards."""
    with (
        tempfile.TemporaryDirectory(dir=folder) as own,
        object_store(kind, Path(own)) as store,
        pytest.MonkeyPatch.context() as variables,
    ):
        store.use(variables)
        yield store.url


def _fill(url: str, megabytes: int) -> tuple[str, float]:
    """Let a broker tier a topic. Returns the cluster's id, and the broker's memory in MB."""
    settings = {LAG: 2_000, "log.retention.check.interval.ms": 1_000}
    with Cluster(1, archive=url, settings=settings) as cluster, Admin(cluster.bootstrap) as admin:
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
        return admin.backup_status().cluster_id, Brokers(cluster).resident_megabytes()[0]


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


async def _download(url: str, cluster_id: str) -> float:
    """MB/s of reading one whole object after the other."""
    store = open_store(url)
    keys = [key async for key, _ in store.list(f"{cluster_id}/data/")]
    began = time.monotonic()
    size = sum([len(await store.get(key)) for key in keys])
    return size / MB / (time.monotonic() - began)


def _requests(cluster: Cluster) -> float:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{cluster.http_address(1)}/metrics", timeout=_SECONDS_MAX) as page:
        (count,) = re.findall(r"^ottla_archive_requests_total\S* (\S+)", page.read().decode(), re.M)
    return float(count)


PARTS = {part.__name__: part for part in (cost, latency, sustained, limit, read, restore, requests)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--short", action="store_true", help="small sizes, to try it")
    parser.add_argument("--only", default=",".join(PARTS), help=f"some of {', '.join(PARTS)}")
    parser.add_argument("--store", choices=KINDS, default="s3", help="for the part 'read'")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
        for name in options.only.split(","):
            began = time.monotonic()
            found = PARTS[name](SMALL if options.short else FULL, Path(folder), options.store)
            print(f"{name}: {time.monotonic() - began:.0f} s", flush=True)
            print_table(found)


if __name__ == "__main__":
    main()
