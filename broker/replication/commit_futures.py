"""Futures and callbacks for requests that wait for a write, a commit or DeleteRecords."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from broker.common.direct_future import DirectFuture
from broker.replication.state.partition_machine import PartitionMachine
from ottla.core.errors import ErrorCode, ProtocolError


class Waiter(Protocol):
    """The callbacks of a waiting request. Only one of them is called, once.

    They run in the middle of a replica's update, so they must not append or raise.
    """

    def finish(self, result: None) -> None: ...
    def fail(self, error: ProtocolError) -> None: ...


class _Wait(DirectFuture[None]):
    """A future that unregisters its waiter when cancelled."""

    __slots__ = ("owner", "waiter")
    owner: CommitFutures
    waiter: int

    def cancel(self, msg: object = None) -> bool:
        if self.done():
            return False
        self.owner.forget(self.waiter)
        return super().cancel(msg)


class CommitFutures:
    """The futures and callbacks of the requests that wait on one partition.

    PartitionMachine decides when a request succeeds or fails; this class delivers the result.
    """

    __slots__ = ("_futures", "_loop", "_machine")

    def __init__(self, machine: PartitionMachine) -> None:
        self._machine = machine
        self._loop: asyncio.AbstractEventLoop | None = None
        self._futures: dict[int, Waiter] = {}

    def __len__(self) -> int:
        return len(self._futures)

    def wait(self, next_offset: int, leader_epoch: int) -> asyncio.Future[None]:
        return self._future(self._machine.wait, next_offset, leader_epoch)

    def dropped(self) -> asyncio.Future[None]:
        """Return a failed future, for a batch that was discarded because the disk is full."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        future.set_exception(ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "the disk is full"))
        return future

    def wait_deleted(self, before_offset: int, leader_epoch: int) -> asyncio.Future[None]:
        return self._future(self._machine.wait_deleted, before_offset, leader_epoch)

    def _future(
        self, wait: Callable[[int, int], int | None], offset: int, leader_epoch: int
    ) -> asyncio.Future[None]:
        if self._loop is None:  # the look-up costs a system call in Python 3.11
            self._loop = asyncio.get_running_loop()
        future = _Wait(loop=self._loop)
        try:
            waiter = wait(offset, leader_epoch)
        except ProtocolError as error:
            future.set_exception(error)
            return future
        if waiter is None:
            future.set_result(None)
            return future
        self._futures[waiter] = future
        future.owner, future.waiter, future.on_done = self, waiter, None
        return future

    def notify(self, waiter: Waiter, acks: int, next_offset: int, leader_epoch: int) -> int | None:
        """Call `waiter` once the records below `next_offset` are committed.

        With acks=1, they only have to be written to the leader's log. Return an id for `forget`, or
        None if `waiter` was already called.
        """
        try:
            if acks == 1:
                number = self._machine.wait_written(next_offset, leader_epoch)
            else:
                number = self._machine.wait(next_offset, leader_epoch)
        except ProtocolError as error:
            waiter.fail(error)
            return None
        if number is None:
            waiter.finish(None)
        else:
            self._futures[number] = waiter
        return number

    def forget(self, waiter: int) -> None:
        del self._futures[waiter]
        self._machine.forget(waiter)

    def release(self, waiters: tuple[int, ...]) -> None:
        for waiter in waiters:
            if (future := self._futures.pop(waiter, None)) is not None:
                future.finish(None)

    def fail(self, waiters: tuple[int, ...], code: ErrorCode) -> None:
        for waiter in waiters:
            if (future := self._futures.pop(waiter, None)) is not None:
                future.fail(ProtocolError(code))
