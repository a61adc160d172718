"""Creates, renews, revokes and lists the certificates in a folder.

This is the logic of `ottla certs`. There are two certificate authorities: one signs for nodes, the
other for clients. The parameters `valid` and `authority_valid` are the lifetimes of new
certificates and of new authorities.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from ottla.core.certificates.folder import CertificateFolder
from ottla.core.certificates.names import CLIENT_AUTHORITY, NODE_AUTHORITY, NodeNames, identity
from ottla.core.certificates.signing import (
    client_certificate,
    names_of,
    new_authority,
    new_key,
    node_certificate,
    renewed,
    renewed_authority,
    revocation_list,
)
from ottla.core.errors import ConfigError


class Kind(StrEnum):
    """What a certificate is for."""

    AUTHORITY = "authority"
    NODE = "node"
    CLIENT = "client"


_AUTHORITY_FILE_NAMES: Final = {Kind.NODE: NODE_AUTHORITY, Kind.CLIENT: CLIENT_AUTHORITY}
"""The file name of the authority that signs each kind of certificate."""
_AUTHORITY_COMMON_NAMES: Final = {Kind.NODE: "Ottla nodes", Kind.CLIENT: "Ottla clients"}


@dataclass(frozen=True, slots=True)
class Issued:
    """One certificate in the folder."""

    name: str
    kind: Kind
    names: tuple[str, ...]
    """The DNS names and IP addresses for which the certificate is valid."""
    expires: datetime


def create(
    folder: CertificateFolder,
    nodes: Sequence[NodeNames],
    clients: Sequence[str],
    now: datetime,
    *,
    valid: timedelta,
    authority_valid: timedelta,
) -> list[str]:
    """Create certificates, and the authorities if there are none. Return the names of new files.

    Nothing is written if `would_create` raises an error.
    """
    with folder.locked(create=True):
        created = would_create(folder, nodes, clients)
        authorities = {}
        for kind, name in _AUTHORITY_FILE_NAMES.items():
            authority = folder.authority(name)
            if authority is None:
                key = folder.load_or_create_key(name)
                authority = new_authority(_AUTHORITY_COMMON_NAMES[kind], key, now, authority_valid)
                folder.store(name, authority.certificate)
            elif authority.certificate.not_valid_after_utc <= now:
                raise ConfigError(
                    f"{folder.file(name, 'pem')} has expired; 'ottla certs renew' renews it"
                )
            authorities[kind] = authority
        _write_revocation_lists(folder, {}, now)
        for node in nodes:
            authority = authorities[Kind.NODE]
            key = folder.load_or_create_key(node.names[0])
            certificate = node_certificate(
                node.certificate_names, key.public_key(), authority, now, valid
            )
            folder.store(node.names[0], certificate, authority.certificate)
        for client in clients:
            authority = authorities[Kind.CLIENT]
            key = folder.load_or_create_key(client)
            certificate = client_certificate(client, key.public_key(), authority, now, valid)
            folder.store(client, certificate, authority.certificate)
        return created


def would_create(
    folder: CertificateFolder, nodes: Sequence[NodeNames], clients: Sequence[str]
) -> list[str]:
    """Return the names of the files that `create` would make.

    Raises ConfigError if a certificate exists already, or if another node has the same `node.id`.
    """
    _check_names_unused(folder, nodes, clients)
    missing = [name for name in _AUTHORITY_FILE_NAMES.values() if folder.certificate(name) is None]
    return [*missing, *(node.names[0] for node in nodes), *clients]


def renew(
    folder: CertificateFolder,
    now: datetime,
    *,
    within: timedelta,
    everyone: bool,
    valid: timedelta,
    authority_valid: timedelta,
    names: Sequence[str] = (),
    new_keys: bool = False,
    execute: bool = True,
) -> list[str]:
    """Renew the certificates that expire within `within`, and return the names of the changed
    files.

    With `everyone`, the certificates of all nodes and clients are renewed. With `names`, only those
    nodes and clients are renewed, whenever they expire. With `new_keys`, each renewed node and
    client gets a new key. Authorities keep their keys. Without `execute`, nothing is written.
    """
    with folder.locked():
        if names:
            _kinds_of(folder, names)
        renewed_names = []
        for kind, authority_name in _AUTHORITY_FILE_NAMES.items():
            authority = folder.authority(authority_name)
            if authority is None:
                raise _no_authority_error(folder)
            if authority.certificate.not_valid_after_utc <= now + within:
                authority = renewed_authority(authority, now, authority_valid)
                if execute:
                    folder.store(authority_name, authority.certificate)
                renewed_names.append(authority_name)
            for name, certificate in _issued_certificates(folder, kind).items():
                is_due = everyone or certificate.not_valid_after_utc <= now + within
                if not (name in names if names else is_due):
                    continue
                if execute and new_keys:
                    key = new_key()
                    certificate = renewed(certificate, authority, now, valid, key.public_key())
                    folder.store_with_key(name, key, certificate, authority.certificate)
                elif execute:
                    certificate = renewed(certificate, authority, now, valid)
                    folder.store(name, certificate, authority.certificate)
                renewed_names.append(name)
        if execute and renewed_names:
            _write_revocation_lists(folder, {}, now)
        elif execute:
            with contextlib.suppress(ConfigError):  # the folder may be read-only
                folder.ignore_keys_in_git()
        return renewed_names


def revoke(
    folder: CertificateFolder, names: Sequence[str], now: datetime, *, execute: bool = True
) -> None:
    """Revoke all certificates that these nodes and clients have had, and delete their files.

    Raises ConfigError if a name has no certificate. Without `execute`, nothing is written.
    """
    with folder.locked():
        serials: dict[Kind, set[int]] = {}
        for name, kind in _kinds_of(folder, names).items():
            serials.setdefault(kind, set()).update(folder.serials(name))
        if execute:
            _write_revocation_lists(folder, serials, now)
            for name in names:
                folder.remove(name)


def revoke_old_keys(
    folder: CertificateFolder, names: Sequence[str], now: datetime, *, execute: bool = True
) -> None:
    """Revoke the certificates of the keys that `renew` has replaced for these nodes and clients.

    Raises ConfigError if a name has no old key. Without `execute`, nothing is written.
    """
    with folder.locked():
        serials: dict[Kind, set[int]] = {}
        for name, kind in _kinds_of(folder, names).items():
            if not (old := folder.serials_of_old_keys(name)):
                raise ConfigError(
                    f"{name} has no old key; first run 'ottla certs renew {name} --new-keys'"
                )
            serials.setdefault(kind, set()).update(old)
        if execute:
            _write_revocation_lists(folder, serials, now)


def _kinds_of(folder: CertificateFolder, names: Sequence[str]) -> dict[str, Kind]:
    """Return the kind of each name. Raises ConfigError if a name is not a node or a client."""
    kinds = {issued.name: issued.kind for issued in certificates(folder)}
    for name in names:
        if kinds.get(name) not in _AUTHORITY_FILE_NAMES:
            raise ConfigError(
                f"{folder.path} has no certificate of a node or client {name!r}; 'ottla certs "
                "list' shows the names"
            )
    return {name: kinds[name] for name in names}


def _write_revocation_lists(
    folder: CertificateFolder, added: Mapping[Kind, set[int]], now: datetime
) -> None:
    """Write each authority's revocation list, with the earlier serial numbers and `added`."""
    former_lists, lists = folder.revocation_lists(), []
    for kind, name in _AUTHORITY_FILE_NAMES.items():
        authority = folder.authority(name)
        if authority is None:
            raise _no_authority_error(folder)
        # `number` is the CRL number, which must increase with each new list.
        revoked, crl_number = dict.fromkeys(sorted(added.get(kind, ())), now), 1
        for former_list in former_lists:
            if former_list.is_signature_valid(authority.key.public_key()):
                revoked |= {entry.serial_number: entry.revocation_date_utc for entry in former_list}
                crl_number += former_list.extensions.get_extension_for_class(
                    x509.CRLNumber
                ).value.crl_number
        lists.append(revocation_list(authority, revoked, crl_number, now))
    folder.store_revocation_lists(lists)


