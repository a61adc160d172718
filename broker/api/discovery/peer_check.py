"""Check that leaders accept connections before a Metadata response names them.

To *fence* a broker means that the controller stops using it and elects new leaders for its
partitions. This module covers the time between a broker's death and its fencing.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
from collections.abc import Coroutine, Iterable
from typing import Final

from ottla.core.errors import ProtocolError
lazy from broker.api.discovery.departures import DepartedBrokerTracker
lazy from broker.control.metadata_cache import MetadataCache
lazy from controller.active.fencing import ConnectionRefusedProbe
lazy from ottla.core.clock import Clock

CHECK_VALID_MS: Final = 20
"""How long the result of a check is valid."""
CONNECT_WAIT_MS_MAX: Final = 50
"""How long a response waits for a host that neither accepts nor refuses the connection."""
FENCE_WAIT_MS_MAX: Final = 100
"""How long responses wait for the controller to fence a broker, counted from its refusal."""


class LeaderLivenessCheck:
    """Connects to the leaders that a response is about to name, to find dead ones.

    When a leader dies, its clients request metadata within a millisecond. No broker has noticed the
    death by then, and the controller fences the leader much later. If a response names the dead
    leader again, librdkafka retries only at its next refresh of all topics, up to a second later.

    This broker therefore connects to each leader before it responds. After a refused connection,
    the leader counts as dead for a few seconds (departures.py). A host that replies slowly or not
    at all does not count as dead. If a leader is dead, the response waits briefly until the
    controller has fenced it, so that the response can name the new leader.

    Metadata requests are rare. If there are many, the result of a broker's check is reused for
    `CHECK_VALID_MS`.

    The argument `refuses` tries one connection, takes at most `CONNECT_WAIT_MS_MAX`, and returns
    whether the host refused. Dead brokers are recorded in `departures`.
    """

    __slots__ = (
        "_checked_ms",
        "_clock",
        "_departures",
        "_found_ms",
        "_metadata",
        "_node_id",
        "_refuses",
    )

    def __init__(
        self,
        node_id: int,
        metadata: MetadataCache,
        departures: DepartedBrokerTracker,
        refuses: ConnectionRefusedProbe,
        clock: Clock,
    ) -> None:
        self._node_id = node_id
        self._metadata = metadata
        self._departures = departures
        self._refuses = refuses
        self._clock = clock
        self._checked_ms: dict[int, int] = {}
        """When the last check of each broker ended."""
        self._found_ms: dict[int, int] = {}
        """When each broker was found dead. Entries of brokers that have returned do no harm."""

    def check(self, broker_ids: Iterable[int]) -> Coroutine[object, object, None] | None:
        """Return a coroutine to await before a response names these leaders, or None if no check is
        due.
        """
        now_ms = self._clock.now_ms()
        state = self._metadata.state
        dead = self._departures.dead(state, now_ms)
        requested = set(broker_ids)
        due = [
            broker_id for broker_id in sorted(requested - dead) if self._is_due(broker_id, now_ms)
        ]
        if due or self._wait_ms(requested & dead):
            return self._check(requested, due)
        return None

    def _is_due(self, broker_id: int, now_ms: int) -> bool:
        """Return whether this is another unfenced broker without a recent check."""
        if broker_id == self._node_id:
            return False
        if now_ms - self._checked_ms.get(broker_id, -CHECK_VALID_MS) < CHECK_VALID_MS:
            return False
        broker = self._metadata.state.brokers.get(broker_id)
        return broker is not None and not broker.fenced

    async def _check(self, requested: set[int], due: list[int]) -> None:
        """Connect to the `due` brokers, then wait briefly until the dead `requested` ones are
        fenced.
        """
        async with asyncio.TaskGroup() as group:
            for broker_id in due:
                group.create_task(self._dial(broker_id))
        metadata = self._metadata
        with contextlib.suppress(ProtocolError):  # REQUEST_TIMED_OUT: do not wait longer
            while wait_ms := self._wait_ms(requested & self._dead_broker_ids()):
                await metadata.wait_offset(metadata.offset + 1, wait_ms)

    def _dead_broker_ids(self) -> frozenset[int]:
        return self._departures.dead(self._metadata.state, self._clock.now_ms())

    def _wait_ms(self, dead: Iterable[int]) -> int:
        """Return how long a response may still wait until these brokers are fenced."""
        now_ms = self._clock.now_ms()
        found_dead_times_ms = (
            self._found_ms.get(broker_id, now_ms - FENCE_WAIT_MS_MAX) for broker_id in dead
        )
        return max(
            (max(0, at_ms + FENCE_WAIT_MS_MAX - now_ms) for at_ms in found_dead_times_ms), default=0
        )

    async def _dial(self, broker_id: int) -> None:
        """Try one connection to a broker, and record whether it was refused."""
        broker = self._metadata.state.brokers.get(broker_id)
        if broker is None:
            return
        refused = await self._refuses(broker.internal_host, broker.internal_port)
        now_ms = self._clock.now_ms()
        self._checked_ms[broker_id] = now_ms
        if refused:
            self._departures.note_dead(broker_id, broker.broker_epoch, now_ms)
            self._found_ms[broker_id] = now_ms
        else:
            self._departures.note_connection_not_refused(broker_id, now_ms)


DNS_CACHE_TTL_MS: Final = 5_000
LOOK_UP_MS_MAX: Final = 50
"""How long a check waits for a DNS look-up.

