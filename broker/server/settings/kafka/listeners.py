"""Converts Kafka's listeners, as one step of converting a Kafka configuration to Ottla's.

In Ottla, `listeners` contains only the listeners for clients, and this step keeps those. It removes
Kafka's controller listeners from the setting. quorum.py then derives Ottla's listeners between
nodes from the returned `KafkaListeners`.

`draft` is the conversion in progress. `draft.refuse` records a problem that the user must fix, and
`draft.drop` removes a setting and records why.
"""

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
from broker.server.settings.kafka.draft import ConversionDraft
from storage.process.setting_fields import LISTENER_PREFIX

_PROTOCOL_MAP_SETTING: Final = "listener.security.protocol.map"
_ADVERTISED_LISTENERS_SETTING: Final = "advertised.listeners"


@dataclass(frozen=True, slots=True)
class KafkaListeners:
    """The facts about Kafka's listeners that the later steps of the conversion need."""

    clients: list[ListenerAddress]
    controller: ListenerAddress | None
    inter_broker: ListenerAddress | None
    advertised_hosts: dict[str, str]
    """The advertised host of each listener, by the listener's name."""
    needs_inter_node_security: bool
    """Whether Kafka uses TLS or SASL between nodes, and the user has not set allow.plaintext."""


def convert_listeners(draft: ConversionDraft, hostname: str | None) -> KafkaListeners:
    """Keep the address and protocol of each client listener. `hostname` fills an empty host."""
    values = draft.values
    accepts_plaintext = values.get("allow.plaintext", "").lower() == "true"
    _convert_host_and_port(draft)
    controller_names = [_normalize_name(item) for item in draft.items("controller.listener.names")]
    inter_broker_name = _normalize_name(
        values.get("inter.broker.listener.name")
        or values.get("security.inter.broker.protocol")
        or "PLAINTEXT"
    )
    # A listener named CONTROLLER is for controllers, even if controller.listener.names omits it.
    if inter_broker_name != "CONTROLLER":
        controller_names.append("CONTROLLER")
    protocols = _protocols_by_listener(draft, controller_names)
    bound = _parse(draft, "listeners", protocols)
    advertised = _parse(draft, _ADVERTISED_LISTENERS_SETTING, protocols)
    advertised_names = {listener.name for listener in advertised}
    advertised += [
        _with_host(listener, "") if is_wildcard(listener.address.host) else listener
        for listener in bound
        if listener.name not in advertised_names
    ]
    is_broker = draft.items("process.roles") != ["controller"]
    clients = [
        listener for listener in bound if is_broker and listener.name not in controller_names
    ]
    if hostname and any(
        not listener.address.host and listener.name not in controller_names
        for listener in advertised
    ):
        draft.notes.append(
            f"{_ADVERTISED_LISTENERS_SETTING}: a listener names no host, so clients receive "
            f"{hostname}"
        )
    advertised = [
        _with_host(listener, listener.address.host or hostname or "") for listener in advertised
    ]

    for name in ("listeners", _ADVERTISED_LISTENERS_SETTING, _PROTOCOL_MAP_SETTING):
        values.pop(name, None)
    if is_broker:
        values["listeners"] = _format_listeners(clients)
        values[_ADVERTISED_LISTENERS_SETTING] = _format_listeners(
            [listener for listener in advertised if listener.name not in controller_names]
        )
        values[_PROTOCOL_MAP_SETTING] = ",".join(
            f"{listener.name}:{listener.security_protocol}" for listener in clients
        )
    if any(
        not listener.uses_tls and not is_loopback(listener.address.host) for listener in clients
    ):
        values.setdefault("allow.plaintext", "true")
    _rename_listener_settings(draft, clients)

    inter_broker = next(
        (listener for listener in clients if listener.name == inter_broker_name),
        next(iter(clients), None),
    )
    node_listener_names = [
        *controller_names,
        inter_broker.name if inter_broker else inter_broker_name,
    ]
    return KafkaListeners(
        clients,
        next(
            (listener for name in controller_names for listener in bound if listener.name == name),
            None,
        ),
        inter_broker,
        {listener.name: listener.address.host for listener in advertised},
        needs_inter_node_security=not accepts_plaintext
        and any(
            protocols.get(listener_name, listener_name).startswith(("SSL", "SASL"))
            for listener_name in node_listener_names
        ),
    )


