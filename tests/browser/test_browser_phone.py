"""On a phone, long names and wide tables hide no column and cut no figure."""

from dataclasses import replace

import pytest

from ottla.client import Admin, Producer
from ottla.client.options import ClientOptions
from ottla.client.quotas import QuotaEntity
from ottla.core.security.acls import Operation
from ottla.dead_letters.headers import dead_letter_headers
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import check_nothing_is_cut, check_usable
from tests.support.security.user_accounts import allow

pytestmark = pytest.mark.needs("chromium")

LONG = "com.example.warehouse.inventory_reservations_by_fulfilment_centre.v2"
PAGES = {
    "/": "1 in",
    "/topics": LONG,
    "/deleted-topics": f"{LONG}.old",
    f"/topics/{LONG}": "Records/s",
    f"/topics/{LONG}/consumers": LONG,
    "/groups": LONG,
    f"/group?id={LONG}": LONG,
    f"/group/reset?id={LONG}&to=latest": "Apply this plan",
    "/dead-letters": f"{LONG}.dlt",
    f"/dead-letters/{LONG}.dlt/retry": "Send them again",
    "/brokers": "leads the quorum",
    "/clients": LONG,
    "/quotas": "2,000",
    "/users": LONG,
    "/rights": LONG,
    "/audit": LONG,
}


def options_with_long_client_id(cluster):
    options = ClientOptions.make(30, None, lambda _: None, cluster.security)
    return replace(options, client_id=LONG)


@pytest.fixture(scope="module")
def cluster():
    settings = {"ottla.topic.undelete.ms": 86_400_000, "audit.log.topic": "audit"}
    with (
        Cluster(1, secure=True, settings=settings) as cluster,
        Admin(cluster.bootstrap, security=cluster.security) as admin,
        Producer(cluster.bootstrap, options=options_with_long_client_id(cluster)) as producer,
    ):
        for name in (LONG, f"{LONG}.dlt", f"{LONG}.old"):
            admin.create_topic(name, 2)
        admin.delete_topic(f"{LONG}.old")
        for _ in range(2_000):
            producer.send(LONG, b"x", partition=0)
        origin = {"topic": LONG, "partition": 0, "offset": 0, "timestamp_ms": None}
        headers = dead_letter_headers([], ValueError(LONG), group=LONG, **origin)
        producer.send(f"{LONG}.dlt", b"x", headers=headers)
        producer.flush()
        admin.set_offsets(LONG, {(LONG, 0): 0})
        admin.set_password(LONG, "a password")
        admin.create_acls([allow(LONG, Operation.READ, LONG)])
        admin.alter_quotas(QuotaEntity({"user": "billing"}), {"controller_mutation_rate": 2_000})
        admin.alter_quotas(QuotaEntity({"client-id": LONG}), {"consumer_byte_rate": 5e6})
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module", autouse=True)
def log_in(context, cluster):
    with context.new_page() as page:
        page.goto("/console/login")
        page.get_by_label("User").fill(cluster.security.user)
        page.get_by_label("Password").fill(cluster.security.password)
        page.get_by_role("button", name="Log in").click()
        page.wait_for_url("**/console/")


@pytest.fixture
def phone(page):
    page.set_viewport_size({"width": 375, "height": 720})
    return page


@pytest.mark.parametrize("path", PAGES)
def test_every_column_is_on_the_screen(phone, expect, path):
    phone.goto(f"/console{path}")
    expect(phone.get_by_role("main")).to_contain_text(PAGES[path])
    check_nothing_is_cut(phone)


def test_a_live_update_keeps_the_label_of_each_figure(phone, expect, cluster):
    phone.goto("/console/topics")
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.create_topic("later", 7)
    row = phone.get_by_role("row", name="later")
    expect(row.locator("[data-label=Partitions]")).to_have_text("7")
    phone.get_by_role("link", name="Partitions", exact=True).click()
    expect(phone.locator("tbody th").first).to_have_text("later")


def test_a_deleted_topic_returns_under_another_name(phone, expect, cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.create_topic("orders", 1)
        phone.goto("/console/topics/orders")
        phone.get_by_label("Type its name to delete it").fill("orders")
        phone.get_by_role("button", name="Delete", exact=True).click()
        phone.get_by_role("link", name="undelete it").click()
        admin.create_topic("orders", 1)
    phone.get_by_role("link", name="Undelete orders").click()
    phone.get_by_role("button", name="Undelete").click()
    expect(phone.get_by_role("alert")).to_contain_text("enter another name")
    check_usable(phone)
    phone.get_by_label("Name").fill("orders-before")
    phone.get_by_role("button", name="Undelete").click()
    expect(phone.get_by_role("main")).to_contain_text("The topic orders-before is undeleted.")


def test_a_long_figure_stays_on_one_line(phone):
    phone.goto(f"/console/topics/{LONG}")
    heights = phone.locator(".figures dd").first.evaluate(
        """figure => ["2", "1,234,567,890,123"].map(text => {
            figure.textContent = text;
            return figure.offsetHeight;
        })"""
    )
    assert heights[0] == heights[1]
