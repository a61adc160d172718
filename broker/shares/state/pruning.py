"""Deletes the outdated records of a partition of __share_group_state.

That topic stores the delivery state of each *share partition*, which is one partition as one share
group consumes it. A *snapshot* record has a whole state, and an *update* record has only changes.
"""

from __future__ import annotations

import asyncio
from typing import Final

from broker.replication.leader.record_deletion import delete_before
from ottla.core.errors import ProtocolError
lazy from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
lazy from broker.coordinators.runtime.runtime import CoordinatorRuntime
lazy from broker.replication.partition import Partition
lazy from broker.shares.state.interfaces import SharePartitionKey
lazy from broker.shares.state.machine import ShareCoordinatorMachine
lazy from broker.shares.state.records import Record

PRUNE_SECONDS_MAX: Final = 60.0


async def prune(
    runtime: CoordinatorRuntime[ShareCoordinatorMachine], index: int, partition: Partition
) -> None:
    """Delete the records that later snapshots replace.

    Compaction cannot do this. All updates of a share partition have the same key, so it would keep
    only the last one, although each is needed. Instead:

    1. Note the log end offset.
    2. Write a snapshot of each share partition, a part at a time, and wait until they are
       committed.
    3. Sync the log. Otherwise a power cut could keep the deletion and lose the snapshots.
    4. Delete the records below the noted offset.

    If the leadership ends at any step, the log still has the whole state.

    Raises ProtocolError or TimeoutError if a step fails.
    """
    leader_epoch = partition.leader_epoch
    end_offset = partition.log_end_offset
    keys: list[SharePartitionKey]

    def rewrite(
        machine: ShareCoordinatorMachine, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        machine.rewrite(keys, turn)
        turn.respond(ticket, None)

    async with asyncio.timeout(PRUNE_SECONDS_MAX):
        keys = await runtime.submit(
            index, lambda machine, ticket, turn: turn.respond(ticket, list(machine.states))
        )
        while keys:
            await runtime.submit(index, rewrite)
            await asyncio.sleep(0)  # a single replica commits without a wait
        try:
            await partition.usable_log.flush_in_thread()
        except ProtocolError as error:
            partition.note_failure(error)
            raise
        partition.serving.check_leader(leader_epoch)
        delete_before(partition, end_offset).cancel()  # nothing needs to wait for the followers
