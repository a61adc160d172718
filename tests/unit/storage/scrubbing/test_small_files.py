"""The files of a log directory that only a start reads are written anew from memory."""

import pytest

from storage.checkpoints.lmdb_store import LmdbStore
from storage.directories import marks
from storage.vfs import OpenMode, read_file, replace_file
from tests.support.storage.disk import FOLDER, TOPIC_ID, Disk


@pytest.mark.parametrize("name", ["meta.properties", "stop.mark"])
def test_each_flipped_bit_is_repaired(name):
    disk = Disk()
    (directory,), path = disk.manager.directories, f"/data/{name}"
    intact = read_file(disk.vfs, path)
    for position, byte in enumerate(intact):
        for bit in range(0 if byte == ord("\n") else 8):
            disk.vfs.open(path, OpenMode.WRITE).pwrite(bytes([byte ^ 1 << bit]), position)
            assert not marks.is_removed_or_replaced(disk.vfs, "/data", directory.directory_id)
            assert disk.manager.repair_directory_metadata(directory) == [path]
            assert read_file(disk.vfs, path) == intact
    assert disk.manager.repair_directory_metadata(directory) == []


def test_a_late_scrub_leaves_the_mark_of_a_clean_stop():
    disk = Disk()
    disk.manager.close()
    assert disk.manager.repair_directory_metadata(disk.manager.directories[0]) == []


def test_a_file_that_takes_the_path_during_a_repair_is_not_changed():
    disk = Disk()
    disk.open()
    path = f"{FOLDER}/partition.metadata"
    replace_file(disk.vfs, path, b"damaged")

    def create_the_topic_again():
        replace_file(disk.vfs, path, b"new")
        return True

    marks.repair(disk.vfs, path, marks.partition_metadata_text(TOPIC_ID), create_the_topic_again)
    assert read_file(disk.vfs, path) == b"new"


def test_rewritten_checkpoints_have_all_entries_whatever_the_old_file_held(tmp_path):
    entries = {b"k%d" % number: bytes(number * 3) for number in range(1_500)}
    store = LmdbStore(str(tmp_path / "c"))
    store.write(entries)
    for _ in range(2):
        with (tmp_path / "c" / "data.mdb").open("r+b") as file:
            file.write(b"\xff" * 50_000)
        store.rewrite()
    store.write({b"k-later": b"1"})
    store.close()
    store.rewrite()
    store = LmdbStore(str(tmp_path / "c"))
    assert store.read_prefix(b"k") == entries | {b"k-later": b"1"}
    store.close()
