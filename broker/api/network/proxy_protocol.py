"""The PROXY protocol, versions 1 and 2: a load balancer passes on the client's address.

    version 1   "PROXY TCP4 source destination source-port destination-port\\r\\n"
    version 2   signature (12), version and command (1), family and transport (1), length (2),
                then `length` bytes: source, destination, their ports, and extensions

The header precedes everything else, TLS included. A header is required from trusted proxy
addresses, and rejected from all other addresses. The specification forbids detecting it from the
bytes. Extensions are skipped.

Source: https://www.haproxy.org/download/1.8/doc/proxy-protocol.txt
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import re
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from broker.ports.addresses import Address
from ottla.core.errors import ConfigError, DecodeError
from storage.process.setting_fields import setting

TRUSTED_PROXIES_SETTING: Final = "ottla.proxy.protocol.trusted.proxies"
POOLS_CONNECTIONS_SETTING: Final = "ottla.proxy.pools.connections"
UNEXPECTED_HEADER_MESSAGE: Final = (
    "a load balancer sends the PROXY protocol where none is expected: add its address to "
    f"{TRUSTED_PROXIES_SETTING}, or turn the protocol off"
)
Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network
ListenerOverrides: TypeAlias = Mapping[str, Any]
"""The settings that one listener overrides, by their names."""

_TEXT_SIGNATURE: Final = b"PROXY "
_TEXT_HEADER_BYTES_MAX: Final = 107
_TEXT_HEADER_PATTERN: Final = re.compile(
    r"PROXY TCP([46]) ([^ %]+) ([^ %]+) (0|[1-9]\d*) (0|[1-9]\d*)\r\n"
)
_BINARY_SIGNATURE: Final = b"\r\n\r\n\0\r\nQUIT\n"
_COMMAND_AT, _FAMILY_AT, _LENGTH_AT = 12, 13, 14
_BINARY_HEADER_FIXED_BYTES: Final = 16
_PORT_BYTES: Final = 2
_LOCAL, _PROXY = 0x20, 0x21
_ADDRESS_BYTES_BY_FAMILY: Final = {0x11: 4, 0x21: 16}
"""The size of an address for TCP over IPv4 and over IPv6, by the header's byte for the family."""
_FAMILIES_WITHOUT_CLIENT: Final = (0x00, 0x12, 0x22, 0x31, 0x32)
"""The address families that carry no client address: unspecified, UDP and UNIX sockets."""


@dataclass(frozen=True, slots=True)
class ProxySettings:
    """Load balancers and proxies in front of client listeners."""

    trusted: tuple[str, ...] = setting(
        TRUSTED_PROXIES_SETTING,
        (),
        "Addresses or networks of the load balancers that begin each connection with a header of "
        "the PROXY protocol. They must send it, and others must not.",
        per_listener=True,
    )
    pools_connections: bool = setting(
        POOLS_CONNECTIONS_SETTING,
        False,
        "Whether a proxy spreads one client's requests over several connections. If true, "
        "transactions behind it need no retries, but the broker cannot refuse their late requests.",
        per_listener=True,
    )

    def is_pooled(self, overrides: ListenerOverrides) -> bool:
        """Return whether a proxy pools the connections of the listener with these overrides."""
        return bool(overrides.get(POOLS_CONNECTIONS_SETTING, self.pools_connections))

    def networks(self, overrides: ListenerOverrides) -> tuple[Network, ...]:
        """Return the networks of the trusted proxies of the listener with these overrides.

        Raises ConfigError for a wrong entry.
        """
        try:
            return tuple(
                map(ipaddress.ip_network, overrides.get(TRUSTED_PROXIES_SETTING, self.trusted))
            )
        except ValueError as error:
            raise ConfigError(
                f"{TRUSTED_PROXIES_SETTING}: {error}; write addresses or networks, such as "
                "10.0.0.7 or 10.0.0.0/24"
            ) from None


def is_trusted(host: str, networks: tuple[Network, ...]) -> bool:
    """Return whether `host` is in one of the networks of trusted proxies."""
    return any(_parse_address(host) in network for network in networks)


