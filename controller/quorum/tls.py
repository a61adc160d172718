"""Mutual TLS for the gRPC connections between the controllers (*voters*) of the Raft quorum."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import grpc

from ottla.core.certificates.names import identity

_RENEWAL_PAUSE_SECONDS: Final = 0.25


@dataclass(frozen=True, slots=True)
class PemContents:
    """The contents of a node's PEM files."""

    authority: bytes
    certificate: bytes
    private_key: bytes

    def channel_credentials(self) -> grpc.ChannelCredentials:
        return grpc.ssl_channel_credentials(self.authority, self.private_key, self.certificate)

    def server_configuration(self) -> grpc.ServerCertificateConfiguration:
        return grpc.ssl_server_certificate_configuration(
            [(self.private_key, self.certificate)], root_certificates=self.authority
        )


@dataclass(frozen=True, slots=True)
class QuorumTls:
    """The TLS configuration of a voter.

    `pem` returns the PEM contents for a new connection, and any thread may call it. `name_of`
    returns the name in the certificate of a node id.
    """

    pem: Callable[[], PemContents]
    name_of: Callable[[int], str] = identity
    accepts_plaintext: bool = False
    """Whether callers may also come without TLS, because the cluster is changing to it."""
    dials_with_tls: bool = True
    """Whether this voter uses TLS when it calls others."""
    fault_of: Callable[[bytes], str | None] = lambda chain: None
    """Returns why a caller is refused although gRPC has verified its chain, or None.

    Its argument is the result of `peer_certificate_chain`.
    """
    revocation_reason_of: Callable[[bytes], str | None] = lambda chain: None
    """Returns why a certificate chain is revoked, or None.

    Unlike `fault_of`, it is checked for each batch of messages, so a revocation also ends open
    connections.
    """

    def server_credentials(self) -> grpc.ServerCredentials:
        """Return credentials that ask `pem` before each handshake.

        When gRPC receives a configuration, it frees its TLS context, even if another thread is just
        starting a handshake with it. That crashes the process (ssl_security_connector.cc in 1.85).
        So gRPC receives a configuration only if the files have changed, and only after a pause.
        During the pause, gRPC's lock stops new handshakes, and handshakes that have already begun
        have time to take their reference to the old context.
        """
        in_use = self.pem()

        def configuration_if_renewed() -> grpc.ServerCertificateConfiguration | None:
            nonlocal in_use
            pem = self.pem()
            if pem == in_use:
                return None
            in_use = pem
            time.sleep(_RENEWAL_PAUSE_SECONDS)
            return pem.server_configuration()

        return grpc.dynamic_ssl_server_credentials(
            in_use.server_configuration(),
            configuration_if_renewed,  # type: ignore[arg-type]  # the stubs lack None, which means "unchanged"
            require_client_authentication=True,
        )

    def channel_credentials(self) -> grpc.ChannelCredentials:
        return self.pem().channel_credentials()


def peer_certificate_chain(context: Any) -> bytes:
    """Return the certificates that the caller has sent, in PEM, with its own certificate first.

    The result is empty without TLS.
    """
    auth_context: dict[str, list[bytes]] = context.auth_context()
    return b"".join(
        (*auth_context.get("x509_pem_cert", ()), *auth_context.get("x509_pem_cert_chain", ()))
    )


def certificate_names(context: Any) -> set[str]:
    """Return the subject alternative names of the caller's certificate, or its common name if it
    has none.
    """
    auth_context: dict[str, list[bytes]] = context.auth_context()
    names = (
        auth_context.get("x509_subject_alternative_name")
        or auth_context.get("x509_common_name")
        or []
    )
    return {name.decode("utf-8", "replace") for name in names}
