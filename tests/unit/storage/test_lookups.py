"""Look-ups in a log whose files are not in the page cache."""

import asyncio
import errno
from functools import partial

import pytest

from ottla.core.clock import SystemClock
from ottla.core.errors import ErrorCode, ProtocolError
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.lookups import run_lookup
from storage.manager.manager import LogManager
from storage.segments.indexing import rebuild_indexes
from storage.vfs import NotCached, OsVfs, is_cached, real, run_from_page_cache
from tests.support.storage.disk import SMALL, TOPIC_ID, fill
from tests.support.storage.page_cache import FakePageCache

END = 30


@pytest.fixture
def log(tmp_path):
    manager = LogManager.open(
        [str(tmp_path / "data")],
        cluster_id="c",
        node_id=1,
        clock=SystemClock(),
        vfs=OsVfs(),
        checkpoints=Checkpoints(MemoryStore()),
    )
    manager.mark_running(1)
    log = manager.open_log("t", 0, TOPIC_ID, SMALL)
    fill(log, END)
    log.flush()
    return log


def read(log, offset):
    return log.read(offset, 400, end_offset=END).read()


def test_threads_wait_for_the_disk_and_the_results_are_the_same(log, monkeypatch):
    look_ups = [partial(read, log, offset) for offset in range(END)]
    look_ups += [partial(log.offset_for_timestamp, 0, END), partial(log.max_timestamp_offset, END)]
    expected = [look_up() for look_up in look_ups]
    cache = FakePageCache(monkeypatch)
    for look_up, result in zip(look_ups, expected, strict=True):
        cache.cached.clear()
        with pytest.raises(NotCached):
            run_from_page_cache(look_up)
        assert asyncio.run(run_lookup(look_up)) == result
    assert cache.waits_of_the_loop == 0


def test_a_look_up_ends_even_if_the_page_cache_keeps_nothing(log, monkeypatch):
    expected = read(log, 1)
    FakePageCache(monkeypatch).keeps = False
    assert asyncio.run(run_lookup(partial(read, log, 1))) == expected


def test_an_error_of_the_disk_takes_the_directory_offline(log, monkeypatch):
    def broken(*_):
        raise OSError(errno.EIO, "Input/output error")

    FakePageCache(monkeypatch)
    monkeypatch.setattr(real, "_pread", broken)
    with pytest.raises(ProtocolError) as failed:
        asyncio.run(run_lookup(partial(read, log, 1)))
    assert failed.value.code == ErrorCode.KAFKA_STORAGE_ERROR
    assert log.directory.offline


def test_the_rebuilding_of_an_index_does_not_end_halfway(log, monkeypatch):
    segment = log.segments[0]
    expected = segment.max_timestamp
    FakePageCache(monkeypatch)
    run_from_page_cache(partial(rebuild_indexes, segment, 1))
    assert segment.max_timestamp == expected


def test_a_range_with_a_hole_is_not_cached(log, monkeypatch):
    file = log.segments[0].file
    FakePageCache(monkeypatch)
    file.pread(10, 0)
    file.pread(10, 11)
    assert not is_cached(file.fileno(), 0, 21)
    file.pread(1, 10)
    assert is_cached(file.fileno(), 0, 21)
