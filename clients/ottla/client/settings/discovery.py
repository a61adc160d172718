"""Finds a cluster on the default ports of this machine, even if its first broker is down.

The default cluster is the one with a broker at port 9092. Ports 9093 and 9094 can belong to it, or
to an unrelated cluster, such as the other end of a tunnel. A cluster that responds there is the
default cluster if one of its brokers advertises port 9092.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import OttlaError
lazy from ottla.client.admin import Admin
lazy from ottla.client.security import Security

DEFAULT_ADDRESSES: Final = ("127.0.0.1:9092", "127.0.0.1:9093", "127.0.0.1:9094")
_FIRST_ADDRESS_TIMEOUT_SECONDS: Final = 2.0
"""The wait for the first address. A paused first broker delays each command by this time."""
_OTHER_ADDRESS_TIMEOUT_SECONDS: Final = 5.0


@dataclass(frozen=True, slots=True)
class Discovered:
    """A cluster that responds at one of several addresses."""

    bootstrap: str
    """The address that responds, and then the other addresses that this cluster advertises."""
    owns_first: bool
    """Whether the first of the addresses belongs to this cluster."""


def discover(addresses: Sequence[str], security: Security | None) -> Discovered | None:
    """Find a cluster at these loopback addresses.

    Returns the cluster that has a broker at the first address, even if that broker is down.
    Otherwise returns any cluster that responds. Returns None if no cluster responds, or if an
    unknown program listens at the first address.
    """
    unrelated_cluster = None
    for address in filter(accepts_connections, addresses):
        seconds = (
            _FIRST_ADDRESS_TIMEOUT_SECONDS
            if address == addresses[0]
            else _OTHER_ADDRESS_TIMEOUT_SECONDS
        )
        advertised = _fetch_advertised_addresses(address, security, seconds)
        if advertised is None:
            continue
        others = [other for other in addresses if other in advertised and other != address]
        bootstrap = ",".join([address, *(advertised[other] for other in others)])
        if addresses[0] in (address, *others):
            return Discovered(bootstrap, owns_first=True)
        unrelated_cluster = unrelated_cluster or Discovered(bootstrap, owns_first=False)
    return (
        None
        if unrelated_cluster is None or accepts_connections(addresses[0])
        else unrelated_cluster
    )


def accepts_connections(address: str) -> bool:
    """Return whether any program listens at ``host:port``."""
    host, _, port = address.rpartition(":")
    with contextlib.suppress(OSError, ValueError, OverflowError):
        socket.create_connection((host, int(port)), timeout=1).close()
        return True
    return False


def _fetch_advertised_addresses(
    address: str, security: Security | None, seconds: float
) -> dict[str, str] | None:
    """Return the addresses of all brokers, also fenced ones. In the keys, localhost is written as
    127.0.0.1. Returns None if no broker responds."""
    try:
        with Admin(address, timeout_seconds=seconds, security=security) as admin:
            try:
                brokers = admin.describe_cluster(include_fenced=True).brokers
            except ValueError:  # Apache Kafka before 4.0 cannot list fenced brokers
                brokers = admin.describe_cluster().brokers
    except OttlaError:
        return None
    advertised = (f"{broker.host}:{broker.port}" for broker in brokers)
    return {entry.replace("localhost:", "127.0.0.1:"): entry for entry in advertised}
