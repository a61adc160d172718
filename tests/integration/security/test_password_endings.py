"""A removed user, and a replaced password, lose their connections on every broker."""

import base64
import json
from datetime import timedelta

import pytest

from ottla.client import Admin, AuthenticationError
from ottla.client.administration import users
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security import acl_words
from ottla.core.security.acls import AclPermission, Operation, ResourceType
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.in_loop import in_loop
from tests.support.security.sasl_client import log_in
from tests.support.security.user_accounts import admin_of, allow, ottla

MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")
DAY = timedelta(days=1)


@pytest.fixture(scope="module")
def secure():
    settings = {
        "delegation.token.secret.key": "the key of this test",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "allow.everyone.if.no.acl.found": "true",
        "connection.failed.authentication.delay.ms": 0,
    }
    with Cluster(brokers=2, secure=True, settings=settings) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        yield admin


async def connections(cluster, *login):
    clients = [(await log_in(cluster, node, *login))[0] for node in cluster.node_ids]
    await assert_served(clients)
    return clients


async def assert_served(clients):
    for client in clients:
        assert (await client.ask(MetadataRequest(), 12)).brokers


async def assert_closed(clients):
    for client in clients:
        assert await client.is_closed()


def ways_in(cluster, user, password):
    """Return the SASL mechanisms, and "HTTP", by which the password logs in."""
    ways = []
    for mechanism in MECHANISMS:
        with admin_of(cluster, user, password, mechanism=mechanism) as client:
            try:
                client.list_topics()
            except AuthenticationError:
                continue
        ways.append(mechanism)
    with web.client(cluster, auth=(user, password)) as api:
        return [*ways, "HTTP"] if api.get("/v1/topics").is_success else ways


def entry(permission, principal, resource, *, prefix=False):
    resources = [acl_words.parse_resource(resource)]
    return acl_words.entries(permission, principal, "read", resources, ["*"], prefix=prefix)[0]


@in_loop
async def test_a_removal_ends_connections_and_tokens_and_never_grants_access(secure, admin):
    admin.set_password("bob", "secret")
    admin.alter_user_groups("bob", add=["staff", "interns"])
    allowed, denied = AclPermission.ALLOW, AclPermission.DENY
    covered = entry(allowed, "User:bob", "topic:shop-orders")
    staying = [
        entry(allowed, "User:bob", "topic:salaries"),
        entry(allowed, "User:bob", "topic:sh", prefix=True),
        entry(denied, "User:bob", "topic:secrets"),
        entry(denied, "Group:interns", "topic:plans"),
        entry(allowed, "Group:staff", "topic:shop-", prefix=True),
    ]
    admin.create_acls([covered, *staying])
    clients = await connections(secure, "bob", "secret")
    token = await clients[0].ask(CreateDelegationTokenRequest(), 3)
    by_token = token.token_id, base64.b64encode(token.hmac).decode(), ",tokenauth=true"
    clients += await connections(secure, *by_token)

    (removed,) = json.loads(ottla(secure, "remove", "bob", "--json").output)
    await assert_closed(clients)
    assert (await log_in(secure, 2, *by_token))[1].error_code
    assert (removed["tokens"], removed["groups"]) == ([token.token_id], ["staff"])
    assert len(removed["stays"]) == 4
    assert set(admin.describe_acls()) == set(staying)
    (account,) = admin.describe_accounts(["bob"])
    assert (account.groups, account.cut_off_timestamp_ms) == (("interns",), None)


def test_users_who_are_removed_together_do_not_open_their_common_topic(secure, admin):
    entries = [allow(name, Operation.READ, "common") for name in ("una", "duo")]
    admin.create_acls(entries)
    for name in ("una", "duo"):
        admin.set_password(name, "secret")
    assert "may open the resource" in ottla(secure, "remove", "una", "duo").error
    assert set(entries) <= set(admin.describe_acls())


