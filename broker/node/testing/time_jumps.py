"""The commands with which `ottla.testing.Cluster.advance` makes the cluster's time jump forward.

`set_clock` moves the wall time, but monotonic time stays real. Timeouts and periodic tasks would
therefore not notice the jump. `expire` shortens the deadlines that the jump should affect, and
`age_logs` runs retention and compaction at once.
"""

from __future__ import annotations

from collections.abc import Sequence

from broker.node.roles.parts import RunningBroker
from broker.node.testing.controlled import ControlledNode
from broker.node.testing.settling import (
    WAIT_MS_MAX,
    poll_until,
    require_running_broker,
    time_limited,
    wait_for_txn_markers,
    wait_until_coordinator_idle,
)
from broker.server.broker import Broker
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.clock import Jump, expiry_timestamp_ms


def set_clock(node: ControlledNode, jumps: Sequence[Sequence[int]]) -> None:
    """Move the node's clock (see `MovedClock.set_jumps`). The command persists across restarts."""
    before_ms = node.clock.ahead_ms
    node.clock.set_jumps([Jump(*jump) for jump in jumps])
    skipped_ms = max(node.clock.ahead_ms - before_ms, 0)
    node.lock_clock.skipped_ms += skipped_ms
    for session in () if node.running is None else node.running.server.sessions():
        if session.by_token and session.expires_ms is not None:
            session.expires_ms -= skipped_ms


async def expire(
    node: ControlledNode, node_ids: Sequence[int], skipped_ms: int, heartbeats: bool
) -> None:
    """Expire the transactions, group members, share locks and tokens that a time jump has outdated.

    Does nothing unless this node is in `node_ids`. With `heartbeats`, group members that are still
    connected do not expire.
    """
    if node.parts.settings.node_id not in node_ids:
        return
    running = require_running_broker(node)
    broker = running.broker
    transactions, groups = broker.transactions.runtime, broker.groups.runtime
    alive = node.members.connected(running.server.sessions()) if heartbeats else {}
    for index in transactions.indexes:
        transactions.tell(index, lambda machine, turn: machine.on_time_jump(turn))
    for index in groups.indexes:
        groups.tell(index, lambda machine, turn: machine.on_time_jump(skipped_ms, alive, turn))
    async with time_limited("replicate what has expired"):
        await _expire_share_locks(broker)
        await wait_for_txn_markers(broker)
        await wait_until_coordinator_idle(groups, broker)
        await broker.groups.delete_idle_groups()
        if node.parts.settings.node_id == node_ids[0]:
            await _remove_expired_tokens(broker)


async def _expire_share_locks(broker: Broker) -> None:
    """Expire the record locks of share groups, and wait until the resulting state is stored."""
    if broker.shares.opened is None:
        return
    by_group = broker.shares.opened.partitions.by_group
    rounds = {}
    for partition in [
        share_partition for group in by_group.values() for share_partition in group.values()
    ]:
        partition.expire_locks()
        if not partition.stored.is_settled:
            rounds[partition] = partition.stored.request_round()
    await poll_until(
        lambda: all(
            share_partition.error is not None
            or (
                share_partition.stored.confirmed_round >= number
                and (
                    not share_partition.is_writing_dead_letters
                    or broker.dead_letters.is_stuck(share_partition.key)
                )
            )
            for share_partition, number in rounds.items()
        )
    )


async def _remove_expired_tokens(broker: Broker) -> None:
    for token in [*broker.services.metadata.state.delegation_tokens.values()]:
        if token.expired(broker.services.clock.timestamp_ms()):
            await broker.client.tokens.expire(token.token_id, token.owner, -1, WAIT_MS_MAX)


async def age_logs(node: ControlledNode) -> tuple[bool, bool]:
    """Apply retention, producer expiry, erasure and compaction, even if other nodes are down.

    Returns whether a log was compacted, and whether expired tombstones wait for other replicas.
    """
    if node.running is None:
        return False, False
    async with time_limited("apply retention and compaction"):
        return await _age_logs(node.running, expiry_timestamp_ms(node.clock))


async def _age_logs(broker: RunningBroker, timestamp_ms: int) -> tuple[bool, bool]:
    # Do not compact internal topics. Each compaction starts a child process, and no client would
    # notice the result.
    logs = [log for log in broker.logs.logs() if log.topic not in INTERNAL_TOPICS]
    await broker.logs.housekeeping.apply_retention()
    if broker.compactor is not None:
        await broker.compactor.erase_deleted_records()
    compacted = {log for log in logs if log.config.compacts}
    has_compacted = False
    if compacted and broker.compactor is not None:
        await broker.logs.housekeeping.flush_sealed_segments(compacted)
        while await broker.compactor.compact_most_urgent_log(among=compacted):
            has_compacted = True
    return has_compacted, any(log.deletions.pending.due_offset(timestamp_ms) for log in compacted)
