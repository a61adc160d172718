"""Reads past the page cache."""

import errno
import os
import random

import pytest

from storage.vfs import OpenMode, OsVfs, read_uncached, uncached

CONTENT = random.Random(1).randbytes(100_001)


@pytest.fixture
def file(tmp_path):
    (tmp_path / "a").write_bytes(CONTENT)
    return OsVfs().open(str(tmp_path / "a"), OpenMode.WRITE)


def test_any_range_reads_like_pread_although_another_file_has_taken_the_name(file, tmp_path):
    (tmp_path / "a").rename(tmp_path / "b")
    (tmp_path / "a").write_bytes(b"other")
    for position in (0, 1, 4_095, 4_096, 98_304, 100_000, 100_001, 200_000):
        for size in (0, 1, 4_096, 5_000, 1 << 40):
            assert read_uncached(file, size, position) == CONTENT[position : position + size]


def test_an_unreadable_page_is_zeros_and_an_unreadable_disk_is_an_error(file, monkeypatch):
    bad, preadv = [8_192], os.preadv

    def failing(descriptor, buffers, position):
        if any(position <= one < position + len(buffers[0]) for one in bad):
            raise OSError(errno.EIO, "bad sector")
        return preadv(descriptor, buffers, position)

    monkeypatch.setattr(os, "preadv", failing)
    monkeypatch.setattr(uncached, "open_for_direct_reads", lambda number, _: os.dup(number))
    assert read_uncached(file, 1 << 20, 7) == CONTENT[7:8_192] + bytes(4_096) + CONTENT[12_288:]
    bad += range(0, len(CONTENT), 4_096)
    with pytest.raises(OSError, match="bad sector"):
        read_uncached(file, 1 << 20, 0)
