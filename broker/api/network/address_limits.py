"""The connection limits of single hosts (`max.connections.per.ip.overrides`)."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import logging
import socket
from typing import Final

from ottla.core.configs.broker_configs import (
    MAX_CONNECTIONS_PER_IP_OVERRIDES,
    limits_by_host,
)

logger = logging.getLogger(__name__)

DNS_LOOKUP_SECONDS_MAX: Final = 5.0
DNS_REFRESH_SECONDS: Final = 60.0


class ConnectionLimitsByAddress:
    """The value of `max.connections.per.ip.overrides`, as a limit for each address.

    A host name stands for all its addresses, and each of them has the limit. Names are looked up
    again every minute, since containers change their addresses. If a look-up fails, the name keeps
    the addresses that it had. An entry with an address takes precedence over one with a name.
    """

    def __init__(self, text: str) -> None:
        self._by_address: dict[str, int] = {}
        self._by_name: dict[str, int] = {}
        self._addresses: dict[str, list[str]] = {}
        """The addresses of each name that was looked up."""
        self._changed = asyncio.Event()
        self.configure(text)

    def configure(self, text: str) -> None:
        """Apply a valid value of the setting. `run` looks its new names up."""
        self._by_address, self._by_name = {}, {}
        for host, limit in limits_by_host(text).items():
            if (address := _canonical_address(host)) is not None:
                self._by_address[address] = limit
            else:
                self._by_name[host] = limit
        self._addresses = {
            n: addresses for n, addresses in self._addresses.items() if n in self._by_name
        }
        self._changed.set()

    def connection_limit_of(self, peer: str) -> int | None:
        """Return the most connections from this address, or None if it has no limit of its own."""
        if not self._by_address and not self._by_name:
            return None
        address = _canonical_address(peer) or peer
        if address in self._by_address:
            return self._by_address[address]
        matching_names = (
            name for name, addresses in self._addresses.items() if address in addresses
        )
        return max((self._by_name[name] for name in matching_names), default=None)

    async def run(self) -> None:
        """Keep the addresses of the names current until cancelled."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(DNS_REFRESH_SECONDS if self._by_name else None):
                    await self._changed.wait()
            await self.look_up()

    async def look_up(self) -> None:
        """Find the addresses of all names, within DNS_LOOKUP_SECONDS_MAX."""
        self._changed.clear()
        await asyncio.gather(*map(self._look_up, [*self._by_name]))

    async def _look_up(self, name: str) -> None:
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(DNS_LOOKUP_SECONDS_MAX):
                address_infos = await loop.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            if name in self._by_name and name not in self._addresses:
                self._addresses[name] = []
                logger.warning(
                    "%s: the host '%s' has no address (%s); its limit applies once it has one",
                    MAX_CONNECTIONS_PER_IP_OVERRIDES.name,
                    name,
                    str(error) or "the look-up timed out",
                )
        else:
            if name in self._by_name:
                hosts = [str(host) for *_, (host, *_) in address_infos]
                self._addresses[name] = [_canonical_address(host) or "" for host in hosts]


def _canonical_address(host: str) -> str | None:
    """Return the canonical spelling of an address, or None if `host` is a name.

    An IPv4 client of an IPv6 socket gets its IPv4 address.
    """
    without_zone, _, _ = host.partition("%")
    try:
        address = ipaddress.ip_address(without_zone)
    except ValueError:
        return None
    return str(getattr(address, "ipv4_mapped", None) or address)
