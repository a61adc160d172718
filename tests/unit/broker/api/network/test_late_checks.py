"""Slices in real files are checked in pieces, and again if their client is slow."""

import asyncio
import contextlib
import random
import socket
from functools import partial
from types import SimpleNamespace

import pytest

from broker.api.network import transfer
from broker.api.network.transfer import ResponseWriter, read_if_in_page_cache
from ottla.core.clock import ManualClock
from ottla.record.batch import patch_offset_and_epoch
from ottla.record.build import build_batch
from storage.errors import DamagedBatch
from storage.process.memory import budget
from storage.process.slicing import Work
from storage.process.threads import reader_pool
from storage.segments import checking
from storage.segments.checking import check_slice
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS, LogSlice
from storage.vfs import OpenMode, OsVfs
from tests.support.in_loop import in_loop
from tests.support.storage.page_cache import FakePageCache
from tests.support.storage.rot import flip_at


@pytest.fixture
def slice_of(tmp_path):
    def make(sizes):
        data, reports = bytearray(), []
        for offset, size in enumerate(sizes):
            batch = build_batch([(None, random.Random(offset).randbytes(size), (), 1)])
            patch_offset_and_epoch(batch, 0, base_offset=offset, leader_epoch=0)
            data += batch
        file.pwrite(b"..." + data, 0)
        found = LogSlice(file, 3, len(data), 0, len(sizes))
        found.epochs = ((0, 0),)
        found.origin = SimpleNamespace(clock=ManualClock(), report=lambda *one: reports.append(one))
        return found, bytes(data), reports

    with contextlib.closing(OsVfs().open(str(tmp_path / "log"), OpenMode.CREATE)) as file:
        yield make


@pytest.mark.parametrize("piece_bytes", [1, 100, 170, 10_000])
def test_a_flip_in_any_byte_and_any_cut_is_found(slice_of, piece_bytes, monkeypatch):
    monkeypatch.setattr(checking, "PIECE_BYTES", piece_bytes)
    found, data, reports = slice_of([0, 5, 200, 1, 1, 40])
    check_slice(found)
    for position in range(3, 3 + len(data)):
        flipped = flip_at(found.file.path, position, position % 8)
        with pytest.raises(DamagedBatch):
            check_slice(found)
        flip_at(*flipped)
    for size in reversed(range(3, 3 + len(data))):
        found.file.truncate(size)
        with pytest.raises(DamagedBatch):
            check_slice(found)
    assert len(reports) == 2 * len(data)


@in_loop
async def test_the_loop_does_not_wait_for_the_disk(slice_of, monkeypatch):
    found, _, _ = slice_of([50_000] * 6)
    cache = FakePageCache(monkeypatch)
    cache.keeps = False
    assert (await Work(partial(check_slice, found))).is_fresh
    assert not cache.waits_of_the_loop


def test_a_small_slice_is_copied_only_while_its_check_counts(slice_of):
    found, data, _ = slice_of([10])
    found = check_slice(found)
    assert read_if_in_page_cache(found) == data
    found.origin.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    assert read_if_in_page_cache(found) is None


@pytest.mark.parametrize("has_sendfile", sorted({False, transfer.HAS_SENDFILE}))
@pytest.mark.parametrize("bytes_max", [16_384, 1 << 30])
@pytest.mark.parametrize("is_damaged", [False, True])
@in_loop
async def test_a_slow_client_receives_no_byte_that_has_changed_since_the_check(
    slice_of, has_sendfile, bytes_max, is_damaged, monkeypatch
):
    monkeypatch.setattr(transfer, "HAS_SENDFILE", has_sendfile)
    monkeypatch.setattr(budget, "response_bytes_max", bytes_max)
    found, data, reports = slice_of([*[9_000] * 100, checking.ON_LOOP_CHECK_BYTES_MAX, 10, 300_000])
    loop, (ours, theirs) = asyncio.get_running_loop(), socket.socketpair()
    ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 32_768)

    class Sender(asyncio.Protocol):
        def pause_writing(self):
            writer.pause()

        def resume_writing(self):
            writer.resume()

    def close(_=None):
        if writer.is_empty or reports:
            writer.close()
            loop.call_soon(transport.close)

    transport, _ = await loop.create_connection(Sender, sock=ours)
    writer = ResponseWriter(loop, transport, reader_pool, on_drained=close, on_failure=close)
    writer.write_parts([b"head", await Work(partial(check_slice, found)), b"end"])
    assert writer.held_bytes <= transfer.TLS_CHUNK_BYTES
    found.origin.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    if is_damaged:
        flip_at(found.file.path, len(data) - (400_000 if has_sendfile else 100))
    reader, peer = await asyncio.open_connection(sock=theirs)
    received, whole = await reader.read(), b"head" + data + b"end"
    peer.close()
    is_prefix = whole.startswith(received)
    assert (is_prefix, len(received) < len(whole), bool(reports)) == (True, is_damaged, is_damaged)
