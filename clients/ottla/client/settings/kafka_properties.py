"""Reads the address, TLS and SASL from the properties file of a Java or librdkafka client.

The result describes how a mirror link connects to the source cluster that it copies. Other
settings are ignored. No error message quotes a value: if a line break is missing in the file, any
value can contain the password from the next line.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from ottla.client.settings.key_stores import parse_store, read_store
from ottla.core.errors import ConfigError
from ottla.core.text.properties import jaas_options, parse_properties, read_properties_text
from ottla.protocol.calls.mirror import SourceSecurity

_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
_UNESCAPED_SETTINGS_PATTERN: Final = re.compile(
    r"sasl\.(username|password)|ssl\.(ca|certificate|key)\.location"
)
"""The settings whose values are read without escapes.

Only librdkafka has these settings, and its files have no escapes.
"""
_CONFIG_PROVIDER_PATTERN: Final = re.compile(r"\$\{\w+:.*\}")


def read_client_properties(path: str) -> tuple[str, SourceSecurity]:
    """Return a file's bootstrap address and security. The address and the password may be empty."""
    text = read_properties_text(path)
    # Parse the text twice. Doubling the backslashes yields the values without escapes.
    unescaped_properties = parse_properties(text.replace("\\", "\\\\"))
    properties = parse_properties(text)
    properties |= {
        name: value
        for name, value in unescaped_properties.items()
        if _UNESCAPED_SETTINGS_PATTERN.fullmatch(name)
    }
    bootstrap = properties.get("bootstrap.servers") or properties.get("metadata.broker.list", "")
    try:
        protocol, security = _protocol(properties, bool(bootstrap)), SourceSecurity()
        if protocol.endswith("SSL"):
            security = tls_of(properties, Path(path).parent)
        if protocol.startswith("SASL"):
            security = _with_sasl(security, properties)
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from None
    return bootstrap, security


def _protocol(properties: Mapping[str, str], has_address: bool) -> str:
    """Return the security protocol.

    A file with SASL or TLS settings must set `security.protocol`. A wrong guess could send a
    password unencrypted.
    """
    is_plain = has_address and not any(name.startswith(("sasl.", "ssl.")) for name in properties)
    protocol = properties.get("security.protocol", "PLAINTEXT" if is_plain else "").upper()
    if protocol not in _PROTOCOLS:
        raise ConfigError(f"set security.protocol to one of {', '.join(_PROTOCOLS)}")
    return protocol


def _with_sasl(security: SourceSecurity, properties: Mapping[str, str]) -> SourceSecurity:
    """Return `security` with the mechanism, the user and the password from the properties."""
    mechanism = (properties.get("sasl.mechanism") or properties.get("sasl.mechanisms", "")).upper()
    if mechanism not in _MECHANISMS:
        raise ConfigError(
            f"set sasl.mechanism to one of {', '.join(_MECHANISMS)}; a link cannot use Kerberos, "
            "AWS IAM or a token endpoint"
        )
    options: dict[str, str] = {}
    if entry := properties.get("sasl.jaas.config"):
        _, options = jaas_options(entry)
    user = options.get("username") or properties.get("sasl.username", "")
    secret = options.get("password") or properties.get("sasl.password", "")
    if options.get("tokenauth", "").lower() == "true":
        raise ConfigError("a link cannot use a delegation token; give it a user")
    if not user or _CONFIG_PROVIDER_PATTERN.fullmatch(user):
        raise ConfigError(
            "write the user's name into sasl.jaas.config or sasl.username; a backslash continues "
            "a line only if no blank follows it"
        )
    # A reference to a config provider, such as ${file:...}, is not the password itself.
    if _CONFIG_PROVIDER_PATTERN.fullmatch(secret):
        secret = ""
    return replace(security, mechanism=mechanism, user=user, secret=secret)


def _means_machine_authorities(location: str) -> bool:
    """Return whether a value of `ssl.ca.location` is "probe" or the system's own directory.

    That directory has too many certificates to store them in a link.
    """
    directories = ("/etc/ssl/certs", ssl.get_default_verify_paths().openssl_capath)
    return location == "probe" or os.path.realpath(location) in map(os.path.realpath, directories)


def _authorities_in_directory(directory: Path) -> str:
    """Return the certificates that OpenSSL trusts in a directory: those named by their hash."""
    files = sorted(filter(Path.is_file, directory.glob("[0-9a-f]" * 8 + ".[0-9]*")))
    if pem := "".join(dict.fromkeys(read_store(str(file)).certificates for file in files)):
        return pem
    raise ConfigError(
        "the directory of ssl.ca.location has no certificate that is named by its hash; run "
        "'openssl rehash' on it, or name the authority's file"
    )


def tls_of(given: Mapping[str, str], folder: Path) -> SourceSecurity:
    """Return the TLS settings in the properties `given`, with certificates and key as PEM.

    A path that does not exist relative to the working directory is looked up in `folder`.
    """

    def read_first(part: str, password: str, key_password: str | None, *names: str) -> str:
        """Return the PEM of the "key" or "certificate" `part` from the first of `names` that is
        set.
        """
        for name in filter(given.get, names):
            if name.endswith(".location"):
                path = os.path.expanduser(given[name])
                path = path if os.path.exists(path) else str(folder / path)
                if name == "ssl.ca.location" and _means_machine_authorities(given[name]):
                    return ""  # without an authority, the machine's authorities apply
                if name == "ssl.ca.location" and os.path.isdir(path):
                    return _authorities_in_directory(Path(path))
                store = read_store(path, password, key_password)
            else:
                store = parse_store(given[name].encode(), name, password, key_password)
            if pem := store.key if part == "key" else store.certificates:
                return pem
            raise ConfigError(f"{name} contains no {part}; expected PEM, PKCS #12 or JKS")
        return ""

    password = given.get("ssl.keystore.password", "")
    # Each tuple has the store's password, the key's password and the setting with the path.
    key_store = (password, given.get("ssl.key.password") or password, "ssl.keystore.location")
    trust_store = (given.get("ssl.truststore.password", ""), None, "ssl.truststore.location")
    authorities = ("ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem")
    chains = ("ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem")
    algorithm = given.get("ssl.endpoint.identification.algorithm", "https")
    return SourceSecurity(
        tls=True,
        tls_ca=read_first("certificate", *trust_store, *authorities),
        tls_cert=read_first("certificate", *key_store, *chains),
        tls_key=read_first(
            "key", *key_store, "ssl.keystore.key", "ssl.key.location", "ssl.key.pem"
        ),
        checks_hostname=algorithm.lower() not in ("", "none"),
    )
