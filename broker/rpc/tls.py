"""TLS between nodes: every node presents a certificate from the cluster's authority.

An *authority* is a certificate authority (CA). Nodes use two TLS libraries, so this module prepares
both: Python's `ssl` contexts for listening and for dialling (outgoing connections), and credentials
for gRPC. The files are reloaded when they change.
"""

from __future__ import annotations

import contextlib
import functools
import ssl
import time
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import grpc

from broker.rpc.settings import LocalNode, NodeTlsSettings
from broker.tls.certificates import (
    ReloadingPemValue,
    basic_server_context,
    expiry_timestamp,
    has_root_and_intermediate,
    read_pem,
    verification_failure,
)
from broker.tls.peers import PeerCheckingSSLContext, RevocationListMonitor
from controller.quorum.tls import PemContents, QuorumTls
from ottla.client.settings.pem_files import pair_fault
from ottla.core.certificates.names import identity
from ottla.core.errors import ConfigError
lazy from broker.rpc.own_certificate import (
    CertificateRequirements,
    certificate_dns_names,
    grpc_chain_rejection_reason,
    why_unusable,
)
lazy from broker.tls.chains import certificates_in, to_der
lazy from broker.tls.revocation import CertificateId

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from broker.tls.chains import TrustedAuthorities


def _read_pem_files(settings: NodeTlsSettings) -> PemContents | None:
    certificate = settings.certificate
    key = settings.key
    authority = settings.authority
    if certificate is None or key is None or authority is None:
        return None
    return PemContents(
        certificate=read_pem("internal.ssl.certificate.location", certificate),
        private_key=read_pem("internal.ssl.key.location", key),
        authority=read_pem("internal.ssl.ca.location", authority),
    )


def server_tls_context(settings: NodeTlsSettings) -> PeerCheckingSSLContext | None:
    """Return the TLS context of the internal listener, or None without TLS.

    Each caller must present a certificate.
    """
    return _build_context(settings, ssl.PROTOCOL_TLS_SERVER)


def client_tls_context(settings: NodeTlsSettings) -> PeerCheckingSSLContext | None:
    """Return the TLS context for connections to other internal listeners, or None without TLS.

    The listener must present a certificate for the name to which this node connects.
    """
    return _build_context(settings, ssl.PROTOCOL_TLS_CLIENT)


def _build_context(settings: NodeTlsSettings, side: int) -> PeerCheckingSSLContext | None:
    certificate, key, authority = settings.certificate, settings.key, settings.authority
    if certificate is None or key is None or authority is None:
        return None
    context = PeerCheckingSSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["h2"])
    try:
        context.trust(authority, ssl.CERT_REQUIRED)
    except OSError as error:  # includes ssl.SSLError
        raise ConfigError(
            f"internal.ssl.ca.location: {authority} cannot be used: {error.strerror or error}"
        ) from None
    try:
        # Without any password, OpenSSL would ask for one on the terminal and wait forever.
        context.load_cert_chain(certificate, key, lambda: "")
    except OSError as error:
        names = ("internal.ssl.certificate.location", "internal.ssl.key.location")
        remedy = "nodes need it without a password: 'openssl pkey -in FILE' removes that"
        raise ConfigError(pair_fault(error, certificate, key, names, if_encrypted=remedy)) from None
    return context


@dataclass(frozen=True, slots=True)
class NodeTls:
    """TLS for connections between nodes, incoming and outgoing. A field is None for plaintext."""

    listening: ssl.SSLContext | None = None
    dialling: ssl.SSLContext | None = None
    credentials: grpc.ChannelCredentials | None = None
    pem: PemContents | None = None
    accepts_plaintext: bool = False
    """Whether callers may also connect without TLS, because the cluster is migrating to TLS."""
    authorities: TrustedAuthorities | None = None
    revocations: RevocationListMonitor | None = None


