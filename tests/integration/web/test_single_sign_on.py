"""Single sign-on on two brokers, as a proxy with a base path presents them."""

import re
from http.cookies import SimpleCookie

import httpx2
import pytest

from ottla.client import Admin, Security
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from ottla.tools.local.health import brokers_seen
from tests.support.http import web
from tests.support.http.web import ok, problem, text_of, token_of
from tests.support.security.identity_provider import AUDIENCE, ISSUER
from tests.support.security.openid_provider import CLIENT_ID, CLIENT_SECRET, openid_provider
from tests.support.waiting import wait_until

FORWARDED = {"host": "kafka.example", "x-forwarded-proto": "https", "x-forwarded-for": "192.0.2.7"}


@pytest.fixture(scope="module")
def provider():
    with openid_provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def cluster(provider):
    settings = {
        "audit.log.topic": "audit",
        "audit.log.logins": True,
        "audit.log.http.reads": True,
        "http.trusted.proxies": "127.0.0.1",
        "http.base.path": "/tools/kafka/",
        "http.oidc.issuer": provider.issuer,
        "http.oidc.client.id": CLIENT_ID,
        "http.oidc.client.secret": CLIENT_SECRET,
    }
    with Cluster(brokers=2, secure=True, settings=settings) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            for name in ("payments", "salaries"):
                admin.create_topic(name, 2)
            entry = (ResourceType.TOPIC, PatternType.LITERAL, "payments", "Group:pay", "192.0.2.7")
            admin.create_acls([Acl(*entry, Operation.ALL, AclPermission.ALLOW)])
        yield cluster
        web.check_no_errors(cluster)
        assert CLIENT_SECRET not in cluster.log(1) + cluster.log(2)


class Browser:
    """Its requests go to the two brokers in turns, as behind a load balancer."""

    def __init__(self, cluster, provider):
        self._cluster, self._provider, self._turn = cluster, provider, 0
        self.cookies = {}

    def send(self, path, form=None, headers=None, **query):
        self._turn += 1
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        headers = {**FORWARDED, "cookie": cookie, **(headers or {})}
        with web.client(self._cluster, self._turn % 2 + 1, headers=headers, verify=False) as http:
            method, url = "POST" if form else "GET", "/tools/kafka/console" + path
            response = http.request(method, url, data=form, params=query)
        for line in response.headers.get_list("set-cookie"):
            ((name, one),) = SimpleCookie(line).items()
            assert one["secure"]
            assert one["path"].startswith("/tools/kafka/console")
            self.cookies[name] = one.value
        assert sum(len(name) + len(value) for name, value in response.headers.raw) < 4_000
        return response

    def visit_provider(self, user, target="", **claims):
        url = self.send("/login/provider", next=target).headers["location"]
        back = httpx2.URL(url).params["redirect_uri"]
        assert back == "https://kafka.example/tools/kafka/console/login/callback"
        return self._provider.authorize(url, user, **claims)

    def log_in(self, user, target="", **claims):
        return self.send("/login/callback", **self.visit_provider(user, target, **claims))

    def statuses(self, path="/topics"):
        return {self.send(path).status_code for _ in range(2)}


@pytest.fixture
def browser(cluster, provider):
    return Browser(cluster, provider)


def test_a_login_with_many_groups_is_valid_on_every_broker_until_its_logout(browser):
    target = "/tools/kafka/console/topics?filter=a%20b"
    groups = ["pay", *(f"cn=department-{number},ou=groups,dc=example" for number in range(150))]
    assert browser.log_in("admin", target, groups=groups).headers["location"] == target
    wait_until(lambda: browser.statuses("/topics/payments/records") == {200})
    for _ in range(2):
        page = browser.send("/topics")
        assert "User:oidc:admin" in page.text
        assert "salaries" not in page.text
        urls = re.findall(r'(?:href|src|action)="(/[^"]*)', page.text)
        assert all(one.startswith("/tools/kafka/console/") for one in urls), urls
    elsewhere = {"x-forwarded-for": "192.0.2.7, 192.0.2.8"}
    assert browser.send("/topics/payments", headers=elsewhere).status_code == 403
    cookies = dict(browser.cookies)
    assert browser.send("/logout", {"token": token_of(browser.send("/"))}).status_code == 303
    browser.cookies = cookies
    assert browser.statuses() == {303}


