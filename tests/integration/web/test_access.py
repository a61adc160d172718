"""Who reaches the console and the HTTP API, and with which rights."""

import json
import ssl
import time

import httpx2
import pytest

from ottla.client import Admin
from ottla.core.security.acls import Operation
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.http import web
from tests.support.http.web import events, log_in, ok, problem, text_of, token_of
from tests.support.security.certificates import Authority
from tests.support.security.sasl_cluster import PASSWORD, PROVIDER, USER, sasl_cluster
from tests.support.security.secured_cluster import secured_cluster
from tests.support.security.user_accounts import allow
from tests.support.waiting import wait_until

PROXY = "127.0.0.3"


@pytest.fixture(scope="module")
def secure():
    with Cluster(brokers=3, secure=True, settings={"audit.log.topic": "audit"}) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.create_topic("public", 3)
            admin.create_topic("secret", 3)
            admin.set_password("reader", "pass:wörd")
            admin.create_acls([allow("reader", Operation.READ, "public")])
        for node_id in cluster.node_ids:
            with web.client(cluster, node_id, auth=("reader", "pass:wörd")) as reader:
                wait_until(lambda: reader.get("/v1/topics/public").is_success)
        yield cluster
        web.check_no_errors(cluster)


def as_admin(cluster):
    return web.client(cluster, auth=(cluster.security.user, cluster.security.password))


def test_another_host_name_is_refused_except_by_probes(http):
    for path in ("/console/", "/v1/topics", "/openapi.json"):
        refused = http.get(path, headers={"host": "rebound.example:80"})
        assert "http.allowed.hosts" in problem(refused, 421)
    assert http.get("/metrics", headers={"host": "rebound.example"}).is_success
    assert http.get("/v1/topics", headers={"host": "localhost:1"}).is_success


@pytest.mark.parametrize(
    "headers",
    [{"origin": "http://other.example"}, {"origin": "null"}, {"sec-fetch-site": "same-site"}],
)
def test_a_page_of_another_site_cannot_produce(http, topic, headers):
    refused = http.post(f"/v1/topics/{topic}/records", content=b"x", headers=headers)
    assert "another site" in problem(refused, 403)
    assert web.read_all(http, topic) == []


def test_an_open_console_asks_no_login_but_the_token_of_its_forms(cluster, http):
    form = {"action": "create", "name": "by-form"}
    with web.client(cluster, 2) as other:
        foreign = token_of(other.get("/console/topics"))
    for token in ("", foreign, "é"):
        assert http.post("/console/topics", data={**form, "token": token}).status_code == 403
    problem(http.get("/v1/topics/by-form"), 404)
    page = http.get("/console/topics")
    assert "default-src 'none'" in page.headers["content-security-policy"]
    assert http.post("/console/topics", data={**form, "token": token_of(page)}).status_code == 303
    ok(http.get("/v1/topics/by-form"))


def test_a_secure_cluster_asks_for_a_login(secure):
    with web.client(secure) as http:
        refused = http.get("/v1/topics")
        assert "password" in problem(refused, 401)
        assert refused.headers["www-authenticate"].startswith("Basic")
        wrong = [http.get("/v1/topics", auth=(user, "wrong")) for user in ("reader", "nobody")]
        assert problem(wrong[0], 401) == problem(wrong[1], 401)
        for header in ("Basic !", "Basic /w==", "Bearer x", "Digest x"):
            problem(http.get("/v1/topics", headers={"authorization": header}), 401)
        assert http.get("/console/topics").headers["location"].startswith("/console/login")
        assert http.get("/health/live").is_success


def test_every_broker_applies_the_rights_of_the_user(secure):
    with as_admin(secure) as admin, web.client(secure, auth=("reader", "pass:wörd")) as reader:
        for index in range(3):
            for topic in ("public", "secret"):
                ok(admin.post(f"/v1/topics/{topic}/records?partition={index}", content=b"x"))
        assert [one["name"] for one in ok(reader.get("/v1/topics"))["topics"]] == ["public"]
        assert len(web.read_all(reader, "public")) >= 3
        assert ok(reader.get("/v1/topics/public"))["settings"] is None
        for refused in (
            reader.get("/v1/topics/secret/records"),
            reader.get("/v1/topics/secret/events"),
            reader.get("/v1/topics/secret"),
            reader.get("/v1/topics/missing"),
            reader.post("/v1/topics/public/records", content=b"x"),
            reader.post("/v1/topics", json={"name": "mine"}),
            reader.patch("/v1/topics/public", json={"settings": {"retention.ms": "1"}}),
            reader.delete("/v1/topics/public"),
            reader.post("/v1/groups/g/poll", json={"topic": "public"}),
            reader.get("/v1/groups/g"),
            reader.delete("/v1/groups/g"),
        ):
            problem(refused, 403)
            assert refused.json()["code"].endswith("_AUTHORIZATION_FAILED")


