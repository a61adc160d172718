"""What a start, a scrub and a compaction make of files that are not the recorded ones."""

import asyncio
from dataclasses import replace

import pytest
from crc32c import crc32c

from storage import names
from storage.checkpoints.cache import Checkpoints
from storage.directories.directory import StopState
from storage.directories.folders import PartitionFolders
from storage.errors import DamagedBatch, LogDamaged
from storage.log.expiry import delete_old_segments
from storage.manager.manager import LogManager
from storage.manifest.marker_files import is_marker
from storage.manifest.trust import LogTrust
from storage.recovery.survey import RecoveryContext, scan_log_folder
from storage.recovery.verdict import Verdict, judge
from storage.segments.checking import SliceCrcChecker
from storage.segments.slices import LogSlice
from storage.vfs import OpenMode, read_file, replace_file
from tests.support.storage.compaction import COMPACTED, compact, keyed, records_of
from tests.support.storage.damage import flip, place_of, ranges, repair_from, scrub, served
from tests.support.storage.disk import FOLDER, SMALL, TOPIC_ID, Disk, append
from tests.support.storage.manifests import check_recorded

MANIFEST = f"{FOLDER}/manifest"
PLAIN = replace(SMALL, segment_bytes=400)


def write(log, count, value=b"ours"):
    for _ in range(count):
        append(log, keyed((b"k%02d" % (log.log_end_offset % 7), value)))


def stopped(value=b"ours", config=PLAIN, manifests=True):
    """Segments at 0, 5, 10 and 15, and the end at 18."""
    disk = Disk(config, manifests=manifests)
    write(log := disk.open(), 18, value)
    batches = served(log)
    disk.manager.close()
    return disk, batches


def start(disk, *, is_replicated=True):
    disk.vfs.process_crash()
    disk.start()
    return disk.open(is_replicated=is_replicated)


def verdicts(disk):
    circumstances = RecoveryContext(TOPIC_ID, 0, StopState.CLEAN, expects_manifest=True)
    judgement = judge(scan_log_folder(disk.vfs, FOLDER, circumstances))
    return [(one.verdict, one.base_offset, one.end_offset) for one in judgement.findings]


def replaced(disk):
    found = [name for name in disk.vfs.listdir(FOLDER) if name.endswith(".replaced")]
    return [read_file(disk.vfs, f"{FOLDER}/{name}") for name in found]


def lose_checkpoints(disk):
    disk.store.values.clear()


def test_an_untouched_log_has_no_findings():
    assert verdicts(stopped()[0]) == []


@pytest.mark.parametrize("loses_checkpoints", [False, True])
@pytest.mark.parametrize("removed", [(0,), (5,), (0, 5), (5, 10), (0, 10)])
def test_removed_segments_are_missing_with_their_exact_offsets(removed, loses_checkpoints):
    disk, batches = stopped()
    for base_offset in removed:
        disk.vfs.unlink(disk.path(base_offset))
    if loses_checkpoints:
        lose_checkpoints(disk)
    assert verdicts(disk) == [(Verdict.MISSING, base, base + 5) for base in removed]
    log = start(disk)
    assert ranges(log) == [(base, base + 5) for base in removed]
    assert (log.log_start_offset, log.deleted_below, log.log_end_offset) == (0, 0, 18)
    is_sound = 0 not in removed and not loses_checkpoints  # they have the leader epochs
    assert log.facts.trust is (LogTrust.SOUND if is_sound else LogTrust.SHORTENED)
    repair_from(log, batches)
    log.facts.note_log_matches_leader()
    log = disk.restart()
    assert served(log) == batches
    check_recorded(log)


@pytest.mark.parametrize("base_offset", [0, 10])
def test_another_logs_segment_with_the_same_offsets_and_size_is_set_aside(base_offset):
    disk, batches = stopped()
    other = read_file(stopped(b"THEM")[0].vfs, disk.path(base_offset))
    assert len(other) == len(read_file(disk.vfs, disk.path(base_offset)))
    replace_file(disk.vfs, disk.path(base_offset), other)
    assert verdicts(disk) == [(Verdict.FOREIGN, base_offset, base_offset + 5)]
    log = start(disk)
    assert (ranges(log), replaced(disk)) == ([(base_offset, base_offset + 5)], [other])
    repair_from(log, batches)
    assert served(disk.restart()) == batches