def certificates(folder: CertificateFolder) -> list[Issued]:
    """Return the certificates of the authorities, the nodes and the clients.

    Certificates that other authorities have signed are left out.
    """
    descriptions = []
    for kind, name in _AUTHORITY_FILE_NAMES.items():
        authority = folder.certificate(name)
        if authority is None:
            raise _no_authority_error(folder)
        descriptions.append(_describe_certificate(name, Kind.AUTHORITY, authority))
        descriptions += [
            _describe_certificate(issued_name, kind, issued)
            for issued_name, issued in _issued_certificates(folder, kind).items()
        ]
    return sorted(descriptions, key=lambda certificate: list(Kind).index(certificate.kind))


def _describe_certificate(name: str, kind: Kind, certificate: x509.Certificate) -> Issued:
    return Issued(name, kind, tuple(names_of(certificate)), certificate.not_valid_after_utc)


def _issued_certificates(folder: CertificateFolder, kind: Kind) -> dict[str, x509.Certificate]:
    """Return the certificates of nodes or of clients by name."""
    authority = folder.certificate(_AUTHORITY_FILE_NAMES[kind])
    by_name = {}
    for name in folder.names():
        certificate = folder.certificate(name)
        if authority is None or certificate is None or name in _AUTHORITY_FILE_NAMES.values():
            continue
        with contextlib.suppress(ValueError, TypeError, InvalidSignature):
            certificate.verify_directly_issued_by(authority)
            by_name[name] = certificate
    return by_name


def _check_names_unused(
    folder: CertificateFolder, nodes: Sequence[NodeNames], clients: Sequence[str]
) -> None:
    """Raise ConfigError if a certificate exists, or if another node has the same `node.id`."""
    for name in (*(node.names[0] for node in nodes), *clients):
        if folder.file(name, "pem").exists():
            raise ConfigError(
                f"{name} has a certificate already: 'ottla certs renew' renews it; to change its "
                f"names, delete {folder.file(name, 'pem')} and create it again"
            )
    # Maps each name in a node's certificate, including `node-ID`, to that node's file name.
    owners = {
        alternative: name
        for name, certificate in _issued_certificates(folder, Kind.NODE).items()
        for alternative in names_of(certificate)
    }
    for node in nodes:
        name = node.names[0]
        owner = owners.setdefault(identity(node.node_id), name)
        if owner != name:
            replacement = (
                f". If {name} replaces {owner}, first run 'ottla certs revoke {owner} --execute "
                f"--out {shlex.quote(str(folder.path))}'"
            )
            raise ConfigError(
                f"{owner} and {name} both have the node.id {node.node_id}; for a further node, "
                f"write another id before the name, as in 101={name}"
                + (replacement if folder.file(owner, "pem").exists() else "")
            )


def _no_authority_error(folder: CertificateFolder) -> ConfigError:
    return ConfigError(
        f"there is no authority in {folder.path}; 'ottla certs create' makes one, and --out names "
        "another folder"
    )