def load_node_tls(
    settings: NodeTlsSettings, node: LocalNode | None = None, *, tries_grpc: bool = True
) -> ReloadingPemValue[NodeTls]:
    """Return the TLS state for connections between nodes, which is renewed when its files change.

    Raises ConfigError if a file is unusable. With `tries_grpc`, the checks start gRPC's threads, so
    the process may not fork afterwards.
    """
    certificate, key, authority = settings.certificate, settings.key, settings.authority
    if certificate is None or key is None or authority is None:
        return ReloadingPemValue("nodes", (), lambda: (NodeTls(), None))
    revocations = None
    if settings.revocation_list:
        name = "internal.ssl.crl.location"
        revocations = RevocationListMonitor("nodes", name, settings.revocation_list, authority)
    return ReloadingPemValue(
        "nodes",
        (certificate, key, authority),
        lambda: _load(settings, node, revocations, tries_grpc),
        faults=lambda: _peer_rejection_reasons(certificate, key, authority, node),
        beside=None if revocations is None else revocations.run,
    )


def check_node_tls(
    settings: NodeTlsSettings, node: LocalNode, *, tries_grpc: bool = True
) -> list[str]:
    """Check the TLS files, and return warnings.

    Raises ConfigError if nodes cannot use the files.
    """
    tls = load_node_tls(settings, node, tries_grpc=tries_grpc)
    warnings = list(tls.faults)
    if (revocations := tls.current().revocations) is not None:
        warnings += revocations.list.current().warnings
    if has_root_and_intermediate(settings.authority or ""):
        warnings.append(
            f"internal.ssl.ca.location: {settings.authority} contains an authority and the one "
            "above it; remove the upper one, unless it signs certificates of nodes itself"
        )
    return warnings


def _load(
    settings: NodeTlsSettings,
    node: LocalNode | None,
    revocations: RevocationListMonitor | None,
    tries_grpc: bool,
) -> tuple[NodeTls, float | None]:
    """Read and check the files. Return the TLS state, and the Unix time at which it expires."""
    from broker.tls.chains import TrustedAuthorities  # noqa: PLC0415

    pem = _read_pem_files(settings)
    listening, dialling = server_tls_context(settings), client_tls_context(settings)
    if pem is None or listening is None or dialling is None:
        return NodeTls(), None
    authorities = TrustedAuthorities(pem.authority)
    pem = replace(pem, authority=authorities.pem_for_grpc())
    fault = _why_unusable(settings, node, pem, authorities, revocations)
    if fault is None and tries_grpc and node is not None and node.calls_other_nodes:
        fault = _grpc_refusal(settings, pem, node.host)
    if fault is not None:
        raise ConfigError(
            f"internal.ssl.certificate.location: nodes cannot use {settings.certificate}: {fault}"
        )
    for context in (listening, dialling):
        context.revocations, context.chain_rejection_reason = (
            revocations,
            authorities.chain_rejection_reason,
        )
    loaded = NodeTls(
        listening, None, None, pem, settings.migration != "none", authorities, revocations
    )
    if settings.migration != "accept":
        loaded = replace(loaded, dialling=dialling, credentials=pem.channel_credentials())
    return loaded, expiry_timestamp(listening, settings.certificate or "", settings.authority)


def _why_unusable(
    settings: NodeTlsSettings,
    node: LocalNode | None,
    pem: PemContents,
    authorities: TrustedAuthorities,
    revocations: RevocationListMonitor | None,
) -> str | None:
    """Return why nodes cannot use this node's certificate, or None if they can."""
    path = authorities.path(certificates_in(pem.certificate))
    needs = None
    if node is not None:
        name_required = node.has_other_voters or bool(settings.node_name_required)
        needs = CertificateRequirements(
            node.node_id, calls_other_nodes=node.calls_other_nodes, name_required=name_required
        )
    with contextlib.suppress(ValueError):  # OpenSSL accepts some certificates that are malformed
        if path and (fault := why_unusable(path, needs)) is not None:
            return fault
        if revocations and (fault := revocations.fault(revocations.ids_of(to_der(path)))):
            return fault
    return None


