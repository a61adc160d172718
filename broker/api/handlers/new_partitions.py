"""Makes a Produce request wait for a partition that is too new for this broker to serve.

A client can learn of a new partition from another broker, before this broker has it. If this broker
refused the first batch and stored the next, a producer without idempotence would write them out of
order. One rule prevents that: **a broker that lacks a partition refuses a batch only if current
metadata names another leader, or no leader.** So the request first waits

- for the controller's latest metadata, if the partition is not in the broker's metadata, and
- for the log to open, if the broker is the leader.

The connection serves no later request meanwhile. If the log does not open within the request's
time-out, the batch fails and the broker closes the connection. The later batches then fail too, and
the client sends all of them again.

If no controller responds, the broker treats its own metadata as current.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import wait
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from controller.metadata.state import PartitionMetadata

METADATA_CATCH_UP_MS_MAX: Final = 1_000
WAIT_MS_MIN: Final = 1_000
WAIT_MS_MAX: Final = 60_000
"""The upper bound for a request's time-out.

`WAIT_MS_MIN` is the lower bound, because some clients send 0 unless they use acks=all.
"""
_TIMEOUT_MESSAGE: Final = (
    "the log of a new partition did not open within the time-out of the request"
)


def may_be_new_partition(services: BrokerServices, topic: str | bytes, index: int) -> bool:
    """Whether waiting could make this broker serve a partition that it lacks."""
    info = _partition_metadata(services, topic, index)
    if info is None:
        return index >= 0
    return services.replicas.is_opening_to_lead(info.topic_id, index)


class NewPartitionWait:
    """Lets one request wait for new partitions. All its waits share the request's time-out."""

    def __init__(self, services: BrokerServices, session: Session, timeout_ms: int) -> None:
        self._services = services
        self._session = session
        self._deadline_ms = services.clock.now_ms() + min(max(timeout_ms, WAIT_MS_MIN), WAIT_MS_MAX)
        # Whether this request has already waited for the controller's latest metadata.
        self._is_current = False

    def wait_for(self, topic: str | bytes, index: int) -> None:
        """Pause until this broker serves the partition, or is known not to serve it.

        Raises REQUEST_TIMED_OUT if the log does not open in time.

        Call this inside a `Work`, in which `wait` blocks only this request and not the event loop.
        """
        services = self._services
        if not self._is_current and _partition_metadata(services, topic, index) is None:
            self._is_current = True
            with contextlib.suppress(ProtocolError):
                wait(services.controller.catch_up.wait(METADATA_CATCH_UP_MS_MAX))
        info = _partition_metadata(services, topic, index)
        if info is not None and services.replicas.is_opening_to_lead(info.topic_id, index):
            wait(self._wait_until_open(info))

    async def _wait_until_open(self, info: PartitionMetadata) -> None:
        try:
            async with asyncio.timeout((self._deadline_ms - self._services.clock.now_ms()) / 1000):
                await self._services.replicas.wait_while_opening_to_lead(info.topic_id, info.index)
        except TimeoutError:
            self._session.end(_TIMEOUT_MESSAGE)
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, _TIMEOUT_MESSAGE) from None


def _partition_metadata(
    services: BrokerServices, topic: str | bytes, index: int
) -> PartitionMetadata | None:
    state = services.metadata.state
    topic_id = state.topic_ids.get(topic) if isinstance(topic, str) else topic
    return None if topic_id is None else state.partition(topic_id, index)
