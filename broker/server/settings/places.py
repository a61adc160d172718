"""Checks the addresses and the folders of a node."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from itertools import combinations, permutations

from broker.common.addresses import Address, has_placeholder, ip_address, is_loopback, is_wildcard
from broker.common.settings.node import IdentitySettings
from broker.server.settings import NodeSettings
from ottla.core.errors import ConfigError
from storage.names import STOP_MARK, parse_folder

_KAFKA_FILES = (
    ".kafka_cleanshutdown",
    "__cluster_metadata-0",
    "bootstrap.checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
)


def check_places(settings: NodeSettings) -> list[str]:
    """Refuse addresses that cannot work together (ConfigError); warnings of what is a slip, most
    likely."""
    for (first, one), (second, other) in combinations(bound_addresses(settings), 2):
        if one.port == other.port and hosts_overlap(one.host, other.host):
            raise ConfigError(
                f"{second} ({other}) uses port {other.port}, which {first} ({one}) uses already; "
                "give each a port of its own"
            )
    voters = settings.addresses.voters()
    for (first_id, place), (second_id, other_place) in combinations(voters.items(), 2):
        if place == other_place:
            raise ConfigError(
                f"controller.quorum.voters: nodes {first_id} and {second_id} are both at {place}; "
                "name the raft.listener of each"
            )
    return [*_undialable(settings), *_own_voter(settings), *_bootstrap(settings)]


def bound_addresses(settings: NodeSettings) -> Iterator[tuple[str, Address]]:
    """Every address that this node binds, with the name of its setting."""
    if settings.identity.is_broker:
        for listener in settings.addresses.client_listeners():
            yield f"listeners: {listener.name}", listener.address
    yield "internal.listener", settings.addresses.internal()
    if settings.identity.is_controller:
        yield "raft.listener", settings.addresses.raft()
    http = settings.addresses.http()
    if http is not None:
        yield "http.listener", http


def names_on_loopback(settings: NodeSettings) -> list[str]:
    """Warnings of listeners whose host name leads only to loopback. Looks the names up.

    Debian and Ubuntu map the name of a machine to 127.0.1.1.
    """
    by_host: dict[str, list[str]] = {}
    for name, (host, _) in bound_addresses(settings):
        if host and ip_address(host) is None and "localhost" not in host.lower():
            by_host.setdefault(host, []).append(name.partition(":")[0])
    warnings = []
    for host, names in by_host.items():
        try:
            found = sorted({str(one[4][0]) for one in socket.getaddrinfo(host, None)})
        except (OSError, UnicodeError):
            continue  # binding reports it
        if all(map(is_loopback, found)):
            warnings.append(
                f"{', '.join(dict.fromkeys(names))}: {host} leads to the loopback address "
                f"{found[0]} here, so no other machine can reach this node; correct /etc/hosts, or "
                "listen on 0.0.0.0 and put the name into advertised.listeners and "
                "advertised.internal.listener"
            )
    return warnings


def hosts_overlap(one: str, other: str) -> bool:
    """Whether two hosts stand for a common interface, as far as that can be known.

    ``0.0.0.0`` is every IPv4 interface, ``::`` every IPv6 interface, an empty host both.
    """
    if not one or not other or one == other:
        return True
    first, second = ip_address(one), ip_address(other)
    if first is None or second is None:  # the name of an interface: of an IPv4 one, most likely
        address = first or second
        return address is not None and address.is_unspecified and address.version == 4
    if first.version != second.version:
        return False
    return first == second or first.is_unspecified or second.is_unspecified


def _undialable(settings: NodeSettings) -> Iterator[str]:
    """Linux takes a wildcard for this machine, so that a node alone works with it."""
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


def _own_voter(settings: NodeSettings) -> Iterator[str]:
    """The port may be mapped on the way, but hardly anybody means that."""
    own = settings.addresses.voters().get(settings.node_id)
    if not settings.identity.is_controller or own is None:
        return
    bound = settings.addresses.raft()
    hosts = ip_address(own.host), ip_address(bound.host)
    differs = None not in hosts and hosts[0] != hosts[1] and not is_wildcard(bound.host)
    if own.port != bound.port or differs:
        yield (
            f"controller.quorum.voters says that this node is at {own}, but raft.listener is "
            f"{bound}; other controllers reach it only if something forwards them"
        )


def _bootstrap(settings: NodeSettings) -> Iterator[str]:
    """Kafka has its only listener of controllers here, and a client begins at any broker."""
    internal = settings.addresses.internal(), settings.addresses.advertised_internal()
    asked = {address.port for address in settings.addresses.controllers()}
    if not asked or not asked.isdisjoint(one.port for one in internal):
        return
    others = {
        settings.addresses.raft().port,
        *(one.port for one in settings.addresses.voters().values()),
    }
    if settings.identity.is_broker:
        others |= {one.address.port for one in settings.addresses.client_listeners()}
    is_alone = settings.identity.is_controller and len(settings.addresses.voters()) == 1
    if is_alone or asked <= others:
        yield (
            "controller.quorum.bootstrap.servers needs the internal.listener of the controllers, "
            f"not {', '.join(settings.addresses.controller_quorum_bootstrap_servers)}: here it is "
            f"{internal[0]}"
        )


# Which folders a node can keep its data in.
#
# A folder that exists is never refused for its name: an earlier version may have made it.


def check_folders(settings: IdentitySettings) -> list[str]:
    """Refuse folders that would harm each other or are not what was meant (ConfigError); warnings
    of folders inside others."""
    named = [("metadata.log.dir", settings.metadata_log_dir)] if settings.is_controller else []
    if settings.is_broker:
        named += [("log.dirs", folder) for folder in settings.log_dirs]
    for name, folder in named:
        fault = name_fault(folder)
        if fault is not None and not os.path.lexists(folder):
            raise ConfigError(f"{name}: '{folder}' {fault}")
        refuse_kafka_data(name, folder)
    if not settings.is_broker:
        return []
    real = [(name, folder, os.path.realpath(folder)) for name, folder in named]
    for (name, folder, one), (other_name, other, two) in combinations(real, 2):
        if one == two and name == other_name:
            raise ConfigError(
                f"log.dirs names a directory twice: {folder}, {other}; name each disk once"
            )
    warnings = []
    for (name, folder, inner), (other_name, other, outer) in permutations(real, 2):
        if (
            other_name != "log.dirs"
            or inner == outer
            or os.path.commonpath((inner, outer)) != outer
        ):
            continue
        first = os.path.relpath(inner, outer).split(os.sep)[0]
        if parse_folder(first) is not None:
            raise ConfigError(
                f"{name}: '{folder}' lies in '{other}' of log.dirs, where '{first}' is the folder "
                "of a topic's partition: the broker would take it away; choose a folder beside it"
            )
        warnings.append(
            f"{name}: '{folder}' lies in '{other}' of log.dirs; give each a folder of its own"
        )
    return warnings


def refuse_kafka_data(setting: str, folder: str) -> None:
    """ConfigError if only Apache Kafka has used `folder`. A broker would set its topics aside."""

    def contains(*names: str) -> bool:
        return any(os.path.exists(os.path.join(folder, name)) for name in names)

    if contains(*_KAFKA_FILES) and not contains(STOP_MARK, "voter.mark"):
        raise ConfigError(
            f"{setting}: '{folder}' contains data of Apache Kafka, which Ottla cannot use in "
            f"place; choose an empty folder, and copy the data with 'ottla restore --from-kafka "
            f"{folder}'"
        )


def check_archive(settings: NodeSettings) -> list[str]:
    """The same for an archive in a folder. A missing folder only warns: a broker serves without."""
    if settings.archive.url is None or not settings.identity.is_broker:
        return []
    from storage.archive.urls import parse_url

    folder = parse_url(settings.archive.url)
    if not isinstance(folder, str):
        return []
    fault = name_fault(folder)
    if fault is not None and not os.path.lexists(folder):
        raise ConfigError(f"ottla.archive.url: the folder {fault}")
    archive = os.path.realpath(folder)
    for own in (*settings.identity.log_dirs, settings.identity.metadata_log_dir):
        if os.path.commonpath((archive, os.path.realpath(own))) == os.path.realpath(own):
            raise ConfigError(
                f"ottla.archive.url: '{folder}' lies in '{own}', and would be lost together with "
                "the node's data; choose a folder on another disk"
            )
    if os.path.isdir(folder):
        return []
    return [
        f"ottla.archive.url: '{folder}' is no folder; mount or create it, or nothing is archived"
    ]


def name_fault(folder: str) -> str | None:
    """What was meant to become another name before it came here."""
    if folder[:1] in ("'", '"') or folder[-1:] in ("'", '"'):
        return "has quotes, which a shell or a compose file has kept; remove them"
    if folder != folder.strip():
        return "begins or ends with a blank; remove it"
    if folder.startswith("~"):
        home = os.path.expanduser(folder)
        return f"begins with '~', which only a shell replaces; write {home}"
    if has_placeholder(folder):
        return "has a placeholder that was not filled in; write the whole path"
    return None
