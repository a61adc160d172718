"""The forms that produce a record and register a schema, in headless Chromium."""

import json
import shutil

import pytest

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable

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
