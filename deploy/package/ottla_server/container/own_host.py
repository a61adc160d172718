"""Finds a name at which other containers reach this one, also after it is recreated."""

from __future__ import annotations

import contextlib
import ipaddress
import re
import socket
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from broker.ports.addresses import Address, is_loopback

_DOCKER_DNS: Final = "127.0.0.11"
_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{12}")


def own_host(preferred: Iterable[str], neighbours: Iterable[Address]) -> str:
    """Return the first of `preferred` that names this container.

    The fallbacks are Docker's name for the container, and then its address. Brokers often advertise
    localhost or the Docker host, where Ottla's ports are not published.
    """
    for name in preferred:
        if not _CONTAINER_ID.fullmatch(name) and _names_this_container(name):
            return name
    routes = map(_source_address, (*neighbours, Address(socket.gethostname(), 1)))
    address = next(filter(None, routes), "127.0.0.1")
    name = _name_in_docker(address)
    return name if _names_this_container(name) else address


def _names_this_container(name: str) -> bool:
    with contextlib.suppress(OSError, UnicodeError), socket.socket() as probe:
        addresses = socket.gethostbyname_ex(name)[2]
        probe.bind((addresses[0], 0))
        return addresses[0] != "0.0.0.0" and not is_loopback(addresses[0])
    return False


def _source_address(target: Address) -> str | None:
    """Return the local address that reaches `target`. Connecting a UDP socket sends nothing."""
    with contextlib.suppress(OSError, UnicodeError), socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect(target)
        return str(probe.getsockname()[0])
    return None


def _name_in_docker(address: str) -> str:
    """Return CONTAINER.NETWORK from a PTR query (RFC 1035), or `address` if that fails.

    The C library would return the container's id from /etc/hosts instead.
    """
    labels = ipaddress.ip_address(address).reverse_pointer.encode().split(b".")
    name = b"".join(bytes([len(label)]) + label for label in labels) + b"\0"
    query = bytes.fromhex("0001 0100 0001 0000 0000 0000") + name + bytes.fromhex("000c 0001")
    with contextlib.suppress(OSError, ValueError), socket.socket(type=socket.SOCK_DGRAM) as dns:
        if _DOCKER_DNS in Path("/etc/resolv.conf").read_text("utf-8").split():
            dns.settimeout(2)
            dns.sendto(query, (_DOCKER_DNS, 53))
            response = dns.recv(512)[len(query) :]
            rest = response.partition(bytes.fromhex("000c 0001"))[2][6:]  # after TTL and length
            parts = []
            while rest and rest[0]:
                parts.append(rest[1 : 1 + rest[0]].decode())
                rest = rest[1 + rest[0] :]
            return ".".join(parts) or address
    return address
