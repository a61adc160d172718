"""The forms that produce a record and register a schema, in headless Chromium."""

import json
import shutil

import pytest

from ottla.client import Admin, Producer
from ottla.dead_letters.headers import dead_letter_headers
from ottla.record.json_format import parse_record
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def page(cluster):
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )
        page, errors = browser.new_page(base_url=f"http://{cluster.http_address(1)}"), []
        page.on("pageerror", lambda error: errors.append(str(error)))
        yield page
        browser.close()
        assert errors == []


def test_back_restores_no_part_of_a_form_that_has_been_sent(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=3)
    for path, name, text, button, done in (
        (f"topics/{topic}/produce", "key", "value", "Produce", "The record is stored"),
        ("schemas/new", "subject", "schema", "Register", "The schema is registered"),
    ):
        page.goto(f"/console/{path}")
        fields = page.locator(f"input[name={name}]"), page.locator(f"textarea[name={text}]")
        for field in fields:
            field.fill('"int"')
        page.get_by_role("button", name=button).click()
        expect(page.get_by_role("main")).to_contain_text(done)
        page.go_back()
        assert [field.input_value() for field in fields] == ["", ""]


def test_the_form_accepts_what_the_topic_accepts_and_keeps_a_larger_value(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=1)
    field = page.locator("textarea[name=value]")

    def produce(count):
        """Percent-encoding would triple this value."""
        value = json.dumps(["{}, " * 250] * count)
        page.goto(f"/console/topics/{topic}/produce")
        field.evaluate("(field, value) => { field.value = value; }", value)
        page.get_by_role("button", name="Produce").click()
        return value

    value = produce(1_000)
    expect(page.get_by_role("main")).to_contain_text("The record is stored")
    assert page.request.get(f"/console/topics/{topic}/records/0/0/value").text() == value
    for count, reason in ((1_100, "max.message.bytes"), (2_100, "Nothing was sent")):
        value = produce(count)
        expect(page.get_by_role("alert")).to_contain_text(reason)
        assert field.input_value() == value
    field.fill("")
    check_usable(page)


def stored_records(page, topic):
    export = page.request.get(f"/console/topics/{topic}/export").body()
    return [(one.key, one.value, one.headers) for one in map(parse_record, export.splitlines())]


def test_a_copy_is_refused_if_its_topic_was_created_again(page, expect, cluster):
    def create_with(key, value):
        admin.create_topic("reborn", 1)
        with Producer(cluster.bootstrap) as producer:
            producer.send("reborn", value, key)

    with Admin(cluster.bootstrap) as admin:
        create_with(b"alice", b"\xff" * 400_000)
        page.goto("/console/topics/reborn/records/0/0")
        page.get_by_role("link", name="Edit and send").click()
        expect(page.get_by_role("main")).to_contain_text("The value is too large for this form")
        admin.delete_topics(["reborn"])
        create_with(b"bob", b"private")
    wait_until(lambda: stored_records(page, "reborn") == [(b"bob", b"private", ())])
    for _ in range(2):  # The form that reports the refusal is still stale.
        with page.expect_navigation():
            page.get_by_role("button", name="Produce").click()
        expect(page.get_by_role("alert")).to_contain_text("was deleted and created again")
    assert stored_records(page, "reborn") == [(b"bob", b"private", ())]
    page.get_by_role("link", name="Open the form again").click()
    expect(page.locator("input[name=key]")).to_have_value("bob")


def test_a_renamed_header_keeps_its_whole_value(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=1)
    values = (b"x" * 153, b"y" * 5_000, b"\0\xff", b"a\r\nb", b" a ", b"", None)
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, b"paid", headers=[("old", value) for value in values])
    page.goto(f"/console/topics/{topic}/produce?copy=0:0")
    field = page.locator("textarea[name=headers]")
    field.fill(field.input_value().replace("old:", "new:"))
    page.get_by_role("button", name="Produce").click()
    expect(page.get_by_role("main")).to_contain_text("The record is stored")
    assert stored_records(page, topic)[1] == (None, b"paid", tuple(("new", v) for v in values))


def test_an_edited_letter_about_an_earlier_topic_asks_before_it_replaces_a_value(
    page, expect, cluster
):
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("rates", 1, configs={"cleanup.policy": "compact"})
        admin.create_topic("rates.dlt", 1)
    origin = {"topic": "rates", "partition": 0, "offset": 7, "timestamp_ms": 1_000}
    headers = dead_letter_headers([], ValueError("no number"), group="billing", **origin)
    with Producer(cluster.bootstrap) as producer:
        producer.send("rates.dlt", b"one", b"tea", headers=headers)
        producer.send("rates", b"2", b"tea")
    page.goto("/console/topics/rates/produce?copy=0:0&letter=rates.dlt")
    page.get_by_role("button", name="Produce").click()
    expect(page.get_by_role("alert")).to_contain_text("has a newer value")


def test_an_edited_letter_replaces_a_newer_value_only_after_a_question(page, expect, cluster):
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("prices", 1, configs={"cleanup.policy": "compact"})
        admin.create_topic("prices.dlt", 1)
    with Producer(cluster.bootstrap) as producer:
        for offset, key in enumerate((b"tea", b"milk")):
            origin = {"topic": "prices", "partition": 0, "offset": offset, "timestamp_ms": None}
            headers = dead_letter_headers([], ValueError("no number"), group="billing", **origin)
            producer.send("prices", b"one", key)
            producer.send("prices.dlt", b"one", key, headers=headers)
        producer.send("prices", b"2", b"milk")

    def send_edited(offset):
        page.goto(f"/console/topics/prices/produce?copy=0:{offset}&letter=prices.dlt")
        page.locator("textarea[name=value]").fill("1")
        page.get_by_role("button", name="Produce").click()

    send_edited(0)
    expect(page.get_by_role("main")).to_contain_text("The record is stored")
    send_edited(1)
    expect(page.get_by_role("alert")).to_contain_text("has a newer value")
    assert stored_records(page, "prices")[2:] == [(b"milk", b"2", ()), (b"tea", b"1", ())]
    page.get_by_label("Overwrite newer values").check()
    page.get_by_role("button", name="Produce").click()
    expect(page.get_by_role("main")).to_contain_text("The record is stored")
    assert stored_records(page, "prices")[4:] == [(b"milk", b"1", ())]