async def read_client_address(proxy: socket.socket) -> Address | None:
    """Read the header and no further byte. Raises DecodeError, or OSError if the proxy leaves."""
    header = b""
    while count := missing_header_bytes(header):
        try:
            received = proxy.recv(count)
        except BlockingIOError:
            received = await asyncio.get_running_loop().sock_recv(proxy, count)
        if not received:
            raise ConnectionResetError("the proxy has closed the connection")
        header += received
    return parse_client_address(header)


def starts_proxy_header(first: bytes) -> bool:
    """Return whether the first four bytes of a connection are those of a header."""
    return first in (_TEXT_SIGNATURE[:4], _BINARY_SIGNATURE[:4])


async def reject_unexpected_header(client: socket.socket) -> None:
    """Wait for the first bytes of a peer that is not a trusted proxy, and leave them unread. Raises
    DecodeError if they begin a PROXY header.

    Without this check, OpenSSL would report only that the bytes are not TLS.
    """
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(client.fileno(), readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(client.fileno())
    with contextlib.suppress(BlockingIOError):
        if starts_proxy_header(client.recv(4, socket.MSG_PEEK)):
            raise DecodeError(UNEXPECTED_HEADER_MESSAGE)


def missing_header_bytes(received: bytes) -> int:
    """Return how many more bytes the header has at least, or 0 if it is complete. Raises
    DecodeError.
    """
    if _TEXT_SIGNATURE.startswith(received[: len(_TEXT_SIGNATURE)]):
        if received.endswith(b"\r\n"):
            return 0
        if len(received) >= _TEXT_HEADER_BYTES_MAX:
            raise DecodeError(f"its PROXY header has no end within {_TEXT_HEADER_BYTES_MAX} bytes")
        return max(1, len(_TEXT_SIGNATURE) - len(received))
    if not _BINARY_SIGNATURE.startswith(received[: len(_BINARY_SIGNATURE)]):
        raise DecodeError(
            f"its address is in {TRUSTED_PROXIES_SETTING}, but it sent no PROXY header; turn the "
            "PROXY protocol on in the load balancer"
        )
    length = (
        int.from_bytes(received[_LENGTH_AT:_BINARY_HEADER_FIXED_BYTES])
        if len(received) >= _BINARY_HEADER_FIXED_BYTES
        else 0
    )
    return _BINARY_HEADER_FIXED_BYTES + length - len(received)


def parse_client_address(header: bytes) -> Address | None:
    """Return the client address in a complete header, or None, as for a health check."""
    try:
        return (
            _parse_text_header(header)
            if header.startswith(_TEXT_SIGNATURE)
            else _parse_binary_header(header)
        )
    except ValueError:
        raise DecodeError(
            f"its PROXY header is invalid: {header[:_TEXT_HEADER_BYTES_MAX]!r}"
        ) from None


def _parse_text_header(header: bytes) -> Address | None:
    if header.startswith((b"PROXY UNKNOWN ", b"PROXY UNKNOWN\r")):
        return None
    if (match := _TEXT_HEADER_PATTERN.fullmatch(header.decode("ascii"))) is None:
        raise ValueError
    version, source, destination, source_port, destination_port = match.groups()
    versions = {ipaddress.ip_address(host).version for host in (source, destination)}
    if versions != {int(version)} or max(int(source_port), int(destination_port)) > 65_535:
        raise ValueError
    return Address(str(_parse_address(source)), int(source_port))


def _parse_binary_header(header: bytes) -> Address | None:
    command = header[_COMMAND_AT]
    family = header[_FAMILY_AT]
    block = header[_BINARY_HEADER_FIXED_BYTES:]
    if command == _LOCAL or (command == _PROXY and family in _FAMILIES_WITHOUT_CLIENT):
        return None
    size = _ADDRESS_BYTES_BY_FAMILY.get(family)
    if command != _PROXY or size is None or len(block) < 2 * (size + _PORT_BYTES):
        raise ValueError
    source = _parse_address(block[:size])
    ports = block[2 * size :]
    return Address(str(source), int.from_bytes(ports[:_PORT_BYTES]))


def _parse_address(host: str | bytes) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse an address. An IPv4 client of an IPv6 socket gets its IPv4 address, so that rights and
    limits match.
    """
    address = ipaddress.ip_address(host)
    return getattr(address, "ipv4_mapped", None) or address
