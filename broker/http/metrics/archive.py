"""Metrics of backups and tiered storage. A broker without an archive has none of them.

The *archive* is the folder or bucket that stores backups and tiered records. A *restore point* is a
manifest from which a cluster can be restored. A collector yields None where the event loop may do
other work.

The metrics that begin with `ottla_remote_` have the names and meanings of Kafka's (KIP-405,
KIP-963).

The *coordinator* is the broker that writes the manifest.
"""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.http.metrics.families import Family
lazy from broker.archive.service import Archive
lazy from storage.archive.reading import ArchiveReader


def archive_families(archive: Archive) -> Iterator[Family | None]:
    yield from _store_families(archive)
    yield from _cache_families(archive.remote.reader)
    yield GaugeMetricFamily(
        "ottla_archive_lag_max_seconds",
        "The setting ottla.archive.lag.max.ms.",
        archive.settings.lag_ms_max / 1000,
    )
    manifest, status = archive.view.manifest, archive.status()
    topics = manifest.topics if manifest else ()
    restore_point = archive.view.newest_complete_point
    # While no topic is backed up, the age of the last point means nothing.
    has_backed_up_topic = any(topic.is_backed_up for topic in topics)
    yield GaugeMetricFamily(
        "ottla_archive_restore_point_timestamp_seconds",
        "The Unix time of the latest complete restore point that this broker knows.",
        restore_point.timestamp_ms / 1000 if restore_point and has_backed_up_topic else None,
    )
    yield GaugeMetricFamily(
        "ottla_remote_copy_lag_records",
        "Offsets that the last round of uploads left to the next. Only the coordinator has it.",
        status.lag if status.is_coordinator else None,
    )
    archived_bytes = 0
    for topic in topics if status.is_coordinator else ():
        for partition in topic.partitions:
            archived_bytes += sum(extent.records_bytes for extent in partition.extents)
            yield None
    yield GaugeMetricFamily(
        "ottla_remote_log_size_bytes",
        "Bytes of the batches in the latest manifest. Only the coordinator has it.",
        archived_bytes if status.is_coordinator else None,
    )


def _store_families(archive: Archive) -> Iterator[Family]:
    counts = archive.counts
    yield CounterMetricFamily(
        "ottla_remote_copy_bytes", "Bytes uploaded to the archive.", counts.uploaded_bytes
    )
    yield CounterMetricFamily(
        "ottla_remote_fetch_bytes", "Bytes downloaded from the archive.", counts.downloaded_bytes
    )
    yield CounterMetricFamily(
        "ottla_archive_requests", "Uploads, downloads, deletions and listings.", counts.requests
    )
    yield CounterMetricFamily(
        "ottla_archive_errors", "Requests to the archive that failed.", counts.errors
    )


def _cache_families(reader: ArchiveReader) -> Iterator[Family]:
    yield GaugeMetricFamily(
        "ottla_archive_cache_bytes", "Memory that downloaded records use.", reader.cached_bytes
    )
    yield CounterMetricFamily(
        "ottla_archive_cache_hits", "Look-ups that the cache served.", reader.counts.hits
    )
    yield CounterMetricFamily(
        "ottla_archive_cache_misses", "Look-ups that began a download.", reader.counts.misses
    )
