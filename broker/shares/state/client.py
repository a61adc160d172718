"""Sends reads and writes of share partition state to the broker that coordinates it.

A *share partition* is one partition as one share group (KIP-932) consumes it. Its state is stored
in one partition of __share_group_state, whose leader is its *share coordinator*. This client
implements `ShareStates`: it routes, batches and retries the operations.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from typing import Any, Final, NamedTuple

from broker.shares.state import wire
from broker.shares.state.interfaces import state_partition
from broker.shares.state.operations import (
    OPERATIONS_PER_REQUEST_MAX,
    Operation,
    OperationSubmitter,
    Outcome,
    complete_future,
)
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.rpc.links import InterBrokerTransport
lazy from broker.shares.state.share_coordinator import ShareCoordinator
lazy from ottla.core.clock import Clock

logger = logging.getLogger(__name__)

RETRY_MS_MAX: Final = 15_000
"""How long an operation is retried: longer than a failover, shorter than a client's timeout."""
NETWORK_TIMEOUT_MARGIN_MS: Final = 1_000
"""How much longer than the coordinator's own timeout a call may take."""
QUEUED_MAX: Final = 20_000
"""The most operations in one queue. Further operations fail at once."""
REQUEST_BATCHES_MAX: Final = 500
"""The most state batches in one request, unless a single operation has more."""

_RETRIED_CODES: Final = frozenset(
    {
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.NOT_COORDINATOR,
    }
)


class _QueuedOperation(NamedTuple):
    operation: Operation
    future: asyncio.Future[Any]
    deadline_ms: int


