"""Checking and registering schemas in the console, and its pages of aliases."""

import html
import json
import re

import pytest

from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import log_in, ok, text_of, token_of
from tests.support.waiting import wait_until

FORM = "/console/schemas/new"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, secure=True, settings={"audit.log.topic": "audit"}) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def http(cluster):
    login = (cluster.security.user, cluster.security.password)
    with web.client(cluster, auth=login) as http:
        log_in(http, *login)
        yield http


def send(http, action, subject, schema='"int"', **more):
    form = {"token": token_of(http.get(FORM)), "subject": subject, "schema": schema, "kind": "AVRO"}
    return http.post(FORM, data={**form, "action": action, **more}, follow_redirects=True)


def test_a_check_stores_nothing_and_a_refusal_keeps_the_input(http):
    name = "a/b ü?%2F"
    assert "would begin a new subject" in text_of(send(http, "check", name))
    assert send(http, "register", name, token="old").status_code == 403
    assert name not in ok(http.get("/subjects"))
    assert "is registered" in text_of(send(http, "register", name))
    assert "and compatible at the level BACKWARD" in text_of(send(http, "check", name, '"long"'))
    assert "not compatible" in text_of(send(http, "check", name, '"string"'))
    for schema, status in (('"string"', 409), ("</textarea>{", 422)):
        page = send(http, "register", name, schema)
        assert (page.status_code, schema in text_of(page)) == (status, True)
    for action in ("check", "register"):
        assert "already, as version 1" in text_of(send(http, action, name))
    assert "is no reference" in text_of(send(http, "check", name, references="x"))


@pytest.mark.parametrize(
    ("kind", "name", "used", "schema"),
    [
        ("AVRO", "F", '{"type": "fixed", "name": "F", "size": 1}', '["null", "F"]'),
        ("JSON", "f.json", "{}", json.dumps({"$ref": "f.json", "title": "ü" * 20_000})),
        ("PROTOBUF", "f.proto", "message F {}", 'import "f.proto";\nmessage M {}\n'),
    ],
    ids=["Avro", "JSON Schema", "Protobuf"],
)
def test_an_unchanged_copy_with_its_references_is_the_same_schema(http, kind, name, used, schema):
    assert send(http, "register", f"used-{kind}", used, kind=kind).is_success
    page = send(http, "register", kind, schema, kind=kind, references=f"{name} = used-{kind}")
    assert "is registered" in text_of(page)
    copy = http.get(FORM, params={"subject": kind}).text
    areas = re.findall(r'<textarea name="(\w+)"[^>]*>\n?([^<]*)', copy)
    fields = {field: html.unescape(text).replace("\n", "\r\n") for field, text in areas}
    assert fields["references"] == f"{name}=used-{kind}:1"
    assert "already, as version 1" in text_of(send(http, "register", kind, kind=kind, **fields))


def test_an_alias_is_shown_and_the_form_does_not_follow_it(http):
    for subject in ("target", "renamed"):
        send(http, "register", subject)
    for alias in ("renamed", "short"):
        ok(http.put(f"/config/{alias}", json={"alias": "target"}))
        assert f"{alias} alias of target" in text_of(http.get("/console/schemas?sort=type"))
        assert "an alias of target" in text_of(http.get(f"/console/schema?subject={alias}"))
        assert "an alias of 'target'" in text_of(send(http, "register", f":.:{alias}", '"long"'))
    assert "subject: renamed, short." in text_of(http.get("/console/schema?subject=target"))
    assert ok(http.get("/subjects/target/versions")) == [1]


def test_the_form_has_the_rights_of_its_user_who_is_in_the_audit_log(cluster, http):
    for subject in ("readable", "secret"):
        send(http, "register", subject)
    ok(http.put("/config/secret-alias", json={"alias": "readable"}))
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        for name, operation in {"readable": Operation.READ, "own": Operation.WRITE}.items():
            right = (name, "User:dev", "*", operation, AclPermission.ALLOW)
            admin.create_acls([Acl(ResourceType.SUBJECT, PatternType.LITERAL, *right)])
        admin.set_password("dev", "a password")
    with web.client(cluster) as dev:
        wait_until(lambda: log_in(dev, "dev", "a password").is_redirect)
        assert "and compatible" in text_of(send(dev, "check", "readable", '"long"'))
        for refused in (
            send(dev, "register", "readable", '"long"'),
            send(dev, "check", "secret"),
            send(dev, "register", "own", references="s=secret"),
            dev.get(FORM, params={"subject": "secret"}),
        ):
            assert refused.status_code == 403
        assert "is registered" in text_of(send(dev, "register", "own"))
        for path in ("schemas", "schema?subject=readable"):
            assert "secret" not in dev.get(f"/console/{path}").text
    for what in ("own and result = allowed", "readable and result != allowed"):
        query = {"filter": f"principal = User:dev and resource_name = {what}"}
        wait_until(
            lambda q=query: http.get("/v1/topics/audit/records", params=q).json().get("records")
        )


def test_a_schema_is_checked_again_if_its_subject_has_changed_since_the_check(http):
    def checked_of(page):
        return re.search(r'name="checked" value="([^"]*)"', page.text)[1]

    send(http, "register", "raced")
    checked = checked_of(send(http, "check", "raced", '["long", "null"]'))
    send(http, "register", "raced", '"long"')
    page = send(http, "register", "raced", '["long", "null"]', checked=checked)
    assert (page.status_code, "Changes since version 2" in text_of(page)) == (409, True)
    assert ok(http.get("/subjects/raced/versions")) == [1, 2]
    for result in ("is registered", "already, as version 3"):
        assert result in text_of(
            send(http, "register", "raced", '["long", "null"]', checked=checked_of(page))
        )
