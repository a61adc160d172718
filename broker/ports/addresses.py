"""Parses and checks the addresses that a node listens on and dials.

    NAME://host:port    a listener of clients
    host:port           any other address

An empty host stands for every interface. An IPv6 address may have brackets around it; without them
the port is what follows the last colon, as in Kafka.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from ottla.core.addresses import Address as Address
from ottla.core.errors import ConfigError

SECURITY_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_LISTENER_NAME_PATTERN: Final = re.compile(r"[A-Za-z0-9_]+")
_PORT_PATTERN: Final = re.compile(r"[+-]?[0-9]+")
_PLACEHOLDER_PATTERN: Final = re.compile(
    # As left by shells, Kubernetes, Helm or people.
    r"\$\{|\$\(|\$[A-Za-z_]|\{\{|<[^>]*>|%[A-Za-z_]+%"
)
_HOST_LENGTH_MAX: Final = 253
_DNS_LABEL_LENGTH_MAX: Final = 63


@dataclass(frozen=True, slots=True)
class ListenerAddress:
    """One ``NAME://host:port``. `security_protocol` is one of SECURITY_PROTOCOLS."""

    name: str
    address: Address
    security_protocol: str

    @property
    def uses_tls(self) -> bool:
        return self.security_protocol.endswith("SSL")

    @property
    def uses_sasl(self) -> bool:
        return self.security_protocol.startswith("SASL")


def parse_listener(text: str, setting_name: str, protocol_map: Iterable[str]) -> ListenerAddress:
    """Parse ``NAME://host:port``. Raises ConfigError.

    `protocol_map` has a ``NAME:PROTOCOL`` entry for each name that is not itself a protocol.
    """
    name, separator, host_and_port = text.partition("://")
    if not separator or not _LISTENER_NAME_PATTERN.fullmatch(name):
        raise ConfigError(
            f"{setting_name}: expected NAME://host:port, not '{text}'{_quoting_hint(text)}"
        )
    name = name.upper()
    protocols = dict(entry.upper().split(":", 1) for entry in protocol_map if ":" in entry)
    protocol = protocols.get(name, name)
    if protocol not in SECURITY_PROTOCOLS:
        raise ConfigError(f"{setting_name}: {_missing_protocol_message(name, protocol)}")
    return ListenerAddress(
        name, _parse(host_and_port, setting_name, text, "NAME://host:port"), protocol
    )


def parse_address(text: str, setting_name: str) -> Address:
    """Parse ``host:port`` or ``[ipv6]:port``. Raises ConfigError."""
    return _parse(text, setting_name, text, "host:port")


def _parse(host_and_port: str, setting_name: str, text: str, expected: str) -> Address:
    host, colon, port = host_and_port.rpartition(":")
    if not colon or not _PORT_PATTERN.fullmatch(port):
        raise ConfigError(f"{setting_name}: expected {expected}, not '{text}'{_quoting_hint(text)}")
    if not 1 <= int(port) <= 65535:
        raise ConfigError(
            f"{setting_name}: port {port} is not between 1 and 65535; correct '{text}'"
        )
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    fault = invalid_host_reason(host)
    if fault is not None:
        raise ConfigError(f"{setting_name}: {fault}; correct '{text}'")
    return Address(host, int(port))


def _quoting_hint(text: str) -> str:
    """Return advice for a value that is not an address because it has quotes or a placeholder."""
    if text[:1] in ("'", '"') or text[-1:] in ("'", '"'):
        return "; remove the quotes, which a shell or a compose file has kept"
    if has_placeholder(text):
        return "; fill in the placeholder"
    return ""


def _missing_protocol_message(name: str, protocol: str) -> str:
    """Explain why the listener `name` has no valid security protocol."""
    if name == "CONTROLLER":
        return (
            "Ottla's controllers have no listener of this kind: remove 'CONTROLLER://…', and set "
            "internal.listener and raft.listener, on which nodes speak with each other"
        )
    if protocol != name:
        return (
            f"listener.security.protocol.map gives listener '{name}' the protocol '{protocol}'; "
            f"{', '.join(SECURITY_PROTOCOLS)} are possible"
        )
    return (
        f"listener '{name}' has no security protocol; add '{name}:SASL_SSL' or '{name}:SSL' to "
        f"listener.security.protocol.map, or '{name}:PLAINTEXT' if everyone who reaches its port "
        "may read and change everything"
    )


def has_placeholder(text: str) -> bool:
    """Return whether `text` contains a placeholder such as ``${NAME}``."""
    return _PLACEHOLDER_PATTERN.search(text) is not None


def invalid_host_reason(host: str) -> str | None:
    """Return why `host` is not a valid name or address, or None if it is valid.

    An empty host is valid, and means every interface.
    """
    if not host:
        return None
    if has_placeholder(host):
        return f"'{host}' is a placeholder that was not filled in"
    if ip_address(host) is not None:
        return None
    if ":" in host:
        return f"'{host}' is neither a host name nor an IPv6 address"
    labels = host.removesuffix(".").split(".")
    if len(labels) > 1 and all(label.isdecimal() for label in labels):
        # Some systems accept 10.0.0 or 010.0.0.1, and they disagree on which address it means.
        return f"'{host}' is no IPv4 address"
    invalid_character = next(
        (character for character in host if not (character.isalnum() or character in "-._")), None
    )
    if invalid_character is not None:
        return f"'{host}' is no host name: {invalid_character!r} cannot be part of one"
    if not all(labels) or len(host) > _HOST_LENGTH_MAX:
        return f"'{host[:80]}' is no host name: a part of it is empty, or it is too long"
    if max(map(len, labels)) > _DNS_LABEL_LENGTH_MAX:
        return f"'{host[:80]}' is no host name: a part of it has more than 63 characters"
    return None


def ip_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Return the IP address that `host` means, or None for a name other than localhost."""
    aliases = {"localhost": "127.0.0.1", "0": "0.0.0.0"}  # the system reads "0" as 0.0.0.0
    try:
        return ipaddress.ip_address(aliases.get(host, host))
    except ValueError:
        return None


def is_wildcard(host: str) -> bool:
    """Return whether `host` means every interface. A node can bind it, but no peer can dial it."""
    if not host:
        return True
    address = ip_address(host)
    return address is not None and address.is_unspecified


def is_loopback(host: str) -> bool:
    """Return whether only this machine can reach `host`. Names other than localhost give False."""
    address = ip_address(host)
    return address is not None and address.is_loopback
