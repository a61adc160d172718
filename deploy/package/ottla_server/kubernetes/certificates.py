"""Creates and renews the certificates of a release, in secrets with the keys of cert-manager.

No key is ever replaced. Pods see a changed secret at different times, and with the same keys every
mixture of old and new files is valid. The next run completes one that was interrupted.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

from ottla.core.certificates import signing
from ottla.core.certificates.signing import Authority
from ottla.core.errors import ConfigError
from ottla_server.kubernetes.api import Api
from ottla_server.kubernetes.release import Release

CERTIFICATE_LIFETIME: Final = timedelta(days=365)
AUTHORITY_LIFETIME: Final = 10 * CERTIFICATE_LIFETIME
_PEM: Final = serialization.Encoding.PEM
_REMEDY: Final = "restore the secrets from a copy, or set certificates.source=existing"


def issue(api: Api, release: Release, now: datetime) -> None:
    """Issue each certificate that is missing, lacks a name, or is in the last third of its life."""
    for authority_name, hosts_by_secret in release.certificates.items():
        stored = {name: data for name in hosts_by_secret if (data := api.secret(name))}
        authority = _ensure_authority(api, release, authority_name, list(stored), now)
        trusted = authority.certificate.public_bytes(_PEM)
        for name, hosts in hosts_by_secret.items():
            if name in stored:
                old, key = _parse(name, stored[name])
                _check_issuer(name, old, authority_name, authority)
                if (
                    {*hosts} <= {*signing.names_of(old)}
                    and now + CERTIFICATE_LIFETIME / 3 < old.not_valid_after_utc
                    and stored[name].get("ca.crt") == trusted
                ):
                    continue
                # Pods that an update has not replaced yet still advertise the earlier names.
                hosts = [*hosts, *signing.names_of(old)]
            else:
                key = signing.new_key()
            # The first name becomes the common name, which has at most 64 characters.
            hosts = sorted(dict.fromkeys(hosts), key=len)
            new = signing.node_certificate(
                hosts, key.public_key(), authority, now, CERTIFICATE_LIFETIME
            )
            api.store_secret(name, _to_secret_data(new, key) | {"ca.crt": trusted}, release.name)


def _ensure_authority(
    api: Api, release: Release, name: str, signed: Sequence[str], now: datetime
) -> Authority:
    if data := api.secret(name):
        authority = Authority(*_parse(name, data))
        if now + AUTHORITY_LIFETIME / 3 < authority.certificate.not_valid_after_utc:
            return authority
        authority = signing.renewed_authority(authority, now, AUTHORITY_LIFETIME)
    elif signed:
        raise ConfigError(f"the secret {signed[0]} exists without its authority {name}; {_REMEDY}")
    else:
        subject = f"Ottla {name.rpartition('-')[2]}"
        authority = signing.new_authority(subject, signing.new_key(), now, AUTHORITY_LIFETIME)
    api.store_secret(name, _to_secret_data(authority.certificate, authority.key), release.name)
    return authority


def _check_issuer(
    name: str, certificate: x509.Certificate, issuer: str, authority: Authority
) -> None:
    try:
        certificate.verify_directly_issued_by(authority.certificate)
    except ValueError, TypeError, InvalidSignature:
        raise ConfigError(f"the secret {name} is not signed by {issuer}; {_REMEDY}") from None


def _parse(
    name: str, data: Mapping[str, bytes]
) -> tuple[x509.Certificate, EllipticCurvePrivateKey]:
    with contextlib.suppress(KeyError, ValueError, TypeError):
        certificate = x509.load_pem_x509_certificate(data["tls.crt"])
        key = serialization.load_pem_private_key(data["tls.key"], None)
        if (
            isinstance(key, EllipticCurvePrivateKey)
            and key.public_key() == certificate.public_key()
        ):
            return certificate, key
    raise ConfigError(f"the secret {name} has no tls.crt with its EC key in tls.key; {_REMEDY}")


def _to_secret_data(
    certificate: x509.Certificate, key: EllipticCurvePrivateKey
) -> dict[str, bytes]:
    plain = key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return {"tls.crt": certificate.public_bytes(_PEM), "tls.key": plain}
