"""The requests that wait for a write, a commit or a deletion in one replica."""

from __future__ import annotations

import asyncio
from functools import partial
lazy from collections.abc import Callable

from broker.replication.replica.commit_futures import CommitFuture, Waiter
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.replication.state.partition_machine import PartitionMachine
lazy from storage.log.log import Log

ACKS_ALL = -1


class WaitingRequests:
    """Owns the callbacks of the requests that wait in a replica.

    The state machine knows a request only by an id, and decides when it succeeds or fails.
    `Partition.run` passes those decisions to `release` and `fail`.
    """

    __slots__ = ("_dropped_in_epoch", "_machine", "_waiters", "log")

    def __init__(self, machine: PartitionMachine, log: Log | None) -> None:
        self._machine = machine
        self.log = log
        """The replica's log. Only `Partition.use_log` replaces it."""
        self._waiters: dict[int, Waiter] = {}
        """The waiting requests, by the ids that the state machine has given them."""
        self._dropped_in_epoch: int | None = None
        """The last leader epoch in which a full disk made this leader discard batches."""

    def notify(self, waiter: Waiter, acks: int, next_offset: int, leader_epoch: int) -> int | None:
        """Call `waiter` when the records below `next_offset` are committed, or have failed.

        With acks=1, wait only for the local write, unless the leader is resigning. The errors are
        those of `Partition.wait_committed`. Return an id for `forget`. If the outcome is known at
        once, call `waiter` before returning, and return None.
        """
        if self._dropped_in_epoch is not None and self._was_batch_discarded(
            next_offset, leader_epoch
        ):
            waiter.fail(ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "the disk is full"))
            return None
        wait = self._machine.wait_written if acks == 1 else self._machine.wait
        return self._register(waiter, wait, next_offset, leader_epoch)

    def wait_deleted(self, before_offset: int) -> asyncio.Future[None]:
        """Return a future for DeleteRecords: done when the low watermark reaches `before_offset`.

        The low watermark is the lowest log start offset among the live replicas. The future fails
        if the leader epoch changes.
        """
        future, wait = CommitFuture(), self._machine.wait_deleted
        waiter_id = self._register(future, wait, before_offset, self._machine.leader_epoch)
        if waiter_id is not None:
            future.on_cancel(partial(self.forget, waiter_id))
        return future

    def forget(self, number: int) -> None:
        """Cancel a pending `notify`. `number` is the id that `notify` returned."""
        del self._waiters[number]
        self._machine.forget(number)

    def release(self, numbers: tuple[int, ...]) -> None:
        for number in numbers:
            if (waiter := self._waiters.pop(number, None)) is not None:
                waiter.finish(None)

    def fail(self, numbers: tuple[int, ...], code: ErrorCode) -> None:
        for number in numbers:
            if (waiter := self._waiters.pop(number, None)) is not None:
                waiter.fail(ProtocolError(code))

    def note_dropped(self) -> None:
        """Record that the leader's log has discarded its unwritten batches."""
        self._dropped_in_epoch = self._machine.leader_epoch

    def _was_batch_discarded(self, next_offset: int, leader_epoch: int) -> bool:
        """Whether the batch that ends at `next_offset` was discarded because the disk was full.

        Its producer must get an error, because other records will reuse the offsets.
        """
        if leader_epoch != self._dropped_in_epoch or leader_epoch != self._machine.leader_epoch:
            return False
        return self.log is not None and next_offset > self.log.log_end_offset

    def _register(
        self, waiter: Waiter, wait: Callable[[int, int], int | None], offset: int, leader_epoch: int
    ) -> int | None:
        try:
            waiter_id = wait(offset, leader_epoch)
        except ProtocolError as error:
            waiter.fail(error)
            return None
        if waiter_id is None:
            waiter.finish(None)
        else:
            self._waiters[waiter_id] = waiter
        return waiter_id
