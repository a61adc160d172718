"""Metrics of log directories and of their work: syncs, flushes, retention and compaction."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from broker.http.metrics.families import Family, add_duration_histograms, add_samples
from storage.directories.directory import LogDirectory
from storage.manager.manager import LogManager
from storage.vfs import UNLIMITED_FREE_BYTES
from storage.work_counts import WorkCounts


def storage_families(logs: LogManager, compaction: WorkCounts) -> Iterator[Family]:
    yield add_samples(
        GaugeMetricFamily(
            "ottla_log_directory_online",
            "0 once the disk of a log directory has failed.",
            labels=["directory"],
        ),
        [([directory.path], int(not directory.offline)) for directory in logs.directories],
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_log_directory_full",
            "1 while a log directory accepts no appends.",
            labels=["directory"],
        ),
        [([directory.path], int(directory.free_space.full)) for directory in logs.directories],
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_log_directory_free_bytes",
            "Free space on the disk of a log directory, as last measured.",
            labels=["directory"],
        ),
        [
            ([directory.path], directory.free_space.free)
            for directory in logs.directories
            if directory.free_space.free != UNLIMITED_FREE_BYTES
        ],
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_log_directory_delay_seconds",
            "How long a write to a log directory takes at present, in steps; 0 below 0.05.",
            labels=["directory"],
        ),
        [([directory.path], directory.delay_ms / 1000) for directory in logs.directories],
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_log_directory_unwritten_bytes",
            "Bytes of batches that wait in memory for the disk of a log directory.",
            labels=["directory"],
        ),
        [([directory.path], directory.writer.unwritten_bytes) for directory in logs.directories],
    )
    yield from sync_families(logs.directories)
    yield GaugeMetricFamily("ottla_logs", "Open logs.", len(logs.logs()))
    counts = logs.housekeeping.counts
    yield CounterMetricFamily("ottla_log_flushes", "Syncs of logs.", counts.flushes)
    yield CounterMetricFamily(
        "ottla_log_flush_seconds", "Time that syncs of logs took.", counts.flush_ns / 1e9
    )
    yield CounterMetricFamily(
        "ottla_retention_deleted_segments",
        "Log segments that retention deleted.",
        counts.segments_deleted,
    )
    yield CounterMetricFamily(
        "ottla_retention_deleted_bytes",
        "Bytes of the segments that retention deleted.",
        counts.bytes_deleted,
    )
    yield CounterMetricFamily(
        "ottla_compactions", "Completed passes of compaction.", compaction.compactions
    )
    yield CounterMetricFamily(
        "ottla_compaction_failures",
        "Passes of compaction that failed.",
        compaction.compaction_failures,
    )
    yield CounterMetricFamily(
        "ottla_compaction_seconds",
        "Time that passes of compaction took.",
        compaction.compaction_ns / 1e9,
    )
    yield CounterMetricFamily(
        "ottla_compaction_read_bytes", "Bytes before compaction.", compaction.compaction_bytes_read
    )
    yield CounterMetricFamily(
        "ottla_compaction_written_bytes",
        "Bytes after compaction.",
        compaction.compaction_bytes_written,
    )


def sync_families(directories: Sequence[LogDirectory]) -> Iterator[Family]:
    """Yield the metrics of the rounds of syncs that replicas wait for."""
    rounds = [
        ([directory.path, target], counts)
        for directory in directories
        for target, counts in (
            ("journal", directory.writer.journal_counts),
            ("files", directory.writer.file_counts),
        )
    ]
    yield add_duration_histograms(
        HistogramMetricFamily(
            "ottla_sync_round_duration_seconds",
            "Time of a round of syncs, in the journal or of the logs' own files.",
            labels=["directory", "target"],
        ),
        [(labels, counts.durations) for labels, counts in rounds],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_sync_round_logs",
            "Logs that rounds have synced, in the journal or in their own files.",
            labels=["directory", "target"],
        ),
        [(labels, counts.log_count) for labels, counts in rounds],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_journal_appended_bytes",
            "Bytes of batches that rounds have copied to the journal of a log directory.",
            labels=["directory"],
        ),
        [
            ([directory.path], directory.writer.journal_counts.journaled_bytes)
            for directory in directories
        ],
    )
