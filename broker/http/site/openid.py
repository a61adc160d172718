"""The console as a client of an OpenID provider: the code flow with PKCE.

Sources: OpenID Connect Core 1.0 (3.1) and Discovery 1.0, RFC 7636, RFC 9207. Authlib builds the
requests and checks the claims, and joserfc checks the signature. This module sends the requests,
because their size and time need limits. Methods that contact the provider do blocking I/O.

The provider's configuration and keys are read for each login. Logins are rare, and a new key or
endpoint then works at once.
"""

from __future__ import annotations

import hashlib
import json
import secrets
import time
import urllib.error
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import HTTPException
from typing import Any, Final

from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc import jwk, jws, jwt
from joserfc.errors import JoseError

from broker.api.security.sasl.claims import (
    identity_from_claims,
    lacks_email_or_phone_verification,
    merge_user_info_claims,
)
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    VerifiedIdentity,
)
from broker.api.security.sasl.key_sets import KEY_SET_BYTES_MAX, USER_AGENT
from broker.api.security.sasl.settings import OAuthSettings
from broker.server.settings.exposure import is_secure_url
from broker.settings.node import OpenIdSettings
from ottla.client.security import client_context
from ottla.client.settings.cluster_settings import read_secret
from ottla.core.errors import ConfigError

