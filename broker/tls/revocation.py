"""Reads certificate revocation lists (RFC 5280, section 5).

The operator provides the file, so it is trusted like the file of the authorities. A list can only
refuse certificates, and never admits one. A list that is past its update time is therefore still
applied. If an authority has no list, none of its certificates counts as revoked.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from broker.tls.certificates import read_pem
from broker.tls.chains import certificates_in
from ottla.core.errors import ConfigError

CertificateId: TypeAlias = tuple[str, int]
"""The name of the issuer, and the serial number."""

_CRL_PATTERN: Final = re.compile(rb"-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----")


@dataclass(frozen=True, slots=True)
class RevocationList:
    """All lists of one file."""

    setting: str
    revoked: frozenset[CertificateId]
    warnings: tuple[str, ...]
    newest_list_versions: Mapping[str, tuple[datetime, int]]
    """The date and the number of each issuer's newest list."""

    def after(self, previous: RevocationList) -> RevocationList:
        """Return these lists, adjusted for replacing the lists `previous` at a reload.

        If an issuer's new list is older than its previous one, the certificates that the previous
        list revoked stay revoked. If an issuer's list is missing, they do not. Both cases add a
        warning.
        """
        revoked, list_versions, warnings = (
            set(self.revoked),
            dict(self.newest_list_versions),
            list(self.warnings),
        )
        for issuer, version in previous.newest_list_versions.items():
            dropped = {
                certificate_id
                for certificate_id in previous.revoked - self.revoked
                if certificate_id[0] == issuer
            }
            if issuer not in list_versions:
                if dropped:
                    warnings.append(
                        f"{self.setting}: the file has lost the list of {issuer!r}, so its revoked "
                        "certificates are not refused; restore the list if you trust that authority"
                    )
            elif list_versions[issuer] < version:
                warnings.append(
                    f"{self.setting}: the list of {issuer!r} is older than the one in use, of "
                    f"{version[0]:%Y-%m-%d %H:%M:%S} UTC; revoked certificates stay refused only "
                    "until the node restarts, so restore the newer list"
                )
                revoked |= dropped
                list_versions[issuer] = version
        return replace(
            self,
            revoked=frozenset(revoked),
            newest_list_versions=list_versions,
            warnings=tuple(warnings),
        )

    def fault(self, ids: Iterable[CertificateId]) -> str | None:
        """Return a text that names a revoked certificate among `ids`, or None if none
        is revoked.
        """
        for issuer, serial in ids:
            if (issuer, serial) in self.revoked:
                return f"{self.setting} revokes certificate {serial:X} of {issuer!r}"
        return None


def certificate_ids_from_der(chain: Iterable[bytes]) -> tuple[CertificateId, ...]:
    """Return the ids of certificates in DER. Raises ValueError if a certificate is malformed."""
    parsed = map(x509.load_der_x509_certificate, chain)
    return tuple(
        (_normalized_name(certificate.issuer), certificate.serial_number) for certificate in parsed
    )


def read_revocation_list(setting: str, path: str, authority: str) -> RevocationList:
    """Read a file with one list in DER, or with any number in PEM. Raises ConfigError.

    A list whose issuer is in the file `authority` must have that issuer's signature. Otherwise the
    list of another authority with the same name would revoke nothing, and nobody would notice.
    """
    authorities = certificates_in(read_pem(setting.replace(".crl.", ".ca."), authority))
    revoked: set[CertificateId] = set()
    list_versions: dict[str, tuple[datetime, int]] = {}
    warnings = []
    is_any_verified = False
    try:
        for crl in _parse_crls(read_pem(setting, path)):
            issuer = _normalized_name(crl.issuer)
            where = f"{setting}: the list of {crl.issuer.rfc4514_string()!r} in {path}"
            keys: list[Any] = [
                c.public_key() for c in authorities if _normalized_name(c.subject) == issuer
            ]
            if keys and not any(map(crl.is_signature_valid, keys)):
                raise ConfigError(f"{where} is not signed by the authority in {authority}")
            if _is_indirect_crl(crl):
                raise ConfigError(f"{where} is an indirect list; use each authority's own list")
            is_any_verified |= bool(keys)
            if crl.next_update_utc is not None and crl.next_update_utc < datetime.now(UTC):
                warnings.append(
                    f"{where} was due for an update on {crl.next_update_utc:%Y-%m-%d}; it still "
                    "applies, but may lack certificates that were revoked since"
                )
            version = (crl.last_update_utc, _crl_number(crl))
            list_versions[issuer] = max(version, list_versions.get(issuer, version))
            revoked.update((issuer, entry.serial_number) for entry in crl)
    except ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion:
        raise ConfigError(
            f"{setting}: {path} is incomplete or no revocation list; expected PEM that begins "
            "with '-----BEGIN X509 CRL-----', or DER"
        ) from None
    if not is_any_verified:
        warnings.append(
            f"{setting}: no list in {path} is from an authority in {authority}; check that it is "
            "the list of the authority that signs the certificates"
        )
    return RevocationList(setting, frozenset(revoked), tuple(warnings), list_versions)


def _parse_crls(data: bytes) -> Iterator[x509.CertificateRevocationList]:
    blocks = _CRL_PATTERN.findall(data)
    if len(blocks) != data.count(b"-----BEGIN X509 CRL"):
        raise ValueError("a list has no end")
    if not blocks:
        yield x509.load_der_x509_crl(data)
    yield from map(x509.load_pem_x509_crl, blocks)


def _crl_number(crl: x509.CertificateRevocationList) -> int:
    values = (extension.value for extension in crl.extensions)
    return next((value.crl_number for value in values if isinstance(value, x509.CRLNumber)), 0)


def _is_indirect_crl(crl: x509.CertificateRevocationList) -> bool:
    points = (extension.value for extension in crl.extensions)
    return any(
        isinstance(point, x509.IssuingDistributionPoint) and point.indirect_crl for point in points
    )


def _normalized_name(name: x509.Name) -> str:
    """Return a name in a form that ignores case and the type of its strings (RFC 5280, 7.1)."""
    return " ".join(name.rfc4514_string().lower().split())
