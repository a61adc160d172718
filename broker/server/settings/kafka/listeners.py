"""Separates Kafka's listeners into those of clients, which stay, and those of controllers."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from broker.ports.addresses import (
    Address,
    ListenerAddress,
    is_loopback,
    is_wildcard,
    parse_listener,
)
from broker.server.settings.kafka.draft import Draft
from storage.process.setting_fields import LISTENER_PREFIX

_MAP: Final = "listener.security.protocol.map"
_ADVERTISED: Final = "advertised.listeners"


@dataclass(frozen=True, slots=True)
class Listeners:
    """What the other steps need to know about Kafka's listeners."""

    clients: list[ListenerAddress]
    controller: ListenerAddress | None
    inter_broker: ListenerAddress | None
    advertised_hosts: dict[str, str]
    """The advertised host of each listener, by the listener's name."""
    protects_nodes: bool
    """Whether Kafka uses TLS or SASL between nodes, and the user has not waived that."""


def convert_listeners(draft: Draft, hostname: str | None) -> Listeners:
    """Keep the address and protocol of each client listener. `hostname` fills an empty host."""
    values = draft.values
    accepts_plaintext = values.get("allow.plaintext", "").lower() == "true"
    _from_host_and_port(draft)
    of_controllers = [_name(one) for one in draft.items("controller.listener.names")]
    between = _name(
        values.get("inter.broker.listener.name")
        or values.get("security.inter.broker.protocol")
        or "PLAINTEXT"
    )
    if between != "CONTROLLER":  # never serves clients, even if the source does not list it
        of_controllers.append("CONTROLLER")
    protocols = _protocols(draft, of_controllers)
    bound = _parse(draft, "listeners", protocols)
    advertised = _parse(draft, _ADVERTISED, protocols)
    named = {one.name for one in advertised}
    advertised += [
        _on_host(one, "") if is_wildcard(one.address.host) else one
        for one in bound
        if one.name not in named
    ]
    is_broker = draft.items("process.roles") != ["controller"]
    clients = [one for one in bound if is_broker and one.name not in of_controllers]
    if hostname and any(
        not one.address.host and one.name not in of_controllers for one in advertised
    ):
        draft.notes.append(
            f"{_ADVERTISED}: a listener names no host, so clients receive {hostname}"
        )
    advertised = [_on_host(one, one.address.host or hostname or "") for one in advertised]

    for name in ("listeners", _ADVERTISED, _MAP):
        values.pop(name, None)
    if is_broker:
        values["listeners"] = _text(clients)
        values[_ADVERTISED] = _text([one for one in advertised if one.name not in of_controllers])
        values[_MAP] = ",".join(f"{one.name}:{one.security_protocol}" for one in clients)
    if any(not one.uses_tls and not is_loopback(one.address.host) for one in clients):
        values.setdefault("allow.plaintext", "true")
    _rename_own_settings(draft, clients)

    inter_broker = next((one for one in clients if one.name == between), next(iter(clients), None))
    of_nodes = [*of_controllers, inter_broker.name if inter_broker else between]
    return Listeners(
        clients,
        next((one for name in of_controllers for one in bound if one.name == name), None),
        inter_broker,
        {one.name: one.address.host for one in advertised},
        protects_nodes=not accepts_plaintext
        and any(protocols.get(one, one).startswith(("SSL", "SASL")) for one in of_nodes),
    )


def _name(text: str) -> str:
    """Return a listener's name in capitals, with underscores for hyphens.

    Ottla's names have no hyphen, so that they fit into variables. Clients never see them.
    """
    return text.strip().upper().replace("-", "_")


def _on_host(listener: ListenerAddress, host: str) -> ListenerAddress:
    return replace(listener, address=Address(host, listener.address.port))


def _text(listeners: list[ListenerAddress]) -> str:
    return ",".join(f"{one.name}://{one.address}" for one in listeners)


def _from_host_and_port(draft: Draft) -> None:
    """Apply Kafka's default listener, and the four settings that Kafka 3.0 removed."""
    values = draft.values
    host = values.get("host.name", "")
    port = values.get("port") or "9092"
    if not values.get("listeners"):
        values["listeners"] = f"PLAINTEXT://{host}:{port}"
    public_host, public_port = values.get("advertised.host.name"), values.get("advertised.port")
    if not values.get(_ADVERTISED) and (public_host or public_port):
        values[_ADVERTISED] = f"PLAINTEXT://{public_host or host}:{public_port or port}"
    for name in ("host.name", "port", "advertised.host.name", "advertised.port"):
        draft.drop(name, f"listeners and {_ADVERTISED} contain the addresses")


def _protocols(draft: Draft, of_controllers: list[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for entry in draft.items(_MAP):
        name, _, protocol = map(_name, entry.partition(":"))
        if found.setdefault(name, protocol) != protocol:
            draft.refuse(f"{_MAP} has two protocols for {name}; remove one")
    plain = {name: "PLAINTEXT" for name in of_controllers if not name.startswith(("SSL", "SASL"))}
    return plain | found


def _parse(draft: Draft, setting: str, protocols: dict[str, str]) -> list[ListenerAddress]:
    found = []
    entries = [f"{name}:{protocol}" for name, protocol in protocols.items()]
    for text in draft.items(setting):
        name, separator, address = text.partition("://")
        with draft.collecting("listeners", _ADVERTISED):
            renamed = f"{_name(name)}://{address}" if separator else text
            found.append(parse_listener(renamed, setting, entries))
    return found


def _rename_own_settings(draft: Draft, clients: list[ListenerAddress]) -> None:
    names = {one.name for one in clients}
    for name in [one for one in draft.values if one.startswith(LISTENER_PREFIX)]:
        listener, _, setting = name.removeprefix(LISTENER_PREFIX).partition(".")
        if _name(listener) not in names:
            draft.drop(name, "no listener of clients has this name")
        elif listener != listener.lower():
            draft.drop(name, "Kafka ignores it too, since the listener's name is not in lower case")
        else:
            own = f"{LISTENER_PREFIX}{_name(listener).lower()}.{setting}"
            draft.values[own] = draft.values.pop(name)
