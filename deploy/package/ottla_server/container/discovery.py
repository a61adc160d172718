"""Derives the controller quorum of a broker whose settings have only `zookeeper.connect`.

Only a broker without data asks ZooKeeper. It saves the outcome beside its metadata, and later
starts read that file. A broker with data but no such file stays a cluster of its own.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from broker.ports.addresses import is_loopback
from broker.server.settings.kafka.conversion import ConversionResult
from broker.server.settings.kafka.draft import ConversionDraft
from broker.server.settings.kafka.listeners import convert_listeners
from broker.server.settings.kafka.quorum import default_to_one_replica
from ottla.core.errors import ConfigError
from ottla.core.system.private_files import replace_file
from ottla_server.container.member import Member, Voter, new_member
from ottla_server.container.own_host import own_host
from ottla_server.container.zookeeper import Unavailable, ZooKeeper

FILE_NAME: Final = "cluster.json"
_QUORUM_SETTINGS: Final = (
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "internal.listener",
)

Convert = Callable[[Mapping[str, str]], ConversionResult]
"""Converts Kafka's properties to a node's settings. Raises ConfigError for wrong settings."""


def convert_with_quorum(
    properties: Mapping[str, str], folders: Mapping[str, str], convert: Convert, *, joins: bool
) -> ConversionResult:
    """Convert `properties`. Without `joins`, neither ZooKeeper nor the folders are touched."""
    file = Path(folders["metadata.log.dir"]).with_name(FILE_NAME)
    saved, node_id = _load_member(file), _configured_node_id(properties)
    if saved and node_id not in (None, saved.node_id):
        raise ConfigError(
            f"{file.parent} has the data of broker {saved.node_id}, not {node_id}; correct "
            "broker.id, or give each broker a volume of its own"
        )
    connect = properties.get("zookeeper.connect", "").strip()
    if any(map(properties.get, _QUORUM_SETTINGS)) or not (connect or saved):
        identity = {"cluster.id": saved.cluster_id, "node.id": str(saved.node_id)} if saved else {}
        return convert({**properties, **identity})
    zookeeper = ZooKeeper(connect)
    own_voter = _own_voter(properties, zookeeper, saved)
    data = (folders["metadata.log.dir"], *folders["log.dirs"].split(","))
    is_new = saved is None and not any(map(os.path.exists, data))
    if saved:
        member = replace(
            saved, voters=saved.voters | {saved.node_id: own_voter} if own_voter else {}
        )
        if own_voter is None and len(saved.voters) > 1:
            raise ConfigError(
                "this broker is one of several, but its listener between brokers now has loopback, "
                "TLS or SASL; undo that, or give all brokers certificates with 'ottla certs'"
            )
    else:
        member = new_member(node_id, own_voter if is_new else None, [])
    as_member = partial(_convert, properties, convert, is_saved=saved is not None)
    conversion = as_member(member)  # reports wrong settings before any wait
    if not joins:
        return conversion
    if is_new:
        sys.stderr.write(f"note: looking for other brokers in ZooKeeper at {connect}\n")
        try:
            member = zookeeper.join(partial(new_member, node_id, own_voter), node_id)
        except Unavailable as error:
            sys.stderr.write(f"note: ZooKeeper at {connect} is not used: {error}\n")
            member = replace(member, voters={})
        conversion = as_member(member)
    # Save the file before the node writes, since data without it counts as a lone broker's.
    if is_new and member.voters:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(file, member.encode())

    def learn(members: list[Member]) -> Member:
        nonlocal member, saved
        if member.voters and (member := member.with_voters_from(members)) != saved:
            with contextlib.suppress(ConfigError):  # a full disk; the quorum has the voters too
                replace_file(file, member.encode())
                saved = member
        return member

    if connect:
        zookeeper.stay_registered(member, learn)
    return conversion


def _convert(
    properties: Mapping[str, str], convert: Convert, member: Member, *, is_saved: bool
) -> ConversionResult:
    identity = {"cluster.id": member.cluster_id, "node.id": str(member.node_id)}
    if not member.voters:
        return convert({**properties, **identity} if is_saved else properties)
    draft = ConversionDraft({**properties, **identity, **member.settings()})
    draft.notes.append(
        "the brokers of one ZooKeeper form one cluster, and each is a controller too; a majority "
        f"of them must run (known so far: {draft.values['controller.quorum.voters']})"
    )
    default_to_one_replica(draft, "because the number of brokers is not known")
    conversion = convert(draft.values)
    unused = tuple(line for line in conversion.unused if not line.startswith("zookeeper.connect:"))
    return replace(conversion, notes=(*draft.notes, *conversion.notes), unused=unused)


def _configured_node_id(properties: Mapping[str, str]) -> int | None:
    """Return the configured node id, or None. The conversion reports an id that is not a number."""
    draft = ConversionDraft(dict(properties))
    node_id = max(draft.number("node.id", -1), draft.number("broker.id", -1))
    return node_id if node_id >= 0 else None


def _own_voter(
    properties: Mapping[str, str], zookeeper: ZooKeeper, saved: Member | None
) -> Voter | None:
    """Return this broker's addresses as a voter, or None if it must accept no other nodes.

    That is the case if open ports between nodes would bypass what protects Kafka's listener.
    """
    listeners = convert_listeners(ConversionDraft(dict(properties)), None)
    inter_broker = listeners.inter_broker
    needs_tls = (
        listeners.needs_inter_node_security
        or properties.get("allow.plaintext", "").lower() == "false"
    )
    lacks_tls = needs_tls and "internal.ssl.certificate.location" not in properties
    if inter_broker is None or lacks_tls or is_loopback(inter_broker.address.host):
        return None
    saved_voter = saved.voters.get(saved.node_id) if saved else None
    preferred = [saved_voter.host] if saved_voter else []
    host = own_host([*preferred, listeners.advertised_hosts[inter_broker.name]], zookeeper.servers)
    if saved_voter:
        return replace(saved_voter, host=host)
    used = {listener.address.port for listener in listeners.clients}
    first = inter_broker.address.port + (500 if inter_broker.address.port < 60_000 else -5000)
    ports = (port for port in itertools.count(first, 100) if port not in used)
    return Voter(host, internal_port=next(ports), raft_port=next(ports))


def _load_member(file: Path) -> Member | None:
    try:
        return Member.decode(file.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        raise ConfigError(
            f"cannot read {file} ({error}); restore it, or copy another broker's file and correct "
            "its node_id"
        ) from None
