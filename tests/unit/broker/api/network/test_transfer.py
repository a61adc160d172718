from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import Executor, Future
from pathlib import Path
from typing import Any, cast

import pytest

from broker.api.network import transfer
from broker.api.network.transfer import (
    INLINE_SLICE_BYTES_MAX,
    TLS_CHUNK_BYTES,
    ResponseWriter,
    read_if_in_page_cache,
)


class FakeTransport:
    """A TLS transport: slices are read and written, no socket is needed."""

    def __init__(self) -> None:
        self.written: list[bytes] = []
        self.takes = 10**9  # bytes until it is full
        self.writer: ResponseWriter | None = None
        self.limits: tuple[int, int] | None = None

    def get_extra_info(self, name: str) -> object:
        return object() if name == "sslcontext" else None

    def set_write_buffer_limits(self, high: int, low: int) -> None:
        self.limits = high, low

    def get_write_buffer_size(self) -> int:
        return 1

    def write(self, data: bytes) -> None:
        self.written.append(bytes(data))
        self.takes -= len(data)
        if self.takes < 0 and self.writer is not None:
            self.writer.pause()


class FakeLoop:
    """Keeps what was to be called soon."""

    def __init__(self) -> None:
        self.calls: list[Callable[[], None]] = []

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.calls.append(callback)

    call_soon_threadsafe = call_soon

    def run(self) -> None:
        calls, self.calls = self.calls, []
        for call in calls:
            call()


class LaterExecutor(Executor):
    """Runs what was submitted when told."""

    def __init__(self) -> None:
        self.jobs: list[Callable[[], Any]] = []

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        self.jobs.append(fn)
        return Future()


class Slice:
    def __init__(self, path: Path, position: int, size: int) -> None:
        self._file = path.open("rb")
        self.position = position
        self.size = size

    def fileno(self) -> int:
        return self._file.fileno()


class Fixture:
    def __init__(self) -> None:
        self.transport = FakeTransport()
        self.loop = FakeLoop()
        self.executor = LaterExecutor()
        self.broker = 0
        self.failures: list[str] = []
        self.writer = ResponseWriter(
            cast(asyncio.AbstractEventLoop, self.loop),
            cast(asyncio.Transport, self.transport),
            self.executor,
            on_drained=self._on_drained,
            on_failure=self.failures.append,
        )
        self.transport.writer = self.writer

    def _on_drained(self) -> None:
        self.broker += 1

    @property
    def sent(self) -> bytes:
        return b"".join(self.transport.written)


@pytest.fixture
def log(tmp_path: Path) -> Path:
    path = tmp_path / "log"
    path.write_bytes(os.urandom(TLS_CHUNK_BYTES * 3))
    return path


def test_pausing_means_that_the_transports_buffer_is_not_empty() -> None:
    assert Fixture().transport.limits == (1, 0)


def test_bytes_go_straight_to_the_transport_and_queue_while_it_is_full() -> None:
    f = Fixture()
    f.transport.takes = 4
    f.writer.write(b"first")
    f.writer.write(b"second")
    f.writer.write_parts([b"third", b""])
    assert f.transport.written == [b"first"]
    assert f.writer.unsent_bytes == 6 + 5 + 1
    assert not f.writer.is_empty
    f.transport.takes = 100
    f.writer.resume()
    assert f.sent == b"firstsecondthird"
    assert f.writer.is_empty
    assert f.writer.unsent_bytes == 0
    assert f.broker == 1


def test_slices_keep_their_place_between_bytes(log: Path) -> None:
    f = Fixture()
    content = log.read_bytes()
    f.writer.write_parts([b"head", Slice(log, 10, TLS_CHUNK_BYTES + 5), b"tail"])
    f.writer.write(b"next")
    f.loop.run()
    assert f.sent == b"head" + content[10 : 10 + TLS_CHUNK_BYTES + 5] + b"tailnext"
    assert max(map(len, f.transport.written)) == TLS_CHUNK_BYTES


def test_a_slice_stops_when_the_peer_takes_no_more(log: Path) -> None:
    f = Fixture()
    f.transport.takes = 100
    f.writer.write_parts([Slice(log, 0, 3 * TLS_CHUNK_BYTES)])
    assert len(f.sent) == TLS_CHUNK_BYTES
    assert f.writer.unsent_bytes == 2 * TLS_CHUNK_BYTES + 1
    f.transport.takes = 10**9
    f.writer.resume()
    f.loop.run()
    assert f.sent == log.read_bytes()
    assert f.writer.is_empty


@pytest.mark.parametrize("is_file", [True, False])
def test_other_connections_get_a_turn_during_a_large_response(log: Path, is_file: bool) -> None:
    f = Fixture()
    f.writer.write_parts(
        [Slice(log, 0, 3 * TLS_CHUNK_BYTES) if is_file else log.read_bytes(), b"end"]
    )
    assert len(f.sent) == TLS_CHUNK_BYTES
    f.writer.write(b"later")
    f.loop.run()
    assert len(f.sent) == 2 * TLS_CHUNK_BYTES
    f.loop.run()
    f.loop.run()
    assert f.sent == log.read_bytes() + b"endlater"


def test_cold_data_is_read_ahead_off_the_loop(log: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cached = [False, True]
    monkeypatch.setattr(transfer, "is_cached", lambda *_: cached.pop(0))
    f = Fixture()
    f.writer.write_parts([b"head", Slice(log, 0, 100), b"tail"])
    f.writer.write(b"next")
    assert f.sent == b"head"
    assert len(f.executor.jobs) == 1
    f.loop.run()
    assert f.sent == b"head"
    f.executor.jobs[0]()
    f.loop.run()
    assert f.sent == b"head" + log.read_bytes()[:100] + b"tailnext"


def test_a_segment_cut_short_ends_the_connection_once(log: Path) -> None:
    f = Fixture()
    end = log.stat().st_size
    f.writer.write_parts([b"head", Slice(log, end - 10, 20), b"tail"])
    assert f.failures == ["sending records failed: the log segment was cut short"]
    f.writer.write(b"never")
    f.writer.resume()
    assert f.sent == b"head" + log.read_bytes()[-10:]
    assert len(f.failures) == 1


def test_an_error_of_the_disk_ends_the_connection(
    log: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: Any) -> bool:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(transfer, "is_cached", broken)
    f = Fixture()
    f.writer.write_parts([Slice(log, 0, 20)])
    assert f.failures == ["sending records failed: [Errno 5] Input/output error"]


def test_nothing_is_sent_after_close(log: Path) -> None:
    f = Fixture()
    f.writer.pause()
    f.writer.write_parts([b"head", Slice(log, 0, 20)])
    f.writer.close()
    f.writer.resume()
    assert f.sent == b""
    assert f.broker == 0


def test_small_cached_slices_are_read_and_others_left(
    log: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    content = log.read_bytes()
    assert (
        read_if_in_page_cache(Slice(log, 7, INLINE_SLICE_BYTES_MAX))
        == content[7 : 7 + INLINE_SLICE_BYTES_MAX]
    )
    assert read_if_in_page_cache(Slice(log, 7, INLINE_SLICE_BYTES_MAX + 1)) is None
    assert read_if_in_page_cache(Slice(log, len(content) - 3, 10)) is None
    monkeypatch.setattr(transfer, "read_if_cached", lambda *_: None)
    assert read_if_in_page_cache(Slice(log, 7, 10)) is None