def _grpc_refusal(settings: NodeTlsSettings, pem: PemContents, host: str) -> str | None:
    serving = basic_server_context(settings.certificate or "", settings.key, None)
    is_accepted = verification_failure(serving, settings.authority or "", host) is None
    # If OpenSSL rejects the certificate too, `_peer_rejection_reasons` reports that.
    return grpc_chain_rejection_reason(pem, host) if is_accepted else None


def _peer_rejection_reasons(
    certificate: str, key: str, authority: str, node: LocalNode | None
) -> list[str]:
    """Return why other nodes would refuse this node, if they have the same file of authorities."""
    from broker.tls.chains import TrustedAuthorities, certificates_in, to_der  # noqa: PLC0415

    if node is None:
        return []
    setting = "internal.ssl.certificate.location"
    chain = certificates_in(read_pem(setting, certificate))
    faults = []
    fault = verification_failure(basic_server_context(certificate, key, None), authority, node.host)
    if fault is None and chain:
        authorities = TrustedAuthorities(read_pem("internal.ssl.ca.location", authority))
        fault = authorities.chain_rejection_reason(to_der(chain))
    if fault is not None:
        faults.append(
            f"{setting}: other nodes connect to {node.host} and refuse {certificate}: {fault}; "
            "have the authority of internal.ssl.ca.location sign one for it"
        )
    with contextlib.suppress(ValueError):
        if (
            node.is_broker
            and chain
            and identity(node.node_id) not in certificate_dns_names(chain[0])
        ):
            faults.append(
                f"{setting}: {certificate} does not contain the DNS name {identity(node.node_id)}, "
                "which new clusters require (internal.ssl.node.name.required); add the name"
            )
    return faults


def quorum_tls(tls: ReloadingPemValue[NodeTls]) -> QuorumTls | None:
    """Return this node's TLS state for the controllers' Raft listener, or None without TLS."""
    if tls.current().pem is None:
        return None

    def current() -> PemContents:
        pem = tls.current().pem
        assert pem is not None
        return pem

    initial = tls.current()
    callers = _QuorumCallerChecks(tls)
    return QuorumTls(
        current,
        accepts_plaintext=initial.accepts_plaintext,
        dials_with_tls=initial.credentials is not None,
        fault_of=callers.fault,
        revocation_reason_of=callers.revocation_reason,
    )


class _QuorumCallerChecks:
    """Applies the checks of broker/tls/peers.py to callers of the Raft listener.

    That listener is a server of the gRPC library, which does not use Python's TLS contexts.

    `shown` is the chain that a caller has sent, in PEM. Any thread may call the methods.
    """

    def __init__(self, tls: ReloadingPemValue[NodeTls]) -> None:
        self._tls = tls
        self._revocations = tls.current().revocations
        self._ids = functools.lru_cache(maxsize=64)(self._read_certificate_ids)

    def fault(self, shown: bytes) -> str | None:
        """Return why the caller is refused, or None."""
        authorities = self._tls.current().authorities
        assert authorities is not None
        chain = certificates_in(shown)
        if len(chain) != shown.count(b"-----BEGIN"):
            is_checked = self._revocations is not None or authorities.restricts_roots
            return "its certificate is malformed" if is_checked else None
        if any(
            certificate.not_valid_after_utc.timestamp() <= time.time() for certificate in chain[:1]
        ):
            # A resumed TLS session skips the library's check of the expiry.
            return "its certificate has expired"
        return authorities.chain_rejection_reason(to_der(chain)) or self.revocation_reason(shown)

    def revocation_reason(self, shown: bytes) -> str | None:
        """Return a text that names a revoked certificate in the caller's chain, or None."""
        return None if self._revocations is None else self._revocations.fault(self._ids(shown))

    def _read_certificate_ids(self, shown: bytes) -> tuple[CertificateId, ...]:
        authorities = self._tls.current().authorities
        assert authorities is not None
        assert self._revocations is not None
        chain = certificates_in(shown)
        return self._revocations.ids_of(to_der([*chain, *authorities.path(chain)]))
