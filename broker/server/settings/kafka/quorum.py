"""Converts a Kafka node's roles, controllers and listeners between nodes to Ottla's settings.

Ottla's listeners between nodes (left) are derived from Kafka's (right):

    internal.listener of a controller     Kafka's controller listener
    raft.listener                         the same, with the port + 500
    internal.listener of other nodes      Kafka's inter-broker listener, with the port + 500

Each node's configuration (the *source*) is converted without seeing those of the other nodes, yet
all nodes must compute the same addresses for the voters. The port offset is therefore a constant.
It is not 1, 1,000 or 10,000, because many setups have their other listeners there.

`draft` is the conversion in progress. `draft.refuse` records a problem that the user must fix.
"""

from __future__ import annotations

import re
from typing import Final

from broker.ports.addresses import Address, is_loopback, is_wildcard, parse_address
from broker.server.settings.kafka.draft import ConversionDraft
from broker.server.settings.kafka.listeners import KafkaListeners
from broker.server.settings.kafka.variables import SINGLE_BROKER_DEFAULTS
from broker.settings.addresses import AddressSettings
from ottla.core.errors import ConfigError

_USUAL_CONTROLLER_PORT: Final = 9093
_PORT_MAX: Final = 65535
_PORT_SHIFT: Final = 500
_LOOPBACK: Final = "127.0.0.1"
_VOTERS_SETTING: Final = "controller.quorum.voters"
_BOOTSTRAP_SERVERS_SETTING: Final = "controller.quorum.bootstrap.servers"
_CERTIFICATE_SETTING: Final = "internal.ssl.certificate.location"
_OFFSETS_REPLICATION_SETTING: Final = "offsets.topic.replication.factor"
_USUAL_FIRST_BROKER_IDS: Final = (0, 1, 1001)
_NUMBERED_BROKER_HOST_PATTERN: Final = re.compile(r"(?i)(kafka|broker)[-_]?0*[2-9]")
"""Matches a host such as kafka2.

Brokers that use ZooKeeper need no id, so the host name may be the only sign of other brokers.
"""


def convert_quorum(
    draft: ConversionDraft, listeners: KafkaListeners, *, guesses_lone_broker: bool
) -> None:
    """Convert the node's roles, its controllers and the listeners between nodes.

    A source that sets internal.listener already uses Ottla's terms, and keeps its addresses.
    """
    if "internal.listener" not in draft.values:
        given = AddressSettings(
            controller_quorum_voters=tuple(draft.items(_VOTERS_SETTING)),
            controller_quorum_bootstrap_servers=tuple(draft.items(_BOOTSTRAP_SERVERS_SETTING)),
        )
        draft.values |= {_VOTERS_SETTING: "", _BOOTSTRAP_SERVERS_SETTING: ""}
        with draft.collect_problems(
            _VOTERS_SETTING, _BOOTSTRAP_SERVERS_SETTING, "internal.listener", "raft.listener"
        ):
            _set_node_addresses(draft, listeners, given, guesses_lone_broker)
    _check_node_security(draft, listeners)
    if draft.items("process.roles") == ["broker"]:
        _check_settings_of_controllers(draft)
    else:
        draft.values.setdefault("controller.quorum.auto.join.enable", "true")


def _check_node_security(draft: ConversionDraft, listeners: KafkaListeners) -> None:
    """Allow plaintext between machines only if Kafka used it there, or if the user accepts it."""
    hosts = []
    for name in ("internal.listener", "raft.listener"):
        if name in draft.values:
            with draft.collect_problems(name):
                hosts.append(parse_address(draft.values[name], name).host)
    if draft.values.get(_CERTIFICATE_SETTING):
        return
    is_beyond_loopback = not all(map(is_loopback, hosts))
    if listeners.needs_inter_node_security and (
        is_beyond_loopback or not hosts
    ):  # no hosts: the voters are not known
        draft.refuse(
            "Kafka's nodes use TLS or SASL with each other. For that, Ottla's nodes on several "
            "machines need certificates: "
            f"set {_CERTIFICATE_SETTING}, internal.ssl.key.location and internal.ssl.ca.location "
            "('ottla certs' issues them), or accept open connections with allow.plaintext=true",
            "internal.listener",
        )
    elif is_beyond_loopback:
        draft.values.setdefault("allow.plaintext", "true")


