"""What the event loop and worker threads share of a broker's logs."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import storage.manager.opener
from storage.log.log import Log
from storage.manager.open_logs import FoldersAwaitingDeletion
from tests.support.storage.disk import SMALL, Disk


@pytest.fixture
def _threads_take_turns_often() -> Iterator[None]:
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(before)


def together(*work: Callable[[], None]) -> None:
    """Run all at once; the first error is raised."""
    errors: list[BaseException] = []

    def run(one: Callable[[], None]) -> None:
        try:
            one()
        except BaseException as error:
            errors.append(error)

    threads = [threading.Thread(target=run, args=(one,)) for one in work]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    for error in errors:
        raise error


@pytest.mark.usefixtures("_threads_take_turns_often")
def test_threads_open_delete_and_list_logs_at_the_same_time() -> None:
    manager = Disk().manager
    ids = [bytes([number]) * 16 for number in range(3)]

    def opening(number: int) -> None:
        for partition in range(200):
            manager.open_log(f"t{number}", partition, ids[number], SMALL)
            manager.note_high_watermark(ids[number], partition, 0)

    def deleting() -> None:
        for partition in range(200):
            manager.open_log("t2", partition, ids[2], SMALL)
            manager.delete_log(ids[2], partition)
            manager.housekeeping.checkpoint_writer.buffer_all_log_checkpoints()

    together(lambda: opening(0), lambda: opening(1), deleting)
    assert len(manager.logs()) == 400


def test_two_threads_that_open_one_log_get_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    disk = Disk()
    inside = threading.Barrier(2)
    found: list[Log] = []

    def made(**options: Any) -> Log:
        with contextlib.suppress(threading.BrokenBarrierError):
            inside.wait(0.1)  # for the other thread, which must not come
        return Log(**options)

    monkeypatch.setattr(storage.manager.opener, "Log", made)

    def opening() -> None:
        found.append(disk.open())

    together(opening, opening)
    assert found[0] is found[1]
    assert inside.broken


def test_a_log_that_could_not_be_opened_can_be_tried_again() -> None:
    disk = Disk()
    disk.vfs.fail("open", 24, path="/data/t-0")  # EMFILE: no failure of the directory
    with pytest.raises(Exception, match="KAFKA_STORAGE_ERROR"):
        disk.open()
    assert disk.open().log_end_offset == 0


def test_a_folder_that_may_go_does_not_wait_for_one_that_must_stay() -> None:
    retired = FoldersAwaitingDeletion()
    retired.add(60_000, "/later")
    retired.add(0, "/now")
    assert retired.take_due(0) == ["/now"]
    assert retired.take_due(59_999) == []
    assert retired.take_due(60_000) == ["/later"]