A slower look-up continues in the background, and the next check uses its result.
"""


class CachingRefusalProbe:
    """Checks whether a host refuses connections, and caches the addresses of its name.

    The addresses of a name are cached for `DNS_CACHE_TTL_MS`, and so is a failed look-up. If a
    cached address refuses a connection, this proves nothing: the name may have a new address, and
    the old one may belong to another host. The name is then looked up again, and its current
    addresses are checked.

    The argument `refuses` returns whether one IP address refuses a connection.
    """

    __slots__ = ("_address_cache", "_clock", "_look_ups", "_refuses")

    def __init__(self, refuses: ConnectionRefusedProbe, clock: Clock) -> None:
        self._refuses = refuses
        self._clock = clock
        self._address_cache: dict[str, tuple[int, list[str]]] = {}
        """When the addresses of each name expire, and the addresses. A look-up removes expired
        entries."""
        self._look_ups: dict[str, asyncio.Task[None]] = {}

    async def __call__(self, host: str, port: int) -> bool:
        if _is_ip_address(host):
            return await self._refuses(host, port)
        cached_addresses = self._addresses(host)
        if cached_addresses is not None and not await self._all_addresses_refuse(
            cached_addresses, port
        ):
            return False
        look_up = self._look_ups.get(host)
        if look_up is None:
            look_up = self._look_ups[host] = asyncio.create_task(self._look_up(host))
        await asyncio.wait([look_up], timeout=LOOK_UP_MS_MAX / 1000)
        return look_up.done() and await self._all_addresses_refuse(
            self._addresses(host) or [], port
        )

    def _addresses(self, host: str) -> list[str] | None:
        """Return the cached addresses of a name, or None if they are unknown or have expired."""
        until_ms, addresses = self._address_cache.get(host, (0, []))
        return addresses if self._clock.now_ms() < until_ms else None

    async def _all_addresses_refuse(self, addresses: list[str], port: int) -> bool:
        refused = await asyncio.gather(*(self._refuses(address, port) for address in addresses))
        return bool(refused) and all(refused)

    async def _look_up(self, host: str) -> None:
        try:
            loop = asyncio.get_running_loop()
            address_infos = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except OSError, UnicodeError:  # UnicodeError: an invalid name
            address_infos = []
        finally:
            del self._look_ups[host]
        now_ms = self._clock.now_ms()
        self._address_cache = {
            name: cache_entry
            for name, cache_entry in self._address_cache.items()
            if now_ms < cache_entry[0]
        }
        addresses = list(
            dict.fromkeys(str(socket_address[0]) for *_, socket_address in address_infos)
        )
        self._address_cache[host] = now_ms + DNS_CACHE_TTL_MS, addresses


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
