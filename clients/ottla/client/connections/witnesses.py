"""Asks other brokers for their metadata, so that a client does not depend on one broker.

A client normally gets its metadata from one broker, its *control broker* (cluster.py). That broker
may be cut off from its cluster. A *witness* is another broker that the client asks for comparison,
and a *view* is one broker's Metadata response. A *routine comparison* asks only a small sample of
witnesses.

Each witness has a separate connection, since the connection for records may be in a long poll. The
client waits only briefly for a witness, because it can continue without the response.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

from ottla.client.connections.connection import Address, Connection
from ottla.client.connections.views import brokers_of, newest
from ottla.client.options import ClientOptions
from ottla.core.errors import OttlaError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse

SHORT_CONNECT_TIMEOUT_MS: Final = 500
"""The connect time-out that is used while another broker could serve instead.

It applies separately to each *step* of opening a connection, such as the TCP connect and the
ApiVersions request.
"""
SAMPLE_SIZE: Final = 2
"""How many other brokers a routine comparison of metadata asks.

Two witnesses form a majority against an outdated control broker.
"""
_METADATA_COMPARE_INTERVAL_MS: Final = 1_000
"""The shortest time between two routine comparisons."""
_RESPONSE_TIMEOUT_FACTOR: Final = 4
"""The time-out for a witness's response, as a multiple of `Witnesses.step_ms`."""
_BROKER_SAMPLE_ROTATION_MS: Final = 30_000
"""How long routine comparisons use the same sample of brokers.

The sample rotates, because all its brokers may be cut off together with the control broker.
"""
_FAILED_BROKER_BACKOFF_MS: Final = 10_000
"""How long routine comparisons leave out a broker that has failed."""


class MapFunction(Protocol):
    """Calls a function with each item, perhaps in parallel."""

    def __call__[Item, Result](
        self, items: Sequence[Item], function: Callable[[Item], Result]
    ) -> list[Result]: ...


