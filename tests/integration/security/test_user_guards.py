"""Changes of users neither grant access nor lock anyone out by accident."""

import re
from datetime import timedelta

import pytest

from ottla.client import Admin, AuthenticationError
from ottla.client.administration import accounts
from ottla.core.security import acl_words
from ottla.core.security.acls import AclPermission, Operation, ResourceType
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.in_loop import in_loop
from tests.support.security.sasl_client import log_in
from tests.support.security.user_accounts import admin_of, allow, ottla

DAY = timedelta(days=1)


@pytest.fixture(scope="module")
def secure():
    settings = {"super.users": "User:admin;Group:root"}
    with Cluster(brokers=1, secure=True, settings=settings) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        yield admin


def reading(permission, principal, topic):
    resources = [acl_words.parse_resource(f"topic:{topic}")]
    return acl_words.entries(permission, principal, "read", resources, ["*"], prefix=False)[0]


def denial(principal, topic):
    return reading(AclPermission.DENY, principal, topic)


def send(http, path, **form):
    return http.post(
        f"/console/{path}", data={**form, "token": web.token_of(http.get("/console/"))}
    )


def groups_of(admin, name):
    return admin.describe_accounts([name])[0].groups


def test_a_removed_user_leaves_groups_that_grant_and_keeps_their_denials(admin, monkeypatch):
    groups = ["barred", "mixed", "root"]
    admin.set_password("bob", "secret")
    admin.alter_user_groups("bob", add=groups)
    admin.create_acls([denial(f"Group:{group}", group) for group in groups])
    admin.create_acls([reading(AclPermission.ALLOW, "Group:mixed", "pay")])

    def interrupt(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(accounts, "alter_groups", interrupt)
        with pytest.raises(KeyboardInterrupt):
            admin.remove_user("bob")
    own = {acl for acl in admin.describe_acls() if acl.principal == "User:bob"}
    assert own == {denial("User:bob", "mixed"), denial("User:bob", "root")}
    admin.remove_user("bob")
    assert groups_of(admin, "bob") == ("barred",)


def test_leaving_a_group_with_denials_needs_the_option(secure, admin):
    admin.alter_user_groups("cleo", add=["temps"])
    admin.create_acls([denial("Group:temps", "cards")])
    refused = ottla(secure, "leave", "cleo", "Group:temps", "--yes").error
    assert "topic:cards" in refused
    assert "needs --deny" in refused
    assert groups_of(admin, "cleo") == ("temps",)
    assert "topic:cards" in ottla(secure, "leave", "cleo", "temps", "--deny").error
    assert groups_of(admin, "cleo") == ()


def test_the_console_names_the_denials_before_a_user_leaves_their_group(secure, admin):
    admin.set_password("chief", "secret")
    admin.create_acls(
        [allow("chief", Operation.ALL, "kafka-cluster", resource=ResourceType.CLUSTER)]
    )
    admin.alter_user_groups("dan", add=["guests"])
    admin.create_acls([denial("Group:guests", "wages")])
    with web.client(secure) as console:
        web.log_in(console, "chief", "secret")
        asked = send(console, "users?edit=dan", action="leave", group="guests")
        assert "topic:wages" in console.get(asked.headers["location"]).text
        assert groups_of(admin, "dan") == ("guests",)
        path = "users?edit=dan&leave=guests"
        plan = re.search(r'name="plan" value="(\w+)"', console.get(f"/console/{path}").text)[1]
        send(console, path, action="leave", group="guests", confirm="on", plan=plan)
    assert groups_of(admin, "dan") == ()


def test_an_administrator_cannot_remove_itself(secure, admin):
    admin.set_password("other", "secret")
    assert "another administrator" in ottla(secure, "remove", "other", "admin", "--yes").error
    assert len(admin.describe_users(["admin", "other"])) == 2


def test_a_second_rotation_warns_that_it_ends_the_first_old_password(secure, admin):
    admin.set_password("erin", "first")
    rotation = ("add", "erin", "--generate", "--keep-old", "1h")
    assert "earlier password" not in ottla(secure, *rotation).error
    assert "earlier password of erin is kept" in ottla(secure, *rotation, "--dry-run").error
    assert "earlier password of erin is kept" in ottla(secure, *rotation).error


@in_loop
async def test_setting_the_current_password_again_ends_only_the_old_one(secure, admin):
    (node,) = secure.node_ids
    admin.set_password("fay", "old")
    old, _ = await log_in(secure, node, "fay", "old")
    admin.set_password("fay", "new", keep_old=DAY)
    new, _ = await log_in(secure, node, "fay", "new")
    with web.client(secure) as console:
        web.log_in(console, "fay", "new")
        admin.set_password("fay", "new")
        assert await old.is_closed()
        assert (await new.ask(MetadataRequest(), 12)).brokers
        assert console.get("/console/topics").status_code == 200
    with admin_of(secure, "fay", "old") as client, pytest.raises(AuthenticationError):
        client.list_topics()
