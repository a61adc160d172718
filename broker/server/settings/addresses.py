"""Checks a node's listener and controller addresses for conflicts and likely mistakes.

A node has up to four kinds of listeners: `listeners` for Kafka clients, `internal.listener` for
requests from other nodes, `raft.listener` for Raft between controllers, and `http.listener`.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from itertools import combinations

from broker.ports.addresses import Address, ip_address, is_loopback, is_wildcard
from broker.server.settings import NodeSettings
from ottla.core.errors import ConfigError


def check_addresses(settings: NodeSettings) -> list[str]:
    """Return warnings of likely mistakes. Raises ConfigError if the addresses conflict."""
    for (first, address), (second, other_address) in combinations(bound_addresses(settings), 2):
        if address.port == other_address.port and hosts_overlap(address.host, other_address.host):
            raise ConfigError(
                f"{second} ({other_address}) uses port {other_address.port}, which {first} "
                f"({address}) uses already; give each a port of its own"
            )
    voters = settings.addresses.voters()
    for (first_id, address), (second_id, other_address) in combinations(voters.items(), 2):
        if address == other_address:
            raise ConfigError(
                f"controller.quorum.voters: nodes {first_id} and {second_id} are both at "
                f"{address}; name the raft.listener of each"
            )
    return [
        *_wildcard_warnings(settings),
        *_own_voter_warnings(settings),
        *_bootstrap_warnings(settings),
    ]


def bound_addresses(settings: NodeSettings) -> Iterator[tuple[str, Address]]:
    """Yield every address that this node binds, with the name of its setting."""
    if settings.identity.is_broker:
        for listener in settings.addresses.client_listeners():
            yield f"listeners: {listener.name}", listener.address
    yield "internal.listener", settings.addresses.internal()
    if settings.identity.is_controller:
        yield "raft.listener", settings.addresses.raft()
    http = settings.addresses.http()
    if http is not None:
        yield "http.listener", http


def loopback_name_warnings(settings: NodeSettings) -> list[str]:
    """Look up the listeners' host names, and warn of those that resolve only to loopback.

    Debian and Ubuntu map the name of a machine to 127.0.1.1.
    """
    by_host: dict[str, list[str]] = {}
    for name, (host, _) in bound_addresses(settings):
        if host and ip_address(host) is None and "localhost" not in host.lower():
            by_host.setdefault(host, []).append(name.partition(":")[0])
    warnings = []
    for host, names in by_host.items():
        try:
            addresses = [address for *_, address in socket.getaddrinfo(host, None)]
        except OSError, UnicodeError:
            continue  # the node reports this error when it binds the listener
        ips = sorted({str(ip) for ip, *_ in addresses})
        if all(map(is_loopback, ips)):
            warnings.append(
                f"{', '.join(dict.fromkeys(names))}: {host} leads to the loopback address "
                f"{ips[0]} here, so no other machine can reach this node; correct /etc/hosts, or "
                "listen on 0.0.0.0 and put the name into advertised.listeners and "
                "advertised.internal.listener"
            )
    return warnings


def hosts_overlap(host: str, other: str) -> bool:
    """Whether two hosts share a network interface, as far as that can be known.

    ``0.0.0.0`` is every IPv4 interface, ``::`` every IPv6 interface, and an empty host is both.
    """
    if not host or not other or host == other:
        return True
    first, second = ip_address(host), ip_address(other)
    if first is None or second is None:  # a host name most likely means an IPv4 interface
        address = first or second
        return address is not None and address.is_unspecified and address.version == 4
    if first.version != second.version:
        return False
    return first == second or first.is_unspecified or second.is_unspecified


def _wildcard_warnings(settings: NodeSettings) -> Iterator[str]:
    """Warn of wildcard addresses of controllers, to which no other machine can connect.

    This is not an error: Linux treats a wildcard as this machine, so a single node works with it.
    """
    dialed = {
        "controller.quorum.voters": list(settings.addresses.voters().values()),
        "controller.quorum.bootstrap.servers": settings.addresses.controllers(),
    }
    for name, addresses in dialed.items():
        for address in addresses:
            if is_wildcard(address.host):
                yield (
                    f"{name}: no other machine can connect to '{address}'; name the host on which "
                    "that controller runs"
                )


def _own_voter_warnings(settings: NodeSettings) -> Iterator[str]:
    """Warn if this node's entry in controller.quorum.voters differs from its raft.listener.

    The port may be forwarded, but that is rarely intended.
    """
    voter_address = settings.addresses.voters().get(settings.node_id)
    if not settings.identity.is_controller or voter_address is None:
        return
    bound = settings.addresses.raft()
    own_ip, bound_ip = ip_address(voter_address.host), ip_address(bound.host)
    are_ips = own_ip is not None and bound_ip is not None
    differs = are_ips and own_ip != bound_ip and not is_wildcard(bound.host)
    if voter_address.port != bound.port or differs:
        yield (
            f"controller.quorum.voters says that this node is at {voter_address}, but "
            f"raft.listener is {bound}; other controllers reach it only if something forwards them"
        )


def _bootstrap_warnings(settings: NodeSettings) -> Iterator[str]:
    """Warn if controller.quorum.bootstrap.servers seems to name no internal listener.

    The setting must contain the controllers' internal.listener. Users of Kafka are likely to enter
    the Raft port or a client port instead, because Kafka's controllers have only one listener, and
    its clients can bootstrap from any broker.
    """
    internal = settings.addresses.internal(), settings.addresses.advertised_internal()
    bootstrap_ports = {address.port for address in settings.addresses.controllers()}
    if not bootstrap_ports or not bootstrap_ports.isdisjoint(address.port for address in internal):
        return
    other_ports = {
        settings.addresses.raft().port,
        *(address.port for address in settings.addresses.voters().values()),
    }
    if settings.identity.is_broker:
        other_ports |= {listener.address.port for listener in settings.addresses.client_listeners()}
    is_alone = settings.identity.is_controller and len(settings.addresses.voters()) == 1
    if is_alone or bootstrap_ports <= other_ports:
        yield (
            "controller.quorum.bootstrap.servers needs the internal.listener of the controllers, "
            f"not {', '.join(settings.addresses.controller_quorum_bootstrap_servers)}: here it is "
            f"{internal[0]}"
        )
