"""The result of the call that reports a broker's busiest clients, and its sum over all brokers.

Each broker reports the rates of its last 10 to 20 seconds, so one call is enough.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self

from ottla.core.health.client_usage import ClientKey, Usage, add_usage, keep_busiest

REPORTED_CLIENTS_MAX: Final = 200
"""The most clients that a broker reports by name. Summary rows cover all others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientRow:
    """The connections with the same user, address, client id and software.

    In a *summary row*, some of these four are None, which stands for all values that have no row of
    their own. An empty text means that the client sent none. The client chooses its id and its
    software name, so escape them for display. A long text is cut, and then ends with "…".
    """

    user: str | None
    """The principal, without the prefix ``User:``."""
    address: str | None
    client_id: str | None
    software: str | None
    connections: int = 0
    """The connections that are open now. The rates also include closed connections."""
    new_connections_per_second: float = 0.0
    bytes_in_per_second: float = 0.0
    bytes_out_per_second: float = 0.0
    requests_per_second: float = 0.0
    errors_per_second: float = 0.0
    """Errors of whole requests, refused rights, and errors of partitions in Produce and Fetch."""
    throttled_ms_per_second: float = 0.0
    """How long quotas paused the client, summed over its connections."""
    loop_share: float = 0.0
    """The client's time on the event loops, where 1.0 is all the time of one broker."""

    @classmethod
    def from_usage(cls, key: ClientKey, usage: Usage, seconds: float) -> Self:
        """Return the rates of a client that has used `usage` within `seconds`."""
        return cls(
            user=key.user,
            address=key.address,
            client_id=key.client_id,
            software=key.software,
            connections=round(usage.connections),
            new_connections_per_second=usage.new_connections / seconds,
            bytes_in_per_second=usage.bytes_in / seconds,
            bytes_out_per_second=usage.bytes_out / seconds,
            requests_per_second=usage.requests / seconds,
            errors_per_second=usage.errors / seconds,
            throttled_ms_per_second=usage.throttled_ms / seconds,
            loop_share=usage.loop_ns / 1e9 / seconds,
        )

    @property
    def key(self) -> ClientKey:
        return ClientKey(self.user, self.address, self.client_id, self.software)

    @property
    def usage_per_second(self) -> Usage:
        return Usage(
            connections=self.connections,
            new_connections=self.new_connections_per_second,
            bytes_in=self.bytes_in_per_second,
            bytes_out=self.bytes_out_per_second,
            requests=self.requests_per_second,
            errors=self.errors_per_second,
            throttled_ms=self.throttled_ms_per_second,
            loop_ns=self.loop_share * 1e9,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerClients:
    """The busiest clients of one broker."""

    seconds: float
    """The time that the rates cover, up to now."""
    clients: tuple[ClientRow, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class BusiestClients:
    """The busiest clients of a cluster."""

    clients: tuple[ClientRow, ...]
    """The rows, with the largest `loop_share` first."""
    not_reported: Mapping[int, str]
    """The reason for each broker whose clients are missing from the rows, by broker id."""


def merge_reports(
    reports: Iterable[BrokerClients], not_reported: Mapping[int, str], limit: int
) -> BusiestClients:
    """Sum the rates of several brokers. Return the `limit` busiest rows, and a few summary rows.

    The leaders of every column count as busy, so the caller may sort the rows by any of them.
    """
    rates: dict[ClientKey, Usage] = {}
    for report in reports:
        for row in report.clients:
            add_usage(rates, row.key, row.usage_per_second)
    rows = [
        ClientRow.from_usage(key, usage, seconds=1)
        for key, usage in keep_busiest(rates, limit).items()
    ]
    rows.sort(key=lambda row: row.loop_share, reverse=True)
    return BusiestClients(clients=tuple(rows), not_reported=not_reported)
