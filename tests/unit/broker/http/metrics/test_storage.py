from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from broker.http.metrics.storage import storage_families
from storage.directories.free_space import FreeSpace
from storage.vfs import UNLIMITED_FREE_BYTES
from storage.work_counts import SyncCounts, WorkCounts
from tests.support.broker.metrics_page import values


def directory(
    path: str, *, offline: bool = False, free: int = UNLIMITED_FREE_BYTES, reserve: int = 0
) -> Any:
    free_space = FreeSpace(path, measure=lambda: free, reserve=reserve)
    free_space.note(free)
    writer = SimpleNamespace(
        unwritten_bytes=11, journal_counts=SyncCounts(), file_counts=SyncCounts()
    )
    return SimpleNamespace(
        path=path, offline=offline, free_space=free_space, delay_ms=400, writer=writer
    )


def test_each_directory_tells_of_its_disk() -> None:
    counts, compaction = WorkCounts(), WorkCounts()
    counts.note_flush(2_500_000_000)
    counts.segments_deleted, counts.bytes_deleted = 3, 4
    compaction.compactions, compaction.compaction_failures = 5, 6
    compaction.compaction_ns = 7_000_000_000
    compaction.compaction_bytes_read, compaction.compaction_bytes_written = 8, 9
    logs = SimpleNamespace(
        directories=[
            directory("/a", free=1_000, reserve=100),
            directory("/b", free=50, reserve=100),
            directory("/c", offline=True),
        ],
        logs=lambda: [object()] * 10,
        housekeeping=SimpleNamespace(counts=counts),
    )
    found = values(storage_families(cast(Any, logs), compaction))
    online = {path: found["ottla_log_directory_online", path] for path in ("/a", "/b", "/c")}
    assert online == {"/a": 1, "/b": 1, "/c": 0}
    full = {path: found["ottla_log_directory_full", path] for path in ("/a", "/b", "/c")}
    assert full == {"/a": 0, "/b": 1, "/c": 0}
    assert found["ottla_log_directory_free_bytes", "/a"] == 1_000
    assert found["ottla_log_directory_free_bytes", "/b"] == 50
    assert ("ottla_log_directory_free_bytes", "/c") not in found  # it was never measured
    assert found["ottla_log_directory_delay_seconds", "/a"] == 0.4
    assert found["ottla_log_directory_unwritten_bytes", "/a"] == 11
    assert found["ottla_logs",] == 10
    assert found["ottla_log_flushes_total",] == 1
    assert found["ottla_log_flush_seconds_total",] == 2.5
    assert found["ottla_retention_deleted_segments_total",] == 3
    assert found["ottla_retention_deleted_bytes_total",] == 4
    assert found["ottla_compactions_total",] == 5
    assert found["ottla_compaction_failures_total",] == 6
    assert found["ottla_compaction_seconds_total",] == 7
    assert found["ottla_compaction_read_bytes_total",] == 8
    assert found["ottla_compaction_written_bytes_total",] == 9
