"""A user of an identity provider cannot become one of the cluster's own super users."""

import asyncio

import httpx2

from ottla.client import Admin
from ottla.core.errors import ErrorCode
from ottla.testing import Cluster
from tests.support.in_loop import in_loop
from tests.support.security.identity_provider import AUDIENCE, ISSUER, IdentityProvider, message
from tests.support.security.sasl_client import Client
from tests.support.waiting import SECONDS_MAX


@in_loop
async def test_a_token_is_refused_for_a_super_user_who_has_a_password(tmp_path):
    provider = IdentityProvider()
    (tmp_path / "keys").write_bytes(provider.key_set())
    settings = {
        "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": str(tmp_path / "keys"),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "super.users": "User:admin;User:robot;Group:platform",
    }
    with Cluster(1, secure=True, settings=settings) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            for user in ("alice", "olga"):
                admin.set_password(user, "secret")
            admin.alter_user_groups("olga", add=["platform"])
        host, port = cluster.address(1).split(":")
        url = f"https://{cluster.http_address(1)}/v1/topics"
        for user, is_admitted in (
            ("admin", False),
            ("olga", False),
            ("robot", True),
            ("alice", True),
        ):
            token = provider.token(user)
            client = Client(
                *await asyncio.open_connection(host, int(port), ssl=cluster.security.tls)
            )
            response = await client.log_in(message(token), "OAUTHBEARER")
            assert response.error_code == (
                0 if is_admitted else ErrorCode.SASL_AUTHENTICATION_FAILED
            ), user
            with httpx2.Client(
                verify=cluster.security.tls, trust_env=False, timeout=SECONDS_MAX
            ) as http:
                status = http.get(url, headers={"authorization": f"Bearer {token}"}).status_code
            assert status == (200 if is_admitted else 401), user
        assert "a super user with a password in this cluster" in cluster.log(1)
