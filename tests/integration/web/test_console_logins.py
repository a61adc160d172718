"""A user with a client certificate or an OAuth token works in the console, with own rights."""

import contextlib
import json
import ssl

import pytest

from broker.api.security.settings import STANDARD_AUTHORIZER
from ottla.client import Admin, Producer
from ottla.core.security.acls import Operation, ResourceType
from tests.support.http import web
from tests.support.http.web import text_of, token_of
from tests.support.security.sasl_cluster import PROVIDER, sasl_cluster
from tests.support.security.secured_cluster import secured_cluster
from tests.support.security.user_accounts import allow


@contextlib.contextmanager
def certificate_logins(folder):
    """Yield a cluster, and a function that returns the HTTP client of a user."""
    with secured_cluster(folder) as secured, contextlib.ExitStack() as stack:
        cluster = secured.cluster

        def log_in(user):
            signed = secured.authority.sign(user)
            tls = ssl.create_default_context(cafile=signed.authority)
            tls.load_cert_chain(signed.certificate, signed.key)
            url = f"https://{cluster.http_address(1)}"
            return stack.enter_context(web.client(cluster, base_url=url, verify=tls))

        yield cluster, log_in


@contextlib.contextmanager
def token_logins(folder):
    """Yield a cluster, and a function that returns the HTTP client of a user."""
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    with sasl_cluster(folder, settings) as secured, contextlib.ExitStack() as stack:

        def log_in(user):
            http = stack.enter_context(web.client(secured.cluster))
            form = {"token": token_of(http.get("/console/login")), "bearer": PROVIDER.token(user)}
            assert http.post("/console/login", data=form).status_code == 303
            return http

        yield secured.cluster, log_in


@pytest.fixture(scope="module", params=[certificate_logins, token_logins])
def logins(request, tmp_path_factory):
    with request.param(tmp_path_factory.mktemp("logins")) as (cluster, log_in):
        with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
            for name in ("hers", "secret"):
                admin.create_topic(name, 1)
                producer.send(name, json.dumps({"topic": name}).encode())
                admin.set_offsets(f"{name}-group", {(name, 0): 0})
            admin.create_acls(
                [
                    allow("carol", Operation.READ, "hers"),
                    allow("carol", Operation.WRITE, "hers"),
                    allow("carol", Operation.READ, "hers-group", resource=ResourceType.GROUP),
                    allow("erin", Operation.READ, "hers"),
                    allow("root", Operation.ALL, "kafka-cluster", resource=ResourceType.CLUSTER),
                ]
            )
        yield log_in
        web.check_no_errors(cluster)


def send(http, path, **form):
    return http.post(f"/console/{path}", data={"token": token_of(page_of(http, path)), **form})


def page_of(http, path):
    page = http.get(f"/console/{path}")
    assert page.status_code == 200, (path, text_of(page))
    return page


def test_the_pages_show_only_what_the_user_may_see(logins):
    carol = logins("carol")
    for path, text in {
        "": "Brokers up",
        "topics": "hers",
        "topics/hers": "End offset",
        "topics/hers/records": '"hers"',
        "topics/hers/records/0/0": '"hers"',
        "topics/hers/consumers": "hers-group",
        "deleted-topics": "that you may see",
        "groups": "hers-group",
        "group?id=hers-group": "hers",
        "brokers": "need the right to describe the cluster",
        "password": "You have no password",
    }.items():
        page = page_of(carol, path)
        assert text in text_of(page), path
        assert "User:carol" in page.text
        assert "secret" not in page.text
    for path in ("topics/secret/records", "group?id=secret-group", "clients", "users", "rights"):
        assert carol.get(f"/console/{path}").status_code == 403, path


def test_the_pages_of_the_cluster_serve_an_administrator(logins):
    root = logins("root")
    for path in ("brokers/1", "clients", "reassignments", "mirrors", "quotas", "users"):
        page_of(root, path)
    assert "User:carol" in text_of(page_of(root, "rights"))
    assert "leads the quorum" in text_of(page_of(root, "brokers"))


def test_a_change_needs_the_right_of_the_user_who_sends_it(logins):
    carol, erin = logins("carol"), logins("erin")
    path = "topics/hers/produce"
    assert send(carol, path, action="produce", value="by-carol").status_code == 303

    form = {"action": "produce", "value": "by-erin"}
    # Erin may not open the form, so her token comes from another page.
    form["token"] = token_of(page_of(erin, "schemas/new"))
    refused = erin.post(f"/console/{path}", data=form)
    assert refused.status_code == 403
    assert "expired" not in text_of(refused)
    records = text_of(page_of(erin, "topics/hers/records"))
    assert ("by-carol" in records, "by-erin" in records) == (True, False)


def test_a_form_without_its_token_changes_nothing(logins):
    """A browser sends a certificate or a cookie by itself, so neither proves the user's intent."""
    carol = logins("carol")
    form = {"action": "produce", "value": "forged"}
    assert carol.post("/console/topics/hers/produce", data=form).status_code == 403
    assert "forged" not in text_of(page_of(carol, "topics/hers/records"))
