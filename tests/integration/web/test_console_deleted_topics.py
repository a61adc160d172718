"""The console lists the deleted topics that a user may see, and undeletes one by its id."""

import pytest

from ottla.client import Admin
from ottla.core.identifiers import uuid_text
from ottla.core.security.acls import Operation
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import ok, text_of
from tests.support.security.user_accounts import allow

PAGE = "/console/deleted-topics"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, secure=True, settings={"ottla.topic.undelete.ms": 86_400_000}) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        yield admin


@pytest.fixture
def http(cluster):
    """An administrator's session."""
    with web.client(cluster, follow_redirects=True) as http:
        web.log_in(http, cluster.security.user, cluster.security.password)
        yield http


@pytest.fixture
def api(cluster):
    with web.client(cluster, auth=(cluster.security.user, cluster.security.password)) as api:
        yield api


def create(admin, api, name, value):
    """Create a topic with one record, and return its id."""
    topic_id = admin.create_topic(name, 1).topic_id
    ok(api.post(f"/v1/topics/{name}/records", content=value))
    return uuid_text(topic_id)


def values_of(api, name):
    return [record["value"] for record in web.read_all(api, name)]


def send(http, path, **form):
    return http.post(path, data={"token": web.token_of(http.get("/console/")), **form})


def undelete(http, topic_id, name):
    return send(http, f"{PAGE}?edit={topic_id}", action="undelete", topic_id=topic_id, name=name)


def test_the_message_after_a_deletion_leads_to_the_undeletion(admin, api, http):
    topic_id = create(admin, api, "orders", "one")
    admin.set_offsets("billing", {("orders", 0): 1})
    deleted = send(http, "/console/topics/orders", action="delete", confirm="orders")
    assert f'<a href="{PAGE}">undelete it</a>' in deleted.text
    assert f"?edit={topic_id}" in http.get(PAGE).text

    page = undelete(http, topic_id, "orders")
    assert "The topic orders is undeleted." in text_of(page)
    assert topic_id not in page.text
    assert values_of(api, "orders") == ["one"]
    assert admin.committed_offsets("billing") == {("orders", 0): 1}
    assert "undeleted already" in text_of(undelete(http, topic_id, "orders-twice"))


def test_one_of_two_deleted_namesakes_returns_under_another_name(admin, api, http):
    first_id = create(admin, api, "prices", "first")
    admin.delete_topic("prices")
    second_id = create(admin, api, "prices", "second")
    admin.delete_topic("prices")
    create(admin, api, "prices", "live")
    listing = text_of(http.get(PAGE))
    assert listing.index(second_id) < listing.index(first_id)

    refused = undelete(http, first_id, "prices")
    assert (refused.status_code, "enter another name" in text_of(refused)) == (409, True)
    for name in ("", "a b", "x" * 250):
        assert undelete(http, first_id, name).status_code == 422
    page = text_of(undelete(http, first_id, "prices-before"))
    assert "Clients of prices still use the newer topic" in page
    assert second_id in page
    assert (values_of(api, "prices-before"), values_of(api, "prices")) == (["first"], ["live"])


def test_a_user_undeletes_only_own_deletions_and_needs_read_for_another_name(cluster, admin, api):
    foreign_id = create(admin, api, "exports", "foreign")
    admin.delete_topic("exports")
    own_id = create(admin, api, "exports", "own")
    admin.set_password("bob", "p")
    admin.create_acls([allow("bob", Operation.DELETE, "exports")])
    with web.client(cluster, auth=("bob", "p")) as bobs_api:
        ok(bobs_api.delete("/v1/topics/exports"))
    with web.client(cluster, follow_redirects=True) as bob:
        web.log_in(bob, "bob", "p")
        listing = text_of(bob.get(PAGE))
        assert own_id in listing
        assert foreign_id not in listing
        assert "Undelete" not in listing
        assert undelete(bob, own_id, "exports").status_code == 403

        admin.create_acls([allow("bob", Operation.CREATE, name) for name in ("exports", "bobs")])
        assert undelete(bob, foreign_id, "exports").status_code == 404
        assert undelete(bob, own_id, "bobs").status_code == 403
        assert "is undeleted" in text_of(undelete(bob, own_id, "exports"))
    assert values_of(api, "exports") == ["own"]
