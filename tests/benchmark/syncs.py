"""`make bench WHAT=syncs`: operations that wait for syncs, on fast and slow disks.

Three nodes run with syncs that take 0, 2 and 20 ms longer, and with write caching. The time of an
operation at 20 ms shows how many syncs it waits for, one after the other.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import confluent_kafka

from ottla.app import App
from ottla.client import Admin, ShareConsumer
from ottla.testing import Cluster
from tests.benchmark.compare import librdkafka
from tests.benchmark.recorded import Figures, Parser
from tests.support.archive.restores import restore
from tests.support.slow_syncs import build_library, slow_down_syncs
from tests.support.waiting import wait_until

Timings = Iterator[tuple[str, float]]
"""The name and the seconds of each operation."""

DISKS = {
    "write caching": (True, 0),
    "0 ms": (False, 0),
    "2 ms": (False, 2),
    "20 ms": (False, 20),
    "write caching, 20 ms": (True, 20),
}
"""Whether a column has write caching, and the delay of its syncs in ms."""
WIDE = 100
"""The partitions of a large operation, unless PARTITIONS is set."""
_REPEATS = 15
_RECORD = bytes(200)
_SECONDS_MAX = 300


def transactions(cluster: Cluster, wide: int) -> Timings:
    topic = cluster.fresh_topic(partitions=wide)
    settings = {"transactional.id": "bench", "linger.ms": 0, "log_level": 0}
    producer = confluent_kafka.Producer({**cluster.client_config, **settings})
    producer.init_transactions(_SECONDS_MAX)

    def commit(partitions: int) -> None:
        producer.begin_transaction()
        for index in range(partitions):
            producer.produce(topic, _RECORD, partition=index)
        producer.commit_transaction(_SECONDS_MAX)

    yield "a transaction of 1 record", _median_seconds(lambda: commit(1))
    yield f"the first on {wide} new partitions", _seconds(lambda: commit(wide))
    yield f"a transaction on {wide} partitions", _median_seconds(lambda: commit(wide))


def offset_commits(cluster: Cluster, wide: int) -> Timings:
    topic = cluster.fresh_topic(partitions=wide)
    consumer = confluent_kafka.Consumer({**cluster.client_config, "group.id": "bench"})

    def commit(partitions: int) -> None:
        offsets = [confluent_kafka.TopicPartition(topic, index, 0) for index in range(partitions)]
        consumer.commit(offsets=offsets, asynchronous=False)

    with contextlib.closing(consumer):
        yield "a commit of 1 offset", _median_seconds(lambda: commit(1))
        yield f"a commit of {wide} offsets", _median_seconds(lambda: commit(wide))


def share_acknowledgements(cluster: Cluster, wide: int) -> Timings:
    for count in (1, 500):
        topic = cluster.fresh_topic(partitions=1)
        batches = {"batch.num.messages": str(count), "linger.ms": "100"}
        librdkafka.produce(cluster.bootstrap, topic, len(_RECORD), count * _REPEATS, batches)
        with Admin(cluster.bootstrap) as admin:
            admin.set_share_offsets(topic, {(topic, 0): 0})
        with ShareConsumer(cluster.bootstrap, group=topic) as worker:
            worker.subscribe([topic])

            def acknowledge(worker: ShareConsumer = worker, count: int = count) -> None:
                for record in worker.poll(_SECONDS_MAX, count):
                    worker.accept(record)
                if worker.commit():
                    raise RuntimeError("an acknowledgement was not confirmed")

            yield f"acquire and acknowledge {count}", _median_seconds(acknowledge)


def sends(cluster: Cluster, wide: int) -> Timings:
    topic = cluster.fresh_topic(partitions=wide)
    app = App("bench", bootstrap=cluster.bootstrap)

    async def send(count: int) -> None:
        await asyncio.gather(*(app.send(topic, _RECORD, key=key) for key in range(count)))

    with asyncio.Runner() as runner:
        runner.run(app.__aenter__())
        yield "`app.send`", _median_seconds(lambda: runner.run(send(1)))
        yield "1,000 of them at once", _median_seconds(lambda: runner.run(send(1_000)))
        runner.run(app.__aexit__(None, None, None))


def moves(cluster: Cluster, wide: int) -> Timings:
    for partitions, megabytes in ((1, 1), (wide, max(wide // 100, 1)), (1, 200)):
        topic = _filled_topic(cluster, partitions, megabytes, replicas=1)
        name = f"move {megabytes} MB in {partitions} partitions"
        yield name, _seconds(lambda topic=topic: _move(cluster, topic))


def disk_moves(cluster: Cluster, wide: int) -> Timings:
    topic = _filled_topic(cluster, wide, 10, replicas=1)
    with Admin(cluster.bootstrap, timeout_seconds=_SECONDS_MAX) as admin:

        def source_log_count() -> int:
            return len(admin.describe_log_directories([1])[1][0].sizes)

        def move() -> None:
            target = admin.describe_log_directories([1])[1][1].path
            admin.move_between_disks(1, {(topic, index): target for index in range(wide)})
            # Each look lists all logs, so frequent looks would slow the moves down.
            pause_seconds = wide / 1_000
            wait_until(
                lambda: not source_log_count(),
                seconds_max=_SECONDS_MAX,
                pause_seconds=pause_seconds,
            )

        yield f"move half of {wide} partitions to the other disk", _seconds(move)


def deletions(cluster: Cluster, wide: int) -> Timings:
    topic = _filled_topic(cluster, wide, 10, replicas=3)
    with Admin(cluster.bootstrap, timeout_seconds=_SECONDS_MAX) as admin:

        def delete() -> None:
            admin.delete_topics([topic])
            wait_until(
                lambda: not any(cluster.directory.glob(f"*/log/{topic}-*[0-9]")),
                seconds_max=_SECONDS_MAX,
            )

        def undelete() -> None:
            admin.undelete_topic(*admin.list_deleted_topics())
            _fill(cluster, topic, 10)

        yield f"delete {wide} partitions", _seconds(delete)
        yield "undelete them, and write 10 MB", _seconds(undelete)


def restores(cluster: Cluster, wide: int) -> Timings:
    for partitions, megabytes in ((1, 1), (wide, 100)):
        topic = _filled_topic(cluster, partitions, megabytes, replicas=3)
        with Admin(cluster.bootstrap, timeout_seconds=_SECONDS_MAX) as admin:
            back_up = partial(admin.create_restore_point, topic)
            yield f"back up {megabytes} MB in {partitions} partitions", _seconds(back_up)
        fields = {"point_name": topic, "topic": topic, "new_name": f"{topic}-copy"}
        name = f"restore {megabytes} MB in {partitions} partitions"
        yield name, _seconds(lambda fields=fields: restore(cluster, is_download=True, **fields))


OPERATIONS = {
    "transactions": transactions,
    "offsets": offset_commits,
    "shares": share_acknowledgements,
    "sends": sends,
    "moves": moves,
    "disks": disk_moves,
    "deletions": deletions,
    "restores": restores,
}


def _filled_topic(cluster: Cluster, partitions: int, megabytes: int, replicas: int) -> str:
    topic = cluster.fresh_topic(partitions=partitions, replication_factor=replicas)
    _fill(cluster, topic, megabytes)
    return topic


def _fill(cluster: Cluster, topic: str, megabytes: int) -> None:
    spread = {"sticky.partitioning.linger.ms": "0"}
    librdkafka.produce(cluster.bootstrap, topic, 1_000, megabytes * 1_000, spread)


def _move(cluster: Cluster, topic: str) -> None:
    """Move each partition to the next broker."""
    with Admin(cluster.bootstrap) as admin:
        partitions = admin.describe_topic(topic).partitions
        admin.alter_reassignments({(topic, p.index): [p.leader_id % 3 + 1] for p in partitions})
        while admin.list_reassignments():
            time.sleep(0.01)


def _seconds(operation: Callable[[], object]) -> float:
    began = time.monotonic()
    operation()
    return time.monotonic() - began


def _median_seconds(operation: Callable[[], object]) -> float:
    return statistics.median(_seconds(operation) for _ in range(_REPEATS))


@contextlib.contextmanager
def _cluster(is_caching: bool, delay_ms: int, operation: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as name:
        os.environ["LD_PRELOAD"] = str(build_library(Path(name)))
        archive = Path(name, "archive") if operation == "restores" else None
        brokers, settings = 3, {"ottla.topic.undelete.ms": 86_400_000}
        if operation == "disks":
            logs = f"{name}/cluster/node-1/log"  # only syncs in this folder are slow
            brokers, settings = 1, {"log.dirs": f"{logs}/a,{logs}/b"}
        settings["ottla.log.write.caching"] = is_caching
        cluster = Cluster(brokers, directory=f"{name}/cluster", settings=settings, archive=archive)
        with cluster:
            del os.environ["LD_PRELOAD"]
            for node in cluster.node_ids:
                slow_down_syncs(cluster, node, delay_ms)
            yield cluster


def main() -> None:
    parser = Parser("syncs", __doc__)
    parser.add_argument("--only", default=",".join(OPERATIONS), help="names, with commas")
    parser.add_argument("--partitions", type=int, default=WIDE)
    parser.add_argument("--short", action="store_true", help="leave out the slow disks")
    options = parser.parse_args()
    columns = [
        column for column, (_, delay_ms) in DISKS.items() if not (options.short and delay_ms)
    ]
    figures = Figures()
    for number in range(options.rounds):
        for name in options.only.split(","):
            for column in reversed(columns) if number % 2 else columns:
                os.sync()
                with _cluster(*DISKS[column], name) as cluster:
                    for row, seconds in OPERATIONS[name](cluster, options.partitions):
                        figures.note(row, 1_000 * seconds, "ms", column)
    parser.report(options, "syncs", figures)


if __name__ == "__main__":
    main()
