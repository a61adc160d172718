"""Metrics of the free space on the disks of log directories and of the metadata folder.

A disk's *headroom* is the bytes and inodes that producers can still add to it. Its *incoming* bytes
are those that reassignments and lagging replicas still have to copy to it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.http.metrics.families import Family, add_samples
from storage.directories.headroom import Headroom


def disk_families(disks: Sequence[Headroom]) -> Iterator[Family]:
    disks = [disk for disk in disks if disk.capacity.size_bytes]
    inodes = [(disk.path, disk.capacity.inodes) for disk in disks if disk.capacity.inodes]
    gauges = (
        (
            "ottla_disk_size_bytes",
            "The size of the disk of a log directory or metadata folder.",
            [([disk.path], disk.capacity.size_bytes) for disk in disks],
        ),
        (
            "ottla_disk_headroom_bytes",
            "Free bytes above the reserve, less the incoming bytes. Can be negative.",
            [([disk.path], disk.left_bytes) for disk in disks],
        ),
        (
            "ottla_disk_incoming_bytes",
            "Bytes that moves, and replicas that catch up, still have to copy to the disk.",
            [([disk.path], disk.incoming_bytes) for disk in disks],
        ),
        (
            "ottla_disk_inodes",
            "The inodes of the disk. Absent if only its bytes limit the number of files.",
            [([path], counts.total) for path, counts in inodes],
        ),
        (
            "ottla_disk_headroom_inodes",
            "The free inodes of the disk. Absent if only its bytes limit the number of files.",
            [([path], counts.free) for path, counts in inodes],
        ),
    )
    for name, help_text, series in gauges:
        yield add_samples(GaugeMetricFamily(name, help_text, labels=["directory"]), series)
    yield add_samples(
        CounterMetricFamily(
            "ottla_disk_accepted_bytes",
            "Bytes that have been added to the incoming bytes of the disk.",
            labels=["directory"],
        ),
        [([disk.path], disk.incoming_bytes_total) for disk in disks],
    )
