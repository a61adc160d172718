"""The schema registry through real brokers: what the node adds to the REST API."""

import re
import subprocess

import pytest

from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import ok
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/develop/schemas.md"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, secure=True) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def http(cluster):
    with web.client(cluster, auth=(cluster.security.user, cluster.security.password)) as http:
        yield http


@pytest.mark.needs("curl")
def test_the_examples_print_what_the_manual_shows(cluster):
    blocks = re.findall(r"^```console\n(.*?)^```", PAGE.read_text("utf-8"), re.M | re.S)
    examples = re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", "".join(blocks), re.M)
    assert len(examples) >= 4
    login = f"{cluster.security.user}:{cluster.security.password}"
    for command, shown in examples:
        own = re.sub(r"localhost:1009\d", cluster.http_address(1), command)
        arguments = ["bash", "-c", f'{own} -u "$0"', login]
        output = subprocess.check_output(arguments, text=True, timeout=web.SECONDS_MAX)
        pattern = ".*".join(map(re.escape, shown.strip().split("…")))
        assert re.fullmatch(pattern, output), (command, output)


def test_the_nodes_refusals_have_the_registrys_form(cluster, http):
    with web.client(cluster) as stranger:
        refused = stranger.get("/subjects")
    assert (refused.status_code, refused.json()["error_code"]) == (401, 401)
    assert refused.headers["content-type"] == "application/vnd.schemaregistry.v1+json"
    assert "Basic" in refused.headers["www-authenticate"]
    foreign = http.put("/mode", json={"mode": "READONLY"}, headers={"origin": "http://a.example"})
    assert foreign.json()["error_code"] == 403


def test_the_nodes_own_responses_follow_changes_of_schemas_and_rights(cluster, http):
    latest = "/subjects/kept/versions/latest"
    kept = f"{latest}?relayed=true"  # with an option, the web process responds the first time
    who = ("User:reader", "*", Operation.READ)
    allow, deny = (
        Acl(ResourceType.SUBJECT, PatternType.LITERAL, "kept", *who, permission)
        for permission in (AclPermission.ALLOW, AclPermission.DENY)
    )
    with (
        Admin(cluster.bootstrap, security=cluster.security) as admin,
        web.client(cluster, auth=("reader", "a password")) as reader,
    ):
        admin.set_password("reader", "a password")
        wait_until(lambda: reader.get("/subjects").is_success)
        for version, schema in enumerate(('"int"', '"long"'), 1):
            registered = ok(http.post("/subjects/kept/versions", json={"schema": schema}))
            by_id = f"/schemas/ids/{registered['id']}"
            assert registered["version"] == version
            assert [ok(http.get(path)) for path in (latest, kept, kept)] == [registered] * 3
            assert ok(http.get(by_id)) == ok(http.get(f"{by_id}?relayed=true"))
            for path in (latest, kept, by_id):
                assert reader.get(path).json()["error_code"] == 40301
        admin.create_acls([allow])
        wait_until(lambda: reader.get(kept).is_success)
        assert reader.delete(latest).json()["error_code"] == 40301
        admin.create_acls([deny])
        wait_until(lambda: reader.get(latest).status_code == 403)
        assert reader.get(kept).status_code == 403
    assert [ok(http.delete(latest)) for _ in range(2)] == [2, 1]
