"""Healthy log directories of Apache Kafka are sound; damage in them is found."""

from __future__ import annotations

import pytest

from storage.inspection.check_inputs import CheckOptions
from storage.inspection.directory_check import check_directories
from storage.inspection.report import DirectoryReport, LogReport
from storage.inspection.selection import select_logs
from storage.vfs import OpenMode, read_file
from tests.support.storage.disk import FOLDER, Disk, fill
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.storage.read_only_vfs import ReadOnlyVfs

INDEX_BYTES = 24 * 40_000  # whole entries of both
LAST = "00000000000000000015"


class Kafka:
    """A directory as a killed Kafka broker leaves it: 20 records, 15 of them synced."""

    def __init__(self) -> None:
        disk = Disk()
        fill(disk.open(), 20)
        disk.manager.close()
        self.vfs = MemoryVfs()
        self.vfs.mkdirs("/kafka/t-0")
        for name in disk.vfs.listdir(FOLDER):
            data = read_file(disk.vfs, f"{FOLDER}/{name}")
            if name.startswith(LAST) and name.endswith("index"):
                data += bytes(INDEX_BYTES - len(data))
            self.write(f"t-0/{name}", data)
        self.write("t-0/leader-epoch-checkpoint", b"0\n1\n0 0\n")
        self.write("meta.properties", b"version=1\nnode.id=1\ncluster.id=c\n")
        self.write("recovery-point-offset-checkpoint", b"0\n2\nother 0 3\nt 0 15\n")

    def write(self, name: str, data: bytes) -> None:
        file = self.vfs.open(f"/kafka/{name}", OpenMode.CREATE)
        file.truncate(0)
        file.write(data)

    def change(self, name: str, position: int, data: bytes) -> None:
        self.vfs.open(f"/kafka/t-0/{name}", OpenMode.WRITE).pwrite(data, position)

    def check(self) -> tuple[DirectoryReport, LogReport]:
        vfs = ReadOnlyVfs(self.vfs)
        (report,) = check_directories(
            vfs,
            select_logs(vfs, ["/kafka"]),
            CheckOptions(deep=True),
            open_store=lambda _: None,
        )
        return report, report.logs[0]


def found(log: LogReport, severity: str) -> list[str]:
    return [f.message for f in log.findings.kept if f.severity.value == severity]


@pytest.mark.parametrize(
    "properties",
    [b"version=1\nnode.id=1\ncluster.id=c\n", b"version=0\nbroker.id=1\ncluster.id=c\n"],
)
def test_a_killed_kafka_broker_leaves_a_sound_directory(properties: bytes) -> None:
    kafka = Kafka()
    kafka.write("meta.properties", properties)
    directory, log = kafka.check()
    assert log.has_no_problems, log.findings.kept
    assert not directory.findings.errors
    assert (directory.stop, log.recovery_point, log.log_end_offset) == ("unclean", 15, 20)


def test_one_log_copied_out_of_it_is_sound() -> None:
    kafka = Kafka()
    for name in kafka.vfs.listdir("/kafka"):
        if name != "t-0":
            kafka.vfs.unlink(f"/kafka/{name}")
    _, log = kafka.check()
    assert log.has_no_problems, log.findings.kept


def test_an_index_entry_may_stand_for_several_batches() -> None:
    kafka = Kafka()
    name = "00000000000000000000.index"
    last_offset, position = 2, 171
    kafka.write(f"t-0/{name}", last_offset.to_bytes(4, "big") + position.to_bytes(4, "big"))
    assert not found(kafka.check()[1], "error")
    kafka.change(name, 0, (0).to_bytes(4, "big"))  # a search for offset 0 would begin behind it
    assert found(kafka.check()[1], "error")


@pytest.mark.parametrize(("segment", "severity"), [("0" * 20, "error"), (LAST, "warning")])
def test_damage_is_an_error_below_the_recovery_point_only(segment: str, severity: str) -> None:
    kafka = Kafka()
    kafka.change(f"{segment}.log", 100, b"\xff")
    _, log = kafka.check()
    assert found(log, severity)
    assert log.findings.errors == (severity == "error")


def test_after_a_clean_stop_all_damage_is_an_error() -> None:
    kafka = Kafka()
    kafka.write(".kafka_cleanshutdown", b'{"version":0,"brokerEpoch":1}')
    kafka.change(f"{LAST}.log", 100, b"\xff")
    directory, log = kafka.check()
    assert (directory.stop, log.findings.errors) == ("clean", 1)


def test_an_index_full_of_garbage_is_one_error() -> None:
    kafka = Kafka()
    garbage = bytes(range(1, 250)) * 4_000
    kafka.write("t-0/00000000000000000000.index", garbage[: len(garbage) // 8 * 8])
    (message,) = found(kafka.check()[1], "error")
    assert "more faults in this file" in message