def test_a_password_login_crosses_brokers_and_its_token_fits_no_other_session(
    cluster, provider, browser
):
    form = {"user": cluster.security.user, "password": cluster.security.password}
    other = Browser(cluster, provider)
    for one in (browser, other):
        assert one.send("/login", {**form, "token": token_of(one.send("/login"))}).is_redirect
    assert browser.statuses() == {200}
    assert browser.send("/logout", {"token": token_of(other.send("/"))}).status_code == 403


def test_a_response_of_the_provider_counts_only_in_the_browser_that_asked(
    cluster, provider, browser
):
    first, second = (browser.visit_provider("bob", "//other.example/") for _ in range(2))
    stranger = Browser(cluster, provider)
    assert "another browser" in text_of(stranger.send("/login/callback", **first))
    assert stranger.statuses() == {303}
    denied = browser.send("/login/callback", state=second["state"], error="<b>access_denied")
    assert "&lt;b&gt;access_denied" in denied.text
    for _ in range(2):  # the first tab, and then the Back button
        location = browser.send("/login/callback", **first).headers["location"]
        assert location == "/tools/kafka/console/"
    assert browser.statuses() == {200}


def test_the_log_names_the_faults_of_a_provider_and_of_a_proxy(
    cluster, provider, browser, monkeypatch
):
    monkeypatch.setitem(provider.configuration, "jwks_uri", f"{provider.issuer}/missing")
    assert "status 404" in text_of(browser.log_in("bob"))
    browser.send("/login/provider", headers={"referer": "https://outer.example/console/login"})
    for cause in ("/missing responds with status 404", "neither the browser's Host header"):
        wait_until(lambda cause=cause: cause in cluster.log(1) + cluster.log(2))


def test_a_cut_off_ends_sessions_for_good_and_refuses_new_logins(cluster, browser):
    browser.log_in("Leaver@example.com")
    assert browser.statuses() == {200}
    cookies = dict(browser.cookies)
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.cut_off_user("oidc:leaver@example.com")
        assert browser.statuses() == {303}
        assert "cut this user off" in text_of(browser.log_in("Leaver@example.com"))
        admin.readmit_user("oidc:leaver@example.com")
    wait_until(
        lambda: browser.log_in("Leaver@example.com").is_redirect and browser.statuses() == {200}
    )
    browser.cookies = cookies
    assert browser.statuses() == {303}


def test_the_audit_log_has_logins_and_reads_with_the_address_of_the_client(cluster, browser):
    browser.log_in("visitor")
    browser.send("/topics")

    def is_logged():
        if not http.get("/v1/topics/audit").is_success:
            return False
        lines = [one["value"] for one in web.read_all(http, "audit")]
        own = "".join(one for one in lines if "oidc:visitor" in one and "192.0.2.7" in one)
        return '"OIDC"' in own and "/console/topics" in own

    with web.client(cluster, auth=(cluster.security.user, cluster.security.password)) as http:
        wait_until(is_logged)


def test_an_action_has_the_name_of_the_user_and_the_rights_of_its_group(cluster, provider, browser):
    browser.log_in("clerk", groups=["pay"])
    wait_until(lambda: browser.statuses("/topics/payments") == {200})
    form = {"action": "empty", "ends": "0 0", "token": token_of(browser.send("/"))}
    assert browser.send("/topics/payments", {**form, "confirm": "payments"}).is_redirect
    assert browser.send("/topics/salaries", {**form, "confirm": "salaries"}).status_code == 403
    auditor = Browser(cluster, provider)
    login = {"user": cluster.security.user, "password": cluster.security.password}
    auditor.send("/login", {**login, "token": token_of(auditor.send("/login"))})
    sentence = "User:oidc:clerk deleted records of topic payments: partition 0 below offset 0"
    wait_until(lambda: sentence in text_of(auditor.send("/audit", text="clerk")))


