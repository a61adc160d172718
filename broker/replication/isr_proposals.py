"""Sends ISR changes to the controller, for the partitions that this broker leads."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Coroutine

from broker.replication.interfaces import IsrController, IsrProposal, partition_view_of
from broker.replication.partition import Partition
from broker.replication.state.isr import IsrChange
from broker.replication.state.partition_machine import ISR_REFUSAL_BACKOFF_MS
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, ProtocolError

logger = logging.getLogger(__name__)

PAUSE_MS_MIN = 50
PAUSE_MS_MAX = 1_000

DEFINITE_REJECTION_CODES = frozenset(
    {ErrorCode.INELIGIBLE_REPLICA, ErrorCode.OPERATION_NOT_ATTEMPTED}
)
"""Errors that prove that the controller left the ISR unchanged. After any other error the change
stays pending, until a retry or newer metadata settles it."""


class IsrProposalSender:
    """Runs one task for each pending ISR change. `spawn` starts such a task."""

    def __init__(
        self,
        node_id: int,
        controller: IsrController,
        rng: random.Random,
        spawn: Callable[[Coroutine[object, object, None]], None],
    ) -> None:
        self._node_id = node_id
        self._controller = controller
        self._rng = rng
        self._spawn = spawn

    def propose(self, partition: Partition, change: IsrChange) -> None:
        if change.slow is not None:
            logger.warning(
                "%s-%d: the disk of broker %d is far slower than the others, so it leaves the ISR",
                partition.topic,
                partition.index,
                change.slow,
            )
        elif all(member != self._node_id for member, _ in change.isr):
            successor_id, probation = change.isr[0][0], partition.serving.probation
            is_longer = probation is not None and successor_id in probation.longer_logs
            logger.warning(
                "%s-%d: %s, so it resigns in favour of broker %d",
                partition.topic,
                partition.index,
                "this leader has the shorter log"
                if is_longer
                else "too few followers reach this leader",
                successor_id,
            )
        self._spawn(self._send_and_recheck(partition, change))

    async def _send_and_recheck(self, partition: Partition, change: IsrChange) -> None:
        await send_until_resolved(partition, change, self._controller, self._rng)
        if partition.machine.partition_epoch == change.partition_epoch:
            # The change was refused. Check the ISR again after the state machine's back-off, since
            # the periodic check can be far off. The wait is doubled because timers can fire early.
            await asyncio.sleep(2 * ISR_REFUSAL_BACKOFF_MS / 1000)
            partition.tick()


async def send_until_resolved(
    partition: Partition, change: IsrChange, controller: IsrController, rng: random.Random
) -> None:
    """Send an ISR change to the controller until it is accepted, refused or superseded.

    After a time-out the outcome is unknown, so the change is sent again. It cannot apply twice,
    because the controller checks the leader epoch and the partition epoch.
    """
    proposal = IsrProposal(
        partition.topic_id,
        partition.index,
        change.leader_epoch,
        change.partition_epoch,
        change.isr,
    )
    backoff = Backoff(PAUSE_MS_MIN, PAUSE_MS_MAX, jitter=rng)
    while partition.machine.pending_isr_change is change:
        try:
            info = await controller.alter_partition(proposal)
        except ProtocolError as error:
            logger.info("the ISR %s of %r was not taken: %s", change.isr, partition, error)
            if error.code in DEFINITE_REJECTION_CODES:
                partition.on_isr_refused(change)
                return
        else:
            partition.on_isr_accepted(change, partition_view_of(info))
            return
        await asyncio.sleep(backoff.next_delay_seconds())
