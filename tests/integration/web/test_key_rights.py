"""What the command and the console do if a user may not search a compacted topic for a key."""

import pytest

from ottla.client import Admin
from ottla.core.security.acls import Operation
from ottla.testing import Cluster
from tests.support.client.command_line import run_in_process
from tests.support.http import web
from tests.support.http.web import log_in, text_of, token_of
from tests.support.security.user_accounts import allow
from tests.support.waiting import wait_until

PASSWORD = "a long password"
RIGHTS = {
    "writer": (Operation.WRITE,),
    "describer": (Operation.WRITE, Operation.DESCRIBE_CONFIGS),
    "reader": (Operation.WRITE, Operation.READ),
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, secure=True) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.create_topic("table", 6, configs={"cleanup.policy": "compact"})
            for user, operations in RIGHTS.items():
                admin.set_password(user, PASSWORD)
                admin.create_acls([allow(user, operation, "table") for operation in operations])
        with web.client(cluster, auth=("reader", PASSWORD)) as http:
            url = "/v1/topics/table/records?partition=1&key=alice"
            wait_until(lambda: http.post(url, content=b"old").is_success)
        yield cluster
        web.check_no_errors(cluster)


@pytest.mark.parametrize("user", RIGHTS)
def test_a_value_causes_a_warning_and_a_tombstone_needs_the_right_to_read(
    cluster, user, monkeypatch, tmp_path
):
    monkeypatch.setenv("OTTLA_USER", user)
    password_file = tmp_path / "password"
    password_file.touch(0o600)
    password_file.write_text(PASSWORD)
    monkeypatch.setenv("OTTLA_PASSWORD_FILE", str(password_file))
    monkeypatch.setenv("OTTLA_TLS_CA", cluster.client_config["ssl.ca.location"])
    command = ("produce", "table", "--bootstrap", cluster.bootstrap, "--key")
    sent = run_in_process(*command, "bob", stdin=b"new\n", code=0)
    assert "warning: you may not read" in sent.errors
    deleted = run_in_process(*command, "alice", "--tombstone")
    assert (deleted.code == 0) == (user == "reader"), deleted.errors
    assert ("you may not read topic 'table'" in deleted.errors) == (user != "reader")

    with web.client(cluster) as http:
        log_in(http, user, PASSWORD)
        url = "/console/topics/table/produce"
        form = {"action": "produce", "token": token_of(http.get(url))}
        page = http.post(url, data=form | {"key": "bob", "value": "x"}, follow_redirects=True)
        assert "You lack the rights to check" in text_of(page)
        page = http.post(url, data=form | {"key": "alice", "kind": "null"}, follow_redirects=True)
        if user == "reader":
            assert "/records/1/" in str(page.url)
        else:
            assert "enter the partition" in text_of(page)
