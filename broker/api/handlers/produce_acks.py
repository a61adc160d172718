"""A Produce response that waits until its batches are written or committed, or its time-out."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from broker.api.handlers.spec import Reply
from broker.common.direct_future import DirectFuture
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.slicing import FREE_STEPS, detach, paced
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_response import PartitionProduceResponse, ProduceResponse

if TYPE_CHECKING:
    from broker.api.handlers.services import BrokerServices
    from broker.replication.interfaces import Appended
    from broker.replication.partition import Partition

TIMED_OUT: Final = "the in-sync replicas did not confirm the batch in time"


class PendingAcks:
    """The batches of one request. The handler adds all of them, and then calls `reply` once."""

    __slots__ = (
        "_acks",
        "_count",
        "_deadline_s",
        "_future",
        "_response",
        "_services",
        "_version",
        "waiting",
    )

    def __init__(self, services: BrokerServices, version: int, acks: int) -> None:
        self._services = services
        self._version = version
        self._acks = acks
        self._count = 0
        self._future: DirectFuture[ProduceResponse] | None = None
        self.waiting: dict[_Batch, None] = {}

    def add(
        self,
        partition: Partition,
        appended: Appended | asyncio.Future[Appended],
        result: PartitionProduceResponse,
    ) -> None:
        """`appended` is a future while the batch waits for its transaction's coordinator."""
        batch = _Batch(self, partition, result)
        self.waiting[batch] = None
        self._count += 1
        if isinstance(appended, asyncio.Future):
            appended.add_done_callback(partial(self._on_appended, batch))
        else:
            batch.wait(appended, self._acks)

    def _on_appended(self, batch: _Batch, appended: asyncio.Future[Appended]) -> None:
        is_cancelled = appended.cancelled()
        error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT) if is_cancelled else appended.exception()
        if batch not in self.waiting:
            return
        if error is None:
            batch.wait(appended.result(), self._acks)
        elif isinstance(error, ProtocolError):
            batch.fail(error)
        else:
            batch.fail(ProtocolError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error)))

    def reply(self, response: ProduceResponse, timeout_ms: int) -> Reply[ProduceResponse]:
        if not self.waiting:
            return response
        loop = asyncio.get_running_loop()
        self._future = DirectFuture(loop=loop)
        self._future.on_done = None
        self._response = response
        self._deadline_s = loop.time() + timeout_ms / 1000
        self._services.deadlines.add(self, self._deadline_s)
        return self._future

    def note_error(self, result: PartitionProduceResponse, error: ProtocolError) -> None:
        self._services.errors.note(ApiKey.PRODUCE, error.code)
        write_error(result, error.code, error.message, self._version)

    def respond(self) -> None:
        """No batch waits. Before `reply`, the handler may still add some."""
        if (future := self._future) is None:
            return
        self._services.deadlines.discard(self, self._deadline_s)
        if self._count <= FREE_STEPS:
            future.finish(self._response)
        else:  # a large response must not be encoded in the middle of a replica's effects
            future.get_loop().call_soon(future.finish, self._response)

    def expire(self) -> None:
        detach(self._time_out)

    def _time_out(self) -> None:
        for batch in paced([*self.waiting]):
            if batch in self.waiting:  # it may have ended during a pause
                batch.time_out()


class _Batch:
    """A partition's `Waiter`, which writes the outcome into the response."""

    __slots__ = ("_number", "_partition", "_pending", "_result")

    def __init__(
        self, pending: PendingAcks, partition: Partition, result: PartitionProduceResponse
    ) -> None:
        self._pending = pending
        self._partition = partition
        self._result = result
        self._number: int | None = None

    def wait(self, appended: Appended, acks: int) -> None:
        result = self._result
        result.base_offset = appended.base_offset
        result.log_append_time_ms = appended.log_append_time_ms
        result.log_start_offset = appended.log_start_offset
        end_offset = appended.last_offset + 1
        self._number = self._partition.notify(self, acks, end_offset, appended.leader_epoch)

    def finish(self, result: None) -> None:
        waiting = self._pending.waiting
        del waiting[self]
        if not waiting:
            self._pending.respond()

    def fail(self, error: ProtocolError) -> None:
        self._pending.note_error(self._result, error)
        self.finish(None)

    def time_out(self) -> None:
        if self._number is not None:  # a partition that cannot commit would collect waiters
            self._partition.forget(self._number)
        self.fail(ProtocolError(ErrorCode.REQUEST_TIMED_OUT, TIMED_OUT))


def write_error(
    result: PartitionProduceResponse, code: ErrorCode, message: str | None, version: int
) -> None:
    result.error_code = int(code)
    result.base_offset = -1
    result.log_append_time_ms = -1
    result.log_start_offset = -1
    if version >= 8:
        result.error_message = message