def _set_node_addresses(
    draft: ConversionDraft,
    listeners: KafkaListeners,
    given: AddressSettings,
    guesses_lone_broker: bool,
) -> None:
    """Derive the node's roles if they are missing, and set its addresses for other nodes.

    `given` contains the voters and bootstrap servers of the source.
    """
    node_id, voters = draft.number("node.id", 1), given.voters()
    roles = draft.items("process.roles")
    if not roles:
        roles = ["broker"] if voters and node_id not in voters else ["broker", "controller"]
        draft.values["process.roles"] = ",".join(roles)
    if "controller" not in roles:
        _set_broker_addresses(draft, listeners, list(voters.values()) or given.controllers())
        return
    if not voters:
        voters = {
            node_id: _sole_voter_address(draft, listeners, given.controllers(), guesses_lone_broker)
        }
    if node_id not in voters:
        raise ConfigError(f"{_VOTERS_SETTING} lacks this controller; add it, or correct node.id")
    _set_controller_addresses(draft, listeners, node_id, voters)


def _set_broker_addresses(
    draft: ConversionDraft, listeners: KafkaListeners, controllers: list[Address]
) -> None:
    if not controllers:
        raise ConfigError(f"{_VOTERS_SETTING} is missing; name every controller as id@host:port")
    controllers = [_dialable_address(address) for address in controllers]
    draft.values[_BOOTSTRAP_SERVERS_SETTING] = ",".join(map(str, controllers))
    if (inter_broker := listeners.inter_broker) is not None:
        host, port = _with_shifted_port(inter_broker.address)
        is_local = all(is_loopback(address.host) for address in controllers)
        public_host = _LOOPBACK if is_local else listeners.advertised_hosts[inter_broker.name]
        _set_internal_listener(
            draft, Address(host, port), _dialable_address(Address(public_host, port))
        )


def _set_controller_addresses(
    draft: ConversionDraft, listeners: KafkaListeners, node_id: int, voters: dict[int, Address]
) -> None:
    """Set a controller's internal and Raft listeners, and the addresses of all voters."""
    voters = {voter_id: _dialable_address(address) for voter_id, address in voters.items()}
    own_address, inter_broker = voters[node_id], listeners.inter_broker
    if listeners.controller is not None:
        bound = listeners.controller.address
    else:
        bound = Address(
            inter_broker.address.host if inter_broker else own_address.host, own_address.port
        )
    # A single controller stays on loopback if Kafka used loopback, or needed a security that is not
    # configured here.
    if len(voters) == 1 and inter_broker is not None:
        hosts = (
            own_address.host,
            inter_broker.address.host,
            listeners.advertised_hosts[inter_broker.name],
        )
        lacks_tls = listeners.needs_inter_node_security and not draft.values.get(
            _CERTIFICATE_SETTING
        )
        if any(map(is_loopback, hosts)) or lacks_tls:
            own_address = Address(
                own_address.host if is_loopback(own_address.host) else _LOOPBACK, bound.port
            )
            voters = {node_id: own_address}
            draft.notes.append(
                "this node is the only controller, and accepts nodes only on loopback"
            )
            # Testcontainers lowers only this factor, so the other internal topics get one replica
            # too.
            if draft.number(_OFFSETS_REPLICATION_SETTING, 3) == 1:
                default_to_one_replica(draft)
    bound = _set_internal_listener(draft, bound, own_address)
    draft.values.setdefault("raft.listener", str(_with_shifted_port(bound)))
    draft.values[_VOTERS_SETTING] = ",".join(
        f"{voter_id}@{_with_shifted_port(address)}" for voter_id, address in voters.items()
    )
    draft.values[_BOOTSTRAP_SERVERS_SETTING] = ",".join(map(str, voters.values()))
    if len(voters) > 1:
        draft.notes.append(
            f"the other controllers must also reach {_with_shifted_port(own_address)} "
            "(raft.listener)"
        )


def _set_internal_listener(draft: ConversionDraft, bound: Address, public: Address) -> Address:
    """Set the internal listener, and return its address."""
    if is_loopback(public.host):
        bound = Address(public.host, bound.port)
    elif not bound.host:
        bound = Address("::" if ":" in public.host else "0.0.0.0", bound.port)
    draft.values["internal.listener"] = str(bound)
    if public != bound:
        draft.values.setdefault("advertised.internal.listener", str(public))
    return bound