def test_the_right_file_can_be_put_back_after_a_start_without_it():
    disk, batches = stopped()
    right = read_file(disk.vfs, disk.path(5))
    disk.vfs.unlink(disk.path(5))
    assert ranges(start(disk, is_replicated=False)) == [(5, 10)]
    disk.manager.close()
    replace_file(disk.vfs, disk.path(5), right)
    assert served(start(disk, is_replicated=False)) == batches


def test_an_older_copy_of_a_compacted_segment_brings_no_record_back():
    disk, _ = stopped(config=replace(COMPACTED, segment_bytes=400))
    older = {base: read_file(disk.vfs, disk.path(base)) for base in (0, 5)}
    log = start(disk)
    assert compact(disk, log)
    compacted = records_of(log)
    disk.manager.close()
    for base_offset, data in older.items():
        replace_file(disk.vfs, disk.path(base_offset), data)
    assert {verdict for verdict, _, _ in verdicts(disk)} <= {Verdict.FOREIGN, Verdict.LEFTOVER}
    log = start(disk)
    assert sorted(replaced(disk)) == sorted(older.values())
    assert min(served(log)) >= min(10, compacted[0][0])


def test_a_last_file_that_was_cut_short_after_a_clean_stop_gets_a_damaged_range():
    disk, _ = stopped()
    spoil_tail(disk, "short")
    log = start(disk)
    assert (ranges(log), log.log_end_offset) == ([(16, 18)], 18)


@pytest.mark.parametrize("fault", ["removed", "foreign"])
def test_a_replica_that_lacks_its_synced_end_is_left_as_it_is(fault):
    disk, _ = stopped()
    spoil_tail(disk, fault)
    lose_checkpoints(disk)
    before = disk.files()
    with pytest.raises(LogDamaged, match="below offset 18"):
        start(disk)
    assert disk.files() == before


@pytest.mark.parametrize(("fault", "first"), [("removed", 15), ("short", 16), ("foreign", 15)])
def test_the_only_replica_serves_the_rest_and_reports_its_end(fault, first):
    disk, batches = stopped()
    spoil_tail(disk, fault)
    log = start(disk, is_replicated=False)
    assert (ranges(log), log.log_end_offset) == ([(first, 18)], 18)
    write(log, 1)
    found = served(disk.restart())
    assert found == {**{at: one for at, one in batches.items() if at < first}, 18: found[18]}


