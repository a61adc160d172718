"""Collects the data for the console's plots.

The data come from *pulses*: each broker's report of its traffic counters, group lags and disks.

One poll of all brokers gives a `ClusterPollResult`, and two consecutive snapshots give a
`ClusterTrafficSample`, which is one point of the plots. `Work` runs a long computation with pauses
for the event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from broker.generated.gateway_pb2 import Pulse
from broker.http.gateway.gateway import Gateway
from broker.http.site.logs import BROKER_QUERY_TIMEOUT_SECONDS, query_all_brokers
from broker.http.site.samples import ClusterTrafficSample, sample_between
from controller.generated.control_pb2 import DescribeQuorumResponse
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import RETRY_GROUP_PREFIX
from storage.process.slicing import Work, paced

logger = logging.getLogger(__name__)

POLL_INTERVAL_SECONDS: Final = 2.0
HISTORY_SECONDS: Final = 300.0
IDLE_TIMEOUT_SECONDS: Final = 60.0
FIRST_SNAPSHOT_WAIT_SECONDS: Final = 0.6
"""How long a page waits for the first pulses. After that, it is rendered without their data."""


@dataclass(frozen=True, slots=True)
class ClusterPollResult:
    """The brokers' reports from one poll. `silent` lists unfenced brokers that did not respond."""

    taken_seconds: float
    pulses: Mapping[int, Pulse]
    silent: tuple[int, ...]
    lags: Mapping[str, Mapping[str, int]]
    """The lag of each group in each topic, by group id and topic name."""
    incomplete: frozenset[str]
    """Groups whose lag leaves out some partitions."""
    quorum: DescribeQuorumResponse | None
    """The state of the quorum, or None if no active controller has responded."""


class ClusterSampler:
    """The recent past of the cluster, from the pulses of all brokers.

    A broker asks for pulses only while somebody looks at its console, and for
    `IDLE_TIMEOUT_SECONDS` after that. Prometheus is the place for a longer history.
    """

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._last_request_seconds = 0.0
        self._is_requested = asyncio.Event()
        self._has_snapshot = asyncio.Event()
        self._latest: ClusterPollResult | None = None
        self.samples: deque[ClusterTrafficSample] = deque(
            maxlen=int(HISTORY_SECONDS / POLL_INTERVAL_SECONDS)
        )

    async def latest(self) -> ClusterPollResult | None:
        """Return the latest snapshot, or None if there is none yet.

        Starts the polling if needed.
        """
        self._last_request_seconds = time.monotonic()
        self._is_requested.set()
        if self._latest is None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FIRST_SNAPSHOT_WAIT_SECONDS):
                    await self._has_snapshot.wait()
        return self._latest

    async def run(self) -> None:
        """Poll the brokers while `latest` is being called, and drop the data when it is not."""
        while True:
            await self._is_requested.wait()
            while time.monotonic() - self._last_request_seconds < IDLE_TIMEOUT_SECONDS:
                try:
                    await self._take_snapshot()
                except Exception:  # a failure here must not stop the broker
                    logger.exception("the console cannot collect the pulses of the brokers")
                await asyncio.sleep(
                    POLL_INTERVAL_SECONDS if self.samples else POLL_INTERVAL_SECONDS / 4
                )
            self._is_requested.clear()
            self._has_snapshot.clear()
            self._latest = None
            self.samples.clear()

    async def _take_snapshot(self) -> None:
        taken_seconds = time.monotonic()
        responses, quorum = await asyncio.gather(
            query_all_brokers(self._gateway, self._gateway.pulse), self._describe_quorum()
        )
        pulses = {broker_id: pulse for broker_id, pulse in responses.items() if pulse is not None}
        previous = self._latest
        snapshot = await Work(partial(_build_snapshot, taken_seconds, pulses, [*responses], quorum))
        if previous is not None:
            lag = await Work(partial(total_lag, snapshot)) if self._has_all_coordinators() else None
            seconds = snapshot.taken_seconds - previous.taken_seconds
            self.samples.append(
                sample_between(previous.pulses, pulses, seconds, taken_seconds, lag)
            )
        self._latest = snapshot
        self._has_snapshot.set()

    def _has_all_coordinators(self) -> bool:
        """Return whether each partition of the internal topics has a leader."""
        return all(
            partition.leader_id is not None
            for topic in self._gateway.broker.services.metadata.state.topics.values()
            if topic.internal
            for partition in topic.partitions
        )

    async def _describe_quorum(self) -> DescribeQuorumResponse | None:
        broker = self._gateway.broker
        if not broker.client.caught_up:
            return None
        try:
            async with asyncio.timeout(BROKER_QUERY_TIMEOUT_SECONDS):
                return await broker.services.controller.voters.describe(
                    int(BROKER_QUERY_TIMEOUT_SECONDS * 1000)
                )
        except ProtocolError, TimeoutError:
            return None


def total_lag(snapshot: ClusterPollResult) -> int | None:
    """Return the sum of the reported lags. Returns None if a broker or a partition is missing."""
    entries = [
        entry
        for pulse in snapshot.pulses.values()
        for entry in paced(pulse.lags)
        if not entry.group_id.startswith(RETRY_GROUP_PREFIX)  # it only marks retried letters
    ]
    if snapshot.silent or any(entry.unknown_partitions for entry in entries):
        return None
    return sum(entry.lag for entry in entries)


def _build_snapshot(
    taken_seconds: float,
    pulses: Mapping[int, Pulse],
    broker_ids: list[int],
    quorum: DescribeQuorumResponse | None,
) -> ClusterPollResult:
    lags: dict[str, dict[str, int]] = {}
    incomplete = set()
    for pulse in pulses.values():
        for entry in paced(pulse.lags):
            # The partitions of a share group have several coordinators, so the lags that different
            # brokers report are summed.
            topics = lags.setdefault(entry.group_id, {})
            topics[entry.topic] = topics.get(entry.topic, 0) + entry.lag
            if entry.unknown_partitions or pulse.has_more_lags:
                incomplete.add(entry.group_id)
    silent = tuple(broker_id for broker_id in broker_ids if broker_id not in pulses)
    return ClusterPollResult(taken_seconds, pulses, silent, lags, frozenset(incomplete), quorum)
