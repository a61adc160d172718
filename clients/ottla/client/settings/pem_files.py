"""Explains why OpenSSL cannot load a certificate and its key. OpenSSL's errors name no file."""

from __future__ import annotations

import contextlib
import re
import ssl
from pathlib import Path
from typing import Final
lazy import tempfile

_CERTIFICATE_PATTERN: Final = re.compile(
    rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----"
)
PKCS12: Final = re.compile(rb"\x30(\x80|\x82..|\x83...)\x02\x01\x03", re.DOTALL)
"""Matches the start of a PKCS #12 file: an ASN.1 sequence with version 3 (RFC 7292, section 4)."""
_JKS_MAGIC: Final = b"\xfe\xed\xfe\xed"
_FILE_BYTES_MAX: Final = 1024 * 1024


def pair_fault(
    error: OSError,
    certificate: str,
    key: str | None,
    names: tuple[str, str],
    *,
    if_encrypted: str,
    password: str = "",
) -> str:
    """Return a message for an `error` of `load_cert_chain`, with the setting, the file and the
    cause.

    `names` are the names of the settings for the certificate file and the key file. `if_encrypted`
    is the advice to add if the key is encrypted.
    """
    key = key or certificate
    contents = []
    for name, path, label, tool in (
        (names[0], certificate, "CERTIFICATE", "x509"),
        (names[1], key, "PRIVATE KEY", "pkey"),
    ):
        try:
            with open(path, "rb") as file:
                contents.append(file.read(_FILE_BYTES_MAX))
        except OSError as read_error:
            return (
                f"{name}: cannot read {path}: {read_error.strerror}; correct the path or its rights"
            )
        if f"{label}-----".encode() not in contents[-1]:
            return f"{name}: {path} {_describe_wrong_format(contents[-1], label, tool)}"
    reason = getattr(error, "reason", None)
    if reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
        if any(
            _certificate_matches_key(candidate, key, password)
            for candidate in _CERTIFICATE_PATTERN.findall(contents[0])[1:]
        ):
            return (
                f"{names[0]}: {certificate} has the wrong order; put the certificate of the key "
                "first, and the authorities after it"
            )
        return f"{names[1]}: the key in {key} does not belong to the certificate in {certificate}"
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(certificate)
    except OSError:
        return f"{names[0]}: {certificate} is damaged or incomplete; copy it again"
    if reason is not None and reason.endswith(("_TOO_SMALL", "_TOO_WEAK")):
        return f"{names[0]}: {certificate} has a key or a signature that is too weak ({reason})"
    if b"ENCRYPTED" in contents[1]:
        return f"{names[1]}: the key in {key} is encrypted; {if_encrypted}"
    return f"{names[1]}: the key in {key} is damaged or unsupported ({error.strerror or error})"


def authority_fault(error: OSError, path: str) -> str:
    """Return the cause of an `error` of `load_verify_locations` with the file `path`."""
    with contextlib.suppress(OSError), open(path, "rb") as file:
        content = file.read(_FILE_BYTES_MAX)
        if b"CERTIFICATE-----" not in content:
            return f"it {_describe_wrong_format(content, 'CERTIFICATE', 'x509')}"
    return f"{error.strerror or error}; tls_ca, tls_cert and tls_key name PEM files"


def _describe_wrong_format(data: bytes, label: str, tool: str) -> str:
    """Describe a file that lacks the PEM block `label`. `tool` is the openssl command for it."""
    if PKCS12.match(data):
        return "is PKCS #12, not PEM; convert it with 'openssl pkcs12 -nodes -in FILE'"
    if data.startswith(_JKS_MAGIC):
        return "is a Java key store, not PEM; convert it with keytool and 'openssl pkcs12'"
    if data.startswith(b"\x30") and not data.isascii():
        return f"is DER, not PEM; convert it with 'openssl {tool} -inform DER -in FILE'"
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        return "is UTF-16; save it as UTF-8"
    return f"contains no {label.lower()} in PEM ('-----BEGIN {label}-----')"


def _certificate_matches_key(certificate: bytes, key: str, password: str) -> bool:
    """Return whether a PEM certificate belongs to the key in the file `key`."""
    with contextlib.suppress(OSError), tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "certificate.pem")  # Python's ssl loads only files
        path.write_bytes(certificate)
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path, key, lambda: password)
        return True
    return False
