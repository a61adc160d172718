"""What the console accepts from an OpenID provider."""

import base64
import time

import jwt
import pytest

from broker.api.security.sasl.exchange import AuthenticationFailed, AuthenticationUnavailable
from broker.http.site.openid import LoginAttempt, OpenIdProvider
from broker.settings.node import OpenIdSettings
from tests.support.security.certificates import Authority
from tests.support.security.identity_provider import IdentityProvider
from tests.support.security.openid_provider import CLIENT_ID, CLIENT_SECRET, openid_provider

pytestmark = pytest.mark.slow

BACK = "https://kafka.example/console/login/callback"


@pytest.fixture
def provider():
    with openid_provider() as provider:
        yield provider


def client_of(provider, strict=False, **settings):
    defaults = {"issuer": provider.issuer, "client_id": CLIENT_ID, "client_secret": CLIENT_SECRET}
    return OpenIdProvider(OpenIdSettings(**defaults | settings), requires_verified_email=strict)


def log_in(provider, settings=None, **claims):
    client, attempt = client_of(provider, **settings or {}), LoginAttempt(BACK)
    return client.prove(attempt, provider.authorize(client.login_url(attempt), **claims))


def test_the_providers_admin_is_not_the_clusters(provider):
    proof = log_in(provider, user="admin", groups=["payments", "a b"])
    assert (proof.principal, proof.groups) == ("User:oidc:admin", {"payments", "a b"})


def test_claims_and_prefixes_can_be_chosen(provider):
    settings = {"user_claim": "email", "groups_claim": "realm.roles", "group_prefix": "k:"}
    claims = {"email": "a@example.com", "realm": {"roles": ["ops"]}}
    proof = log_in(provider, settings, **claims)
    assert (proof.principal, proof.groups) == ("User:oidc:a@example.com", {"k:ops"})
    with pytest.raises(AuthenticationFailed, match="not verified"):
        log_in(provider, settings, **claims, email_verified=False)


@pytest.mark.parametrize(
    "claims",
    [
        {"iss": "https://other.example"},
        {"iss": None},
        {"aud": "other"},
        {"aud": [CLIENT_ID, "other"], "azp": "other"},
        {"nonce": "other"},
        {"nonce": None},
        {"exp": 1},
        {"exp": None},
        {"exp": "never"},
        {"nbf": 2**33},
        {"sub": None},
        {"sub": ""},
        {"at_hash": "other"},
        {"_claim_names": {"groups": "src1"}},
    ],
)
def test_a_wrong_id_token_is_refused(provider, claims):
    with pytest.raises(AuthenticationFailed):
        log_in(provider, **claims)


def test_a_clock_that_is_a_little_ahead_does_no_harm(provider):
    assert log_in(provider, iat=int(time.time()) + 20, nbf=int(time.time()) + 20)


@pytest.mark.parametrize("algorithm", ["none", "HS256", "ES256"])
def test_only_a_public_key_of_the_provider_counts(provider, algorithm):
    shared = b"k" * 32
    provider.keys.append({"kty": "oct", "k": base64.urlsafe_b64encode(shared).decode().strip("=")})
    provider.signer = IdentityProvider()
    if algorithm != "ES256":
        times = {"iat": int(time.time()), "exp": int(time.time()) + 3600}
        provider.signer.token = lambda user, **claims: jwt.encode(
            {"sub": user, **times, **claims}, None if algorithm == "none" else shared, algorithm
        )
    with pytest.raises(AuthenticationFailed, match="not valid"):
        log_in(provider)


def test_a_key_set_may_repeat_an_id_and_have_unknown_keys(provider):
    provider.keys[:0] = [IdentityProvider().entry(), {"kty": "new", "kid": "k-1"}, 7]
    assert log_in(provider)


def test_a_code_works_once_and_only_in_its_own_attempt(provider):
    client, attempt = client_of(provider), LoginAttempt(BACK)
    url = client.login_url(attempt)
    assert attempt.secret not in url
    assert attempt.value("verifier") not in url
    with pytest.raises(AuthenticationFailed, match="invalid_grant"):
        client.prove(LoginAttempt(BACK), provider.authorize(url))
    response = provider.authorize(url)
    with pytest.raises(AuthenticationFailed, match="another provider"):
        client.prove(attempt, {**response, "iss": "https://other.example"})
    client.prove(attempt, response)
    with pytest.raises(AuthenticationFailed, match="invalid_grant"):
        client.prove(attempt, response)


