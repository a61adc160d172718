"""Reading the log directories of a stopped broker, and carrying the result to another machine."""

from __future__ import annotations

import struct

import pytest

from broker.node.recovery.inventory import (
    BrokerDiskInventory,
    encode_inventory_line,
    parse_inventory_lines,
    read_inventory,
)
from broker.node.recovery.metadata_copy import COPY_FILE_NAME, PREVIOUS_COPY_FILE_NAME
from ottla.core.errors import ConfigError
from storage.vfs import read_file, replace_file
from tests.support.controller.cluster_states import Cluster
from tests.support.controller.lost_quorum import copy_of, log_directory, stray, write_log
from tests.support.storage.memory_vfs import MemoryVfs

TOPIC_ID = b"t" * 16
SEGMENT = "/log/t-0/00000000000000000000"


@pytest.fixture
def vfs() -> MemoryVfs:
    vfs = MemoryVfs()
    log_directory(vfs, "/log")
    write_log(vfs, "/log/t-0", TOPIC_ID, 1, 4, producer_id=77)
    return vfs


def taken(vfs: MemoryVfs) -> BrokerDiskInventory:
    inventory = read_inventory(vfs, ["/log"])
    assert inventory is not None
    return inventory


def test_logs_in_use_and_stray_logs_are_found(vfs: MemoryVfs) -> None:
    write_log(vfs, f"/log/{stray('a-1', 2)}", b"a" * 16)
    write_log(vfs, f"/log/gone-0.{'0' * 32}-delete", b"g" * 16, 0)
    write_log(vfs, f"/log/kept-0.{'6b' * 16}-kept", b"k" * 16, 0)
    logs = taken(vfs).logs
    assert [(one.topic, one.partition, one.is_stray, one.has_records) for one in logs] == [
        ("a-1", 2, True, False),
        ("kept", 0, True, True),
        ("t", 0, False, True),
    ]


@pytest.mark.parametrize("indexed_position", [0, 13, -5, 10**6])
def test_the_end_of_a_log_is_found_despite_a_torn_tail_and_a_wrong_index(
    vfs: MemoryVfs, indexed_position: int
) -> None:
    replace_file(vfs, f"{SEGMENT}.log", read_file(vfs, f"{SEGMENT}.log") + b"torn" * 30)
    replace_file(vfs, f"{SEGMENT}.index", struct.pack(">ii", 1, indexed_position))
    replace_file(vfs, "/log/t-0/00000000000000000002.log", b"")
    (log,) = taken(vfs).logs
    assert (log.leader_epoch, log.producer_id) == (4, 77)


def test_the_end_of_a_log_is_found_behind_a_damaged_batch(vfs: MemoryVfs) -> None:
    content = bytearray(read_file(vfs, f"{SEGMENT}.log"))
    content[45] ^= 1  # in the producer id
    replace_file(vfs, f"{SEGMENT}.log", content)
    (log,) = taken(vfs).logs
    assert (log.leader_epoch, log.producer_id) == (4, 77)


def test_what_cannot_be_used_is_reported(vfs: MemoryVfs) -> None:
    content = copy_of(Cluster(1)).encode()
    replace_file(vfs, f"/log/{COPY_FILE_NAME}", content[:-9] + b"?" + content[-8:])
    replace_file(vfs, f"/log/{PREVIOUS_COPY_FILE_NAME}", content)
    vfs.unlink("/log/t-0/partition.metadata")
    inventory = read_inventory(vfs, ["/log", "/unmounted"])

    assert inventory is not None
    assert [copy.encode() for copy in inventory.copies] == [content]
    assert inventory.faults == (
        "/unmounted is no log directory",
        "/log/t-0 has records, but no topic id",
        "/log/metadata.copy fails its checksum",
    )


def test_exported_lines_can_be_joined(vfs: MemoryVfs) -> None:
    replace_file(vfs, f"/log/{COPY_FILE_NAME}", copy_of(Cluster(1)).encode())
    inventory = taken(vfs)
    assert (
        parse_inventory_lines(f"{encode_inventory_line(inventory)}\r\n\n" * 2, "file")
        == [inventory] * 2
    )


def test_an_export_that_is_cut_short_or_changed_is_refused(vfs: MemoryVfs) -> None:
    line = encode_inventory_line(taken(vfs))
    changed = line[:60] + ("A" if line[60] != "A" else "B") + line[61:]
    for text in ("", "error: no such pod", line[:-8], line[:-5], changed):
        with pytest.raises(ConfigError, match="file is no whole inventory"):
            parse_inventory_lines(text, "file")
