"""A broker with two identity providers, one of them behind HTTPS with a private authority."""

import asyncio
import base64
import http.client
import ssl
import threading
import time
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from broker.api.security.sasl.key_sets import read_keys
from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.expire_delegation_token_request import ExpireDelegationTokenRequest
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.testing import Cluster
from tests.support.in_loop import in_loop
from tests.support.security.certificates import Authority
from tests.support.security.identity_provider import AUDIENCE, ISSUER, IdentityProvider, message
from tests.support.security.sasl_client import Client, log_in
from tests.support.waiting import wait_until

COMPANY, PARTNER = IdentityProvider(), IdentityProvider()


@contextmanager
def key_endpoint(signed, is_up):
    class Keys(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if is_up.is_set() else 503)
            self.end_headers()
            self.wfile.write(COMPANY.key_set())

        def log_message(self, *_):
            pass

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(signed.certificate, signed.key)
    with ThreadingHTTPServer(("127.0.0.1", 0), Keys) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}/keys"
        finally:
            server.shutdown()


def get(cluster, path):
    with closing(http.client.HTTPConnection(cluster.http_address(1), timeout=60)) as link:
        link.request("GET", path)
        response = link.getresponse()
        return response.status, response.read().decode()


async def with_token(cluster, token):
    host, port = cluster.address(1).split(":")
    client = Client(*await asyncio.open_connection(host, int(port), ssl=cluster.security.tls))
    assert (await client.log_in(message(token), "OAUTHBEARER")).error_code == 0
    return client


async def topics(client):
    return {one.name for one in (await client.ask(MetadataRequest(topics=None), 12)).topics}


def entry(principal, permission, topic):
    literal = PatternType.LITERAL
    return Acl(ResourceType.TOPIC, literal, topic, principal, "*", Operation.ALL, permission)


def test_only_the_named_authority_vouches_for_the_keys(tmp_path):
    signed, is_up = Authority(tmp_path).sign("keys", "IP:127.0.0.1"), threading.Event()
    is_up.set()
    with key_endpoint(signed, is_up) as address:
        assert read_keys(address, str(signed.authority))["k-1"]
        for other in (None, str(Authority(tmp_path, "other").certificate)):
            with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
                read_keys(address, other)


@in_loop
async def test_the_groups_of_a_token_decide_and_its_delegation_token_gets_no_more(tmp_path):
    signed, is_up = Authority(tmp_path).sign("keys", "IP:127.0.0.1"), threading.Event()
    (tmp_path / "keys.json").write_bytes(PARTNER.key_set())
    (tmp_path / "partner.toml").write_text(
        "sasl.oauthbearer.expected.issuer = 'partner'\n"
        f"sasl.oauthbearer.jwks.endpoint.url = '{tmp_path / 'keys.json'}'\n"
        "ottla.oauthbearer.name.prefix = 'partner:'\n"
    )
    settings = {
        "delegation.token.secret.key": "the key of this test",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": 100,
        "ottla.oauthbearer.jwks.ca.location": str(signed.authority),
        "ottla.oauthbearer.groups.claim.names": "realm_access.roles",
        "ottla.oauthbearer.issuer.files": str(tmp_path / "partner.toml"),
    }
    with key_endpoint(signed, is_up) as address:
        settings["sasl.oauthbearer.jwks.endpoint.url"] = address
        with Cluster(1, secure=True, settings=settings) as cluster:
            status, text = get(cluster, "/health/ready")
            assert status == 503
            assert f"tokens of {ISSUER} have not been read" in text
            is_up.set()
            wait_until(lambda: get(cluster, "/health/ready")[0] == 200)
            with Admin(cluster.bootstrap, security=cluster.security) as admin:
                admin.create_topic("orders")
                admin.create_topic("salaries")
                admin.create_acls(
                    [
                        entry("Group:staff", AclPermission.ALLOW, "orders"),
                        entry("User:alice", AclPermission.ALLOW, "salaries"),
                        entry("Group:staff", AclPermission.DENY, "salaries"),
                    ]
                )
            staff = {"realm_access": {"roles": ["staff"]}}
            stranger = await with_token(cluster, PARTNER.token("admin", iss="partner", **staff))
            assert await topics(stranger) == set()

            alice = await with_token(cluster, COMPANY.token(exp=int(time.time()) + 600, **staff))
            token = await alice.ask(CreateDelegationTokenRequest(max_lifetime_ms=-1), 3)
            assert 0 < token.max_timestamp_ms - token.issue_timestamp_ms <= 630_000
            secret = base64.b64encode(token.hmac).decode()
            worker, _ = await log_in(cluster, 1, token.token_id, secret, ",tokenauth=true")
            assert await topics(alice) == await topics(worker) == {"orders"}

            chief, _ = await log_in(cluster, 1, cluster.security.user, cluster.security.password)
            deleted = await chief.ask(ExpireDelegationTokenRequest(token.hmac, -1), 2)
            assert deleted.error_code == 0
