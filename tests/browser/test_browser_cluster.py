"""The pages of groups, moves and brokers in headless Chromium, while the cluster changes."""

import os
import re
import shutil

import confluent_kafka
import pytest

from ottla.client import Admin, Producer
from ottla.client.model import NewTopic
from ottla.core.security.acls import Operation, ResourceType
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable
from tests.support.security.user_accounts import allow
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")

ORDERS = ("orders", 0)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3, secure=True) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        for name, partitions in (("orders", 2), ("salaries", 1)):
            admin.create_topic(name, partitions)
        with Producer(cluster.bootstrap, security=cluster.security) as producer:
            for name, index in (ORDERS, ("orders", 1), ("salaries", 0)):
                for _ in range(100 - 30 * index):
                    producer.send(name, b"x", partition=index)
        yield admin


@pytest.fixture(scope="module")
def log_in(cluster):
    """Return a function that opens a tab of the given user."""
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )

        def log_in(user, password):
            page = browser.new_page(base_url=f"http://{cluster.http_address(1)}")
            page.goto("/console/login")
            page.get_by_label("User").fill(user)
            page.get_by_label("Password").fill(password)
            page.get_by_role("button", name="Log in").click()
            page.wait_for_url("**/console/")
            return page

        yield log_in
        browser.close()


@pytest.fixture
def page(cluster, log_in):
    with log_in(cluster.security.user, cluster.security.password) as page:
        yield page


def check_both_sizes(page):
    for width in (375, 1280):
        page.set_viewport_size({"width": width, "height": 900})
        check_usable(page)


def test_skip_one_shows_a_new_plan_if_the_group_has_read_on(page, expect, admin):
    admin.set_offsets("billing", {ORDERS: 30})
    page.goto("/console/group?id=billing")
    page.get_by_role("link", name="Skip one record in orders-0").click()
    plan = page.get_by_role("row", name="orders")
    expect(plan).to_contain_text(re.compile(r"30\s+31\s+\+1"))
    admin.set_offsets("billing", {ORDERS: 60})
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.get_by_role("alert")).to_contain_text("Nothing is reset")
    expect(plan).to_contain_text(re.compile(r"60\s+61\s+\+1\s+39\s+Record 60"))
    assert admin.committed_offsets("billing") == {ORDERS: 60}
    check_both_sizes(page)
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.get_by_role("main")).to_contain_text("The offsets are reset")
    assert admin.committed_offsets("billing") == {ORDERS: 61}


def test_a_group_is_deleted_only_with_the_offsets_that_were_shown(page, expect, admin):
    admin.set_offsets("old", {ORDERS: 30})
    page.goto("/console/group?id=old")
    page.get_by_role("button", name="Pause updates").click()
    admin.set_offsets("old", {ORDERS: 60})
    page.get_by_label("Its offsets may be lost").check()
    page.get_by_role("button", name="Delete").click()
    expect(page.get_by_role("alert")).to_contain_text("The group is not deleted")
    admin.set_offsets("old", {ORDERS: 77})
    expect(page.get_by_role("cell", name="77", exact=True)).to_be_visible()
    page.get_by_label("Its offsets may be lost").check()
    page.get_by_role("button", name="Delete").click()
    expect(page.get_by_role("main")).to_contain_text("The group is deleted")
    assert "old" not in [group.group_id for group in admin.list_groups()]


