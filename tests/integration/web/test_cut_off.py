"""After a cut-off, no request of the user succeeds, on any broker or port."""

import asyncio
import base64
from contextlib import ExitStack

import pytest

from ottla.client import Admin, AuthenticationError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Operation
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.in_loop import in_loop
from tests.support.security.sasl import scram_client
from tests.support.security.sasl_client import Client, log_in
from tests.support.security.user_accounts import admin_of, allow, ottla
from tests.support.waiting import wait_until

REFUSED = ErrorCode.SASL_AUTHENTICATION_FAILED


@pytest.fixture(scope="module")
def secure():
    settings = {"delegation.token.secret.key": "the key of this test"}
    with Cluster(brokers=2, secure=True, settings=settings) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        yield admin


@in_loop
async def test_nothing_of_a_user_works_after_a_cut_off(secure, admin):
    admin.create_topic("watched", 1)
    admin.set_password("mallory", "secret")
    admin.create_acls([allow("mallory", Operation.READ, "watched")])
    nodes = secure.node_ids
    clients = [(await log_in(secure, node, "mallory", "secret"))[0] for node in nodes]
    token = await clients[0].ask(CreateDelegationTokenRequest(), 3)
    by_token = token.token_id, base64.b64encode(token.hmac).decode(), ",tokenauth=true"
    clients += [(await log_in(secure, node, *by_token))[0] for node in nodes]
    for client in clients:
        assert (await client.ask(MetadataRequest(), 12)).brokers
    bystander, _ = await log_in(secure, 2, secure.security.user, secure.security.password)
    with ExitStack() as stack:
        basic = ("mallory", "secret")
        apis = [stack.enter_context(web.client(secure, node, auth=basic)) for node in nodes]
        console = stack.enter_context(web.client(secure, 1))
        web.log_in(console, *basic)
        assert console.get("/console/topics").status_code == 200
        for api in apis:
            wait_until(lambda: api.get("/v1/topics/watched").is_success)  # noqa: B023
        stream = stack.enter_context(apis[1].stream("GET", "/v1/topics/watched/events"))
        assert stream.status_code == 200

        wait_until(lambda: admin.cut_off_user("mallory") == [])

        for client in clients:
            assert await client.is_closed()
        assert all(one["event"] == "problem" for one in web.events(stream))
        for node, api in zip(nodes, apis, strict=True):
            assert api.get("/v1/topics").status_code == 401
            assert "cut" in (await log_in(secure, node, *basic))[1].error_message
            assert (await log_in(secure, node, *by_token))[1].error_code == REFUSED
        assert web.log_in(stack.enter_context(web.client(secure, 2)), *basic).status_code == 403
        assert (await bystander.ask(MetadataRequest(), 12)).brokers

        admin.readmit_user("mallory")
        assert console.get("/console/topics").status_code == 303
        wait_until(lambda: apis[1].get("/v1/topics").is_success)
        assert (await log_in(secure, 2, *basic))[1].error_code == ErrorCode.NONE
        assert (await log_in(secure, 2, *by_token))[1].error_code == REFUSED


@in_loop
async def test_a_login_that_pauses_cannot_finish_with_an_old_password(secure, admin):
    admin.set_password("slow", "old")
    host, port = secure.address(1).split(":")
    client = Client(*await asyncio.open_connection(host, int(port), ssl=secure.security.tls))
    scram = scram_client(ScramMechanism.SCRAM_SHA_512, "slow", "old")
    challenge = await client.log_in(scram.get_client_first().encode(), "SCRAM-SHA-512")
    scram.set_server_first(challenge.auth_bytes.decode())
    admin.set_password("slow", "new")
    client.send(SaslAuthenticateRequest(scram.get_client_final().encode()), 2)
    assert await client.is_closed()


@in_loop
async def test_a_cut_off_reports_what_it_ended_and_names_similar_users(secure, admin):
    admin.set_password("User:zed", "secret")
    clients = [(await log_in(secure, node, "User:zed", "secret"))[0] for node in secure.node_ids]
    with web.client(secure) as console:
        web.log_in(console, "User:zed", "secret")
    missed = ottla(secure, "cut-off", "zed")
    assert "Nobody with this name" in missed.output
    assert "Still logged in: User:zed" in missed.error
    assert "2 connections and 1 console session." in ottla(secure, "cut-off", "User:zed").output
    for client in clients:
        assert await client.is_closed()
    refused = ottla(secure, "remove", "User:admin", "--dry-run").error
    assert "you are logged in as 'admin'" in refused


def test_a_user_without_rights_changes_only_its_own_password(secure, admin):
    admin.set_password("owner", "old", iterations=5_000)
    admin.set_password("victim", "known")
    with admin_of(secure, "owner", "old") as owner:
        for attempt in (
            lambda: owner.alter_user_groups("owner", add=["admins"]),
            lambda: owner.cut_off_user("victim"),
            lambda: owner.readmit_user("owner"),
            lambda: owner.change_password("victim", "known", "new"),
            lambda: owner.describe_accounts(["owner", "victim"]),
            owner.describe_accounts,
        ):
            with pytest.raises(ProtocolError) as refused:
                attempt()
            assert refused.value.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        with pytest.raises(ProtocolError, match="current password is wrong"):
            owner.change_password("owner", "guess", "new")
    with web.client(secure) as console:
        web.log_in(console, "owner", "old")
        token = web.token_of(console.get("/console/password"))
        form = {"action": "change", "token": token, "password": "nëw", "again": "nëw"}
        refused = console.post("/console/password", data={**form, "current": "guess"})
        assert refused.is_client_error
        assert "current password is wrong" in refused.text
        done = console.post(
            "/console/password", data={**form, "current": "old"}, follow_redirects=True
        )
        assert "Your password is changed" in done.text
    for mechanism in ScramMechanism:
        with admin_of(secure, "owner", "nëw", mechanism=mechanism.sasl_name) as owner:
            assert set(owner.describe_accounts(["owner"])[0].iterations.values()) == {5_000}
        old = admin_of(secure, "owner", "old", mechanism=mechanism.sasl_name)
        with old, pytest.raises(AuthenticationError):
            old.describe_cluster()


def test_a_password_for_one_mechanism_ends_the_old_one_of_the_other(secure, admin):
    admin.set_password("alice", "leaked")
    admin.set_password("alice", "new", mechanisms=[ScramMechanism.SCRAM_SHA_512])
    old = admin_of(secure, "alice", "leaked", mechanism="SCRAM-SHA-256")
    with old, pytest.raises(AuthenticationError):
        old.describe_cluster()
