"""Converts the certificates and the key in a file of PEM, PKCS #12 or Java's JKS to plain PEM.

The content decides the format, since keytool writes PKCS #12 into files that are called `.jks`.
"""

from __future__ import annotations

import base64
import hashlib
import io
import re
import textwrap
from typing import TYPE_CHECKING, Final, NamedTuple

from ottla.core.errors import ConfigError
from ottla.core.text.text_files import decode_text

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

FILE_BYTES_MAX: Final = 1024 * 1024
_JKS: Final = b"\xfe\xed\xfe\xed\x00\x00\x00\x02"
_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z ]+)-----(.*?)-----END \1-----", re.DOTALL)
_DIGEST_BYTES: Final = 20
_UNREADABLE: Final = "its password is wrong or missing, or it is damaged"


class Store(NamedTuple):
    certificates: str
    """The key's own comes first."""
    key: str = ""


def read_store(path: str, password: str = "", key_password: str | None = None) -> Store:
    """Without a `key_password`, only certificates are read. ConfigError names the file."""
    try:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None
    return parse_store(data, path, password, key_password)


def parse_store(data: bytes, name: str, password: str, key_password: str | None) -> Store:
    try:
        if data.startswith(_JKS):
            return _from_jks(data, key_password)
        if data.startswith((b"\x30\x80", b"\x30\x82", b"\x30\x83")):
            return _from_pkcs12(data, password)
        return _from_pem(decode_text(data, name), key_password)
    except ImportError:
        raise ConfigError(
            f'{name} needs the library cryptography; install it with pip install "ottla[certs]"'
        ) from None
    except (ValueError, TypeError, IndexError):
        raise ConfigError(f"cannot read {name} as PEM, PKCS #12 or JKS: {_UNREADABLE}") from None


def _pem(label: str, der: bytes) -> str:
    body = textwrap.fill(base64.b64encode(der).decode(), 64)
    return f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"


def _from_pem(text: str, key_password: str | None) -> Store:
    """A value of a properties file has lost its line ends, so each block is written anew."""
    certificates, key = "", ""
    for block in _BLOCK.finditer(text):
        label, has_headers = block[1], "Proc-Type:" in block[2]
        whole = block[0] if has_headers else _pem(label, base64.b64decode(block[2]))
        if label == "CERTIFICATE":
            certificates += whole
        elif label.endswith("PRIVATE KEY") and key_password is not None:
            key = whole
            if has_headers or label.startswith("ENCRYPTED"):
                from cryptography.hazmat.primitives.serialization import load_pem_private_key

                key = _key_text(load_pem_private_key(whole.encode(), key_password.encode()))
    return Store(certificates, key)


def _from_pkcs12(data: bytes, password: str) -> Store:
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

    key, own, others = pkcs12.load_key_and_certificates(data, password.encode() or None)
    chain = b"".join(one.public_bytes(Encoding.PEM) for one in (own, *others) if one)
    return Store(chain.decode(), _key_text(key) if key else "")


def _key_text(key: PrivateKeyTypes) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _from_jks(data: bytes, key_password: str | None) -> Store:
    """After the header and a count, each entry has a kind (1: key, 2: certificate), an alias and a
    time. A key is followed by its chain. Only keys are encrypted."""
    stream = io.BytesIO(data[len(_JKS) :])

    def take(size: int) -> bytes:
        if len(taken := stream.read(size)) < size:
            raise ValueError("the file ends early")
        return taken

    def number(size: int) -> int:
        return int.from_bytes(take(size))

    def certificate() -> str:
        take(number(2))  # "X.509"
        return _pem("CERTIFICATE", take(number(4)))

    trusted = ""
    for _ in range(number(4)):
        has_key = number(4) == 1
        take(number(2) + 8)
        encrypted = take(number(4)) if has_key else b""
        chain = [certificate() for _ in range(number(4) if has_key else 1)]
        if has_key and key_password is not None:
            return Store("".join(chain), _pem("PRIVATE KEY", _jks_key(encrypted, key_password)))
        trusted += chain[0]
    return Store(trusted)


def _jks_key(der: bytes, password: str) -> bytes:
    """`der` is a sequence of an algorithm and a string: a salt, the key XOR a chain of SHA-1
    digests, and a digest that checks the password."""

    def content(element: bytes) -> bytes:
        return element[2 + (element[1] - 0x80 if element[1] > 0x80 else 0) :]

    fields = content(der)
    sealed, secret = content(fields[2 + fields[1] :]), password.encode("utf-16-be")
    digest, body, mask = sealed[:_DIGEST_BYTES], sealed[_DIGEST_BYTES:-_DIGEST_BYTES], b""
    while len(mask) < len(body):
        digest = hashlib.sha1(secret + digest).digest()
        mask += digest
    key = bytes(one ^ other for one, other in zip(body, mask, strict=False))
    if hashlib.sha1(secret + key).digest() != sealed[-_DIGEST_BYTES:]:
        raise ValueError("wrong password")
    return key
