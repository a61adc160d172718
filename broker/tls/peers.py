"""The checks of a TLS peer that OpenSSL does not make.

A `PeerCheckingSSLContext` makes them as the last step of each handshake. They therefore apply to
every port that uses the context, in both directions, and a refusal looks like any failed handshake.

- OpenSSL does not check the certificate of a resumed session, and does not remember its chain. An
  expired or revoked certificate could thus keep connecting. The context therefore issues no session
  tickets. Python cannot turn off TLS 1.2's resumption by session id, so the context also remembers
  each peer's chain, and checks it again at a resumption.
- OpenSSL's own revocation check refuses every peer when a list is out of date or missing, and never
  checks an open connection again. `RevocationListMonitor` tolerates such lists, and closes open
  connections when their certificate is revoked.
"""

from __future__ import annotations

import logging
import ssl
import time
import weakref
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any, Final
lazy import asyncio

from broker.tls.certificates import ReloadingPemValue
from broker.tls.files import load_authorities
lazy from broker.tls import revocation
lazy from broker.tls.revocation import CertificateId, RevocationList

logger = logging.getLogger(__name__)

CACHED_CHAINS_MAX: Final = 4_096
"""The most chains that one context remembers. A session whose chain is forgotten cannot be resumed.
"""


class RevocationListMonitor:
    """Reloads a revocation list when its file changes, and closes the connections that it revokes.

    `setting` names the file in messages. `authority` is the file of the trusted authorities. The
    constructor raises ConfigError if the list cannot be used.
    """

    def __init__(self, purpose: str, setting: str, path: str, authority: str) -> None:
        def load() -> tuple[RevocationList, None]:
            revocation_list = revocation.read_revocation_list(setting, path, authority)
            if self._is_running:
                revocation_list = revocation_list.after(self.list.current())
                for warning in revocation_list.warnings:
                    logger.warning("%s", warning)
            return revocation_list, None

        # The first load logs no warnings, because the check of the settings reports them.
        self._is_running = False
        self.ids_of = revocation.certificate_ids_from_der
        self.list: ReloadingPemValue[RevocationList] = ReloadingPemValue(
            purpose, (path, authority), load, what="revocation list"
        )
        self.open: weakref.WeakSet[_PeerCheckingSSLObject] = weakref.WeakSet()

    def fault(self, ids: Sequence[CertificateId]) -> str | None:
        """Return a text that names a revoked certificate among `ids`, or None if none is revoked.

        Any thread may call this method.
        """
        return self.list.current().fault(ids)

    async def run(self) -> None:
        """Watch the file until cancelled, and close the connections of revoked certificates."""
        self._is_running = True
        await self.list.run(self._close_revoked_connections)

    async def _close_revoked_connections(self, revoked: RevocationList) -> None:
        faults = set()
        for connection in list(self.open):
            if (fault := revoked.fault(connection.ids)) is not None:
                self.open.discard(connection)
                if connection.end is not None and (end := connection.end()) is not None:
                    faults.add(fault)
                    end()
        for fault in sorted(faults):
            logger.warning("closed connections of %s: %s", self.list.purpose, fault)


def close_when_peer_revoked(transport: asyncio.BaseTransport, end: Callable[[], None]) -> None:
    """Call the bound method `end` when the peer's certificate is revoked."""
    tls = transport.get_extra_info("ssl_object")
    if isinstance(tls, _PeerCheckingSSLObject) and tls.ids:
        tls.end = weakref.WeakMethod(end)


@dataclass(frozen=True, slots=True)
class _VerifiedChainSummary:
    """A peer's verified chain: its earliest expiry as Unix time, and the ids of
    its certificates.
    """

    expires_at: float
    ids: tuple[CertificateId, ...]


class PeerRefused(ssl.SSLError):
    """The TLS handshake succeeded, but one of the checks here refuses the peer.

    The text says why.
    """

    reason = library = ""

    def __str__(self) -> str:
        return str(self.args[0])


class _PeerCheckingSSLObject(ssl.SSLObject):
    ids: tuple[CertificateId, ...] = ()
    end: weakref.WeakMethod[Callable[[], None]] | None = None
    """Closes the connection if one of the certificates in `ids` is revoked."""

    def do_handshake(self) -> None:
        super().do_handshake()
        assert isinstance(self.context, PeerCheckingSSLContext)
        self.context.check(self)


class PeerCheckingSSLContext(ssl.SSLContext):
    """Checks the peer's chain for expiry and revocation at the end of each `wrap_bio` handshake."""

    sslobject_class = _PeerCheckingSSLObject
    revocations: RevocationListMonitor | None = None
    chain_rejection_reason: Callable[[Sequence[bytes]], str | None] | None = None
    """Returns why a verified chain is refused, or None. The chain is in DER, with the peer's
    certificate first.
    """
    excluded_cipher_suites: Collection[str] = ()
    """The TLS 1.3 cipher suites that the settings exclude.

    Python cannot disable them in the handshake, so a peer that has chosen one is refused
    afterwards.
    """
    _chains: dict[bytes, _VerifiedChainSummary]

    def trust(self, authority: str, mode: ssl.VerifyMode) -> None:
        """Trust each certificate in the file `authority` as an issuer, whether it is a root or not.

        Raises OSError.
        """
        load_authorities(self, authority)
        self.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        self.verify_mode = mode
        self._chains = {}
        if mode != ssl.CERT_NONE and self.protocol == ssl.PROTOCOL_TLS_SERVER:
            self.options |= ssl.OP_NO_TICKET
            self.num_tickets = 0

    def check(self, tls: _PeerCheckingSSLObject) -> None:
        """Raise PeerRefused if the peer of a finished handshake is not accepted."""
        if self.excluded_cipher_suites:
            cipher = tls.cipher()
            suite = cipher[0] if cipher else ""
            if suite in self.excluded_cipher_suites:
                raise PeerRefused(f"the client has chosen {suite}, which ssl.cipher.suites lacks")
        certificate = tls.getpeercert(binary_form=True)
        if certificate is None:
            return
        chain = self._chains.pop(certificate, None)
        if not tls.session_reused:
            chain = self._verified_chain(tls)
        if chain is None:
            raise PeerRefused("it resumes a session that this node has forgotten or refused")
        self._chains[certificate] = chain
        if len(self._chains) > CACHED_CHAINS_MAX:
            del self._chains[next(iter(self._chains))]
        if chain.expires_at <= time.time():
            raise PeerRefused("its certificate has expired")
        if self.revocations is not None:
            if (fault := self.revocations.fault(chain.ids)) is not None:
                raise PeerRefused(fault)
            tls.ids = chain.ids
            self.revocations.open.add(tls)

    def _verified_chain(self, tls: Any) -> _VerifiedChainSummary:
        """Return the chain that OpenSSL has verified.

        Raises PeerRefused if `chain_rejection_reason` rejects it.
        """
        # `SSLObject.get_verified_chain` has no dates.
        chain = tls._sslobj.get_verified_chain()
        encoded = [ssl.PEM_cert_to_DER_cert(certificate.public_bytes()) for certificate in chain]
        try:
            fault = (
                None
                if self.chain_rejection_reason is None
                else self.chain_rejection_reason(encoded)
            )
            ids = () if self.revocations is None else self.revocations.ids_of(encoded)
        except ValueError:
            fault = "its certificate is malformed"
        if fault is not None:
            raise PeerRefused(fault)
        expiry_times = (
            ssl.cert_time_to_seconds(certificate.get_info()["notAfter"]) for certificate in chain
        )
        return _VerifiedChainSummary(min(expiry_times), ids)
