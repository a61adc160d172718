"""Sends a leader's ISR changes to the controller in batches."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from broker.control.metadata_cache import MetadataCache
from broker.control.requests import IsrProposal
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import partition_from_message
from controller.metadata.state import PartitionMetadata
from ottla.core.errors import ErrorCode, ProtocolError

logger = logging.getLogger(__name__)

BATCH_MAX: Final = 250
"""The most ISR changes in one request.

The controller's Raft thread processes a whole request without a pause, and sends no Raft heartbeat
meanwhile. A larger request would delay the heartbeats for too long.
"""
WAITING_MAX: Final = 200_000
"""The most ISR changes that may wait. A leader has at most one per partition under way."""
METADATA_WAIT_MS_MAX: Final = 2_000

SendIsrChanges = Callable[[pb.AlterPartitions], Awaitable[control_pb2.ExecuteResponse]]


class IsrChangeBatcher:
    """Sends the ISR changes of many partitions to the controller in few requests.

    Changes that arrive while a request is under way are sent together in the next one. A change
    gets its result only after this broker has applied all metadata that the controller had when it
    accepted the change. Otherwise a leader could adopt the new ISR before it learns that
    min.insync.replicas was raised. It would then advance the high watermark with too few replicas.

    `send` sends a batch to the controller, and raises ProtocolError if that fails.
    """

    def __init__(self, cache: MetadataCache, send: SendIsrChanges) -> None:
        self._cache = cache
        self._send = send
        self._waiting: list[tuple[IsrProposal, asyncio.Future[PartitionMetadata]]] = []
        self._has_waiting = asyncio.Event()

    async def alter(self, proposal: IsrProposal) -> PartitionMetadata:
        """Propose an ISR change and return the changed partition, or raise the controller's error.

        After REQUEST_TIMED_OUT the change may have been applied nevertheless.
        """
        if len(self._waiting) >= WAITING_MAX:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "too many ISR changes are waiting")
        loop = asyncio.get_running_loop()
        future: asyncio.Future[PartitionMetadata] = loop.create_future()
        self._waiting.append((proposal, future))
        self._has_waiting.set()
        return await future

    async def run(self) -> None:
        """Send the waiting changes, one batch at a time, until cancelled."""
        while True:
            await self._has_waiting.wait()
            batch, self._waiting = self._waiting[:BATCH_MAX], self._waiting[BATCH_MAX:]
            if not self._waiting:
                self._has_waiting.clear()
            batch = [(proposal, future) for proposal, future in batch if not future.done()]
            if batch:
                await self._send_batch(batch)

    async def _send_batch(
        self, batch: list[tuple[IsrProposal, asyncio.Future[PartitionMetadata]]]
    ) -> None:
        """Send one batch, and complete each change's future with its partition or its error."""
        request = pb.AlterPartitions(
            partitions=[
                pb.AlterPartition(
                    topic_id=proposal.topic_id,
                    index=proposal.partition,
                    leader_epoch=proposal.leader_epoch,
                    partition_epoch=proposal.partition_epoch,
                    isr=[pb.IsrMember(broker_id=i, broker_epoch=e) for i, e in proposal.isr],
                )
                for proposal, _ in batch
            ]
        )
        try:
            response = await self._send(request)
            await self._cache.wait_offset(response.offset, METADATA_WAIT_MS_MAX)
        except ProtocolError as error:
            for _, future in batch:
                if not future.done():
                    future.set_exception(ProtocolError(error.code, error.message))
            return
        changed = []
        for (_, future), result in zip(batch, response.result.partitions, strict=True):
            if future.done():
                continue
            if result.error_code:
                code = ErrorCode(result.error_code)
                future.set_exception(ProtocolError(code, result.message))
            else:
                changed.append(partition_from_message(result.partition))
                future.set_result(changed[-1])
        if changed:  # Log all changes in one line, because logging a line costs more than a change.
            logger.info("%s", "; ".join(map(self._describe_isr, changed)))

    def _describe_isr(self, partition: PartitionMetadata) -> str:
        topic = self._cache.state.topics.get(partition.topic_id)
        return f"{topic.name if topic else '(deleted)'}-{partition.index}: ISR is {partition.isr}"
