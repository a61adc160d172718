"""Runs one program in a process of its own, and measures a window of its steady state."""

import gc
import multiprocessing
import threading
import time
from multiprocessing.connection import Connection

from confluent_kafka import Producer

from ottla.client.admin import Admin
from ottla.client.model import OffsetSpec
from tests.benchmark.listener.programs import Program
from tests.benchmark.listener.work import INPUT, KEYS, PARTITIONS, Job, order_record
from tests.support.waiting import wait_until

RECORDS = 2_000_000
WARM_UP_SECONDS = 0.2
WINDOW_SECONDS = 0.8
_PREFETCHED_MAX = 300_000
"""A window ends this far before the end of the input, while the client still pays for fetches."""
_WAIT_SECONDS_MAX = 30.0

_processes = multiprocessing.get_context("forkserver")
_processes.set_forkserver_preload([__name__])  # not FastStream: its heap slows collections


def fill(admin: Admin, bootstrap: str) -> None:
    """Write the input that all runs read."""
    admin.create_topic(INPUT, partitions=PARTITIONS, replication_factor=1)
    producer = Producer({"bootstrap.servers": bootstrap, "delivery.report.only.error": True})
    records = [order_record(number) for number in range(50 * KEYS)]
    for _ in range(RECORDS // len(records)):
        for value, key in records:
            producer.produce(INPUT, value, key)
        producer.flush(_WAIT_SECONDS_MAX)
    assert _stored(admin, INPUT) >= RECORDS, "the broker did not accept the input"


def measure(admin: Admin, program: Program, job: Job) -> float:
    """Records a second. A program that is at least once must commit them, and store its results."""
    if job.to is not None:
        admin.create_topic(job.to, partitions=PARTITIONS, replication_factor=1)
    results, child_end = _processes.Pipe(duplex=False)
    process = _processes.Process(target=_run, args=(program, job, child_end), daemon=True)
    process.start()
    child_end.close()
    try:
        assert results.poll(_WAIT_SECONDS_MAX), f"{program.name} handles no records"
        rate, handled = results.recv()
        if program.is_at_least_once:
            wait_until(
                lambda: sum(admin.committed_offsets(job.group).values()) >= handled,
                f"the commits of {program.name}",
                seconds_max=_WAIT_SECONDS_MAX,
                pause_seconds=0.02,
            )
            assert job.to is None or _stored(admin, job.to) >= handled, "results are missing"
    finally:
        process.kill()
        process.join()
        results.close()
    if job.to is not None:
        admin.delete_topic(job.to)
    return rate


def _run(program: Program, job: Job, results: Connection) -> None:
    gc.collect()  # the first collection after a fork copies the heap
    threading.Thread(target=_watch, args=(job, results), daemon=True).start()
    program.run(job)


def _watch(job: Job, results: Connection) -> None:
    wait_until(
        lambda: job.handled > 2,
        "the first records",
        seconds_max=_WAIT_SECONDS_MAX,
        pause_seconds=0.02,
    )
    time.sleep(WARM_UP_SECONDS)
    first, began_at = job.handled, time.monotonic()

    def is_over() -> bool:
        is_due = time.monotonic() - began_at >= WINDOW_SECONDS
        return job.handled > (first if is_due else RECORDS - _PREFETCHED_MAX)

    wait_until(is_over, "further records", seconds_max=_WAIT_SECONDS_MAX, pause_seconds=0.02)
    last = job.handled
    results.send(((last - first) / (time.monotonic() - began_at), last))


def _stored(admin: Admin, topic: str) -> int:
    ends = admin.list_offsets({(topic, index): OffsetSpec.LATEST for index in range(PARTITIONS)})
    return sum(end.offset or 0 for end in ends.values())
