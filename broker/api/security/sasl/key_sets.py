"""Reads the public keys that sign OAuth tokens: a JSON Web Key Set (RFC 7517).

The key set comes from a file or a URL. Its size and the time to read it are bounded.
"""

from __future__ import annotations

import base64
import json
import ssl
import time
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass
from http.client import HTTPException
from typing import Any, Final
from urllib.parse import urlsplit

from joserfc import jwk, jws
from joserfc.errors import JoseError
from joserfc.util import urlsafe_b64encode

from broker.api.security.sasl.settings import is_file
from ottla import __version__
from ottla.client.security import client_context

KEY_SET_BYTES_MAX: Final = 1024 * 1024
FETCH_TIMEOUT_SECONDS: Final = 10.0
"""The time limit for one read of the key set, and for each step of that read."""
USER_AGENT: Final = f"ottla/{__version__}"
"""The User-Agent header. Filters in front of identity providers refuse Python's default."""
_HEADERS: Final = {
    "User-Agent": USER_AGENT,
    "Accept": "application/json, application/jwk-set+json, */*;q=0.1",
}
_CHUNK_BYTES: Final = 64 * 1024
_ALGORITHMS_BY_KEY_TYPE: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "EC": ("ES256", "ES384", "ES512"),
    "OKP": ("EdDSA",),
}
"""The accepted algorithms, by key type.

Symmetric keys, such as HMAC keys, are ignored, because anyone who can read them can also sign
tokens.
"""
_PUBLIC_FIELDS_BY_KEY_TYPE: Final = {"RSA": ("n", "e"), "EC": ("x", "y"), "OKP": ("x",)}
_COORDINATE_BYTES: Final = {
    "P-256": 32,
    "P-384": 48,
    "P-521": 66,
    "secp256k1": 32,
    "Ed25519": 32,
    "Ed448": 57,
}
"""The size of a coordinate in bytes, for each curve that supports signatures."""


@dataclass(frozen=True, slots=True)
class TokenKey:
    """A public key, and the algorithms for which it may be used."""

    key: jwk.Key
    algorithms: tuple[str, ...]

    def verifies(self, algorithm: str, signed: bytes, signature: bytes) -> bool:
        """Whether the signature is right. `algorithm` must be one of `algorithms`."""
        method = jws.JWSRegistry.algorithms[algorithm]  # get_alg warns of every use of EdDSA
        try:
            method.check_key(self.key)
            return method.verify(signed, signature, self.key)
        except JoseError:  # the algorithm needs another curve
            return False


KeysById = Mapping[str | None, tuple[TokenKey, ...]]
"""Keys by their id, which several keys may share (RFC 7517, 4.5).

The entry for None holds all keys, for tokens that name no key.
"""


def read_keys(source: str, authority: str | None = None) -> KeysById:
    """Read a key set, with blocking I/O.

    Raises OSError, or ValueError if the content is not a key set. `authority` is the PEM file that
    HTTPS trusts in place of the machine's certificate authorities.
    """
    if is_file(source):
        with open(file_path(source), "rb") as file:
            return parse_keys(file.read(KEY_SET_BYTES_MAX + 1))
    try:
        return parse_keys(_fetch(source, authority))
    except HTTPException as error:
        raise OSError(f"the response is no HTTP ({type(error).__name__})") from None


def _fetch(source: str, authority: str | None) -> bytes:
    deadline_s = time.monotonic() + FETCH_TIMEOUT_SECONDS
    context = client_context(authority or None)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the authority may be an intermediate
    opener = urllib.request.build_opener(
        _SameSchemeRedirects, urllib.request.HTTPSHandler(context=context)
    )
    opener.addheaders = list(_HEADERS.items())
    body = bytearray()
    with opener.open(source, timeout=FETCH_TIMEOUT_SECONDS) as response:
        while chunk := response.read1(_CHUNK_BYTES):
            body += chunk
            if len(body) > KEY_SET_BYTES_MAX:
                break
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"it did not arrive within {FETCH_TIMEOUT_SECONDS:.0f} s")
    return bytes(body)


def file_path(source: str) -> str:
    """Return the path in `source`, which may be a `file:` URL, as in Kafka."""
    if not source.startswith("file:"):
        return source
    return urllib.request.url2pathname(urlsplit(source).path)


def parse_keys(text: bytes) -> KeysById:
    """Return the usable keys of a key set. Raises ValueError if there are none."""
    if len(text) > KEY_SET_BYTES_MAX:
        raise ValueError(f"it is larger than {KEY_SET_BYTES_MAX} bytes")
    try:
        entries = json.loads(text)["keys"]
    except ValueError, KeyError, TypeError, RecursionError:
        entries = None
    if not isinstance(entries, list):
        raise ValueError('it is no JSON Web Key Set, which has the form {"keys": […]}')
    keys_by_id: dict[str | None, list[TokenKey]] = {}
    for entry in entries:
        if not isinstance(entry, dict) or entry.get("use", "sig") != "sig":
            continue
        allowed = _ALGORITHMS_BY_KEY_TYPE.get(str(entry.get("kty")), ())
        key_algorithm = entry.get("alg")
        algorithms = tuple(algorithm for algorithm in allowed if key_algorithm in (None, algorithm))
        if not algorithms:
            continue
        try:
            key = TokenKey(_public_key(entry), algorithms)
        except JoseError, KeyError, ValueError, TypeError:
            continue
        keys_by_id.setdefault(None, []).append(key)
        if isinstance(key_id := entry.get("kid"), str):
            keys_by_id.setdefault(key_id, []).append(key)
    if not keys_by_id:
        raise ValueError("it has no public key that can check signatures")
    return {key_id: tuple(keys) for key_id, keys in keys_by_id.items()}


def _public_key(entry: Mapping[str, Any]) -> jwk.Key:
    """Import only the public numbers of an entry, which may also have private or unusual fields."""
    public = {name: entry[name] for name in ("kty", "crv") if name in entry}
    for name in _PUBLIC_FIELDS_BY_KEY_TYPE[entry["kty"]]:
        # Some providers use padding or standard base64 instead of base64url. joserfc refuses both.
        text = str.encode(entry[name]).replace(b"-", b"+").replace(b"_", b"/")
        number = base64.b64decode(text + b"=" * (-len(text) % 4))
        if entry["kty"] != "RSA" and len(number) != _COORDINATE_BYTES[entry["crv"]]:
            raise ValueError(f"{name} does not fit the curve")
        public[name] = urlsafe_b64encode(number).decode()
    return jwk.import_key(public)


class _SameSchemeRedirects(urllib.request.HTTPRedirectHandler):
    """Refuses redirects to another scheme, since leaving HTTPS would let others replace
    the keys.
    """

    def redirect_request(
        self, req: urllib.request.Request, fp: Any, code: int, msg: str, headers: Any, newurl: str
    ) -> urllib.request.Request | None:
        if urlsplit(newurl).scheme != urlsplit(req.full_url).scheme:
            raise OSError(f"it redirects to {urlsplit(newurl).scheme}, which is not followed")
        return super().redirect_request(req, fp, code, msg, headers, newurl)
