"""Finds faults in the certificate chain that a listener sends to its clients.

A node does not know which authorities its clients trust. It therefore detects a missing
intermediate certificate only when the file is reloaded, by comparing the new chain with the
previous chain.
"""

from __future__ import annotations

import logging
from datetime import UTC, datetime

from cryptography import x509

from broker.tls.certificates import read_pem
from broker.tls.chains import certificates_in, is_issuer_of, issuer_chain

logger = logging.getLogger(__name__)


class ServerCertificateChain:
    """The chain in the file `certificate`.

    If that file has only one certificate, OpenSSL completes the chain from the file `authority`.
    """

    def __init__(self, certificate: str, authority: str | None) -> None:
        self._certificate = certificate
        self._authority = authority
        self._intermediates: list[x509.Certificate] = []

    def faults(self) -> list[str]:
        """Read the files, and return why clients would refuse the chain."""
        served = certificates_in(read_pem("ssl.certificate.location", self._certificate))
        if len(served) == 1 and self._authority:
            served += certificates_in(read_pem("ssl.ca.location", self._authority))
        if not served:
            return []
        where = f"ssl.certificate.location: {self._certificate}"
        # The authorities above the node's own certificate. `top` is the highest in the chain.
        issuers = issuer_chain(served)
        top = [served[0], *issuers][-1]
        intermediates = [signer for signer in issuers if signer.issuer != signer.subject]
        lacks_root = top.issuer != top.subject
        # Losing all intermediates can be a fault. If the new file still has an intermediate, a
        # missing authority above it causes only a warning: it may be a cross-signed root, which
        # clients do not need.
        if lacks_root and not issuers and self._intermediates:
            message = (
                f"{where} lacks the intermediate authorities that the previous file had; append "
                f"the certificate of {top.issuer.rfc4514_string()!r}"
            )
            if any(is_issuer_of(intermediate, top) for intermediate in self._intermediates):
                return [f"{message}, or clients that trust only the root cannot connect"]
            logger.warning("%s, unless clients trust that authority itself", message)
        elif lacks_root and (
            lost_authorities := [
                intermediate
                for intermediate in self._intermediates
                if is_issuer_of(intermediate, top)
            ]
        ):
            logger.warning(
                "%s lacks the authority %r of the previous file; append it, unless clients trust "
                "it themselves",
                where,
                lost_authorities[0].subject.rfc4514_string(),
            )
        faults = [
            f"{where} depends on the authority {intermediate.subject.rfc4514_string()!r}, which "
            f"expired on {intermediate.not_valid_after_utc:%Y-%m-%d}; replace it with its current "
            "certificate"
            for intermediate in intermediates
            if intermediate.not_valid_after_utc < datetime.now(UTC)
        ]
        self._intermediates = intermediates
        return faults
