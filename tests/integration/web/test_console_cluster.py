"""The console shows the Raft quorum and a broker's settings, and opens a topic on its records."""

import re

import pytest

from ottla.client import Admin
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.core.security.acls import CLUSTER_NAME, Operation, ResourceType
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import text_of, token_of
from tests.support.security.user_accounts import allow
from tests.support.waiting import wait_until

SECRET = "the key of this test"


@pytest.fixture(scope="module")
def secure():
    with Cluster(3, secure=True, settings={"delegation.token.secret.key": SECRET}) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        yield admin


@pytest.fixture
def console_of(secure, admin):
    """Return a function that logs in a new user with the given ACLs."""
    with web.client(secure) as http:

        def log_in(user, *acls):
            admin.create_acls([allow(user, Operation.DESCRIBE, "listed"), *acls])
            admin.set_password(user, "password")  # a broker that knows it also knows the ACLs
            http.cookies.clear()
            wait_until(lambda: web.log_in(http, user, "password").status_code == 303)
            return http

        yield log_in


def on_cluster(user, operation):
    return allow(user, operation, CLUSTER_NAME, resource=ResourceType.CLUSTER)


def brokers_page(http):
    page = http.get("/console/brokers")
    assert page.status_code == 200
    return text_of(page)


def test_every_broker_names_the_same_leader_at_every_refresh(secure, admin):
    """Some UIs for Kafka show a random broker as the active controller."""
    leader_id = admin.describe_quorum().leader_id
    for node_id in secure.node_ids:
        with web.client(secure, node_id) as http:
            web.log_in(http, secure.security.user, secure.security.password)
            wait_until(lambda: len(re.findall(r"er in sync [\d,]+ 0 now", brokers_page(http))) == 3)
            for _ in range(3):
                text = brokers_page(http)
                assert f"Node {leader_id} is the active controller" in text
                assert re.findall(r"(\d) \S+:\d+ leader", text) == [str(leader_id)]


def test_a_broker_shows_its_own_settings_with_their_sources_and_no_secret(admin, console_of):
    for broker, name in (("2", "log.retention.ms"), ("", "log.roll.ms")):
        change = ConfigChange(name, ConfigOperation.SET, "172800000")
        admin.alter_configs(ConfigResource(ResourceKind.BROKER, broker), [change])
    http = console_of("operator", on_cluster("operator", Operation.DESCRIBE_CONFIGS))
    assert 'href="/console/brokers/2"' in http.get("/console/brokers").text
    wait_until(lambda: "log.roll.ms 2 d cluster" in text_of(http.get("/console/brokers/2")))
    page = http.get("/console/brokers/2")
    text = text_of(page)
    assert "node.id 2 broker" in text
    assert text.index("log.retention.ms 2 d broker (dynamic)") < text.index("password not set")
    assert "delegation.token.secret.key hidden broker" in text
    assert SECRET not in page.text
    other = text_of(http.get("/console/brokers/1?q=LOG.retention.ms"))
    assert "log.retention.ms 7 d default" in other
    assert "node.id" not in other
    for unknown in ("4", "-1", "02", "x"):
        assert http.get(f"/console/brokers/{unknown}").status_code == 404


def test_a_missing_right_hides_only_its_own_part(console_of):
    """In some UIs for Kafka, a refused DescribeConfigs breaks the whole page."""
    http = console_of("guest")
    text = brokers_page(http)
    assert "is the active controller" in text
    assert "The voters and their lag need the right" in text
    assert "Raft listener" not in text
    http = console_of("watcher", on_cluster("watcher", Operation.DESCRIBE))
    assert "Raft listener" in brokers_page(http)
    assert "/console/brokers/1" not in http.get("/console/brokers").text
    refused = http.get("/console/brokers/1")
    assert refused.status_code == 403
    assert "needs the right 'describe-configs' on the cluster" in text_of(refused)


def test_a_topic_opens_on_its_records_if_the_user_may_read_them(admin, console_of):
    admin.create_topic("listed", 1)
    rights = (Operation.CREATE, Operation.READ, Operation.DELETE)
    http = console_of("owner", *(allow("owner", right, "owned") for right in rights))
    form = {"action": "create", "name": "owned", "token": token_of(http.get("/console/topics"))}
    created = http.post("/console/topics", data=form, follow_redirects=True)
    assert (created.status_code, created.url.path) == (200, "/console/topics/owned/records")
    assert "The topic is created" in text_of(created)
    assert "Delete" not in text_of(created)
    links = re.findall(r'<th scope="row"><a href="([^"]+)"', http.get("/console/topics").text)
    assert links == ["/console/topics/listed", "/console/topics/owned/records"]
    assert http.get(links[0]).status_code == 200
    assert "Delete the topic" in text_of(http.get("/console/topics/owned"))


def test_the_page_follows_the_loss_of_the_leader_and_then_of_the_quorum():
    with Cluster(3) as cluster:
        first = cluster.controller()
        survivor, second = (node_id for node_id in cluster.node_ids if node_id != first)
        with web.client(cluster, survivor) as http:

            def wait_for(pattern):
                wait_until(lambda: re.search(pattern, brokers_page(http)), pattern)

            wait_for(rf"{first} \S+ leader in sync")
            cluster.kill(first)
            wait_for(rf"2 of 3\. The quorum needs 2, so it cannot .* {first} \S+ follower silent")
            wait_for(r"fenced")
            down = http.get(f"/console/brokers/{first}")
            assert (down.status_code, "is fenced" in text_of(down)) == (503, True)

            cluster.kill(second)
            wait_for("reaches no active controller")
            assert "is the active controller" not in brokers_page(http)
            wait_until(lambda: "Brokers up1 of 3" in text_of(http.get("/console/")))
            for path in ("", "topics", "reassignments"):
                text = text_of(http.get(f"/console/{path}"))
                assert text.count("reaches no active controller") == 1, text
            assert f"node.id {survivor}" in text_of(http.get(f"/console/brokers/{survivor}"))

            cluster.start_all()
            wait_for(r"(er in sync .*){3}")


def test_the_page_does_not_wait_for_a_leader_that_hangs():
    with Cluster(3) as cluster:
        survivor = cluster.controller() % 3 + 1
        with web.client(cluster, survivor) as http:
            wait_until(lambda: "Raft listener" in brokers_page(http))
            for node_id in {*cluster.node_ids} - {survivor}:
                cluster.pause(node_id)
            page = http.get("/console/brokers")
            cluster.kill_all()
    # On a slow machine, the broker already refuses all pages.
    assert re.search("[nN]o active controller|may be cut off", page.text)
    assert page.elapsed.total_seconds() < 7  # other operations of the console may take 8 s