class ShareStateClient(OperationSubmitter):
    """Sends each operation to the share coordinator of its key.

    Each partition of __share_group_state has a queue with at most one request in flight. If the
    queue is idle, an operation is sent in the next iteration of the event loop. Otherwise it is
    sent after the response, together with all operations that were queued meanwhile. Nothing waits
    for a timer, and batches grow with the load.

    `transport` delivers requests to `ShareCoordinator.serve` on other brokers.
    """

    def __init__(
        self, node_id: int, local: ShareCoordinator, transport: InterBrokerTransport, clock: Clock
    ) -> None:
        self._node_id = node_id
        self._local = local
        self._transport = transport
        self._clock = clock
        self._queues: dict[int | None, deque[_QueuedOperation]] = {}
        """The queue of each partition. The queue with the key None waits for the topic's creation.
        """
        self._tasks: dict[int | None, asyncio.Task[None]] = {}

    def submit(self, operation: Operation) -> asyncio.Future[Any]:
        future = asyncio.get_running_loop().create_future()
        topic = self._local.topic.metadata
        index = None
        if topic is not None and None not in self._queues:
            index = state_partition(operation.key, len(topic.partitions))
        self._enqueue(
            index, _QueuedOperation(operation, future, self._clock.now_ms() + RETRY_MS_MAX)
        )
        return future

    def close(self) -> None:
        """Cancel all operations, because the broker stops."""
        for index, task in self._tasks.items():
            task.cancel()
            for queued in self._queues[index]:
                queued.future.cancel()

    def _enqueue(self, index: int | None, queued: _QueuedOperation) -> None:
        queue = self._queues.get(index)
        if queue is None:
            queue = self._queues[index] = deque()
            self._tasks[index] = asyncio.create_task(self._drain(index, queue))
        if len(queue) < QUEUED_MAX:
            queue.append(queued)
        else:
            complete_future(
                queued.future, _unavailable_error(f"{QUEUED_MAX} operations wait for it")
            )

    async def _drain(self, index: int | None, queue: deque[_QueuedOperation]) -> None:
        backoff = Backoff(first_ms=5, max_ms=200)
        try:
            while queue:
                error = await (self._create(queue) if index is None else self._send(index, queue))
                self._expire(queue, error)
                if error is None:
                    backoff.reset()
                    if queue:
                        # Yield to the event loop, because a local coordinator with one replica
                        # never suspends.
                        await asyncio.sleep(0)
                else:
                    await asyncio.sleep(backoff.next_delay_seconds())
        except Exception:
            logger.exception("a request to the share coordinator failed")
            for queued in queue:
                complete_future(queued.future, _unavailable_error("see the broker's log"))
        finally:
            del self._queues[index], self._tasks[index]

    def _expire(self, queue: deque[_QueuedOperation], error: ProtocolError | None) -> None:
        """Fail the queued operations whose deadline has passed."""
        while queue and queue[0].deadline_ms <= self._clock.now_ms():
            why = "it is overloaded" if error is None else error.message or error.code.name
            complete_future(queue.popleft().future, _unavailable_error(why))

    async def _create(self, queue: deque[_QueuedOperation]) -> ProtocolError | None:
        """Create the topic and distribute the operations. Return the error if they must wait."""
        try:
            topic = await self._local.topic.ensure()
        except ProtocolError as error:
            if error.code in _RETRIED_CODES:
                return error
            for queued in queue:
                complete_future(queued.future, error)
        else:
            for queued in queue:
                self._enqueue(state_partition(queued.operation.key, len(topic.partitions)), queued)
        queue.clear()
        return None

    async def _send(self, index: int, queue: deque[_QueuedOperation]) -> ProtocolError | None:
        """Send the first operations. If some stay in the queue for a retry, return their error."""
        sent = _pop_operations(queue)
        if not sent:
            return None
        outcomes: list[Outcome]
        try:
            outcomes = await self._call(index, [queued.operation for queued in sent])
        except ProtocolError as error:
            outcomes = [error] * len(sent)
        except BaseException:
            for queued in sent:
                complete_future(queued.future, _unavailable_error("the request was abandoned"))
            raise
        retried, reason = [], None
        for queued, outcome in zip(sent, outcomes, strict=True):
            if isinstance(outcome, ProtocolError) and self._is_retriable(queued.operation, outcome):
                retried.append(queued)
                reason = outcome
            else:
                complete_future(queued.future, outcome)
        queue.extendleft(reversed(retried))
        return reason

    def _is_retriable(self, operation: Operation, error: ProtocolError) -> bool:
        if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return self._local.exists(operation.key)  # the metadata of one of the brokers lags
        return error.code in _RETRIED_CODES

    async def _call(self, index: int, operations: list[Operation]) -> list[Outcome]:
        """Execute operations at the leader of partition `index`, which may be this broker."""
        topic = self._local.topic.metadata
        leader_id = None
        if topic is not None and index < len(topic.partitions):
            leader_id = topic.partitions[index].leader_id
        if topic is None or leader_id is None:
            raise ProtocolError(
                ErrorCode.NOT_COORDINATOR, f"{self._local.topic.name}-{index} has no leader"
            )
        if leader_id == self._node_id:
            return await self._local.execute(index, operations)
        request = wire.encode_request(index, operations, topic.partitions[index].leader_epoch)
        timeout_ms = self._local.settings.write_timeout_ms + NETWORK_TIMEOUT_MARGIN_MS
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                response = await self._transport.call(leader_id, request)
        except TimeoutError:
            raise ProtocolError(
                ErrorCode.NETWORK_EXCEPTION, f"broker {leader_id} did not respond in time"
            ) from None
        return wire.decode_response(response, len(operations))


def _pop_operations(queue: deque[_QueuedOperation]) -> list[_QueuedOperation]:
    """Remove the operations of one request from the queue. Cancelled ones are dropped."""
    taken: list[_QueuedOperation] = []
    batch_count = 0
    while queue and len(taken) < OPERATIONS_PER_REQUEST_MAX:
        batch_count += len(queue[0].operation.batches)
        if taken and batch_count > REQUEST_BATCHES_MAX:
            break
        queued = queue.popleft()
        if not queued.future.done():
            taken.append(queued)
    return taken


def _unavailable_error(why: str) -> ProtocolError:
    return ProtocolError(
        ErrorCode.COORDINATOR_NOT_AVAILABLE, f"the share coordinator is not available: {why}"
    )