def _normalize_name(text: str) -> str:
    """Return a listener's name in capitals, with underscores for hyphens.

    Ottla's listener names have no hyphen, so that they fit into names of environment variables.
    Renaming is safe, because clients never see the names.
    """
    return text.strip().upper().replace("-", "_")


def _with_host(listener: ListenerAddress, host: str) -> ListenerAddress:
    return replace(listener, address=Address(host, listener.address.port))


def _format_listeners(listeners: list[ListenerAddress]) -> str:
    return ",".join(f"{listener.name}://{listener.address}" for listener in listeners)


def _convert_host_and_port(draft: ConversionDraft) -> None:
    """Apply Kafka's default listener, and the four settings that Kafka 3.0 removed."""
    values = draft.values
    host = values.get("host.name", "")
    port = values.get("port") or "9092"
    if not values.get("listeners"):
        values["listeners"] = f"PLAINTEXT://{host}:{port}"
    public_host, public_port = values.get("advertised.host.name"), values.get("advertised.port")
    if not values.get(_ADVERTISED_LISTENERS_SETTING) and (public_host or public_port):
        values[_ADVERTISED_LISTENERS_SETTING] = (
            f"PLAINTEXT://{public_host or host}:{public_port or port}"
        )
    for name in ("host.name", "port", "advertised.host.name", "advertised.port"):
        draft.drop(name, f"listeners and {_ADVERTISED_LISTENERS_SETTING} contain the addresses")


def _protocols_by_listener(draft: ConversionDraft, controller_names: list[str]) -> dict[str, str]:
    """Return the security protocol of each listener name.

    A controller listener defaults to PLAINTEXT, unless its name begins with SSL or SASL.
    """
    protocols: dict[str, str] = {}
    for entry in draft.items(_PROTOCOL_MAP_SETTING):
        name, _, protocol = map(_normalize_name, entry.partition(":"))
        if protocols.setdefault(name, protocol) != protocol:
            draft.refuse(f"{_PROTOCOL_MAP_SETTING} has two protocols for {name}; remove one")
    plain = {name: "PLAINTEXT" for name in controller_names if not name.startswith(("SSL", "SASL"))}
    return plain | protocols


def _parse(
    draft: ConversionDraft, setting: str, protocols: dict[str, str]
) -> list[ListenerAddress]:
    listeners = []
    entries = [f"{name}:{protocol}" for name, protocol in protocols.items()]
    for text in draft.items(setting):
        name, separator, address = text.partition("://")
        with draft.collect_problems("listeners", _ADVERTISED_LISTENERS_SETTING):
            renamed = f"{_normalize_name(name)}://{address}" if separator else text
            listeners.append(parse_listener(renamed, setting, entries))
    return listeners


def _rename_listener_settings(draft: ConversionDraft, clients: list[ListenerAddress]) -> None:
    """Normalize the listener's name in each `listener.name.*` setting, and drop those of no client
    listener.
    """
    names = {client.name for client in clients}
    for name in [key for key in draft.values if key.startswith(LISTENER_PREFIX)]:
        listener, _, setting = name.removeprefix(LISTENER_PREFIX).partition(".")
        if _normalize_name(listener) not in names:
            draft.drop(name, "no listener of clients has this name")
        elif listener != listener.lower():
            draft.drop(name, "Kafka ignores it too, since the listener's name is not in lower case")
        else:
            new_name = f"{LISTENER_PREFIX}{_normalize_name(listener).lower()}.{setting}"
            draft.values[new_name] = draft.values.pop(name)
