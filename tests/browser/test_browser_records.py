"""The pages of records and dead letters in headless Chromium, with their script."""

import json
import re

import confluent_kafka
import pytest

from ottla.client import Producer
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import check_usable
from tests.support.http.console_records import dead_letters
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")

ORDERS = 200_000
ORDER = (
    '{"id": "order-%06d", "customer": {"name": "%s", "city": "Oslo"}, "paid": true, '
    '"items": [{"sku": "A-7", "count": 2}, {"sku": "B-12", "count": 1}], "total": %d.50}'
)
RECORDS = "/console/topics/orders/records"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as cluster:
        with web.client(cluster) as http:
            web.ok(http.post("/v1/topics", json={"name": "orders", "partitions": 6}))
        settings = {"queue.buffering.max.messages": ORDERS, "enable.idempotence": True}
        producer = confluent_kafka.Producer({**cluster.client_config, **settings})
        for number in range(ORDERS):
            name = ("Alice", "Bob", "Carol")[number % 3]
            producer.produce("orders", ORDER % (number, name, number % 90), f"c-{number % 997}")
        assert producer.flush(120) == 0
        yield cluster
        web.check_no_errors(cluster)


def test_one_click_finds_one_order_among_200_000(page, expect):
    page.goto(RECORDS)
    lines = page.locator(".record")
    expect(lines.nth(14)).to_be_in_viewport(ratio=1)
    page.get_by_role("link", name="Earlier records").click()
    expect(lines).to_have_count(100)
    page.get_by_label("Contains text").fill("ORDER-000017")
    page.get_by_role("button", name="Show").click()
    expect(page.locator("#progress")).to_contain_text(
        "1 shown, 200,000 of 200,000 offsets searched; there are no more"
    )
    expect(page.locator(".value .string").first).to_have_text('"order-000017"')
    check_usable(page)


def test_a_search_continues_by_itself_until_it_is_stopped(page, expect):
    """The first response is changed to one whose time ran out, whatever the machine's speed."""
    cursor = ",".join(f"{index}:20000" for index in range(6))
    onward = f"{RECORDS}?text=order-000017&before={cursor}"
    held = []

    def unfinished(route):
        text = route.fetch(url=route.request.url + "-absent").text()
        link = f'<p><a id="onward" href="{onward}">Earlier records</a></p></main>'
        route.fulfill(content_type="text/html", body=text.replace("</main>", link))

    page.route(re.compile(r"text=order-000017$"), unfinished)
    page.route(re.compile("before="), lambda route: held.append(route), times=1)
    with page.expect_request(re.compile("before=")):
        page.goto(f"{RECORDS}?text=order-000017")
    expect(page.get_by_role("progressbar")).to_be_visible()
    page.get_by_role("button", name="Stop").click()
    expect(page.locator(".record")).to_have_count(0)
    wait_until(lambda: page.title() and held)  # a call lets Playwright run its handlers
    page.get_by_role("button", name="Continue").click()
    expect(page.locator(".value")).to_contain_text("order-000017")
    expect(page.get_by_role("progressbar")).to_be_hidden()


def test_json_folds_is_copied_whole_and_stays_text(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=1)
    hostile = '"><img src=x onerror=alert(1)>{[\\'
    value = {"id": 23958446825181076828, hostile: [hostile, None, {}], "list": [*range(300)]}
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, json.dumps(value).encode(), headers=[("h", b"1"), ("h", b"2")])
    page.goto(f"/console/topics/{topic}/records")
    page.locator("summary.line").click()
    expect(page.locator(".value .digits").last).to_have_text("299")
    assert page.locator(".value").text_content() == json.dumps(value, indent=2)
    expect(page.locator(".header")).to_have_text(["h: 1", "h: 2"])
    assert page.locator("main img").count() == 0
    page.get_by_role("button", name="Fold").last.click()
    expect(page.locator(".value .digits").last).to_be_hidden()
    page.get_by_role("button", name="Copy value").click()
    expect(page.get_by_role("button", name="Copied")).to_be_attached()
    assert json.loads(page.evaluate("navigator.clipboard.readText()")) == value
    page.emulate_media(color_scheme="dark")
    check_usable(page)

    page.get_by_role("link", name="Edit and send").click()
    page.get_by_role("textbox", name="Value").fill('{"id": 2}')
    page.get_by_role("button", name="Produce").click()
    expect(page.locator(".value .digits")).to_have_text(["2"])
    expect(page.locator(".header")).to_have_text(["h: 1", "h: 2"])


