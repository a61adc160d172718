"""A newer release's files in a log directory are refused in one sentence, and nothing changes.

One row a format. What the controller stores: tests/unit/controller/quorum/test_format_versions.py.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from pathlib import Path

import pytest
from crc32c import crc32c

from ottla.core.clock import ManualClock
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from storage.checkpoints import lmdb_store
from storage.checkpoints.lmdb_store import LmdbStore
from storage.config import LogConfig
from storage.errors import LogDamaged
from storage.manager.manager import LogManager
from storage.vfs import OsVfs
from tests.support.storage.disk import TOPIC_ID, append, batch, fill, marker

LOCKS = {".lock", "lock.mdb"}
LOG = "t-0"
TRANSACTION_INDEX = f"{LOG}/{0:020d}.txnindex"


def start(folder: Path, *more: Path) -> LogManager:
    return LogManager.open(
        [str(folder), *map(str, more)],
        cluster_id="c",
        node_id=1,
        clock=ManualClock(timestamp_ms=1_000),
        vfs=OsVfs(),
    )


@pytest.fixture(params=["clean stop", "kill -9"])
def folder(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A log directory with records and an aborted transaction."""
    folder = tmp_path / "log"
    manager = start(folder)
    manager.mark_running(1)
    log = manager.open_log("t", 0, TOPIC_ID, LogConfig())
    fill(log, 10)
    append(log, batch(2, producer_id=7, sequence=0, transactional=True))
    append(log, marker(7, commit=False), internal=True)
    log.flush()
    running = (folder / "stop.mark").read_bytes()
    manager.close()
    if request.param == "kill -9":
        (folder / "stop.mark").write_bytes(running)
    return folder


def content(folder: Path) -> dict[str, bytes]:
    return {
        str(file.relative_to(folder)): file.read_bytes() if file.is_file() else b""
        for file in folder.rglob("*")
        if file.name not in LOCKS
    }


def replace(name: str, old: bytes, new: bytes) -> Callable[[Path], None]:
    def change(folder: Path) -> None:
        before = (folder / name).read_bytes()
        assert old in before
        (folder / name).write_bytes(before.replace(old, new, 1))

    return change


def checkpoints_version(folder: Path) -> None:
    store = LmdbStore(str(folder / "checkpoints.lmdb"))
    store.write({b"v": (2).to_bytes(4, "big")})
    store.close()


def lmdb_version(position: int, version: int) -> Callable[[Path], None]:
    """Both pages in which LMDB looks for its format."""

    def change(folder: Path) -> None:
        file = folder / "checkpoints.lmdb" / "data.mdb"
        data = bytearray(file.read_bytes())
        for page in (0, 4096):
            data[page : page + 40] = bytes(40)
            struct.pack_into("=II", data, page + position, 0xBEEFC0DE, version)
        file.write_bytes(data)

    return change


def moving_version(folder: Path) -> None:
    (folder / LOG / "moving").write_bytes(b"version=1\nstate=complete\n")


@pytest.mark.parametrize(
    ("name", "newer", "change"),
    [
        ("meta.properties", "2", replace("meta.properties", b"version=1", b"version=2")),
        ("stop.mark", "2", replace("stop.mark", b"version=1", b"version=2")),
        ("checkpoints.lmdb", "2", checkpoints_version),
        ("checkpoints.lmdb/data.mdb", "2 of LMDB", lmdb_version(16, 2)),
        ("checkpoints.lmdb/data.mdb", "999 of LMDB", lmdb_version(24, 999)),
        (
            f"{LOG}/partition.metadata",
            "1",
            replace(f"{LOG}/partition.metadata", b"version: 0\ntopic_id", b"version: 1\nid"),
        ),
        (f"{LOG}/moving", "1", moving_version),
    ],
)
def test_a_newer_format_refuses_the_start(
    folder: Path, name: str, newer: str, change: Callable[[Path], None]
) -> None:
    change(folder)
    before = content(folder)
    with pytest.raises(ConfigError) as refused:
        start(folder)
    assert str(refused.value).startswith(f"{folder / name} has format version {newer}, but ")
    assert str(refused.value).endswith(
        "a newer release wrote it; start this node with that release"
    )
    assert content(folder) == before


def test_a_newer_format_keeps_its_log_closed(folder: Path) -> None:
    replace(TRANSACTION_INDEX, b"\0\0", b"\0\1")(folder)
    data = (folder / TRANSACTION_INDEX).read_bytes()  # without a checksum, it is a flipped bit
    checksum = len(data).to_bytes(4) + crc32c(data).to_bytes(4)
    (folder / TRANSACTION_INDEX).with_suffix(".txnsum").write_bytes(checksum)
    before = content(folder / LOG)
    manager = start(folder)
    manager.mark_running(2)
    with pytest.raises(ProtocolError, match="txnindex has format version 1, but") as refused:
        manager.open_log("t", 0, TOPIC_ID, LogConfig())
    assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    assert not isinstance(refused.value, LogDamaged)  # which would be made again from the leader
    manager.close()
    assert content(folder / LOG) == before


def test_no_directory_is_changed_for_one_that_is_refused(folder: Path) -> None:
    replace("meta.properties", b"version=1", b"version=2")(folder)
    new = folder.with_name("new")
    with pytest.raises(ConfigError):
        start(new, folder)
    assert content(new) == {}


def test_what_says_no_version_is_of_the_first_release(folder: Path) -> None:
    """`moving` has none; a damaged file is not taken for a newer one either."""
    (folder / LOG / "moving").write_bytes(b"complete\n")
    (folder / "stop.mark").write_bytes(b"version=\xff\n")
    manager = start(folder)
    manager.mark_running(2)
    assert manager.open_log("t", 0, TOPIC_ID, LogConfig()).log_end_offset == 13
    manager.close()


def test_lmdb_writes_the_format_that_this_release_calls_known(folder: Path) -> None:
    data = (folder / "checkpoints.lmdb" / "data.mdb").read_bytes()
    assert lmdb_store._LMDB_HEADER_STRUCT.unpack_from(data, 16) == (
        0xBEEFC0DE,
        lmdb_store._LMDB_FORMAT_VERSION,
    )
