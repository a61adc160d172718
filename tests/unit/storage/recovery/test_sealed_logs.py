"""After a clean stop, older files beyond a log's end are leftovers, and newer ones never are."""

from dataclasses import replace

import pytest

from storage.manifest.trust import LogTrust
from storage.vfs import read_file, replace_file
from tests.support.storage.damage import ranges
from tests.support.storage.disk import FOLDER, SMALL, Disk, append, batch

PLAIN = replace(SMALL, segment_bytes=400)  # two batches in a segment
MARK, MANIFEST = "/data/stop.mark", f"{FOLDER}/manifest"


def write(disk, log, count, timestamp_ms=None):
    for _ in range(count):
        append(log, batch(timestamp_ms=timestamp_ms or disk.clock.timestamp_ms()))


def stop(disk):
    disk.clock.advance(1_000)
    disk.manager.close()
    disk.clock.advance(1_000)


def start(disk):
    disk.vfs.process_crash()
    disk.start()
    return disk.open()


def copy_of(disk):
    paths = [MARK, *(f"{FOLDER}/{name}" for name in disk.vfs.listdir(FOLDER))]
    return {path: read_file(disk.vfs, path) for path in paths}


def put(disk, files, modified_ms):
    disk.vfs.timestamp_ms = lambda: modified_ms
    for path, content in files.items():
        replace_file(disk.vfs, path, content)
    disk.vfs.timestamp_ms = disk.clock.timestamp_ms


def replaced(disk):
    found = (name for name in disk.vfs.listdir(FOLDER) if name.endswith(".replaced"))
    return sorted(read_file(disk.vfs, f"{FOLDER}/{name}") for name in found)


@pytest.mark.parametrize(
    ("count", "keeps_times"), [(0, True), (1, True), (2, True), (3, True), (0, False), (3, False)]
)
def test_segments_of_the_first_pass_of_a_copy_are_set_aside(count, keeps_times):
    earlier = Disk(PLAIN)
    write(earlier, earlier.open(), 8)
    stop(earlier)
    disk = Disk(PLAIN)
    write(disk, disk.open(), count)
    stop(disk)
    stale = {
        path: content
        for path, content in copy_of(earlier).items()
        if not disk.vfs.exists(path) and path != MANIFEST
    }
    put(disk, stale, 1_000 if keeps_times else disk.clock.timestamp_ms())
    log = start(disk)
    assert (log.log_end_offset, ranges(log), log.facts.trust) == (count, [], LogTrust.SOUND)
    assert replaced(disk) == sorted(one for path, one in stale.items() if path.endswith(".log"))
    write(disk, log, 9)
    assert disk.restart().log_end_offset == count + 9


@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize("timestamp_ms", [None, 5], ids=["present records", "old records"])
@pytest.mark.parametrize("older", ["m", "c", "s", "mc", "ms", "cs", "mcs"])
def test_an_older_manifest_checkpoints_or_stop_mark_cost_no_segment(older, timestamp_ms, is_clean):
    disk = Disk(PLAIN)
    write(disk, disk.open(), 4)
    stop(disk)
    files, values = copy_of(disk), dict(disk.store.values)
    write(disk, start(disk), 5, timestamp_ms)
    if is_clean:
        stop(disk)
    chosen = {path: files[path] for key, path in (("m", MANIFEST), ("s", MARK)) if key in older}
    put(disk, chosen, disk.clock.timestamp_ms())
    if "c" in older:
        disk.store.values = values
    assert (start(disk).log_end_offset, replaced(disk)) == (9, [])


def test_a_whole_older_copy_over_the_folder_costs_no_later_segment():
    disk = Disk(PLAIN)
    write(disk, disk.open(), 3)
    stop(disk)
    files, values = copy_of(disk), dict(disk.store.values)
    write(disk, start(disk), 5)
    stop(disk)
    put(disk, files, 1_000)
    disk.store.values = values
    assert (start(disk).log_end_offset, replaced(disk)) == (8, [])
