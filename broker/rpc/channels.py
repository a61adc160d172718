"""gRPC channels to the internal listeners of other brokers, for calls with a quick response."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

import grpc
import grpc.aio

from broker.ports.addresses import Address
from controller.channels import RetiredChannels, open_channel
from controller.metadata.state import BrokerRegistration, ClusterState

CHANNEL_AGE_SECONDS_MIN: Final = 1.0
"""A channel that cannot connect is not replaced before this age. It retries by itself meanwhile."""


class ClusterStateSource(Protocol):
    """The part of the broker's `MetadataCache` that the channels use."""

    @property
    def state(self) -> ClusterState: ...


@dataclass(frozen=True, slots=True)
class _CachedChannel:
    broker: BrokerRegistration
    opened_at: float
    channel: grpc.aio.Channel
    credentials: grpc.ChannelCredentials | None


class InternalChannels:
    """Opens channels on demand, and reuses them.

    Each registration of a broker has one channel, which is opened on first use. If a broker
    registers again, it gets a new channel: the old one may be in a long backoff before its next DNS
    lookup, or may keep trying the old address. For the same reason, a channel that cannot connect
    is replaced, at most once per second. New credentials also need a new channel, because a
    channel's credentials cannot be changed.

    `credentials` returns the credentials for new channels; None means plaintext.
    """

    def __init__(
        self,
        metadata: ClusterStateSource,
        credentials: Callable[[], grpc.ChannelCredentials | None],
    ) -> None:
        self._metadata = metadata
        self._credentials = credentials
        self._channels: dict[int, _CachedChannel] = {}
        self._retired = RetiredChannels()

    async def close(self) -> None:
        channels, self._channels = self._channels, {}
        for cached in channels.values():
            await cached.channel.close()
        await self._retired.close()

    async def maybe_channel_to(self, broker_id: int) -> grpc.aio.Channel | None:
        """Return a channel to the broker, or None if it is fenced or not registered."""
        broker = self._metadata.state.brokers.get(broker_id)
        if broker is None or broker.fenced:
            return None
        now = asyncio.get_running_loop().time()
        credentials = self._credentials()
        cached = self._channels.get(broker_id)
        if cached is not None:
            current = cached.broker == broker and cached.credentials is credentials
            if current and not _cannot_connect(cached, now):
                return cached.channel
            self._retired.add(cached.channel)
        target = str(Address(broker.internal_host, broker.internal_port))
        channel = open_channel(target, credentials)
        self._channels[broker_id] = _CachedChannel(broker, now, channel, credentials)
        return channel


def _cannot_connect(cached: _CachedChannel, now: float) -> bool:
    return (
        now - cached.opened_at >= CHANNEL_AGE_SECONDS_MIN
        and cached.channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE
    )
