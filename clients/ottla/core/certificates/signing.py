"""Makes and renews certificates with the library cryptography. Reads no clock and no files.

All keys are EC P-256, and all signatures use SHA-256.

Nodes and clients have different authorities. An internal listener accepts every caller whose
certificate comes from its authority and permits the use by a TLS client. The certificates of nodes
and of clients both permit that, so extended key usage cannot keep clients out. Clients are rejected
because another authority has signed their certificates.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from ipaddress import ip_address
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ottla.core.certificates.names import is_address

CLOCK_DIFFERENCE_MAX: Final = timedelta(hours=1)
"""A certificate's validity starts this long before its creation, so that a machine whose clock is
behind accepts it.
"""


@dataclass(frozen=True, slots=True)
class Authority:
    """A certificate authority: its certificate and its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def new_authority(
    name: str, key: ec.EllipticCurvePrivateKey, now: datetime, valid: timedelta
) -> Authority:
    """Create a self-signed authority that may sign certificates, but no further authorities."""
    subject = _x509_subject_name(name)
    extensions = (
        x509.Extension(x509.BasicConstraints.oid, True, x509.BasicConstraints(True, 0)),
        x509.Extension(x509.KeyUsage.oid, True, _key_usage(signs_certificates=True)),
        _key_identifier(key.public_key()),
    )
    return Authority(
        _sign(subject, key.public_key(), extensions, subject, key, now, now + valid), key
    )


def node_certificate(
    names: Iterable[str],
    key: ec.EllipticCurvePublicKey,
    authority: Authority,
    now: datetime,
    valid: timedelta,
) -> x509.Certificate:
    """Issue the certificate of a node, which accepts connections and opens connections to
    others.
    """
    names = tuple(names)
    alternatives = x509.SubjectAlternativeName(
        x509.IPAddress(ip_address(name)) if is_address(name) else x509.DNSName(name)
        for name in names
    )
    extensions = (
        x509.Extension(alternatives.oid, False, alternatives),
        *_leaf_extensions(
            key, authority, ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
        ),
    )
    return _issue_certificate(_x509_subject_name(names[0]), key, extensions, authority, now, valid)


def client_certificate(
    name: str,
    key: ec.EllipticCurvePublicKey,
    authority: Authority,
    now: datetime,
    valid: timedelta,
) -> x509.Certificate:
    """Issue the certificate of a client, which only opens connections."""
    extensions = _leaf_extensions(key, authority, ExtendedKeyUsageOID.CLIENT_AUTH)
    return _issue_certificate(_x509_subject_name(name), key, extensions, authority, now, valid)


def renewed(
    certificate: x509.Certificate,
    authority: Authority,
    now: datetime,
    valid: timedelta,
    for_key: ec.EllipticCurvePublicKey | None = None,
) -> x509.Certificate:
    """Reissue a certificate with a new serial number and expiry, for its own key or `for_key`."""
    key = for_key or certificate.public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    extensions = [
        _key_identifier(key) if extension.oid == x509.SubjectKeyIdentifier.oid else extension
        for extension in certificate.extensions
    ]
    return _issue_certificate(certificate.subject, key, extensions, authority, now, valid)


def renewed_authority(authority: Authority, now: datetime, valid: timedelta) -> Authority:
    """Reissue an authority with a new expiry. Its key stays, so what it has signed stays valid."""
    old = authority.certificate
    public = authority.key.public_key()
    certificate = _sign(
        old.subject, public, old.extensions, old.subject, authority.key, now, now + valid
    )
    return Authority(certificate, authority.key)


def revocation_list(
    authority: Authority, revoked: Mapping[int, datetime], number: int, now: datetime
) -> x509.CertificateRevocationList:
    """Sign a list of serial numbers with their times of revocation.

    It expires with the authority.
    """
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    builder = (
        x509.CertificateRevocationListBuilder()
        .issuer_name(authority.certificate.subject)
        .last_update(now - CLOCK_DIFFERENCE_MAX)
        .next_update(max(now, authority.certificate.not_valid_after_utc))
        .add_extension(identifier, False)
        .add_extension(x509.CRLNumber(number), False)
    )
    for serial, since in revoked.items():
        entry = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(since)
        builder = builder.add_revoked_certificate(entry.build())
    return builder.sign(authority.key, hashes.SHA256())


def names_of(certificate: x509.Certificate) -> list[str]:
    """Return the DNS names and IP addresses in a certificate."""
    try:
        alternatives = certificate.extensions.get_extension_for_class(
            x509.SubjectAlternativeName
        ).value
    except x509.ExtensionNotFound:
        return []
    return [str(alternative.value) for alternative in alternatives]


def _issue_certificate(
    subject: x509.Name,
    key: ec.EllipticCurvePublicKey,
    extensions: Iterable[x509.Extension[x509.ExtensionType]],
    authority: Authority,
    now: datetime,
    valid: timedelta,
) -> x509.Certificate:
    """Sign a certificate that expires with its authority at the latest."""
    issuer = authority.certificate
    end = min(now + valid, issuer.not_valid_after_utc)
    return _sign(subject, key, extensions, issuer.subject, authority.key, now, end)


def _sign(
    subject: x509.Name,
    key: ec.EllipticCurvePublicKey,
    extensions: Iterable[x509.Extension[x509.ExtensionType]],
    issuer: x509.Name,
    issuer_key: ec.EllipticCurvePrivateKey,
    now: datetime,
    end: datetime,
) -> x509.Certificate:
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_DIFFERENCE_MAX)
        .not_valid_after(end)
    )
    for extension in extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(issuer_key, hashes.SHA256())


def _x509_subject_name(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _leaf_extensions(
    key: ec.EllipticCurvePublicKey, authority: Authority, *uses: x509.ObjectIdentifier
) -> tuple[x509.Extension[x509.ExtensionType], ...]:
    """Return the extensions that every node and client certificate has."""
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    return (
        x509.Extension(x509.BasicConstraints.oid, True, x509.BasicConstraints(False, None)),
        x509.Extension(x509.KeyUsage.oid, True, _key_usage(signs_certificates=False)),
        x509.Extension(x509.ExtendedKeyUsage.oid, False, x509.ExtendedKeyUsage(uses)),
        _key_identifier(key),
        x509.Extension(identifier.oid, False, identifier),
    )


def _key_identifier(key: ec.EllipticCurvePublicKey) -> x509.Extension[x509.ExtensionType]:
    identifier = x509.SubjectKeyIdentifier.from_public_key(key)
    return x509.Extension(identifier.oid, False, identifier)


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
