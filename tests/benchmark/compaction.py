"""CPU time and memory of compacting distinct keys.

python -m tests.benchmark.compaction [--buffer-mib 64] [KEYS ...]
"""

from __future__ import annotations

import argparse
import asyncio
import resource
import sys
import tempfile

from ottla.core.clock import SystemClock
from ottla.record.build import build_batch
from storage.compaction.compactor import Compactor
from storage.config import LogConfig
from storage.manager import LogManager
from storage.vfs import OsVfs

CONFIG = LogConfig(
    cleanup_policy=frozenset({"compact"}), segment_bytes=16 << 20, min_cleanable_dirty_ratio=0.0
)
BATCH_RECORDS = 500


def measure(folder: str, keys: int, buffer_bytes: int) -> str:
    clock, vfs = SystemClock(), OsVfs()
    logs = LogManager.open([folder], cluster_id="benchmark", node_id=1, clock=clock, vfs=vfs)
    logs.mark_running(1)
    log = logs.open_log("table", 0, bytes(range(16)), CONFIG)
    timestamp_ms = clock.timestamp_ms()
    for first in range(0, keys, BATCH_RECORDS):
        numbers = range(first, min(first + BATCH_RECORDS, keys))
        batch = build_batch([(b"customer-%011d" % n, b"value", (), timestamp_ms) for n in numbers])
        log.append_as_leader(
            memoryview(batch), leader_epoch=0, timestamp_ms=timestamp_ms, internal=True
        )
    log.seal(log.active_segment)
    log.flush()
    logs.note_high_watermark(log.topic_id, 0, keys)
    compactor = Compactor(logs, vfs, clock, dedupe_buffer_bytes=buffer_bytes)
    size, before = log.size_bytes, resource.getrusage(resource.RUSAGE_CHILDREN)
    while asyncio.run(compactor.compact_one()):
        pass
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert (log.clean_offset, log.size_bytes) == (keys, size)
    logs.close()
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    peak_mib = after.ru_maxrss >> (20 if sys.platform == "darwin" else 10)
    return (
        f"{keys:>12,} keys: {seconds:6.1f} s of CPU, {seconds / keys * 1e6:5.1f} µs a key, "
        f"passes: {compactor.counts.compactions}, largest process so far: {peak_mib} MiB"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("keys", type=int, nargs="*", default=[1_000_000, 10_000_000])
    parser.add_argument("--buffer-mib", type=int, default=64)
    arguments = parser.parse_args()
    for keys in arguments.keys:
        with tempfile.TemporaryDirectory() as folder:
            print(measure(folder, keys, arguments.buffer_mib << 20), flush=True)


if __name__ == "__main__":
    main()
