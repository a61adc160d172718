"""Reads the settings for connecting to a cluster from files, variables and options.

Each setting can be a key in a file (``tls_ca``), an environment variable (``OTTLA_TLS_CA``) or a
command-line option (``--tls-ca``):

    cluster         name of a cluster in clusters.toml; not a key of a file
    bootstrap       HOST:PORT,…
    user            name of the user, for PLAIN and SCRAM
    password_file   file with the user's password
    token_file      file with a bearer token, read again for each connection
    sasl_mechanism  PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 (default) or OAUTHBEARER
    tls             true: encrypt, and trust the authorities of this machine
    tls_ca          PEM file with the trusted authorities
    tls_cert        PEM file with the certificate of the client
    tls_key         PEM file with its key

``client.toml`` in the folder of a local cluster has these keys for that cluster. ``clusters.toml``
of a user has a table for each cluster, by name. Paths in a file are relative to its folder. Neither
file contains secrets.
"""

from __future__ import annotations

import os
import ssl
import stat
import sys
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, TypedDict, cast
lazy import tomllib

from ottla.client.security import Mechanism, Security, client_context
from ottla.client.settings.pem_files import authority_fault, pair_fault
from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import is_on_read_only_mount
from ottla.core.text import terminal_input
from ottla.core.text.text_files import decode_text, read_text_file

CLIENT_FILE: Final = "client.toml"
SECRET_BYTES_MAX: Final = 64 * 1024
_FALSE_WORDS: Final = ("0", "false", "no")
_TRUE_WORDS: Final = ("1", "true", "yes")


class ClusterSettings(TypedDict, total=False):
    """The settings that are given for a cluster. The module's docstring describes each key."""

    cluster: str
    bootstrap: str
    user: str
    password_file: str
    token_file: str
    sasl_mechanism: str
    tls: bool
    tls_ca: str
    tls_cert: str
    tls_key: str


KEYS: Final = tuple(ClusterSettings.__annotations__)
FILE_KEYS: Final = KEYS[1:]
_PATH_KEYS: Final = ("password_file", "token_file", "tls_ca", "tls_cert", "tls_key")
_CREDENTIAL_KEYS: Final = frozenset({"user", "password_file", "token_file"})


def read_client_file(path: Path) -> ClusterSettings:
    """Return the settings in a client.toml, which are empty if the file does not exist."""
    return _parse_settings(_read_toml(path), path, "") if path.exists() else {}


def read_clusters_file(path: Path) -> dict[str, ClusterSettings]:
    """Return the settings of each cluster in a file, by name.

    Raises ConfigError if it is invalid.
    """
    clusters: dict[str, ClusterSettings] = {}
    for name, table in _read_toml(path).items():
        if not isinstance(table, dict):
            raise ConfigError(
                f"{path}: '{name}' must be in the table of a cluster, as in [staging]"
            )
        clusters[name] = _parse_settings(table, path, f" [{name}]")
    return clusters


def from_variables(variables: Mapping[str, str]) -> ClusterSettings:
    """Return the settings that environment variables have. Empty variables count as absent."""
    settings: dict[str, Any] = {
        key: value for key in KEYS if (value := variables.get(f"OTTLA_{key.upper()}"))
    }
    if "tls" in settings:
        word = settings["tls"].lower()
        if word not in _TRUE_WORDS + _FALSE_WORDS:
            raise ConfigError(f"OTTLA_TLS is true or false, not '{word}'")
        settings["tls"] = word in _TRUE_WORDS
    return cast(ClusterSettings, settings)


def merged(*layers: ClusterSettings) -> ClusterSettings:
    """Merge several sources of settings (*layers*). The first layer that has a setting wins.

    If a layer has a user or a token file, the credentials of all later layers are ignored. If it
    has a certificate, the keys of later layers are ignored. Those values would belong to another
    identity.
    """
    result: dict[str, Any] = {}
    for layer in layers:
        ignored_keys: set[str] = set()
        if result.keys() & {"user", "token_file"}:
            ignored_keys |= _CREDENTIAL_KEYS
        if "tls_cert" in result:
            ignored_keys.add("tls_key")
        usable_settings = {key: value for key, value in layer.items() if key not in ignored_keys}
        result = {**usable_settings, **result}
    return cast(ClusterSettings, result)


