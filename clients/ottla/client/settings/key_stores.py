"""Converts the certificates and the key in a file of PEM, PKCS #12 or Java's JKS to plain PEM.

The content decides the format, since keytool writes PKCS #12 into files that are called `.jks`.
"""

from __future__ import annotations

import base64
import hashlib
import io
import re
import ssl
import textwrap
from typing import TYPE_CHECKING, Final, NamedTuple

from ottla.client.settings.pem_files import PKCS12
from ottla.core.errors import ConfigError
from ottla.core.system.installation import install_command
from ottla.core.system.operating_system import private_temporary_file
from ottla.core.text.text_files import decode_text

if TYPE_CHECKING:  # the library is optional
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
    from cryptography.x509 import Certificate

FILE_BYTES_MAX: Final = 1024 * 1024
_JKS_MAGIC: Final = b"\xfe\xed\xfe\xed\x00\x00\x00\x02"
_JKS_SALT: Final = b"Mighty Aphrodite"
"""The fixed text that Java includes in the checksum of a JKS file."""
_JCEKS_MAGIC: Final = b"\xce\xce\xce\xce"
_PKCS12_KEY_BAG_OID: Final = bytes.fromhex("060b2a864886f70d010c0a0102")
"""The identifier before each encrypted key of PKCS #12 (RFC 7292, section 4.2.2)."""
_CERTIFICATE_SUBJECT_PATTERN: Final = re.compile(rb"([A-Z]+|[0-9.]+)=")
"""Matches a name that is a certificate's subject, and not an alias.

Java names the certificates of a key's chain by their subjects. Aliases are in lower case.
"""
_PEM_BLOCK_PATTERN: Final = re.compile(r"-----BEGIN ([A-Z ]+)-----(.*?)-----END \1-----", re.DOTALL)
_DIGEST_BYTES: Final = 20
_UNREADABLE_MESSAGE: Final = "its password is wrong or missing, or it is damaged"


class Store(NamedTuple):
    """The content of a key store or trust store, as PEM."""

    certificates: str
    """The certificates in PEM. The key's own certificate comes first."""
    key: str = ""
    has_other_keys: bool = False
    """Whether the store has further keys after `key`."""
    fits_password: bool = True
    """Whether the given password matches the checksum of a JKS file.

    The certificates can be read even if it does not.
    """


def is_store(path: str) -> bool:
    """Return whether the file is readable, and has one of Java's formats."""
    try:
        with open(path, "rb") as file:
            start = file.read(len(_JKS_MAGIC))
    except OSError:
        return False
    return start.startswith((_JKS_MAGIC, _JCEKS_MAGIC)) or bool(PKCS12.match(start))


def present(context: ssl.SSLContext, store: Store, name: str) -> None:
    """Load the store's certificate and key into `context`.

    Raises a ConfigError that begins with `name`.
    """
    try:
        # Python's ssl loads a key only from a file.
        with private_temporary_file((store.certificates + store.key).encode()) as path:
            context.load_cert_chain(path, password="")
    except OSError as error:
        raise ConfigError(
            f"{name}: the certificate and its key cannot be used ({error.strerror or error})"
        ) from None


def read_store(path: str, password: str = "", key_password: str | None = None) -> Store:
    """Read a key store. Without a `key_password`, only certificates are read.

    Raises a ConfigError that names the file.
    """
    try:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None
    return parse_store(data, path, password, key_password)


def parse_store(data: bytes, name: str, password: str, key_password: str | None) -> Store:
    """Parse the bytes of a store as `read_store` does. `name` identifies it in errors."""
    if data.startswith(_JCEKS_MAGIC):
        raise ConfigError(
            f"{name} is JCEKS; convert it with 'keytool -importkeystore -deststoretype PKCS12'"
        )
    try:
        if data.startswith(_JKS_MAGIC):
            return _from_jks(data, password, key_password)
        # PKCS #12 begins with an ASN.1 sequence.
        if data.startswith((b"\x30\x80", b"\x30\x82", b"\x30\x83")):
            return _from_pkcs12(data, password or key_password or "", key_password is not None)
        return _from_pem(decode_text(data, name), key_password)
    except ImportError:
        raise ConfigError(
            f"{name} needs the library cryptography; install it with: {install_command('certs')}"
        ) from None
    except ValueError, TypeError, IndexError:
        raise ConfigError(
            f"cannot read {name} as PEM, PKCS #12 or JKS: {_UNREADABLE_MESSAGE}"
        ) from None


def _to_pem(label: str, der: bytes) -> str:
    body = textwrap.fill(base64.b64encode(der).decode(), 64)
    return f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"


def _from_pem(text: str, key_password: str | None) -> Store:
    """Read PEM text.

    Each block is wrapped into lines again, since a value from a properties file has lost its line
    breaks.
    """
    certificates, key = "", ""
    for block in _PEM_BLOCK_PATTERN.finditer(text):
        # A "Proc-Type" header marks an encrypted key in OpenSSL's traditional format.
        label, has_headers = block[1], "Proc-Type:" in block[2]
        pem_block = block[0] if has_headers else _to_pem(label, base64.b64decode(block[2]))
        if label == "CERTIFICATE":
            certificates += pem_block
        elif label.endswith("PRIVATE KEY") and key_password is not None:
            key = pem_block
            if has_headers or label.startswith("ENCRYPTED"):
                from cryptography.hazmat.primitives.serialization import load_pem_private_key  # noqa: PLC0415

                key = _key_to_pem(load_pem_private_key(pem_block.encode(), key_password.encode()))
    return Store(certificates, key)


