"""`compaction.state` does not hold up the changes that free a full disk."""

import pytest

from storage.log.expiry import delete_old_segments
from storage.manifest.deletions import PendingTombstones
from tests.support.storage.disk import Disk, fill

pytestmark = pytest.mark.usefixtures("both_levels")


def test_retention_continues_after_a_removal_without_a_free_byte():
    disk = Disk()
    log = disk.open()
    fill(log, 20)
    log.flush()
    log.deletions.note_pending(PendingTombstones(3))
    disk.vfs.capacity = disk.vfs.used_bytes()
    log.deletions.note_removal(3)
    log.advance_log_start(15)
    assert delete_old_segments(log, 1_000, 20)
    assert "0.log" not in disk.files()
    disk.vfs.capacity = None
    assert disk.power_cut().deletions.removed == log.deletions.removed
