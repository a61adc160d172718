"""Creates the listeners of a node from their settings, and checks their advertised names."""

from __future__ import annotations

import logging
import socket
import ssl
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from broker.api.network.listener import Listener
from broker.api.network.settings import ClientListener, ClientTlsSettings
from broker.api.security.sasl.authentication import SaslListener
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.super_users import OwnSuperUsers
from broker.api.security.sasl.token_keys import TokenKeys
from broker.settings.addresses import AddressSettings
from broker.tls.certificates import ReloadingPemValue

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class OpenedListeners:
    """The listeners, with the TLS certificates and the OAuth signing keys that must be reloaded
    while the listeners are open.
    """

    listeners: list[Listener]
    certificates: list[ReloadingPemValue[ssl.SSLContext]]
    token_keys: list[TokenKeys]


def open_listeners(
    wanted: Sequence[ClientListener],
    credentials: CredentialLookup,
    own_super_users: OwnSuperUsers,
    *,
    ipv6_loopback: bool = False,
) -> OpenedListeners:
    """Read the certificates and choose the mechanisms. Raises ConfigError if a file is unusable.

    Listeners with the same TLS settings share one certificate.
    """
    contexts: dict[ClientTlsSettings, ReloadingPemValue[ssl.SSLContext]] = {}
    mechanisms = SaslMechanismFactory(credentials, own_super_users)
    listeners = []
    for listener in wanted:
        bound = listener.bound
        if bound.uses_tls and listener.tls not in contexts:
            purpose = f"clients of {bound.name}" if contexts else "clients"
            same = (other for other in wanted if other.bound.uses_tls and other.tls == listener.tls)
            hosts = [other.advertised_host for other in same]
            # `renewed` returns a TLS context that is reloaded whenever its files change.
            contexts[listener.tls] = listener.tls.renewed(purpose, hosts)
        listeners.append(
            Listener(
                bound.name,
                bound.address.host,
                bound.address.port,
                contexts[listener.tls].current if bound.uses_tls else None,
                listener.tls.principal_rules(),
                SaslListener(
                    bound.name,
                    bound.security_protocol,
                    listener.sasl,
                    mechanisms.offered(listener.sasl),
                )
                if bound.uses_sasl
                else None,
                ipv6_loopback=ipv6_loopback,
            )
        )
    return OpenedListeners(listeners, list(contexts.values()), mechanisms.token_keys)


DnsResolver = Callable[[str, int], object]
"""A function like `socket.getaddrinfo`, which raises OSError if a name does not resolve."""


def unresolved_name_warnings(settings: AddressSettings, resolve: DnsResolver) -> list[str]:
    """Return one sentence for each advertised name that does not resolve on this machine."""
    internal = settings.advertised_internal()
    addresses = {("advertised.internal.listener", "other nodes", internal.host, internal.port)}
    for listener in settings.advertised():
        address = listener.address
        addresses.add(("advertised.listeners", "clients", address.host, address.port))
    sentences = []
    for setting, audience, host, port in sorted(addresses):
        try:
            resolve(host, port)
        except OSError:
            sentences.append(
                f"{setting} tells {audience} to connect to {host}:{port}, a name that does not "
                "resolve on this machine; correct it, unless it resolves for them"
            )
    return sentences


def warn_of_unresolved_hosts(
    settings: AddressSettings, resolve: DnsResolver = socket.getaddrinfo
) -> None:
    """Log each name that does not resolve. A thread does it, since a look-up may take long.

    A name that does not resolve on this machine may still resolve for clients elsewhere. The node
    therefore logs a warning and starts. In most cases the name is a mistake, which is hard to find:
    clients reach the bootstrap address, and fail only when they connect to the advertised one.
    """

    def log_unresolved() -> None:
        for sentence in unresolved_name_warnings(settings, resolve):
            logger.warning("%s", sentence)

    threading.Thread(target=log_unresolved, name="advertised-names", daemon=True).start()
