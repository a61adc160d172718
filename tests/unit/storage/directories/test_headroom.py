from __future__ import annotations

import pytest

from broker.http.metrics.disks import disk_families
from storage.directories.headroom import Headroom
from storage.vfs import FileSystemCapacity, InodeCounts
from tests.support.broker.metrics_page import values

MB, GB = 10**6, 10**9


@pytest.mark.parametrize(
    ("size_bytes", "left_bytes", "is_low"),
    [
        (500 * GB, 40 * GB, False),
        (500 * GB, 4 * GB, True),
        (80 * GB, 3 * GB, False),
        (20 * GB, 1 * GB, True),
        (100 * MB, 20 * MB, False),
        (100 * MB, 9 * MB, True),
        (0, 0, False),
    ],
)
def test_a_large_disk_is_low_at_a_smaller_share(
    size_bytes: int, left_bytes: int, is_low: bool
) -> None:
    assert Headroom("/d", FileSystemCapacity(size_bytes), left_bytes).is_low == is_low


def test_a_disk_with_few_inodes_is_low_whatever_its_bytes() -> None:
    headroom = Headroom("/d", FileSystemCapacity(GB, InodeCounts(65_536, 6_000)), GB)
    assert headroom.is_low
    assert headroom.describe() == "has only 6,000 of 65,536 inodes free"
    assert not Headroom("/d", FileSystemCapacity(GB, InodeCounts(30_000_000, 1_000_000)), GB).is_low


def test_the_metrics_leave_out_what_a_file_system_does_not_limit() -> None:
    disks = [
        Headroom(
            "/ext4",
            FileSystemCapacity(100, InodeCounts(9, 7)),
            50,
            incoming_bytes=60,
            incoming_bytes_total=70,
        ),
        Headroom("/btrfs", FileSystemCapacity(100), 50),
        Headroom("/unknown", FileSystemCapacity(), 50),
    ]
    assert values(disk_families(disks)) == {
        ("ottla_disk_size_bytes", "/ext4"): 100,
        ("ottla_disk_headroom_bytes", "/ext4"): -10,
        ("ottla_disk_incoming_bytes", "/ext4"): 60,
        ("ottla_disk_accepted_bytes_total", "/ext4"): 70,
        ("ottla_disk_inodes", "/ext4"): 9,
        ("ottla_disk_headroom_inodes", "/ext4"): 7,
        ("ottla_disk_size_bytes", "/btrfs"): 100,
        ("ottla_disk_headroom_bytes", "/btrfs"): 50,
        ("ottla_disk_incoming_bytes", "/btrfs"): 0,
        ("ottla_disk_accepted_bytes_total", "/btrfs"): 0,
    }
