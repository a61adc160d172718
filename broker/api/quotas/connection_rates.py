"""The quotas of addresses: how many connections per second each may open (KIP-612)."""

from __future__ import annotations

import ipaddress
from collections import OrderedDict
from collections.abc import Mapping
from typing import Final, TypeAlias

from broker.api.quotas.rate import DEFAULT_WINDOW_COUNT, DEFAULT_WINDOW_MS, WindowedRate
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.decisions.quota_commands import CONNECTION_RATE_QUOTA_KEY
from controller.metadata.state import QuotaEntity
from ottla.core.clock import Clock
from ottla.core.security.quota_types import IP

ADDRESSES_MAX: Final = 10_000
"""How many addresses are measured. The one that connected longest ago is forgotten first."""

Address: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address


class ConnectionRateLimiter:
    """Charges new connections to their addresses.

    Each broker measures rates independently, as in Kafka. A connection that exceeds the quota is
    never served. The broker keeps it open until the rate is low enough, for one window at most, and
    then closes it. This slows down a client that connects again and again. Such connections do not
    count towards the rate.

    All calls are on the event loop.
    """

    def __init__(
        self,
        cache: MetadataCache,
        clock: Clock,
        *,
        windows: int = DEFAULT_WINDOW_COUNT,
        window_ms: int = DEFAULT_WINDOW_MS,
    ) -> None:
        self._cache = cache
        self._clock = clock
        self._windows = windows
        self._window_ms = window_ms
        self._limits: dict[Address | None, float] = {}
        """The connections per second, by address. The key None applies to each address without its
        own quota.
        """
        self._rates: OrderedDict[Address, WindowedRate] = OrderedDict()
        cache.subscribe(self._on_delta)

    def delay_ms(self, host: str) -> int:
        """Count a new connection from `host` and return 0 if it is within the quota.

        Otherwise return how long to keep it open, in ms, before closing it.
        """
        if not self._limits:
            return 0
        address = parse_address(host)
        limit = self._limits.get(address, self._limits.get(None))
        if address is None or limit is None:
            return 0
        rate, now_ms = self._rate(address), self._clock.now_ms()
        throttle_ms = rate.throttle_ms(limit, now_ms, 1)
        if throttle_ms and not rate.is_idle:
            return min(throttle_ms, self._window_ms)
        rate.record(1, now_ms)
        return 0

    def _rate(self, address: Address) -> WindowedRate:
        rate = self._rates.pop(address, None)
        if rate is None:
            rate = WindowedRate(self._windows, self._window_ms)
            if len(self._rates) >= ADDRESSES_MAX:
                self._rates.popitem(last=False)
        self._rates[address] = rate
        return rate

    def _on_delta(self, delta: MetadataDelta) -> None:
        if delta.quotas or delta.snapshot:
            self._limits = limits_by_address(self._cache.state.quotas)
            if not self._limits:
                self._rates.clear()


def limits_by_address(
    quotas: Mapping[QuotaEntity, Mapping[str, float]],
) -> dict[Address | None, float]:
    """Return the connection rate limit of each address.

    If quotas name one address in two spellings, the lower limit applies.
    """
    limits: dict[Address | None, float] = {}
    for entity, values in quotas.items():
        kind, name = entity[0]
        if kind == IP and CONNECTION_RATE_QUOTA_KEY in values:
            address = None if name is None else parse_address(name)
            if address is not None or name is None:
                limit = values[CONNECTION_RATE_QUOTA_KEY]
                limits[address] = min(limit, limits.get(address, limit))
    return limits


def parse_address(text: str) -> Address | None:
    """Parse an address. An IPv6 listener shows IPv4 peers as ::ffff:a.b.c.d: return a.b.c.d."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return mapped or address
