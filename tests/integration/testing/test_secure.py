"""`advance` and `reset` in a secure cluster."""

from __future__ import annotations

import asyncio
import base64
import ssl
import time
from collections.abc import Iterator

import jwt
import pytest

from ottla.client import Admin
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.describe_delegation_token_request import DescribeDelegationTokenRequest
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.testing import Cluster
from tests.support.in_loop import in_loop
from tests.support.security.sasl_client import Client, log_in

SETTINGS = {
    "delegation.token.secret.key": "the key of this test",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
    "sasl.oauthbearer.allow.unsecured.tokens": True,
}


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    with Cluster(1, secure=True, settings=SETTINGS) as running:
        yield running


@in_loop
async def test_delegation_tokens_end_by_time_and_by_reset(cluster: Cluster) -> None:
    config = cluster.client_config
    admin, _ = await log_in(cluster, 1, config["sasl.username"], config["sasl.password"])
    token = await admin.ask(CreateDelegationTokenRequest(), 3)
    proof = (token.token_id, base64.b64encode(token.hmac).decode(), ",tokenauth=true")
    cluster.advance(hours=23)
    client, _ = await log_in(cluster, 1, *proof)
    assert (await client.ask(MetadataRequest(), 12)).brokers
    cluster.advance(hours=2)
    assert not (await admin.ask(DescribeDelegationTokenRequest(None), 3)).tokens
    client.send(MetadataRequest(), 12)
    assert await client.is_closed()
    assert (await log_in(cluster, 1, *proof))[1].error_code == ErrorCode.SASL_AUTHENTICATION_FAILED

    assert (await admin.ask(CreateDelegationTokenRequest(), 3)).token_id
    cluster.reset()
    assert not (await admin.ask(DescribeDelegationTokenRequest(None), 3)).tokens


@in_loop
async def test_oauth_tokens_keep_the_time_of_their_provider(cluster: Cluster) -> None:
    cluster.advance(days=8)
    token = jwt.encode({"sub": "alice", "exp": int(time.time()) + 3600}, "", "none")
    host, port = cluster.address(1).split(":")
    tls = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
    client = Client(*await asyncio.open_connection(host, int(port), ssl=tls))
    response = await client.log_in(f"n,,\1auth=Bearer {token}\1\1".encode(), "OAUTHBEARER")
    assert response.session_lifetime_ms > 3_000_000


def test_only_the_administrator_stays_with_the_first_password(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        before = admin.describe_users()
        admin.set_password("alice", "wonderland")
        topic = (ResourceType.TOPIC, PatternType.LITERAL, "orders")
        admin.create_acls([Acl(*topic, "User:alice", "*", Operation.READ, AclPermission.ALLOW)])
        admin.set_password(cluster.client_config["sasl.username"], "another")
    cluster.reset()
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        assert (admin.describe_users(), admin.describe_acls()) == (before, [])