def spoil_tail(disk, fault):
    path = disk.path(15)
    if fault == "removed":
        disk.vfs.unlink(path)
    elif fault == "short":
        disk.vfs.open(path, OpenMode.WRITE).truncate(disk.size(path[len(FOLDER) + 1 :]) // 2)
    else:
        replace_file(disk.vfs, path, read_file(stopped(b"THEM")[0].vfs, path))


def test_a_deleted_segment_that_is_put_back_is_removed_again():
    disk, _ = stopped()
    old = read_file(disk.vfs, disk.path(0))
    (log := start(disk)).advance_log_start(7)
    assert delete_old_segments(log, 0, 18)
    disk.manager.close()
    replace_file(disk.vfs, disk.path(0), old)
    lose_checkpoints(disk)
    assert verdicts(disk) == [(Verdict.DELETED, 0, None)]
    assert min(served(start(disk))) == 7


@pytest.mark.parametrize("fault", ["removed", "empty", "older", "another partition's"])
def test_the_copy_in_the_checkpoints_stands_for_a_lost_manifest(fault):
    disk, _ = stopped()
    older = read_file(disk.vfs, MANIFEST)
    (log := start(disk)).advance_log_start(7)
    write(log, 5)
    batches = served(log)
    disk.manager.close()
    if fault == "removed":
        disk.vfs.unlink(MANIFEST)
    elif fault == "another partition's":
        other = Disk(PLAIN)
        write(other.manager.open_log("t", 1, TOPIC_ID, PLAIN), 9)
        other.manager.close()
        replace_file(disk.vfs, MANIFEST, read_file(other.vfs, "/data/t-1/manifest"))
    else:
        replace_file(disk.vfs, MANIFEST, older if fault == "older" else b"")
    log = start(disk)
    assert (served(log), log.deleted_below, log.facts.trust) == (batches, 7, LogTrust.SHORTENED)
    log.facts.note_log_matches_leader()
    disk.manager.close()
    lose_checkpoints(disk)
    check_recorded(log := start(disk))
    assert log.deleted_below == 7


def test_without_its_manifest_and_its_checkpoints_a_log_proves_nothing_until_it_is_compared():
    disk, _ = stopped()
    (log := start(disk)).advance_log_start(10)
    assert delete_old_segments(log, 0, 18)
    disk.manager.close()
    disk.vfs.unlink(MANIFEST)
    lose_checkpoints(disk)
    assert verdicts(disk) == [(Verdict.UNPROVEN, 10, None)]
    for _ in range(3):
        log = start(disk)
        assert (log.log_start_offset, log.deleted_below) == (10, 0)
        assert log.facts.trust is LogTrust.UNPROVEN
        disk.keep_house(6_000)


@pytest.mark.parametrize("manifests", [False, True])
def test_a_restart_does_not_turn_a_young_logs_missing_start_into_a_deletion(manifests):
    disk = Disk(PLAIN, manifests=manifests)
    write(disk.open(), 18)
    disk.vfs.unlink(disk.path(0))
    for _ in range(3):
        log = start(disk)
        assert (log.log_start_offset, log.deleted_below) == (5, 0)
        assert log.facts.trust >= LogTrust.START_UNPROVEN
        disk.keep_house(6_000)


def test_the_manifest_repeats_the_topic_id():
    disk, batches = stopped()
    disk.vfs.unlink(f"{FOLDER}/partition.metadata")
    assert served(start(disk)) == batches


def test_a_start_lists_a_log_that_only_its_manifest_identifies():
    """The start stores its verdicts of loss for these logs."""
    disk, _ = stopped()
    folders, directory = PartitionFolders(disk.vfs), start(disk).directory
    disk.vfs.unlink(f"{FOLDER}/partition.metadata")
    assert [*folders.list_partition_ids(directory)] == [(TOPIC_ID, 0)]

    newer = (2).to_bytes(4) + (999).to_bytes(2)
    replace_file(disk.vfs, MANIFEST, (crc32c(newer).to_bytes(4) + newer).ljust(8192, b"\0"))
    assert not [*folders.list_partition_ids(directory)]


def compacted_without_saved_offsets():
    """Offset 8 has a gap on both sides, so nothing but the digest confirms it."""
    disk = Disk(replace(COMPACTED, segment_bytes=2_000))
    log = disk.open()
    for offset in range(20):
        append(log, keyed((b"own" if offset == 8 else b"often", b"%d" % offset)))
    log.seal(log.active_segment)
    assert compact(disk, log)
    disk.vfs.unlink(disk.path(0, ".offsets"))
    return disk, disk.restart()


@pytest.mark.parametrize("finder", ["read", "scrub", "compaction"])
def test_an_offset_that_has_shifted_within_a_gap_is_found_and_repaired(finder):
    disk, log = compacted_without_saved_offsets()
    batches = served(log)
    flip(disk, *place_of(log, 8, 7))
    log = disk.restart()
    assert 9 in served(log, max_bytes=1)  # a part of a block cannot show it
    if finder == "read":
        assert 9 not in served(log)
    elif finder == "scrub":
        scrub(log, 100)
    else:
        append(log, keyed((b"often", b"new")))
        log.seal(log.active_segment)
        compact(disk, log)
    assert (ranges(log), replaced(disk)) == ([], [])
    log = disk.power_cut()
    assert served(log)[8] == batches[8]
    scrub(log)
    assert not ranges(log)


def test_a_wrong_leader_epoch_that_fits_its_neighbours_is_found():
    """Without checkpoints the epochs are read from the batches, and believe this one."""
    disk = Disk(PLAIN)
    log = disk.open()
    for offset in range(18):
        append(log, keyed((b"k", b"v")), leader_epoch=2 if offset < 8 else 3)
    flip(disk, *place_of(log := disk.restart(), 7, 15))
    disk.manager.close()
    lose_checkpoints(disk)
    log = start(disk)
    assert not ranges(log)
    scrub(log)
    assert ranges(log) == [(5, 10)]


def test_a_foreign_batch_in_the_middle_of_the_active_segment_is_found():
    disk, _ = stopped()
    log = start(disk)
    path, position = place_of(log, 16)
    other = served(start(stopped(b"THEM")[0]))[16]
    disk.vfs.open(path, OpenMode.WRITE).pwrite(other, position)
    scrub(log)
    assert ranges(log) == [(15, 18)]
    write(log, 1)
    assert max(served(log)) == 18


@pytest.mark.parametrize(
    "check", [LogSlice.read, lambda found: SliceCrcChecker(found).read_and_check_piece()]
)
def test_a_segment_that_is_overwritten_while_the_log_is_open_is_never_served(check):
    disk, _ = stopped()
    log = start(disk)
    other = read_file(stopped(b"THEM")[0].vfs, disk.path(5))
    disk.vfs.open(disk.path(5), OpenMode.WRITE).pwrite(other, 0)

    async def read():
        found = log.read(7, 1, end_offset=18)
        with pytest.raises(DamagedBatch):
            check(found)
        await asyncio.sleep(0)
        await log.damage.settled()

    asyncio.run(read())
    assert (ranges(log), replaced(disk)) == ([(5, 10)], [other])


def test_a_removed_folder_is_missed_although_another_directory_has_fewer_logs():
    disk = Disk(PLAIN)
    disk.manager.close()
    disk.vfs.mkdirs("/empty")

    def start_with(*paths):
        disk.vfs.process_crash()
        disk.manager = LogManager.open(
            paths,
            cluster_id="c",
            node_id=1,
            clock=disk.clock,
            vfs=disk.vfs,
            checkpoints=Checkpoints(disk.store),
        )
        disk.manager.mark_running(1)

    start_with("/data", "/empty")
    write(disk.open(), 3)
    disk.manager.close()
    disk.vfs.rename(FOLDER, "/elsewhere")
    start_with("/data", "/empty")
    disk.manager.open_log("other", 0, b"another topic id", PLAIN)
    with pytest.raises(LogDamaged, match="below offset 3"):
        disk.open()


def test_a_folder_with_a_manifest_has_at_most_16_kinds_of_file():
    suffixes = {
        value
        for name, value in vars(names).items()
        if name.endswith("_SUFFIX") and not name.endswith("_FOLDER_SUFFIX")
    }
    kinds = {
        *suffixes,
        names.PARTITION_METADATA,
        names.MANIFEST_FILE,
        names.MOVING_MARKER,
        names.UNCLEAN_MARKER,
    }
    kinds = {kind for kind in kinds if not is_marker(kind)} - {names.SWAP_SUFFIX}
    assert len(kinds) <= 16, kinds


def put_partition_1_in_place(disk, *, only=None):
    """Replace the files of partition 0 with those of partition 1. Return all files afterwards."""
    other = Disk(PLAIN)
    write(other.manager.open_log("t", 1, TOPIC_ID, PLAIN), 23, b"your")
    other.manager.close()
    for name in only or other.vfs.listdir("/data/t-1"):
        replace_file(disk.vfs, f"{FOLDER}/{name}", read_file(other.vfs, f"/data/t-1/{name}"))
    return files_of(disk)


def files_of(disk):
    return {name: read_file(disk.vfs, f"{FOLDER}/{name}") for name in disk.vfs.listdir(FOLDER)}


@pytest.mark.parametrize("is_replicated", [False, True])
@pytest.mark.parametrize("loses_checkpoints", [False, True])
def test_the_folder_of_another_partition_stays_closed_and_unchanged(
    loses_checkpoints, is_replicated
):
    disk, _ = stopped()
    files = put_partition_1_in_place(disk)
    if loses_checkpoints:
        lose_checkpoints(disk)
    assert verdicts(disk) == [(Verdict.UNPROVEN, 0, None)]
    for _ in range(2):
        with pytest.raises(LogDamaged, match="holds the log of partition 1"):
            start(disk, is_replicated=is_replicated)
    assert files_of(disk) == files


def test_a_log_opens_when_its_own_folder_replaces_that_of_another_partition():
    disk, batches = stopped()
    own = files_of(disk)
    foreign = put_partition_1_in_place(disk)
    with pytest.raises(LogDamaged):
        start(disk, is_replicated=False)
    disk.manager.close()
    for name in foreign:
        disk.vfs.unlink(f"{FOLDER}/{name}")
    for name, data in own.items():
        replace_file(disk.vfs, f"{FOLDER}/{name}", data)
    assert served(start(disk, is_replicated=False)) == batches


def test_the_only_replica_serves_its_own_segments_beside_the_manifest_of_another_partition():
    disk, batches = stopped()
    put_partition_1_in_place(disk, only=["manifest"])
    lose_checkpoints(disk)
    assert served(start(disk, is_replicated=False)) == batches