def _sole_voter_address(
    draft: ConversionDraft,
    listeners: KafkaListeners,
    bootstrap: list[Address],
    guesses_lone_broker: bool,
) -> Address:
    """Return this node's address as the only voter, for a source that names no voters.

    Raises ConfigError if the cluster may have other nodes.
    """
    controller, node_id = listeners.controller, draft.number("node.id", 1)
    client_ports = {listener.address.port for listener in listeners.clients}
    ports = range(_USUAL_CONTROLLER_PORT, _PORT_MAX + 1)
    free_ports = (port for port in ports if client_ports.isdisjoint({port, port + _PORT_SHIFT}))
    port = controller.address.port if controller else next(free_ports)
    own_address = Address(_LOOPBACK, port)
    factors = [
        draft.number(name, 1) for name in draft.values if name.endswith("replication.factor")
    ]
    is_alone = max(factors, default=1) <= 1
    if bootstrap:
        own_address = _dialable_address(bootstrap[0])
        node_listeners = filter(None, (controller, listeners.inter_broker))
        hosts = {
            _LOOPBACK,
            *(listeners.advertised_hosts[listener.name] for listener in node_listeners),
        }
        is_alone = len(bootstrap) == 1 and own_address.port == port and own_address.host in hosts
    elif zookeepers := draft.items("zookeeper.connect"):
        is_alone &= (
            guesses_lone_broker and len(zookeepers) == 1 and node_id in _USUAL_FIRST_BROKER_IDS
        )
        if _OFFSETS_REPLICATION_SETTING not in draft.values:
            is_alone &= not any(
                map(_NUMBERED_BROKER_HOST_PATTERN.search, listeners.advertised_hosts.values())
            )
    if not is_alone:
        raise ConfigError(
            f"{_VOTERS_SETTING} is missing, and this node may be one of several. Name the same "
            "controllers "
            f"on every node, as in 1@host1:{port},2@host2:{port},3@host3:{port}. For a cluster of "
            f"one node, set it to {node_id}@localhost:{port}"
        )
    draft.notes.append(
        f"this node forms a cluster of its own; if it is one of several, set {_VOTERS_SETTING} on "
        "each"
    )
    if not bootstrap:  # the source names no address at which another broker could join
        default_to_one_replica(draft)
    return own_address


def default_to_one_replica(
    draft: ConversionDraft, reason: str = "for a cluster of one node"
) -> None:
    """Default the internal topics to one replica, unless a setting asks for more.

    With the default of three replicas, a single broker serves no group and no transaction.
    """
    counts = ("replication.factor", "min.isr", "min.insync.replicas")
    if any(draft.number(name, 1) > 1 for name in draft.values if name.endswith(counts)):
        return
    if added := {
        name: value for name, value in SINGLE_BROKER_DEFAULTS.items() if name not in draft.values
    }:
        draft.values |= added
        draft.notes.append(f"{reason}, these settings are 1: {', '.join(added)}")


def _check_settings_of_controllers(draft: ConversionDraft) -> None:
    """Report settings that Kafka's brokers apply, but that only controllers apply in Ottla."""
    advice = "in Ottla the controllers apply it; set it on every controller, and remove it here"
    for name in ("min.insync.replicas", "default.replication.factor"):
        if draft.number(name, 1) > 1:
            draft.refuse(f"{name}: {advice}")
    if draft.values.get("delete.topic.enable", "").lower() == "false":
        draft.refuse(f"delete.topic.enable: {advice}")
    if draft.number("num.partitions", 1) > 1:
        draft.notes.append(f"num.partitions: {advice}")


def _dialable_address(address: Address) -> Address:
    """Return the address, with 127.0.0.1 in place of localhost or a wildcard."""
    is_local = address.host == "localhost" or is_wildcard(address.host)
    return Address(_LOOPBACK, address.port) if is_local else address


def _with_shifted_port(address: Address) -> Address:
    above = address.port + _PORT_SHIFT
    return Address(address.host, above if above <= _PORT_MAX else address.port - _PORT_SHIFT)