def test_the_client_authenticates_as_the_provider_asks(provider):
    log_in(provider)
    log_in(provider, {"client_secret": None})
    provider.configuration["token_endpoint_auth_methods_supported"] = ["client_secret_post"]
    log_in(provider)
    assert provider.client_proofs == [f"{CLIENT_ID}:{CLIENT_SECRET}", CLIENT_ID, CLIENT_SECRET]


def test_groups_that_the_id_token_lacks_come_from_user_info(provider):
    provider.configuration["userinfo_endpoint"] = f"{provider.issuer}/userinfo"
    provider.user_info = {"sub": "alice", "groups": ["ops"]}
    assert log_in(provider).groups == {"ops"}
    with pytest.raises(AuthenticationFailed, match="another user"):
        log_in(provider, user="bob")
    provider.user_info = None  # a missing group could be one that is denied something
    with pytest.raises(AuthenticationUnavailable, match="404"):
        log_in(provider)


def test_the_issuer_may_differ_only_by_its_last_slash(provider):
    assert log_in(provider, {"issuer": provider.issuer + "/"})
    provider.configuration["issuer"] = "https://other.example"
    with pytest.raises(AuthenticationUnavailable, match="calls itself 'https://other.example'"):
        log_in(provider)


def test_an_endpoint_needs_tls(provider, tmp_path):
    provider.configuration["authorization_endpoint"] = "javascript:alert(1)"
    with pytest.raises(AuthenticationUnavailable, match="authorization_endpoint"):
        log_in(provider)
    signed = Authority(tmp_path).sign("provider", "IP:127.0.0.1")
    with openid_provider(signed) as secure:
        with pytest.raises(AuthenticationUnavailable, match="http.oidc.ca.location"):
            log_in(secure)
        assert log_in(secure, {"authority": str(signed.authority)})
        secure.configuration["token_endpoint"] = f"{provider.issuer}/token"
        with pytest.raises(AuthenticationUnavailable, match="lacks TLS"):
            log_in(secure, {"authority": str(signed.authority)})


def test_signed_user_info_is_verified(provider):
    provider.configuration["userinfo_endpoint"] = f"{provider.issuer}/userinfo"
    claims = {"iss": provider.issuer, "aud": CLIENT_ID, "groups": ["ops"]}
    provider.user_info = provider.signer.token(**claims).encode()
    assert log_in(provider).groups == {"ops"}
    for token in (
        IdentityProvider().token(**claims),
        provider.signer.token(**claims | {"aud": "other"}),
        provider.signer.token(**claims | {"iss": "other"}),
        "an.encrypted.one.has.five",
    ):
        provider.user_info = token.encode()
        with pytest.raises(AuthenticationFailed, match="UserInfo is not valid"):
            log_in(provider)


def test_the_file_of_the_secret_is_read_for_each_login(provider, tmp_path):
    file = tmp_path / "secret"
    client, attempt = client_of(provider, client_secret_file=str(file)), LoginAttempt(BACK)
    with pytest.raises(AuthenticationUnavailable, match="secret.file: cannot read"):
        client.prove(attempt, provider.authorize(client.login_url(attempt)))
    for secret in ("old", "new"):
        file.write_text(secret + "\n", "utf-8-sig", newline="\r\n")
        client.prove(attempt, provider.authorize(client.login_url(attempt)))
    assert provider.client_proofs == [f"{CLIENT_ID}:old", f"{CLIENT_ID}:new"]


@pytest.mark.parametrize(
    ("in_token", "in_user_info", "by_default", "if_strict"),
    [
        ({}, {"email_verified": True}, True, True),
        ({}, {"email_verified": False}, False, False),
        ({"email_verified": True, "groups": None}, {"email_verified": "false"}, False, False),
        ({"email_verified": False, "groups": None}, {"email_verified": True}, False, False),
        ({}, {"email": "other@example.com", "email_verified": True}, True, False),
        ({"xms_edov": False}, {}, False, False),
        ({"xms_edov": True, "groups": None}, {}, True, True),
        ({}, {}, True, False),
    ],
)
def test_the_id_token_and_user_info_together_verify_an_address(
    provider, in_token, in_user_info, by_default, if_strict
):
    provider.configuration["userinfo_endpoint"] = f"{provider.issuer}/userinfo"
    person = {"email": "lead@example.com", "groups": ["Everyone"]}
    provider.user_info = {"sub": "alice", **person, **in_user_info}
    for strict, is_admitted in ((False, by_default), (True, if_strict)):
        settings = {"user_claim": "email", "strict": strict}
        if is_admitted:
            assert log_in(provider, settings, **person | in_token)
        else:
            with pytest.raises(AuthenticationFailed, match="verified"):
                log_in(provider, settings, **person | in_token)
