"""Chromium logs in at Django OAuth Toolkit, through nginx with the configuration of the manual."""

import os
import re
import shutil
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable
from tests.support.paths import ROOT
from tests.support.security import django_provider
from tests.support.security.certificates import Authority
from tests.support.waiting import wait_until

NGINX = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin") or "nginx"
PEOPLE = {"alice": "payments", "admin": "salaries"}
"""Each group may use the topic of its name."""
MANUAL = ROOT / "docs/deploy/proxies.md"

pytestmark = pytest.mark.needs("chromium", NGINX)


@contextmanager
def serving(port, *command):
    def listens():
        assert process.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(list(map(str, command))) as process:
        try:
            wait_until(listens)
            yield
        finally:
            process.kill()


def nginx(folder, port, cluster):
    signed = Authority(folder).sign("proxy", "IP:127.0.0.1")
    site = re.findall(r"```nginx\n(.*?)```", MANUAL.read_text("utf-8"), re.S)[0]
    for example, real in {
        "broker-1:8080": cluster.http_address(1),
        "broker-2:8080": cluster.http_address(2),
        "443": f"127.0.0.1:{port}",
        "/etc/nginx/tools.pem": signed.certificate,
        "/etc/nginx/tools.key": signed.key,
    }.items():
        site = site.replace(f" {example}", f" {real}")
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {kind};" for kind in kinds)
    (folder / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; events {}"
        f"http {{ access_log off; {folders} {site} }}"
    )
    return serving(port, NGINX, "-p", folder, "-c", "nginx.conf", "-e", "stderr")


@pytest.fixture
def proxy_port():
    return free_ports(1)[0]


@pytest.fixture
def issuer(tmp_path, proxy_port):
    (port,) = free_ports(1)
    back = f"https://127.0.0.1:{proxy_port}/kafka/console/login/callback"
    people = map(":".join, PEOPLE.items())
    with serving(
        port, sys.executable, "-I", django_provider.__file__, tmp_path, port, back, *people
    ):
        yield f"http://localhost:{port}/o"  # for the browser, another site


@pytest.fixture
def proxy(tmp_path, proxy_port, issuer):
    settings = {
        "http.trusted.proxies": "127.0.0.1",
        "http.base.path": "/kafka",
        "http.oidc.issuer": issuer,
        "http.oidc.client.id": "console",
        "http.oidc.client.secret": "s3cret",
        "http.oidc.user.claim": "preferred_username",
    }
    with Cluster(brokers=2, secure=True, settings=settings) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            for name in PEOPLE.values():
                entry = (ResourceType.TOPIC, PatternType.LITERAL, name, f"Group:{name}", "*")
                admin.create_acls([Acl(*entry, Operation.ALL, AclPermission.ALLOW)])
                admin.create_topic(name, 2)
        for node_id in cluster.node_ids:
            login = (cluster.security.user, cluster.security.password)
            with web.client(cluster, node_id, auth=login) as http:
                wait_until(lambda: http.get("/v1/topics/salaries").is_success)
        with nginx(tmp_path, proxy_port, cluster):
            yield f"https://127.0.0.1:{proxy_port}"
        web.check_no_errors(cluster)


def test_the_group_at_the_provider_decides_what_a_user_sees(proxy):
    from playwright.sync_api import expect, sync_playwright

    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )
        page, failures = browser.new_page(ignore_https_errors=True), []
        page.on("response", lambda one: one.status >= 400 and failures.append(one.url))
        page.goto(f"{proxy}/kafka/")
        check_usable(page)
        for user, topic in PEOPLE.items():
            page.goto(f"{proxy}/kafka/console/topics")
            page.get_by_role("link", name="Log in with single sign-on").click()
            page.get_by_label("Username").fill(user)
            page.get_by_label("Password").fill("password")
            page.get_by_role("button", name="Sign in").click()
            page.wait_for_url(f"{proxy}/kafka/console/topics")
            expect(page.get_by_text(f"User:oidc:{user}")).to_be_visible()
            check_usable(page)
            assert [one for one in PEOPLE.values() if one in page.inner_text("main")] == [topic]
            page.goto(f"{proxy}/kafka/console/topics/{topic}/produce")
            page.locator("[name=value]").fill(f"from {user}")
            page.locator("main button.primary").click()
            expect(page.get_by_text("The record is stored.")).to_be_visible()
            page.goto(f"{proxy}/kafka/console/topics/{topic}/records")
            expect(page.get_by_text(f"from {user}").first).to_be_visible()
            page.get_by_role("button", name="Log out").click()
            page.wait_for_url(f"{proxy}/kafka/console/login")
            page.context.clear_cookies(domain="localhost")  # the provider's own session
        browser.close()
    assert [one for one in failures if one.startswith(proxy)] == []
