"""Loads certificates and keys from PEM files, and from other formats such as key stores."""

from __future__ import annotations

import ssl


class ConvertibleTlsFilePath(str):
    """The path of a file that may not be PEM. A subclass converts its format, such as a key store.

    The methods may raise ConfigError.

    It is a `str`, so messages and the watch for renewed files treat it as any other path.
    """

    def certificates(self) -> str | None:
        """Return the certificates as PEM, or None if the file needs no conversion."""
        raise NotImplementedError

    def present(self, context: ssl.SSLContext) -> bool:
        """Load the certificate and the key into `context`. Return False if the file needs no
        conversion.
        """
        raise NotImplementedError


def converted_certificates(path: str) -> str | None:
    return path.certificates() if isinstance(path, ConvertibleTlsFilePath) else None


def load_certificate_and_key(
    context: ssl.SSLContext, certificate: str, key: str | None, password: str | None
) -> None:
    """Let `context` present this certificate. Raises OSError or ConfigError."""
    is_one_file = key in (None, certificate)
    if not (
        is_one_file
        and isinstance(certificate, ConvertibleTlsFilePath)
        and certificate.present(context)
    ):
        # Without any password, OpenSSL would ask for one on the terminal and wait forever.
        context.load_cert_chain(certificate, key, lambda: password or "")


def load_authorities(context: ssl.SSLContext, path: str) -> None:
    """Let `context` trust the file's certificates. Raises OSError or ConfigError."""
    if (converted := converted_certificates(path)) is None:
        context.load_verify_locations(path)
    else:
        context.load_verify_locations(cadata=converted)
