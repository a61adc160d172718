from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import json
import logging
from collections.abc import AsyncIterator, Sequence

import pytest

from broker.api.audit import audit_queue as module
from broker.api.audit.audit_queue import UNWRITTEN_BYTES_MAX, AuditQueue
from broker.api.audit.entry import AuditEntry
from ottla.core.clock import ManualClock
from tests.support.in_loop import in_loop, turns
from tests.support.waiting import SECONDS_MAX, async_wait_until

CHANGE = AuditEntry("User:a", None, "h", "CLIENTS", "CREATE_TOPICS", "CREATE", "TOPIC", "orders")
REFUSED = dataclasses.replace(CHANGE, error=29)


class Disk:
    """Keeps lines, and fails while `error` is set. `gate` holds up a write."""

    def __init__(self) -> None:
        self.lines: list[bytes] = []
        self.error: OSError | None = None
        self.gate = asyncio.Event()
        self.gate.set()
        self.is_written = asyncio.Event()

    async def write(self, lines: Sequence[bytes]) -> int:
        await self.gate.wait()
        if self.error is not None:
            raise self.error
        self.lines += lines[:10]
        self.is_written.set()
        return len(lines[:10])

    def names(self) -> list[str]:
        return [json.loads(line)["resource_name"] for line in self.lines]


@contextlib.asynccontextmanager
async def running(disk: Disk) -> AsyncIterator[AuditQueue]:
    queue = AuditQueue("audit.log", disk.write, ManualClock(), 1)
    task = asyncio.create_task(queue.run())
    await turns()
    try:
        yield queue
    finally:
        task.cancel()
        await asyncio.wait([task])


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RETRY_SECONDS", 0)


@in_loop
async def test_a_change_is_written_at_once_and_in_order() -> None:
    disk = Disk()
    async with running(disk) as queue:
        for number in range(25):
            queue.note(dataclasses.replace(CHANGE, resource_name=str(number)))
        await turns()
        assert disk.names() == [str(number) for number in range(25)]
        assert (queue.written, queue.lost) == (25, 0)


@in_loop
async def test_refusals_are_counted_for_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "REPEAT_WINDOW_SECONDS", 0.001)
    disk = Disk()
    async with running(disk) as queue:
        for _ in range(500):
            queue.note(REFUSED)
        assert disk.lines == []
        await asyncio.wait_for(disk.is_written.wait(), SECONDS_MAX)
        (line,) = disk.lines
        assert json.loads(line)["count"] == 500


@in_loop
async def test_a_node_that_stops_writes_what_waits() -> None:
    disk = Disk()
    async with running(disk) as queue:
        queue.note(CHANGE)
        queue.note(REFUSED)
    assert len(disk.lines) == 2


@in_loop
async def test_a_full_disk_stops_nobody_and_the_loss_is_counted(
    caplog: pytest.LogCaptureFixture,
) -> None:
    disk = Disk()
    disk.error = OSError(errno.ENOSPC, "No space left on device")
    large = dataclasses.replace(CHANGE, change={"text": "x" * 60_000})
    fitting = UNWRITTEN_BYTES_MAX // len(large.line(ManualClock().timestamp_ms(), 1))
    async with running(disk) as queue:
        for _ in range(fitting + 7):
            queue.note(large)
            await turns(2)
        assert queue.lost == 7
        (failure,) = caplog.messages
        assert "audit.log (No space left on device)" in failure
        disk.error = None
        await async_wait_until(lambda: queue.written >= fitting)
        assert caplog.messages[1:] == ["the audit log has lost entries: 7"]
        assert len(disk.lines) == fitting


@in_loop
async def test_what_cannot_be_written_at_the_end_is_lost(caplog: pytest.LogCaptureFixture) -> None:
    disk = Disk()
    disk.error = OSError(errno.EIO, "Input/output error")
    with caplog.at_level(logging.WARNING):
        async with running(disk) as queue:
            queue.note(CHANGE)
            await turns()
    assert queue.lost == 1
    assert caplog.messages[-1] == "the audit log has lost entries: 1"


@in_loop
async def test_what_hangs_at_the_end_is_lost_and_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "CLOSE_TIMEOUT_SECONDS", 0.01)
    disk = Disk()
    async with running(disk) as queue:
        disk.gate.clear()
        queue.note(CHANGE)
        await queue.flush()
    assert (queue.written, queue.lost) == (0, 1)


@in_loop
async def test_a_flush_waits_for_what_is_counted() -> None:
    disk = Disk()
    async with running(disk) as queue:
        queue.note(REFUSED)
        await queue.flush()
        assert queue.written == 1


@in_loop
async def test_a_slow_disk_does_not_block_the_caller() -> None:
    disk = Disk()
    async with running(disk) as queue:
        disk.gate.clear()
        for _ in range(50):
            queue.note(CHANGE)
        await turns()
        assert disk.lines == []
        disk.gate.set()
        await async_wait_until(lambda: queue.written >= 50)


@in_loop
async def test_a_series_has_a_few_lines_and_then_one_for_each_period(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def commit(offset: int, partition: int = 0) -> None:
        queue.note(dataclasses.replace(CHANGE, change={"offset": offset}, series=partition))

    def written() -> list[tuple[int, int]]:
        events = [json.loads(line) for line in disk.lines]
        disk.lines.clear()
        return [(one["change"]["offset"], one.get("count", 1)) for one in events]

    disk = Disk()
    async with running(disk) as queue:
        for offset in range(100):
            commit(offset)
        commit(7, partition=1)
        await queue.flush()  # ends the period
        assert written() == [(0, 1), (1, 1), (2, 1), (3, 1), (4, 1), (7, 1), (99, 95)]
        commit(100)
        commit(101)
        await queue.flush()
        assert written() == [(101, 2)]
        await queue.flush()  # a quiet period ends the series
        monkeypatch.setattr(module, "SERIES_SECONDS", 0.001)
        for offset in range(7):
            commit(offset)
        await async_wait_until(lambda: len(disk.lines) >= 6)
        assert written()[-2:] == [(4, 1), (6, 2)]


@in_loop
async def test_a_lasting_failure_and_a_recent_loss_are_warnings_that_end() -> None:
    disk = Disk()
    disk.error = OSError(errno.EIO, "broken")
    async with running(disk) as queue:
        clock = queue._clock
        queue.note(CHANGE)
        await turns()
        assert not [*queue.problems()]
        clock.advance(module.FAILURE_REPORTED_AFTER_MS)
        (problem,) = queue.problems()
        assert problem.is_warning
        assert problem.cause == "the audit log cannot be written to audit.log: [Errno 5] broken"
        disk.error, queue.lost = None, 1
        await async_wait_until(lambda: disk.lines)
        assert "has lost entries" in str(*queue.problems())
        clock.advance(module.LOSS_REPORT_DURATION_MS)
        assert not [*queue.problems()]


@in_loop
async def test_a_write_that_hangs_is_a_warning_until_it_finishes() -> None:
    disk = Disk()
    async with running(disk) as queue:
        disk.gate.clear()
        queue.note(CHANGE)
        await turns()
        assert not [*queue.problems()]
        queue._clock.advance(module.HANG_REPORTED_AFTER_MS)
        assert "a write does not finish" in str(*queue.problems())
        disk.gate.set()
        await async_wait_until(lambda: queue.written)
        assert not [*queue.problems()]
