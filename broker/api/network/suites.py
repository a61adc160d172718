"""Applies `ssl.enabled.protocols` and `ssl.cipher.suites` to a TLS context.

Suites may have their Java names or their OpenSSL names.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Sequence
from typing import Final

from broker.tls.peers import PeerCheckingSSLContext
from ottla.core.errors import ConfigError

PROTOCOLS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
OUTDATED_PROTOCOLS: Final = ("TLSv1", "TLSv1.1", "SSLv3", "SSLv2Hello")
"""Protocols that older settings files of Kafka list. They are never offered."""
ALL_SUITES_CIPHER_STRING: Final = "ALL:!aNULL:!eNULL:!PSK:!SRP"
_SIGNALING_SUITE: Final = "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"


def restrict_ciphers(
    context: PeerCheckingSSLContext, protocols: Sequence[str], suites: Sequence[str]
) -> None:
    """Offer only these protocols and suites. Without suites, Python's choice applies. Raises
    ConfigError.

    As in Java, a protocol is off if none of the suites belongs to it.
    """
    for name in protocols:
        if name not in PROTOCOLS and name not in OUTDATED_PROTOCOLS:
            raise ConfigError(
                f"ssl.enabled.protocols: {name!r} is not one of {', '.join(PROTOCOLS)}"
            )
    enabled = [name for name in PROTOCOLS if name in protocols or not protocols]
    if not enabled:
        raise ConfigError(f"ssl.enabled.protocols: name at least one of {', '.join(PROTOCOLS)}")
    if suites:
        suites_by_protocol = _suites_by_protocol(suites)
        if not any(suites_by_protocol[name] for name in enabled):
            raise ConfigError(
                f"ssl.cipher.suites has no suite of {' or '.join(enabled)}; add one, or change "
                "ssl.enabled.protocols"
            )
        enabled = [name for name in enabled if suites_by_protocol[name]]
        if "TLSv1.2" in enabled:
            context.set_ciphers(":".join(suites_by_protocol["TLSv1.2"]))
        if "TLSv1.3" in enabled:
            _restrict_tls_1_3(context, suites_by_protocol["TLSv1.3"])
    context.minimum_version = PROTOCOLS[enabled[0]]
    context.maximum_version = PROTOCOLS[enabled[-1]]


def _suites_by_protocol(suites: Sequence[str]) -> dict[str, list[str]]:
    """Return OpenSSL's names of the suites by protocol, in the given order."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers(ALL_SUITES_CIPHER_STRING)
    protocol_by_suite = {cipher["name"]: cipher["protocol"] for cipher in context.get_ciphers()}
    suites_by_protocol: dict[str, list[str]] = {name: [] for name in PROTOCOLS}
    for suite in (
        part for entry in suites for part in entry.split(":") if part != _SIGNALING_SUITE
    ):
        name = _openssl_name(suite.upper())
        if name not in protocol_by_suite:
            raise ConfigError(
                f"ssl.cipher.suites: {suite!r} is unknown or too weak; expected names such as "
                "TLS_AES_256_GCM_SHA384 and TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
            )
        suites_by_protocol["TLSv1.3" if protocol_by_suite[name] == "TLSv1.3" else "TLSv1.2"].append(
            name
        )
    return suites_by_protocol


def _openssl_name(name: str) -> str:
    """Return OpenSSL's name for a standard name of TLS 1.2. Other names are returned unchanged."""
    match = re.fullmatch(r"TLS_(\w+)_WITH_(\w+)", name)
    if match is None:
        return name
    exchange, cipher = match.groups()
    cipher = re.sub(r"_CBC|(?<=POLY1305)_SHA256|_(?=128|256|8$)", "", cipher)
    return (cipher if exchange == "RSA" else f"{exchange}_{cipher}").replace("_", "-")


def _restrict_tls_1_3(context: PeerCheckingSSLContext, names: Sequence[str]) -> None:
    """Make the context refuse the suites of TLS 1.3 that are not among `names`.

    Python's ssl cannot choose these suites. The server picks the first of its suites that the
    client has, and closes the connection after the handshake if that suite is not among `names`.
    """
    offered = [
        cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] == "TLSv1.3"
    ]
    if offered[0] not in names:
        raise ConfigError(
            f"ssl.cipher.suites: with TLSv1.3, the list must contain {offered[0]}, because "
            "Python's ssl always prefers it"
        )
    context.excluded_cipher_suites = frozenset(offered) - frozenset(names)
