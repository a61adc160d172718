"""The TLS contexts of client listeners: TLS 1.2 and above."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Final

from broker.api.network.suites import ALL_SUITES_CIPHER_STRING, restrict_ciphers
from broker.tls.certificates import handshake_in_memory
from broker.tls.files import load_certificate_and_key
from broker.tls.peers import PeerCheckingSSLContext, RevocationListMonitor
from ottla.client.settings.pem_files import pair_fault
from ottla.core.errors import ConfigError

_VERIFY_MODES: Final = {
    "none": ssl.CERT_NONE,
    "requested": ssl.CERT_OPTIONAL,
    "required": ssl.CERT_REQUIRED,
}


def server_context(
    *,
    certificate: str | None,
    key: str | None,
    key_password: str | None = None,
    ca: str | None = None,
    client_auth: str = "none",
    protocols: Sequence[str] = (),
    suites: Sequence[str] = (),
    revocations: RevocationListMonitor | None = None,
) -> ssl.SSLContext:
    """Return the context of an SSL listener.

    `certificate` is a file with the certificate chain, the node's own certificate first. `key` is
    the file with its private key; None means that `certificate` contains the key. `ca` is the file
    with the authorities that client certificates must lead to. Raises ConfigError, in one sentence,
    if a file is missing or the files do not belong together.
    """
    if certificate is None:
        raise ConfigError("an SSL listener needs a certificate: set ssl.certificate.location")
    if client_auth not in _VERIFY_MODES:
        raise ConfigError(
            f"ssl.client.auth: '{client_auth}' is not one of {', '.join(_VERIFY_MODES)}"
        )
    if client_auth != "none" and ca is None:
        raise ConfigError(
            f"ssl.client.auth={client_auth} needs the roots of client certificates: "
            "set ssl.ca.location"
        )
    context = PeerCheckingSSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.revocations = revocations
    restrict_ciphers(context, protocols, suites)
    password = key_password or ""
    try:
        load_certificate_and_key(context, certificate, key, password)
    except OSError as error:  # includes ssl.SSLError
        names = ("ssl.certificate.location", "ssl.key.location")
        remedy = "ssl.key.password must fit" if password else "set ssl.key.password"
        raise ConfigError(
            pair_fault(error, certificate, key, names, if_encrypted=remedy, password=password)
        ) from error
    if ca is not None:
        try:
            context.trust(ca, _VERIFY_MODES[client_auth])
        except OSError as error:
            raise ConfigError(
                f"{ca} (ssl.ca.location) cannot be used: {error.strerror or error}"
            ) from error
    if suites:
        _check_suites(certificate, key, password, protocols, suites)
    return context


def _check_suites(
    certificate: str,
    key: str | None,
    password: str,
    protocols: Sequence[str],
    suites: Sequence[str],
) -> None:
    """Raise ConfigError if the certificate's key fits none of the suites."""
    server = PeerCheckingSSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_certificate_and_key(server, certificate, key, password)
    restrict_ciphers(server, protocols, suites)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname = False
    client.verify_mode = ssl.CERT_NONE
    client.set_ciphers(ALL_SUITES_CIPHER_STRING)
    try:
        handshake_in_memory(server, client)
    except ssl.SSLError:
        raise ConfigError(
            f"ssl.cipher.suites: no suite fits the key of {certificate}; an RSA key needs a suite "
            "with ECDHE_RSA, and an EC key one with ECDHE_ECDSA"
        ) from None