def test_the_right_to_create_a_topic_is_enough(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        admin.set_password("maker", "p")
        admin.create_acls([allow("maker", Operation.CREATE, "made")])
    with web.client(secure, auth=("maker", "p")) as http:
        assert wait_until(lambda: http.post("/v1/topics", json={"name": "made"}).is_success)


def test_rights_and_the_audit_log_see_the_address_of_the_http_client(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        admin.set_password("placed", "p")
        admin.create_acls([allow("placed", Operation.WRITE, "public", host="127.0.0.2")])
    options = {"auth": ("placed", "p")}
    elsewhere = httpx2.HTTPTransport(local_address="127.0.0.2")
    with (
        web.client(secure, **options) as here,
        web.client(secure, transport=elsewhere, **options) as there,
    ):
        for index in range(3):  # the leaders are three brokers
            url = f"/v1/topics/public/records?partition={index}"
            wait_until(lambda url=url: there.post(url, content=b"x").is_success)
            problem(here.post(url, content=b"x"), 403)
        problem(there.post("/v1/topics/secret/records", content=b"x"), 403)
        problem(there.delete("/v1/topics/public"), 403)
        problem(there.get("/v1/topics", auth=("placed", "wrong")), 401)
    wanted = {
        ("User:placed", "WRITE", "secret"),
        ("User:placed", "DELETE", "public"),
        ("User:ANONYMOUS", None, None),
    }

    def entries():
        found = [json.loads(one["value"]) for one in web.read_all(auditor, "audit")]
        return {
            (one["principal"], one.get("operation"), one.get("resource_name"))
            for one in found
            if one["host"] == "127.0.0.2" and one["result"] == "denied"
        }

    with as_admin(secure) as auditor:
        wait_until(lambda: auditor.get("/v1/topics/audit").is_success and entries() >= wanted)


def test_the_console_shows_and_changes_only_what_the_user_may(secure):
    with as_admin(secure) as admin, web.client(secure, follow_redirects=True) as http:
        ok(admin.post("/v1/topics/secret/records?partition=0", content=b"x"))
        offsets = [{"topic": "secret", "partition": 0, "offset": 0}]
        ok(admin.post("/v1/groups/secret-group/commit", json={"offsets": offsets}))
        assert "Invalid username or password" in text_of(log_in(http, "reader", "wrong"))
        assert "User:reader" in log_in(http, "reader", "pass:wörd").text
        for path in ("", "topics", "topics/public", "topics/public/records", "groups", "brokers"):
            page = http.get(f"/console/{path}")
            assert page.status_code == 200, path
            assert "secret" not in page.text
            assert 'name="action"' not in page.text
        for path in (
            *("topics/secret", "topics/secret/records/0/0", "topics/secret/records/0/0/value"),
            *("topics/secret/export", "topics/secret/export?as=csv"),
            *("topics/secret/new-records", "topics/public/settings", "topics/public/produce"),
            *("group?id=secret-group", "group/reset?id=secret-group", "dead-letters/secret"),
            *("dead-letters/secret/retry", "reassignments", "quotas", "users", "rights", "audit"),
            "clients",
        ):
            assert http.get(f"/console/{path}").status_code == 403, path
        token = token_of(http.get("/console/"))
        for path, form in {
            "topics": {"action": "create", "name": "mine"},
            "topics/public": {"action": "delete", "confirm": "public"},
            "topics/public/produce": {"action": "produce", "value": "x"},
        }.items():
            assert http.post(f"/console/{path}", data={**form, "token": token}).status_code == 403
        cookies = dict(http.cookies)
        assert "Log in" in text_of(http.post("/console/logout", data={"token": token}))
        with web.client(secure, cookies=cookies) as thief:
            assert thief.get("/console/").status_code == 303


def test_the_overview_shows_only_dead_letters_that_the_user_may_read(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin, as_admin(secure) as writer:
        admin.set_password("clerk", "p")
        for topic, right in (("listed.dlt", Operation.DESCRIBE), ("read.dlt", Operation.READ)):
            admin.create_acls([allow("clerk", right, topic)])
            admin.create_topic(topic, 1)
            url = f"/v1/topics/{topic}/records"
            wait_until(lambda url=url: writer.post(url, content=b"x").is_success)
    with web.client(secure) as http:
        log_in(http, "clerk", "p")
        wait_until(lambda: "1 in read.dlt (you lack" in text_of(http.get("/console/")))
        page = http.get("/console/").text
    assert "listed.dlt" not in page
    assert "not counted" not in page


def test_a_login_leads_only_to_the_console(secure):
    with web.client(secure) as http:
        cookie = log_in(http, "reader", "pass:wörd").headers["set-cookie"].lower()
        assert "httponly" in cookie
        assert "samesite" in cookie
        for target in ("//other.example/", "https://other.example/console/"):
            assert (
                http.get("/console/login", params={"next": target}).headers["location"]
                == "/console/"
            )


def test_a_new_password_ends_sessions_and_streams(secure):
    with Admin(secure.bootstrap, security=secure.security) as admin:
        admin.set_password("leaver", "old")
        admin.create_acls([allow("leaver", Operation.READ, "public")])
        with web.client(secure, auth=("leaver", "old")) as api, web.client(secure) as console:
            wait_until(lambda: api.get("/v1/topics/public").is_success)
            log_in(console, "leaver", "old")
            assert console.get("/console/topics").status_code == 200
            with api.stream("GET", "/v1/topics/public/events") as stream:
                admin.set_password("leaver", "new")
                (last,) = events(stream)
            assert (last["event"], last["data"]["status"]) == ("problem", 401)
            problem(api.get("/v1/topics"), 401)
            assert console.get("/console/topics").status_code == 303


def test_a_token_logs_in_until_it_expires(tmp_path):
    with sasl_cluster(tmp_path) as secured, web.client(secured.cluster) as http:
        problem(http.get("/v1/topics"), 401)  # although the broker has an open listener too
        ok(http.get("/v1/topics", auth=(USER, PASSWORD)))
        ok(http.get("/v1/topics", headers={"authorization": f"Bearer {PROVIDER.token()}"}))
        expired = PROVIDER.token(exp=int(time.time()) - 3600)
        problem(http.get("/v1/topics", headers={"authorization": f"Bearer {expired}"}), 401)
        form = {"token": token_of(http.get("/console/login")), "bearer": PROVIDER.token("bob")}
        assert "User:bob" in http.post("/console/login", data=form, follow_redirects=True).text


def test_a_certificate_names_the_user(tmp_path):
    with secured_cluster(tmp_path) as secured:
        cluster, signed = secured.cluster, secured.authority.sign("carol")
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("hers", 1)
            admin.create_topic("other", 1)
            admin.create_acls([allow("carol", Operation.READ, "hers")])
        with web.client(cluster) as plain:  # User:ANONYMOUS may do everything here
            assert "https://" in problem(plain.get("/v1/topics"), 403)
        tls = ssl.create_default_context(cafile=signed.authority)
        url = f"https://{cluster.http_address(1)}"
        with web.client(cluster, base_url=url, verify=tls) as http, pytest.raises(httpx2.HTTPError):
            http.get("/v1/topics")
        tls.load_cert_chain(signed.certificate, signed.key)
        with web.client(cluster, base_url=url, verify=tls) as http:
            assert [one["name"] for one in ok(http.get("/v1/topics"))["topics"]] == ["hers"]
            assert "User:carol" in http.get("/console/").text


def beyond_loopback(folder, listener=""):
    """A broker whose http.listener is bound to all addresses."""
    node = Authority(folder).sign("node", "IP:127.0.0.1")
    *ports, second_port = free_ports(5)
    nodes = plan_on_ports(ports)
    settings = {"http.listener": f"0.0.0.0:{nodes[0].http_port}", "http.trusted.proxies": PROXY}
    if listener:
        settings |= {
            "listeners": f"PLAINTEXT://127.0.0.1:{ports[0]},{listener}://127.0.0.1:{second_port}",
            "ssl.certificate.location": str(node.certificate),
            "ssl.key.location": str(node.key),
        }
    LocalCluster.create(folder / "cluster", ClusterPlan(CLUSTER_ID, nodes, settings))
    return Cluster(directory=folder / "cluster"), ssl.create_default_context(cafile=node.authority)


def test_beyond_loopback_an_open_broker_serves_only_probes(tmp_path):
    with beyond_loopback(tmp_path)[0] as cluster, web.client(cluster) as http:
        for path in ("/", "/console/", "/v1/topics"):
            assert "TLS and authentication" in problem(http.get(path), 404)
        assert http.get("/metrics").is_success


def test_beyond_loopback_tls_and_a_login_are_required(tmp_path):
    cluster, tls = beyond_loopback(tmp_path, "SASL_SSL")
    with cluster, Admin(cluster.bootstrap) as admin, web.client(cluster) as plain:
        admin.set_password("dora", "p")
        url = f"https://{cluster.http_address(1)}"
        assert plain.get("/health/live").is_success
        assert plain.get("/console/topics").headers["location"] == f"{url}/console/"
        problem(plain.get("/v1/topics", auth=("dora", "p")), 403)
        for headers in ({"x-forwarded-proto": "https"}, {"host": "kafka.example"}):
            # A redirect would send the browser back to a proxy that has ended TLS already.
            assert "http.trusted.proxies" in problem(plain.get("/console/", headers=headers), 403)
        claimed = {"x-forwarded-proto": "https"}
        problem(plain.get("/v1/topics", auth=("dora", "p"), headers=claimed), 403)
        with web.client(cluster, transport=httpx2.HTTPTransport(local_address=PROXY)) as proxy:
            ok(proxy.get("/v1/topics", auth=("dora", "p"), headers=claimed))
            unprotected = proxy.get("/console/", headers={"x-forwarded-proto": "http"})
            assert "X-Forwarded-Proto" in problem(unprotected, 403)
        with web.client(cluster, base_url=url, verify=tls) as http:
            problem(http.get("/v1/topics"), 401)
            ok(http.post("/v1/topics/t/records", content=bytes(900_000), auth=("dora", "p")))
            assert ok(http.get("/v1/topics/t/records", auth=("dora", "p")))["records"]
            assert "secure" in log_in(http, "dora", "p").headers["set-cookie"].lower()
            assert http.get("/metrics").is_success
        web.check_no_errors(cluster)