def test_kept_rights_stay_until_a_second_removal(admin):
    admin.set_password("kim", "secret")
    admin.alter_user_groups("kim", add=["staff"])
    assert admin.remove_user("kim", keep_rights=True).removes == ("the password",)
    assert admin.remove_user("kim").removes == ("the membership of Group:staff",)
    with pytest.raises(ProtocolError) as missing:
        admin.remove_user("kim")
    assert missing.value.code is ErrorCode.RESOURCE_NOT_FOUND


def test_removing_a_user_named_star_keeps_the_entries_of_everyone(admin):
    entries = [allow(name, Operation.READ, "g", resource=ResourceType.GROUP) for name in "*x"]
    admin.create_acls(entries)
    admin.set_password("*", "secret")
    assert admin.remove_user("*").removes == ("the password",)
    assert set(entries) <= set(admin.describe_acls())


@in_loop
async def test_only_kafkas_request_leaves_the_connections_of_the_old_password(secure, admin):
    admin.set_password("carl", "first")
    clients = await connections(secure, "carl", "first")
    users.set_password(admin.cluster, "carl", "second", [*reversed(ScramMechanism)])
    await assert_served(clients)  # they use SCRAM-SHA-512, which is replaced first
    assert "are closed" in ottla(secure, "add", "carl", "--generate").error
    await assert_closed(clients)


@in_loop
async def test_kafkas_request_closes_the_connections_of_a_pairs_other_mechanism(secure, admin):
    admin.set_password("cleo", "first")
    clients = await connections(secure, "cleo", "first")
    users.set_password(admin.cluster, "cleo", "second", [*ScramMechanism])
    await assert_closed(clients)
    assert ways_in(secure, "cleo", "first") == []
    assert ways_in(secure, "cleo", "second") == [*MECHANISMS, "HTTP"]


@in_loop
async def test_a_kept_password_works_everywhere_until_the_next_change(secure, admin):
    admin.set_password("dora", "old", iterations=5_000)
    clients = await connections(secure, "dora", "old")
    with web.client(secure) as console:
        web.log_in(console, "dora", "old")
        done = ottla(secure, "add", "dora", "--generate", "--keep-old", "24h", "--json")
        new = json.loads(done.output)["password"]
        assert "The old password works for another 2" in done.error
        await assert_served(clients)
        assert console.get("/console/topics").status_code == 200
        clients += await connections(secure, "dora", "old")
        assert (
            ways_in(secure, "dora", "old") == ways_in(secure, "dora", new) == [*MECHANISMS, "HTTP"]
        )
        with admin_of(secure, "dora", "old") as old, pytest.raises(ProtocolError, match="is wrong"):
            old.change_password("dora", "old", "taken over")
        with admin_of(secure, "dora", new) as dora:
            assert dora.change_password("dora", new, "newest", keep_old=DAY).old_works_for
        await assert_closed(clients)
        assert console.get("/console/topics").status_code == 303
    assert ways_in(secure, "dora", "old") == []
    assert ways_in(secure, "dora", new) == [*MECHANISMS, "HTTP"]


@in_loop
async def test_users_who_change_or_remove_their_own_password_get_the_response(secure, admin):
    admin.set_password("eve", "old")
    others = await connections(secure, "eve", "old")
    with admin_of(secure, "eve", "old") as eve:
        assert eve.change_password("eve", "old", "new").ends_connections
        await assert_closed(others)
        eve.delete_user("eve")
    assert ways_in(secure, "eve", "new") == []


def test_a_kept_password_expires_and_survives_a_restart_until_then(secure, admin):
    admin.set_password("fred", "old")
    admin.set_password("fred", "new", keep_old=DAY)
    secure.stop_all()
    secure.start_all()
    assert ways_in(secure, "fred", "old") == [*MECHANISMS, "HTTP"]
    secure.advance(DAY)
    assert ways_in(secure, "fred", "old") == []
    assert ways_in(secure, "fred", "new") == [*MECHANISMS, "HTTP"]
