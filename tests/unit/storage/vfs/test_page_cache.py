from __future__ import annotations

import errno
from pathlib import Path
from typing import Any

import pytest

from ottla.core.system import operating_system
from storage.vfs import is_cached


@pytest.fixture
def descriptor(tmp_path: Path) -> Any:
    path = tmp_path / "file"
    path.write_bytes(b"0123456789")
    with path.open("rb") as file:
        yield file.fileno()


def failing_with(error: Exception) -> Any:
    def preadv(*_: Any) -> int:
        raise error

    return preadv


def test_what_was_just_written_is_cached(descriptor: int) -> None:
    assert is_cached(descriptor, 5)
    assert is_cached(descriptor, 10), "the end of the file"


def test_a_read_that_would_wait_is_not_cached(
    descriptor: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operating_system, "_READ_NOWAIT", 8)
    monkeypatch.setattr(operating_system, "_preadv", failing_with(BlockingIOError()))
    assert not is_cached(descriptor, 5)


def test_a_file_system_without_the_probe_is_asked_once(
    descriptor: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operating_system, "_READ_NOWAIT", 8)
    monkeypatch.setattr(
        operating_system, "_preadv", failing_with(OSError(errno.EOPNOTSUPP, "not supported"))
    )
    assert is_cached(descriptor, 5)
    monkeypatch.setattr(operating_system, "_preadv", failing_with(AssertionError()))
    assert is_cached(descriptor, 5)


def test_an_error_of_the_disk_is_raised(descriptor: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(operating_system, "_READ_NOWAIT", 8)
    monkeypatch.setattr(
        operating_system, "_preadv", failing_with(OSError(errno.EIO, "Input/output error"))
    )
    with pytest.raises(OSError, match="Input/output"):
        is_cached(descriptor, 5)


def test_a_python_without_the_flags_of_preadv_calls_libc(descriptor: int) -> None:
    if operating_system._preadv2_of_libc() is None:
        pytest.skip("this libc has no preadv2")
    buffers = [bytearray(2), bytearray(), memoryview(bytearray(9))]
    assert operating_system._preadv_through_libc(descriptor, buffers, 3, 0) == 7
    assert b"".join(buffers) == b"3456789" + bytes(4)
    with pytest.raises(OSError, match="Bad file descriptor"):
        operating_system._preadv_through_libc(-1, buffers, 0, 0)
