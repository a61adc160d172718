"""Where a node listens, and where it finds the other nodes.

A node has up to four kinds of listeners. Client listeners use Kafka's protocol. The *internal
listener* uses gRPC between nodes, for control and replication. A controller has the *Raft listener*
of the quorum. The optional *HTTP listener* serves health, metrics, the console and the HTTP API.

Each listener is on loopback by default. Beyond loopback, every listener except the HTTP listener
needs certificates or ``allow.plaintext=true``.
"""

from __future__ import annotations

from dataclasses import dataclass

from broker.ports.addresses import Address, ListenerAddress, parse_address, parse_listener
from ottla.core.errors import ConfigError
from storage.process.setting_fields import BROKER_ROLE, CONTROLLER_ROLE, setting


@dataclass(frozen=True, slots=True)
class AddressSettings:
    """Where this node listens, and where it finds the other nodes."""

    listeners: tuple[str, ...] = setting(
        "listeners",
        ("PLAINTEXT://127.0.0.1:9092",),
        "The addresses on which the broker accepts clients, each as NAME://host:port.",
        role=BROKER_ROLE,
    )
    advertised_listeners: tuple[str, ...] = setting(
        "advertised.listeners",
        (),
        "The addresses that clients are told to connect to. Without a value: those of listeners.",
        role=BROKER_ROLE,
    )
    listener_security_protocol_map: tuple[str, ...] = setting(
        "listener.security.protocol.map",
        (),
        "The protocol of each listener whose name is no protocol, as NAME:PROTOCOL. The protocols "
        "are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.",
        role=BROKER_ROLE,
    )
    internal_listener: str = setting(
        "internal.listener",
        "127.0.0.1:19092",
        "The address on which this node accepts other nodes, as host:port.",
    )
    advertised_internal_listener: str | None = setting(
        "advertised.internal.listener",
        None,
        "The address at which other nodes reach this node. Without a value: internal.listener.",
    )
    raft_listener: str = setting(
        "raft.listener",
        "127.0.0.1:29092",
        "The address on which a controller accepts the other controllers, as host:port.",
        role=CONTROLLER_ROLE,
    )
    http_listener: str | None = setting(
        "http.listener",
        None,
        "The address that serves health, metrics, the console and the HTTP API, as host:port. "
        "Without a value there is none.",
    )
    ipv6_loopback: bool = setting(
        "ipv6.loopback.enable",
        False,
        "Those of listeners and http.listener that are on 127.0.0.1 also accept clients on ::1, if "
        "the machine has that address. The nodes of 'ottla up' and of test clusters always do.",
    )
    controller_quorum_voters: tuple[str, ...] = setting(
        "controller.quorum.voters",
        (),
        "The raft.listener of every controller, each as id@host:port.",
    )
    controller_quorum_bootstrap_servers: tuple[str, ...] = setting(
        "controller.quorum.bootstrap.servers",
        (),
        "The internal.listener of the controllers, each as host:port.",
    )
    auto_join: bool = setting(
        "controller.quorum.auto.join.enable",
        False,
        "A controller with an empty folder joins the quorum by itself, in place of its lost disk. "
        "If all of controller.quorum.voters run and are empty, they create a new cluster. Set it "
        "on all controllers.",
        role=CONTROLLER_ROLE,
    )
    allow_plaintext: bool = setting(
        "allow.plaintext",
        False,
        "Allow listeners that other machines can reach although they lack TLS, or although they "
        "lack an authorizer and admit everyone or every user of an identity provider.",
    )

    def client_listeners(self) -> list[ListenerAddress]:
        """Return the addresses on which the broker accepts clients."""
        return [
            parse_listener(text, "listeners", self.listener_security_protocol_map)
            for text in self.listeners
        ]

    def advertised(self) -> list[ListenerAddress]:
        """Return the addresses that clients receive. Their names are those
        of `client_listeners`."""
        texts = self.advertised_listeners or self.listeners
        return [
            parse_listener(text, "advertised.listeners", self.listener_security_protocol_map)
            for text in texts
        ]

    def internal(self) -> Address:
        """Return the address on which this node accepts other nodes."""
        return parse_address(self.internal_listener, "internal.listener")

    def advertised_internal(self) -> Address:
        """Return the address to which other nodes connect."""
        text = self.advertised_internal_listener or self.internal_listener
        return parse_address(text, "advertised.internal.listener")

    def http(self) -> Address | None:
        """Return the address of the HTTP listener, or None if the node has none."""
        if not self.http_listener:
            return None
        return parse_address(self.http_listener, "http.listener")

    def raft(self) -> Address:
        """Return the address on which a controller accepts the other controllers."""
        return parse_address(self.raft_listener, "raft.listener")

    def voters(self) -> dict[int, Address]:
        """Return the Raft listeners of the quorum, by node id."""
        voters: dict[int, Address] = {}
        for text in self.controller_quorum_voters:
            identity, _, address = text.partition("@")
            if not identity.isdecimal() or not address:
                raise ConfigError(f"controller.quorum.voters: expected id@host:port, not '{text}'")
            if int(identity) in voters:
                raise ConfigError(
                    f"controller.quorum.voters names node {int(identity)} twice; give each "
                    "controller its own node.id"
                )
            voters[int(identity)] = parse_address(address, "controller.quorum.voters")
        return voters

    def controllers(self) -> list[Address]:
        """Return the internal listeners of the controllers."""
        name = "controller.quorum.bootstrap.servers"
        return [parse_address(text, name) for text in self.controller_quorum_bootstrap_servers]