def test_a_login_expires_and_the_next_one_has_the_current_groups(provider):
    settings = {
        "http.oidc.issuer": provider.issuer,
        "http.oidc.client.id": CLIENT_ID,
        "http.session.lifetime.ms": 5_000,
    }
    with Cluster(brokers=1, secure=True, settings=settings) as cluster, web.client(cluster) as http:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.create_topic("payments", 1)
            entry = (ResourceType.TOPIC, PatternType.LITERAL, "payments", "Group:pay", "*")
            admin.create_acls([Acl(*entry, Operation.ALL, AclPermission.ALLOW)])
        path = "/console/topics/payments"

        def open_after_login(groups):
            http.cookies.clear()
            url = http.get("/console/login/provider").headers["location"]
            answer = provider.authorize(url, "clerk", groups=groups)
            http.get("/console/login/callback", params=answer)
            return http.get(path)

        token = token_of(
            wait_until(lambda: (page := open_after_login(["pay"])).is_success and page)
        )
        # The header keeps the cookie beyond its own lifetime, so that the broker has to refuse it.
        kept = {"cookie": "; ".join(f"{name}={value}" for name, value in http.cookies.items())}
        wait_until(lambda: http.get(path, headers=kept).is_redirect)
        form = {"action": "delete", "confirm": "payments", "token": token}
        refused = http.post(path, data=form, headers=kept)
        assert refused.headers["location"].startswith("/console/login?next=")
        wait_until(lambda: open_after_login([]).status_code == 403)
        wait_until(lambda: open_after_login(["pay"]).is_success)


def test_the_api_is_served_with_and_without_the_base_path(cluster):
    login = (cluster.security.user, cluster.security.password)
    with web.client(cluster, headers=FORWARDED, auth=login) as http:
        for base in ("", "/tools/kafka"):
            ok(http.get(f"{base}/v1/topics"))
            assert ok(http.get(f"{base}/openapi.json"))["servers"] == [{"url": "/tools/kafka"}]
            assert http.get(base or "/").headers["location"] == "/tools/kafka/console/"
    stranger = httpx2.HTTPTransport(local_address="127.0.0.2")
    with web.client(cluster, headers=FORWARDED, auth=login, transport=stranger) as http:
        problem(http.get("/v1/topics"), 421)


def test_one_setting_demands_proof_from_the_console_and_from_tokens(provider, tmp_path):
    (tmp_path / "keys").write_bytes(provider.signer.key_set())
    settings = {
        "ottla.verified.email.required": True,
        "http.oidc.issuer": provider.issuer,
        "http.oidc.client.id": CLIENT_ID,
        "http.oidc.user.claim": "email",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": str(tmp_path / "keys"),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "sasl.oauthbearer.sub.claim.name": "email",
    }
    with Cluster(brokers=1, secure=True, settings=settings) as cluster:
        for is_proven in (False, True):
            claims = {"email": "lead@example.com", "xms_edov": is_proven or None}
            token = provider.signer.token(**claims)
            with web.client(cluster) as http:
                response = http.get("/v1/topics", headers={"authorization": f"Bearer {token}"})
                assert response.is_success is is_proven
                url = http.get("/console/login/provider").headers["location"]
                http.get("/console/login/callback", params=provider.authorize(url, **claims))
                assert http.get("/console/topics").is_success is is_proven
            security = Security(token=token, tls=cluster.security.tls)
            assert bool(brokers_seen(cluster.bootstrap, 30, security)) is is_proven
