"""The certificate authorities (CAs) in a PEM file, and the chains of certificates that lead to
them.

`shown` is a list of certificates as a peer presents it, with the peer's own certificate first.
"""

from __future__ import annotations

import contextlib
import re
import ssl
from collections.abc import Iterable, Sequence
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding

CHAIN_LENGTH_MAX: Final = 10
_PEM_CERTIFICATE_PATTERN: Final = re.compile(
    rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----"
)
_TLS_TRUST_DER_SUFFIX: Final = bytes.fromhex("3016 3014 06082b06010505070301 06082b06010505070302")
"""What `openssl x509 -addtrust serverAuth -addtrust clientAuth` appends to a certificate."""


def certificates_in(pem: bytes) -> list[x509.Certificate]:
    """Return the certificates in PEM text.

    Certificates that `cryptography` cannot parse are skipped, although OpenSSL's laxer parser may
    accept them.
    """
    certificates = []
    for block in _PEM_CERTIFICATE_PATTERN.findall(pem):
        with contextlib.suppress(ValueError, x509.InvalidVersion):
            certificates.append(x509.load_pem_x509_certificate(block))
    return certificates


def to_der(chain: Iterable[x509.Certificate]) -> list[bytes]:
    return [certificate.public_bytes(Encoding.DER) for certificate in chain]


def is_issuer_of(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def issuer_chain(shown: Sequence[x509.Certificate]) -> list[x509.Certificate]:
    """Return the authorities above the first certificate in `shown`, found among the others.

    If an authority has two certificates, the one that expires later is used.
    """
    path = list(shown[:1])
    while path and len(path) < CHAIN_LENGTH_MAX and path[-1].issuer != path[-1].subject:
        issuers = [
            candidate
            for candidate in shown
            if candidate not in path and is_issuer_of(candidate, path[-1])
        ]
        if not issuers:
            break
        path.append(max(issuers, key=lambda issuer: issuer.not_valid_after_utc))
    return path[1:]


class TrustedAuthorities:
    """The certificate authorities that a node trusts for other nodes.

    Companies often hand out an intermediate authority in one file with its root. OpenSSL would then
    accept every certificate below that root, including those that other intermediates issue to
    employees. `chain_rejection_reason` therefore accepts a certificate below such a root only if it
    comes from an intermediate in the file, or directly from the root.
    """

    def __init__(self, pem: bytes) -> None:
        self._pem = pem
        self._all = certificates_in(pem)
        self._intermediates = [
            authority for authority in self._all if authority.issuer != authority.subject
        ]
        issuer_names = {authority.issuer for authority in self._intermediates}
        # The authorities in the file that have issued another authority in the file.
        self._parent_authorities = [
            authority for authority in self._all if authority.subject in issuer_names
        ]
        self.restricts_roots = bool(self._parent_authorities)

    def pem_for_grpc(self) -> bytes:
        """Return the file's content in the form for gRPC.

        gRPC's BoringSSL ends a chain at an intermediate authority only if that authority is marked
        as trusted.
        """
        plain = to_der(self._intermediates)
        marked = (ssl.DER_cert_to_PEM_cert(der + _TLS_TRUST_DER_SUFFIX) for der in plain)
        text = "".join(marked).replace(" CERTIFICATE-----", " TRUSTED CERTIFICATE-----")
        # Put the marked copies first, because gRPC uses the first of two equal certificates.
        return text.encode() + self._pem

    def path(self, shown: Sequence[x509.Certificate]) -> list[x509.Certificate]:
        """Return a peer's certificate and its signers, up to the first certificate that is in the
        file.
        """
        path = list(shown[:1])
        candidates = [*self._all, *shown[1:CHAIN_LENGTH_MAX]]
        while path and path[-1] not in self._all and len(path) < CHAIN_LENGTH_MAX:
            issuer = next(
                (candidate for candidate in candidates if is_issuer_of(candidate, path[-1])), None
            )
            if issuer is None:
                break
            path.append(issuer)
        return path

    def chain_rejection_reason(self, chain: Sequence[bytes]) -> str | None:
        """Return why a verified chain in DER is refused, or None if it is accepted.

        Raises ValueError if a certificate is malformed.
        """
        if not self.restricts_roots:
            return None
        path = self.path([x509.load_der_x509_certificate(der) for der in chain])
        if path[-1] in self._all and (len(path) <= 2 or path[-1] not in self._parent_authorities):
            return None
        return (
            f"its certificate is from {path[0].issuer.rfc4514_string()!r}, which is not among the "
            "authorities in internal.ssl.ca.location"
        )
