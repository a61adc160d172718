"""A token that one broker creates works at another, until it expires."""

from __future__ import annotations

import base64

from ottla.core.errors import ErrorCode
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.describe_delegation_token_request import (
    DescribeDelegationTokenRequest,
)
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.testing import Cluster
from tests.support.in_loop import in_loop
from tests.support.security.sasl_client import log_in
from tests.support.waiting import attempts

LIFETIME_MS = 120_000
SETTINGS = {
    "delegation.token.secret.key": "the key of this test",
    "delegation.token.expiry.check.interval.ms": 200,
}


@in_loop
async def test_a_token_works_at_every_broker_until_it_expires() -> None:
    with Cluster(brokers=2, secure=True, settings=SETTINGS) as cluster:
        config = cluster.client_config
        admin, _ = await log_in(cluster, 1, config["sasl.username"], config["sasl.password"])
        create = CreateDelegationTokenRequest(max_lifetime_ms=LIFETIME_MS)
        token = await admin.ask(create, 3)
        assert token.error_code == ErrorCode.NONE
        secret = base64.b64encode(token.hmac).decode()

        client, logged_in = await log_in(cluster, 2, token.token_id, secret, ",tokenauth=true")
        assert logged_in.error_code == ErrorCode.NONE
        assert 0 < logged_in.session_lifetime_ms <= LIFETIME_MS
        assert (await client.ask(MetadataRequest(), 12)).brokers
        refused = await client.ask(create, 3)
        assert refused.error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED

        cluster.advance(seconds=LIFETIME_MS / 1000 + 1)
        client.send(MetadataRequest(), 12)
        assert await client.is_closed()
        _, late = await log_in(cluster, 2, token.token_id, secret, ",tokenauth=true")
        assert late.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
        for _ in attempts("the removal of the expired token"):
            if not (await admin.ask(DescribeDelegationTokenRequest(None), 3)).tokens:
                return
