"""Helpers with which a test command waits until the broker's background work has finished.

A test can then check the effects of a call as soon as the call returns. The `status` command
reports how far the broker has come.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.node.roles.parts import RunningBroker
from broker.node.testing.controlled import ControlledNode
from broker.server.broker import Broker
from ottla.core.clock import client_timestamp_ms
from ottla.core.errors import OttlaError

WAIT_MS_MAX: Final = 20_000
_POLL_SECONDS: Final = 0.001


def status(node: ControlledNode) -> dict[str, Any]:
    """Return the fields of `Status` in ottla/testing/node_commands.py."""
    fields: dict[str, Any] = {"timestamp_ms": client_timestamp_ms(node.parts.clock)}
    if node.running is None or node.parts.readiness.stage is not None:
        return fields
    broker = node.running.broker
    cache = broker.services.metadata
    state = cache.state
    internal = [
        partition
        for topic in state.topics.values()
        if topic.internal
        for partition in topic.partitions
    ]
    runtimes = (
        broker.groups.runtime,
        broker.transactions.runtime,
        broker.share_coordinator.runtime,
    )
    led = sum(partition.leader_id == broker.services.node_id for partition in internal)
    return fields | {
        "metadata_offset": cache.offset,
        "active": [broker_id for broker_id in state.brokers if state.is_active(broker_id)],
        "coordinators": list({partition.leader_id for partition in internal} - {None}),
        "election_count": sum(partition.leader_epoch for partition in internal),
        "is_loaded": led == sum(len(runtime.machines()) for runtime in runtimes),
        "is_in_sync": all(len(partition.isr) == len(partition.replicas) for partition in internal),
    }


def require_running_broker(node: ControlledNode) -> RunningBroker:
    if node.running is None:
        raise OttlaError("the broker has not registered yet")
    return node.running


@contextlib.asynccontextmanager
async def time_limited(work: str) -> AsyncIterator[None]:
    """Raise an OttlaError that names `work` if the block takes too long."""
    try:
        async with asyncio.timeout(WAIT_MS_MAX / 1000):
            yield
    except TimeoutError:
        raise OttlaError(f"could not {work} within {WAIT_MS_MAX // 1000} s") from None


async def poll_until(is_done: Callable[[], bool]) -> None:
    """Wait until `is_done` returns True.

    Polling spares the broker from having events just for tests. There is no time limit, so use it
    inside `time_limited`.
    """
    while not is_done():  # noqa: ASYNC110
        await asyncio.sleep(_POLL_SECONDS)


async def wait_until_coordinator_idle(runtime: CoordinatorRuntime[Any], broker: Broker) -> None:
    """Wait until a coordinator has done the work that is due, and its records are committed."""
    now_ms = broker.services.clock.now_ms()

    def is_settled() -> bool:
        due_ms = runtime.next_deadline()
        return (due_ms is None or due_ms > now_ms) and not any(
            map(runtime.is_busy, runtime.indexes)
        )

    await poll_until(is_settled)
    partitions = [broker.replicas.partition(runtime.topic, index) for index in runtime.indexes]
    ends = [(partition, partition.log_end_offset) for partition in partitions]
    await poll_until(
        lambda: all(
            partition.high_watermark >= end or not partition.is_leader for partition, end in ends
        )
    )


async def wait_for_txn_markers(broker: Broker) -> None:
    """Wait until the commit or abort markers are written for all transactions whose outcome is
    decided. Transactions that are decided during the wait are not waited for.
    """
    runtime = broker.transactions.runtime
    await wait_until_coordinator_idle(runtime, broker)
    prepared = [
        (machine, name, stored)
        for machine in runtime.machines()
        for name, stored in machine.transactions.items()
        if stored.state.is_prepared
    ]
    if prepared:
        await poll_until(
            lambda: all(
                machine.transactions.get(name) != stored or machine not in runtime.machines()
                for machine, name, stored in prepared
            )
        )