def test_hidden_topics_and_groups_are_not_shown_as_none(log_in, expect, admin):
    admin.set_offsets("payroll", {("salaries", 0): 1})
    admin.set_offsets("mixed", {("salaries", 0): 1, ORDERS: 100, ("orders", 1): 65})
    admin.create_topic("invoices", 1)
    admin.set_offsets("unseen", {("invoices", 0): 0})
    admin.create_acls(
        [allow("clerk", Operation.DESCRIBE, name) for name in ("orders", "invoices")]
        + [
            allow("clerk", Operation.DESCRIBE, name, resource=ResourceType.GROUP)
            for name in ("payroll", "mixed")
        ]
    )
    admin.set_password("clerk", "password")
    with log_in("clerk", "password") as page:
        main = page.get_by_role("main")
        page.goto("/console/groups")
        expect(page.get_by_role("row", name="payroll")).to_contain_text("hidden")
        expect(page.get_by_role("row", name="mixed")).to_contain_text("at least 5")
        page.goto("/console/group?id=payroll")
        expect(main).to_contain_text("reads topics that you lack the right to describe")
        expect(main).not_to_contain_text(re.compile(r"has no offsets\.|salaries"))
        page.goto("/console/group?id=mixed")
        expect(main).to_contain_text("at least 5")
        page.goto("/console/topics/invoices/consumers")
        expect(main).to_contain_text("No group that you may describe reads this topic")
        page.goto("/console/")
        expect(main).to_contain_text("cover only the topics and groups that you may describe")


def test_members_with_long_ids_show_their_partitions_and_lag(page, expect, cluster, admin):
    admin.set_offsets("shipping", {ORDERS: 10, ("orders", 1): 10})
    ids = [f"shipping-service-production-eu-central-1-deployment-pod-{end}" for end in "ab"]
    settings = {**cluster.client_config, "group.id": "shipping", "enable.auto.commit": False}
    consumers = [confluent_kafka.Consumer({**settings, "client.id": name}) for name in ids]

    def each_has_one_partition():
        for consumer in consumers:
            consumer.poll(0.1)
        return all(len(consumer.assignment()) == 1 for consumer in consumers)

    try:
        for consumer in consumers:
            consumer.subscribe(["orders"])
        wait_until(each_has_one_partition)
        page.goto("/console/group?id=shipping")
        for name, consumer in zip(ids, consumers, strict=True):
            index = consumer.assignment()[0].partition
            member = page.get_by_role("region", name="Members").get_by_role("row", name=name)
            expect(member).to_contain_text(re.compile(rf"orders: {index}\s+{90 - 30 * index}"))
            expect(page.get_by_role("region", name="Lag per partition")).to_contain_text(name)
        check_both_sizes(page)
    finally:
        for consumer in consumers:
            consumer.close()


def test_a_move_shows_its_pace_and_why_its_progress_is_unknown(page, expect, cluster, admin):
    admin.create_topics([NewTopic("archive", assignments={0: (1,)})])
    with Producer(cluster.bootstrap, security=cluster.security) as producer:
        for _ in range(800):
            producer.send("archive", os.urandom(100_000))
    admin.reassign({("archive", 0): [3]}, rate=200_000)
    page.goto("/console/reassignments")
    row = page.get_by_role("row", name="archive")
    expect(row).to_contain_text(re.compile(r"\d %\s+200\.0 kB/s\s+[\d.]+ [kM]B/s\s+\d+ (min|s)"))
    check_both_sizes(page)
    cluster.kill(3)
    try:
        expect(row).to_contain_text(re.compile(r"–\s+80\.0 MB\s+unknown Broker 3 does not respond"))
        expect(row).not_to_contain_text("%")
        check_both_sizes(page)
        page.goto("/console/brokers")
        expect(page.get_by_role("region", name="Disks")).to_contain_text("has not reported")
    finally:
        cluster.start(3)


def test_a_page_whose_broker_is_killed_marks_its_figures_and_names_other_consoles(
    page, expect, cluster
):
    with page.expect_response("**/console/consoles") as listing:
        page.goto("/console/")
    listing.value.finished()
    figure = page.locator("#figures dd").first
    expect(figure).to_have_text("3 of 3")
    expect(figure).to_have_css("text-decoration-line", "none")
    cluster.kill(1)
    try:
        expect(page.locator("#connection")).to_contain_text("its figures are from")
        expect(figure).to_have_css("text-decoration-line", "line-through")
        expect(page.get_by_text("Every broker responds")).to_be_hidden()
        check_both_sizes(page)
        page.locator("#connection").get_by_role("link", name="broker 2").click()
        page.wait_for_url(f"http://{cluster.http_address(2)}/console/**")
    finally:
        cluster.start(1)