class Witnesses:
    """The connections to the brokers whose metadata a client compares, and recent failures."""

    def __init__(
        self,
        options: ClientOptions,
        connect: Callable[[Address, int], Connection],
        map_function: MapFunction,
    ) -> None:
        """Begin without connections. `connect` receives the time-out of each step in ms."""
        self._options = options
        self._connect = connect
        self._map = map_function
        self._connections: dict[Address, Connection] = {}
        self._failed_ms: dict[Address, int] = {}
        """When each address last failed, in the order of the failures."""
        self._compared_ms: int | None = None
        self.step_ms = SHORT_CONNECT_TIMEOUT_MS
        """The current short connect time-out (see SHORT_CONNECT_TIMEOUT_MS).

        It grows on a slow network.
        """

    @property
    def is_due(self) -> bool:
        """Whether enough time has passed for the next routine comparison of metadata."""
        last_ms = self._compared_ms
        return (
            last_ms is None
            or self._options.clock.now_ms() - last_ms >= _METADATA_COMPARE_INTERVAL_MS
        )

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()

    def adapt_connect_timeout(self, duration_ms: int) -> None:
        """Adapt `step_ms` to the time that a connection to some broker took to open."""
        self.step_ms = max(SHORT_CONNECT_TIMEOUT_MS, 2 * duration_ms)

    def note_failure(self, address: Address) -> None:
        """Record that the broker at this address has failed, so that it is tried last."""
        self._failed_ms.pop(address, None)
        self._failed_ms[address] = self._options.clock.now_ms()

    def has_failed(self, address: Address) -> bool:
        """Return whether a failure is recorded for this address."""
        return address in self._failed_ms

    def order_by_reliability(self, addresses: Iterable[Address]) -> list[Address]:
        """Return each address once. Failed addresses come last, in the order of their failures."""
        unique, failed = dict.fromkeys(addresses), [*self._failed_ms]
        return [address for address in unique if address not in failed] + [
            a for a in failed if a in unique
        ]

    def sample(self, addresses: Iterable[Address]) -> list[Address]:
        """Choose the brokers to ask in a routine comparison of metadata."""
        now_ms = self._options.clock.now_ms()
        usable_addresses = [
            address
            for address in addresses
            if address not in self._failed_ms
            or now_ms - self._failed_ms[address] >= _FAILED_BROKER_BACKOFF_MS
        ]
        # The start of the sample advances by one broker every `_BROKER_SAMPLE_ROTATION_MS`.
        first_index = now_ms // _BROKER_SAMPLE_ROTATION_MS % max(len(usable_addresses), 1)
        return (usable_addresses[first_index:] + usable_addresses[:first_index])[:SAMPLE_SIZE]

    def compare(
        self,
        request: MetadataRequest,
        control: Address,
        own: MetadataResponse,
        known: Iterable[Address],
        *,
        asks_all: bool,
        prefers_others: bool,
    ) -> tuple[Address, MetadataResponse, list[Address]]:
        """Compare the control broker's view with the views of other brokers.

        `control` is the control broker's address, and `own` is that broker's response to `request`.
        With `asks_all`, all other brokers in that view are asked, and otherwise only a sample. If
        the view lists fewer than two brokers, the addresses in `known` are used instead. If views
        are equally new, the control broker is chosen, or a witness with `prefers_others`.

        Returns the broker with the newest view, that view, and a list of absent brokers. The list
        is empty if enough brokers responded: a majority with `asks_all`, and otherwise a majority
        or SAMPLE_SIZE brokers, whichever is fewer. If too few responded, it has the brokers that
        the newest view lists and that supplied no view.
        """
        candidates = [*brokers_of(own).values()]
        if len(candidates) < 2:
            candidates = [address for address in dict.fromkeys(known) if address not in candidates]
        others = [address for address in candidates if address != control]
        witness_views = self.ask(others if asks_all else self.sample(others), request)
        witness_views = {
            address: view
            for address, view in witness_views.items()
            if view.cluster_id == own.cluster_id
        }
        # The order matters, since `newest` chooses the first of several equal views.
        views = (
            {**witness_views, control: own} if prefers_others else {control: own, **witness_views}
        )
        self._compared_ms = self._options.clock.now_ms()
        newest_broker = newest(views)
        listed_brokers = brokers_of(views[newest_broker]).values()
        absent = [address for address in listed_brokers if address not in views]
        majority = len(listed_brokers) // 2 + 1
        needed_responses = majority if asks_all else min(majority, SAMPLE_SIZE)
        if len(listed_brokers) < 2 or len(listed_brokers) - len(absent) >= needed_responses:
            return newest_broker, views[newest_broker], []
        if asks_all:  # The absent brokers may only be slow, so wait longer next time
            self.step_ms = min(2 * self.step_ms, self._options.connect_timeout_ms)
        return newest_broker, views[newest_broker], absent

    def ask(
        self, addresses: Sequence[Address], request: MetadataRequest
    ) -> dict[Address, MetadataResponse]:
        """Return the views of the witnesses that respond.

        Their connections stay open for the next call. Connections to brokers that are not in
        `addresses` are closed.
        """
        for address in self._connections.keys() - addresses:
            self._connections.pop(address).close()
        views = self._map(addresses, lambda address: self._fetch_metadata(address, request))
        return {address: view for address, view in zip(addresses, views, strict=True) if view}

    def take(self, address: Address) -> Connection:
        """Remove and return the connection to a broker that has just responded."""
        return self._connections.pop(address)

    def _fetch_metadata(
        self, address: Address, request: MetadataRequest
    ) -> MetadataResponse | None:
        """Return a witness's view, or None if the request fails or the view lists no brokers."""
        options, existing, step_ms = self._options, self._connections.get(address), self.step_ms
        timeout_ms = min(_RESPONSE_TIMEOUT_FACTOR * step_ms, options.request_timeout_ms)
        started_ms = options.clock.now_ms()
        try:
            if existing is None:
                step_ms = min(step_ms, options.connect_timeout_ms)
                self._connections[address] = self._connect(address, step_ms)
            connection = self._connections[address]
            view = connection.request(ApiKey.METADATA, request, MetadataResponse, timeout_ms)
        except OttlaError:
            if address in self._connections:
                self._connections.pop(address).close()
            if existing is not None and options.clock.now_ms() - started_ms < step_ms:
                # An existing connection failed quickly, so the broker may have closed it as idle.
                # Retry on a new connection.
                return self._fetch_metadata(address, request)
            self.note_failure(address)
            return None
        self._failed_ms.pop(address, None)
        return view if view.brokers else None