def test_a_match_deep_in_a_value_is_visible_and_fields_become_columns(page, expect):
    page.goto(f"{RECORDS}?until=60&text=order-000089")
    page.get_by_label("Filter").fill("total > 89 and not customer.name = Bob")
    page.get_by_label("Contains text").fill('"sku":"b-12"')
    page.keyboard.press("Enter")
    line = page.locator("summary.line").first
    expect(line.locator(".digits mark")).to_have_text("89.50")
    expect(line.locator(".digits mark")).to_be_in_viewport(ratio=1)
    assert "".join(line.locator("mark").all_text_contents()) == '"sku": "B-12"89.50'
    page.get_by_text("Columns").click()
    for path in ("customer.name", "paid", "items[*].sku"):
        page.get_by_role("link", name=f"Add the column {path}").click()
    page.get_by_role("link", name="Remove the column paid").click()
    expect(line.locator(".cells > *")).to_have_text(["Carol", "A-7, B-12"])
    expect(line.locator(".match .digits mark")).to_have_text("89.50")
    line.click()
    expect(page.locator("[open] .value .digits mark")).to_have_text("89.50")
    page.get_by_text("Filter examples").click()
    check_usable(page)


def test_local_time_is_remembered_and_applies_to_typed_times(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=1)
    with Producer(cluster.bootstrap) as producer:
        for noon_ms in (1_769_860_800_000, 1_782_907_200_000):
            producer.send(topic, b"noon", timestamp_ms=noon_ms)
    page.goto(f"/console/topics/{topic}/records")
    page.get_by_label("Local time").check()
    page.reload()
    times = page.locator(".time")
    expect(times).to_have_text(["2026-07-01 14:00:00.000", "2026-01-31 13:00:00.000"])
    page.get_by_label("From").fill("2026-07-01 13:59")
    page.keyboard.press("Enter")
    expect(page.locator(".place time")).to_have_text(["2026-07-01 14:00:00.000 UTC+02:00"])
    page.get_by_label("Local time").uncheck()
    expect(times).to_have_text(["2026-07-01 12:00:00.000"])


def test_an_opened_record_stays_in_its_place_while_a_live_list_overflows(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=1)
    with Producer(cluster.bootstrap) as producer:

        def send(text):
            for _ in range(20):
                producer.send(topic, text.encode())
            producer.flush()
            expect(page.locator(".record .content", has_text=text)).to_have_count(20)

        page.goto(f"/console/topics/{topic}/records?live=on")
        send("opened")
        page.locator("summary.line").nth(2).click()
        opened = page.locator(".record > [open] > summary")
        top = opened.bounding_box()["y"]
        for turn in range(13):
            send(f"turn {turn}.")
        assert opened.bounding_box()["y"] == pytest.approx(top, abs=10)
        assert page.locator(".record").count() < 240
        opened.click()
        expect(page.locator(".record")).to_have_count(200)


def test_ticked_letters_are_retried_and_the_others_wait(page, expect, cluster):
    topic = dead_letters(cluster, "no address", "the gateway timed out", "no address")
    page.goto(f"/console/dead-letters/{topic}.dlt")
    expect(page.get_by_role("button", name="Retry chosen")).to_be_disabled()
    page.get_by_label("Choose all").check()
    page.get_by_label("Choose the letter 0:0").uncheck()
    page.get_by_role("button", name="Retry 2 chosen").click()
    page.get_by_role("button", name="Show the plan").click()
    page.wait_for_url(re.compile("allow="))
    page.get_by_label("Include old letters").check()
    expect(page.get_by_role("button", name="Send them again")).to_be_hidden()
    page.get_by_label("Include old letters").uncheck()
    page.get_by_role("button", name="Send them again").click()
    expect(page.get_by_role("main")).to_contain_text("Records sent again: 2")
    url = f"/console/dead-letters/{topic}.dlt"
    wait_until(lambda: page.goto(url) and page.locator(".record").count() == 1)
    expect(page.locator(".place")).to_contain_text("offset 0")