REQUEST_SECONDS_MAX: Final = 5.0
"""The time limit for one request to the provider, and for each step of that request."""
CLOCK_SKEW_SECONDS: Final = 60
_ACCEPTED_SIGNATURE_ALGORITHMS: Final = (
    *(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    *("EdDSA", "Ed25519"),
)
"""The accepted signature algorithms, which are only those with a public key."""
_MALFORMED_TOKEN_ERRORS: Final = (JoseError, ValueError, TypeError, KeyError, RecursionError)


@dataclass(frozen=True, slots=True)
class LoginAttempt:
    """One login. The browser keeps its secret in a cookie, so that any broker can complete it."""

    redirect_uri: str
    secret: str = field(default_factory=secrets.token_urlsafe, repr=False)

    def value(self, purpose: str) -> str:
        """Derive the OAuth state, nonce or verifier from the secret, by a one-way hash."""
        return hashlib.sha256(f"{purpose} {self.secret}".encode(errors="replace")).hexdigest()


class OpenIdProvider:
    """The OpenID provider.

    Methods raise AuthenticationUnavailable if the provider cannot be used, and AuthenticationFailed
    if the login is refused.
    """

    def __init__(self, settings: OpenIdSettings, *, requires_verified_email: bool = False) -> None:
        assert settings.issuer is not None
        assert settings.client_id is not None
        self._settings = settings
        self._issuer = settings.issuer.rstrip("/")
        self._client_id = settings.client_id
        self._principal_settings = OAuthSettings(
            name_claim=settings.user_claim,
            requires_verified_email=requires_verified_email,
            name_prefix=settings.user_prefix,
            groups_claims=(settings.groups_claim,) if settings.groups_claim else (),
            groups_prefix=settings.group_prefix,
        )

    def login_url(self, attempt: LoginAttempt) -> str:
        scopes = " ".join(("openid", *self._settings.scopes)).split()
        return prepare_grant_uri(
            self._fetch_configuration()["authorization_endpoint"],
            self._client_id,
            "code",
            attempt.redirect_uri,
            " ".join(dict.fromkeys(scopes)),
            attempt.value("state"),
            nonce=attempt.value("nonce"),
            code_challenge=create_s256_code_challenge(attempt.value("verifier")),
            code_challenge_method="S256",
        )

    def prove(self, attempt: LoginAttempt, response: Mapping[str, str]) -> VerifiedIdentity:
        """Redeem the code in `response`, and return the user's verified principal and groups.

        `response` is the query with which the browser has returned. The caller has checked its
        OAuth `state` parameter.
        """
        if "code" not in response:
            raise _login_error(f"the provider reports {_error_text(response)}")
        provider = self._fetch_configuration()
        if response.get("iss", provider["issuer"]) != provider["issuer"]:
            raise _login_error("the response comes from another provider")
        tokens = self._redeem_code(provider, attempt, response["code"])
        claims = self._verify_claims(provider, attempt, tokens)
        settings = self._settings
        needed_claims = filter(None, (settings.user_claim, settings.groups_claim))
        if "userinfo_endpoint" in provider and (
            not all(_has_claim(claims, claim) for claim in needed_claims)
            or lacks_email_or_phone_verification(
                claims, settings.user_claim
            )  # as in Okta's short ID tokens
        ):
            user_info = self._user_info(provider, tokens)
            if user_info.get("sub") != claims["sub"]:
                raise _login_error("the provider's UserInfo describes another user")
            claims = merge_user_info_claims(claims, user_info, settings.user_claim)
        try:
            identity = identity_from_claims(claims, self._principal_settings)
        except AuthenticationFailed as error:
            raise _login_error(error.cause) from None
        # An ID token expires within minutes and only proves this login. Its issue and expiry times
        # are dropped, so that they do not limit the console session.
        return VerifiedIdentity(identity.principal, groups=identity.groups)

    def _fetch_configuration(self) -> dict[str, Any]:
        configuration = self._fetch(self._issuer + "/.well-known/openid-configuration")
        issuer = configuration.get("issuer")
        if not isinstance(issuer, str) or issuer.rstrip("/") != self._issuer:
            raise AuthenticationUnavailable(
                f"the provider calls itself {issuer!r}; correct http.oidc.issuer"
            )
        optional_endpoints = {"userinfo_endpoint"} & configuration.keys()
        for name in ("authorization_endpoint", "token_endpoint", "jwks_uri", *optional_endpoints):
            url = configuration.get(name)
            if not isinstance(url, str) or not is_secure_url(url):
                raise AuthenticationUnavailable(
                    f"the provider's {name} is {url!r}, not an https:// address"
                )
            if self._issuer.startswith("https:") and not url.startswith("https:"):
                raise AuthenticationUnavailable(f"the provider's {name} lacks TLS: {url!r}")
        return configuration

    def _redeem_code(
        self, provider: Mapping[str, Any], attempt: LoginAttempt, code: str
    ) -> dict[str, Any]:
        """Exchange the authorization code for tokens.

        `provider` is the provider's configuration.
        """
        secret, method = self._settings.client_secret, "client_secret_basic"
        if path := self._settings.client_secret_file:
            try:
                secret = read_secret(path, lambda warning: None)  # the node warns when it starts
            except ConfigError as error:
                raise AuthenticationUnavailable(f"http.oidc.client.secret.file: {error}") from None
        if not secret:
            method = "none"
        elif method not in (provider.get("token_endpoint_auth_methods_supported") or [method]):
            method = "client_secret_post"
        form = prepare_token_request(
            "authorization_code",
            redirect_uri=attempt.redirect_uri,
            code=code,
            code_verifier=attempt.value("verifier"),
        )
        client = ClientAuth(self._client_id, secret, method)
        url, headers, form = client.prepare("POST", provider["token_endpoint"], {}, form)
        return self._fetch(url, headers, form.encode())

    def _verify_claims(
        self, provider: Mapping[str, Any], attempt: LoginAttempt, tokens: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Verify the ID token in `tokens`, and return its claims."""
        if not isinstance(tokens.get("id_token"), str):
            raise _login_error("the provider has sent no ID token; allow the scope openid there")
        key_set = self._fetch(provider["jwks_uri"])
        try:
            token = _verify_token(tokens["id_token"], key_set)
            claims = CodeIDToken(
                token.claims,
                token.header,
                {"iss": {"essential": True, "value": provider["issuer"]}},
                {
                    "nonce": attempt.value("nonce"),
                    "client_id": self._client_id,
                    "access_token": tokens.get("access_token"),
                },
            )
            claims.validate(leeway=CLOCK_SKEW_SECONDS)
        except _MALFORMED_TOKEN_ERRORS as error:
            raise _login_error(f"the provider's ID token is not valid ({error})") from None
        return dict(claims)

    def _user_info(self, provider: Mapping[str, Any], tokens: Mapping[str, Any]) -> dict[str, Any]:
        """Return the claims of the provider's UserInfo.

        It is JSON, or a signed JWT if the client is registered for that (Core, 5.3.2).
        """
        url = provider["userinfo_endpoint"]
        response = self._request(url, {"Authorization": f"Bearer {tokens.get('access_token')}"})
        if (response.status, response.content_type) != (200, "application/jwt"):
            return _parse_json(url, response)
        key_set = self._fetch(provider["jwks_uri"])
        try:
            claims = dict(_verify_token(response.body.decode().strip(), key_set).claims)
            jwt.JWTClaimsRegistry(
                leeway=CLOCK_SKEW_SECONDS,
                iss={"value": provider["issuer"]},
                aud={"value": self._client_id},
            ).validate(claims)
        except _MALFORMED_TOKEN_ERRORS as error:
            raise _login_error(
                f"the provider's UserInfo is not valid ({error}); let the provider sign it with a "
                "public key or not at all, and not encrypt it"
            ) from None
        return claims

    def _fetch(
        self, url: str, headers: Mapping[str, str] | None = None, form: bytes | None = None
    ) -> dict[str, Any]:
        """Return the JSON object at `url`. With a `form`, the request is a POST."""
        return _parse_json(url, self._request(url, headers, form), may_refuse=form is not None)

    def _request(
        self, url: str, headers: Mapping[str, str] | None, form: bytes | None = None
    ) -> _Response:
        headers = {"Accept": "application/json", "User-Agent": USER_AGENT, **(headers or {})}
        deadline_s, body = time.monotonic() + REQUEST_SECONDS_MAX, bytearray()
        try:
            tls = urllib.request.HTTPSHandler(context=client_context(self._settings.authority))
            opener = urllib.request.build_opener(_PassThroughErrorProcessor, tls)
            request = urllib.request.Request(url, form, headers)
            with opener.open(request, timeout=REQUEST_SECONDS_MAX) as response:
                while piece := response.read1(64 * 1024):
                    body += piece
                    if len(body) > KEY_SET_BYTES_MAX or time.monotonic() > deadline_s:
                        raise OSError("the response is too large or too slow")
        except OSError as error:
            reason = error.reason if isinstance(error, urllib.error.URLError) else error
            hint = "; set http.oidc.ca.location" if "CERTIFICATE_VERIFY" in str(reason) else ""
            raise AuthenticationUnavailable(f"cannot read {url}: {reason}{hint}") from None
        except (HTTPException, ValueError) as error:  # the error's text may reveal a header
            raise AuthenticationUnavailable(f"cannot read {url}: {type(error).__name__}") from None
        return _Response(response.status, response.headers.get_content_type(), bytes(body))


@dataclass(frozen=True, slots=True)
class _Response:
    status: int
    content_type: str
    body: bytes = field(repr=False)


def _parse_json(url: str, response: _Response, *, may_refuse: bool = False) -> dict[str, Any]:
    """Return the JSON object in a successful response, or raise AuthenticationUnavailable.

    With `may_refuse`, the response may be an OAuth error, which ends the login.
    """
    try:
        document = json.loads(response.body)
    except ValueError, RecursionError:
        document = None
    if isinstance(document, dict):
        if may_refuse and "error" in document:
            raise _login_error(f"the provider reports {_error_text(document)}")
        if response.status == 200:
            return document
    raise AuthenticationUnavailable(
        f"{url} responds with status {response.status} and no usable JSON"
    )


class _PassThroughErrorProcessor(urllib.request.HTTPErrorProcessor):
    """Returns HTTP errors as responses instead of raising them, and follows no redirect.

    A redirect could send the client secret to another server.
    """

    def http_response(self, request: urllib.request.Request, response: Any) -> Any:
        return response

    https_response = http_response


def _verify_token(id_token: str, key_set: Mapping[str, Any]) -> jwt.Token:
    """Return the token if a key of `key_set` has signed it, or raise ValueError.

    A set may repeat a key id, and may contain keys of unknown kinds.
    """
    registry = jws.JWSRegistry(algorithms=_ACCEPTED_SIGNATURE_ALGORITHMS, strict_check_header=False)
    registry.max_header_length = registry.max_payload_length = KEY_SET_BYTES_MAX
    key_id = jws.extract_compact(id_token.encode(), registry=registry).headers().get("kid")
    for entry in key_set["keys"]:
        if isinstance(entry, dict) and key_id in (None, entry.get("kid")):
            try:
                return jwt.decode(id_token, jwk.import_key(entry), registry=registry)
            except _MALFORMED_TOKEN_ERRORS:
                continue
    raise ValueError("no public key of the provider has signed it")


def _has_claim(claims: Mapping[str, Any], name: str) -> bool:
    return name in claims or name.partition(".")[0] in claims


def _error_text(response: Mapping[str, Any]) -> str:
    parts = (response.get("error", "no result"), response.get("error_description"))
    return repr(": ".join(str(part) for part in parts if part)[:300])


def _login_error(cause: str) -> AuthenticationFailed:
    return AuthenticationFailed(f"the login has failed: {cause}", cause)