def _from_pkcs12(data: bytes, password: str, wants_key: bool) -> Store:
    """Read PKCS #12, as a key store if `wants_key` is true, and otherwise as a trust store.

    As in Java, a trust store omits the certificate authorities that are only part of a key's chain.
    """
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs12  # noqa: PLC0415

    store = pkcs12.load_pkcs12(data, password.encode() or None)
    others = store.additional_certs
    if store.cert is None:
        certificates = [entry.certificate for entry in others]
    elif wants_key:
        certificates = _build_chain(store.cert.certificate, [entry.certificate for entry in others])
    else:
        aliased_entries = [
            entry
            for entry in others
            if entry.friendly_name and not _CERTIFICATE_SUBJECT_PATTERN.match(entry.friendly_name)
        ]
        certificates = [entry.certificate for entry in (store.cert, *aliased_entries)]
    return Store(
        "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates),
        _key_to_pem(store.key) if store.key and wants_key else "",
        has_other_keys=data.count(_PKCS12_KEY_BAG_OID) > 1,
    )


def _build_chain(leaf: Certificate, others: list[Certificate]) -> list[Certificate]:
    """Return `leaf` and the authorities above it. `others` may also belong to other entries."""
    chain = [leaf]
    while chain[-1].issuer != chain[-1].subject:
        issuers = [
            candidate
            for candidate in others
            if candidate.subject == chain[-1].issuer and candidate not in chain
        ]
        if not issuers:
            break
        chain.append(issuers[0])
    return chain


def _key_to_pem(key: PrivateKeyTypes) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat  # noqa: PLC0415

    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _from_jks(data: bytes, password: str, key_password: str | None) -> Store:
    """Read a JKS file.

    After the header and a count, each entry has a kind (1 for a key, 2 for a certificate), an alias
    and a time. A key is followed by its chain. Only keys are encrypted. A checksum ends the file.
    """
    stream = io.BytesIO(data[len(_JKS_MAGIC) :])

    def read_bytes(size: int) -> bytes:
        if len(chunk := stream.read(size)) < size:
            raise ValueError("the file ends early")
        return chunk

    def read_int(size: int) -> int:
        return int.from_bytes(read_bytes(size))

    def read_certificate() -> str:
        read_bytes(read_int(2))  # "X.509"
        return _to_pem("CERTIFICATE", read_bytes(read_int(4)))

    trusted_certificates, keys = "", []
    for _ in range(read_int(4)):
        has_key = read_int(4) == 1
        # Skip the alias and the time.
        read_bytes(read_int(2) + 8)
        encrypted = read_bytes(read_int(4)) if has_key else b""
        chain = [read_certificate() for _ in range(read_int(4) if has_key else 1)]
        if has_key:
            keys.append(("".join(chain), encrypted))
        trusted_certificates += chain[0]
    checksummed = password.encode("utf-16-be") + _JKS_SALT + data[: len(_JKS_MAGIC) + stream.tell()]
    fits_password = not password or hashlib.sha1(checksummed).digest() == read_bytes(_DIGEST_BYTES)
    if key_password is None or not keys:
        return Store(trusted_certificates, fits_password=fits_password)
    certificates, encrypted = keys[0]
    key = _to_pem("PRIVATE KEY", _decrypt_jks_key(encrypted, key_password))
    return Store(certificates, key, has_other_keys=len(keys) > 1, fits_password=fits_password)


def _decrypt_jks_key(der: bytes, password: str) -> bytes:
    """Decrypt a key of a JKS file.

    `der` is an ASN.1 sequence of an algorithm identifier and an octet string. The string has three
    parts: a salt, the encrypted key, and a digest that checks the password. The key is encrypted by
    XOR with a chain of SHA-1 digests of the password and the salt.
    """

    def content(element: bytes) -> bytes:
        """Return an ASN.1 element without its tag and length."""
        length_byte = element[1]  # above 0x80, it counts the further bytes of the length
        further_bytes = length_byte - 0x80 if length_byte > 0x80 else 0
        return element[2 + further_bytes :]

    fields = content(der)
    # Skip the algorithm identifier, whose second byte is its length.
    octet_string, password_bytes = content(fields[2 + fields[1] :]), password.encode("utf-16-be")
    digest, body, mask = (
        octet_string[:_DIGEST_BYTES],
        octet_string[_DIGEST_BYTES:-_DIGEST_BYTES],
        b"",
    )
    while len(mask) < len(body):
        digest = hashlib.sha1(password_bytes + digest).digest()
        mask += digest
    key = bytes(byte ^ mask_byte for byte, mask_byte in zip(body, mask, strict=False))
    if hashlib.sha1(password_bytes + key).digest() != octet_string[-_DIGEST_BYTES:]:
        raise ValueError("wrong password")
    return key