def security_of(
    settings: ClusterSettings, ask_password: Callable[[str], str], warn: Callable[[str], None]
) -> Security | None:
    """Return the identity and the TLS context that `settings` describe, or None without either.

    `ask_password` is called with the name of a user who has no password file.
    """
    user, token_file = settings.get("user"), settings.get("token_file")
    password = None
    if user is not None:
        file = settings.get("password_file")
        password = ask_password(user) if file is None else read_secret(file, warn)
    token = None if token_file is None else partial(read_secret, token_file, warn)
    tls = _tls_context(settings)
    if user is None and token is None:
        return None if tls is None else Security(tls=tls)
    mechanism = settings.get("sasl_mechanism")
    return Security(
        user=user,
        password=password,
        token=token,
        mechanism=None if mechanism is None else cast(Mechanism, mechanism.upper()),
        tls=tls or False,
    )


def read_secret(path: str, warn: Callable[[str], None]) -> str:
    """Return the password or token in a file, which must have one line of text.

    No error quotes the content. `warn` is called if other users of this machine can read the file.
    """
    try:
        with open(path, "rb") as file:
            if file.isatty():  # Reading it like a file would show the secret.
                return terminal_input.ask_password("Password or token: ")
            mode = os.fstat(file.fileno()).st_mode
            data = file.read(SECRET_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None
    try:
        text = decode_text(data, path).strip("\n")
    except ConfigError:
        raise ConfigError(f"{path} is not a text file in UTF-8") from None
    if "\n" in text:  # Drop blank lines, but keep spaces around the password, which belong to it
        text = "\n".join(line for line in text.split("\n") if line.strip())
    if not text or "\n" in text or len(data) > SECRET_BYTES_MAX:
        raise ConfigError(f"{path} must contain one line, the password or token")
    if os.name == "posix" and stat.S_ISREG(mode) and mode & (stat.S_IRGRP | stat.S_IROTH):
        # Kubernetes mounts a secret read-only, and a pod's user can read it only through the file's
        # group. Do not warn about such a file.
        is_mounted_secret = not mode & stat.S_IROTH and is_on_read_only_mount(path)
        if not is_mounted_secret:
            warn(f"Others can read {path}; 'chmod 600 {path}' prevents it.")
    return text


def _tls_context(settings: ClusterSettings) -> ssl.SSLContext | None:
    """Return the TLS context that the settings describe, or None if they do not ask for TLS."""
    authority, certificate = settings.get("tls_ca"), settings.get("tls_cert")
    if not (settings.get("tls") or authority or certificate):
        return None
    try:
        context = client_context(authority)
    except OSError as error:
        cause = authority_fault(error, authority or "")
        raise ConfigError(f"cannot use {authority} for TLS: {cause}") from None
    if certificate:
        key = settings.get("tls_key")
        # On a terminal, OpenSSL asks for the password of a key. Elsewhere nobody would answer.
        can_ask = sys.stdin is not None and sys.stdin.isatty()
        try:
            context.load_cert_chain(certificate, key, None if can_ask else lambda: "")
        except OSError as error:
            remedy = "enter its password on a terminal, or remove it with 'openssl pkey -in FILE'"
            raise ConfigError(
                pair_fault(error, certificate, key, ("tls_cert", "tls_key"), if_encrypted=remedy)
            ) from None
    return context


def _read_toml(path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(read_text_file(path))
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"{path} is not valid TOML: {error}") from None


def _parse_settings(table: Mapping[str, Any], path: Path, where: str) -> ClusterSettings:
    """Check the settings of one cluster, and make their paths absolute."""
    settings: dict[str, Any] = {}
    for key, value in table.items():
        if key == "password":
            raise ConfigError(
                f"{path}{where}: write the password into a file of its own, and name it with "
                "password_file"
            )
        if key not in FILE_KEYS:
            known = ", ".join(FILE_KEYS)
            raise ConfigError(f"{path}{where}: there is no setting '{key}'; known are {known}")
        if not isinstance(value, bool if key == "tls" else str) or value == "":
            expected = "true or false" if key == "tls" else "text in quotes"
            raise ConfigError(f"{path}{where}: the value of {key} must be {expected}")
        settings[key] = (
            str(path.parent / Path(str(value)).expanduser()) if key in _PATH_KEYS else value
        )
    return cast(ClusterSettings, settings)
