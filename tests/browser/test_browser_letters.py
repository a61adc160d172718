"""Retries of dead letters, and the overview while letters wait, in headless Chromium."""

import re

import pytest

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import check_usable
from tests.support.http.console_records import add_letters, committed_values, dead_letters
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as cluster:
        yield cluster
        web.check_no_errors(cluster)


def confirm(page):
    page.get_by_role("button", name="Send them again").click()


def test_the_overview_counts_neither_its_reads_nor_the_retry_group(page, expect, cluster, http):
    topic = dead_letters(cluster, *"abc")
    page.goto(f"/console/dead-letters/{topic}.dlt/retry?letters=0:0")
    confirm(page)
    expect(page.get_by_role("main")).to_contain_text("Records sent again: 1")
    wait_until(
        lambda: re.search(
            rf"ottla-dlt\.{topic}\.dlt.* 2\b", web.text_of(http.get("/console/groups"))
        )
    )
    page.goto("/console/")
    expect(page.locator("#letters")).to_contain_text(f"2 in {topic}.dlt")
    expect(page.locator("#lagging")).to_contain_text("No group lags")
    expect(page.locator("figure", has_text="Lag of all")).to_contain_text("records 0")

    def records_read():
        pattern = rf'ottla_topic_sent_records_total\{{topic="{topic}.dlt"\}} (\S+)'
        return float(re.search(pattern, http.get("/metrics").text)[1])

    before = records_read()
    add_letters(cluster, topic, "d", first_offset=3)
    expect(page.locator("#letters")).to_contain_text(f"3 in {topic}.dlt")
    for _ in range(3):
        page.reload()
    wait_until(lambda: records_read() > before)
    assert records_read() == before + 1
    expect(page.locator("figure", has_text="Records per second")).to_contain_text("out 0")


def test_a_letter_that_arrives_after_the_plan_is_not_sent(page, expect, cluster):
    topic = dead_letters(cluster, "address", *["gateway"] * 5)
    page.goto(f"/console/dead-letters/{topic}.dlt?text=gateway")
    page.get_by_role("link", name="Retry matching").click()
    listed = page.get_by_role("region", name="Records to send")
    expect(listed.get_by_role("rowheader")).to_have_text([f"0:{n}" for n in range(1, 6)])
    expect(listed.locator(".wide")).to_have_text([*"12345"])
    check_usable(page)
    add_letters(cluster, topic, "gateway", first_offset=6)
    confirm(page)
    expect(page.get_by_role("main")).to_contain_text("Records sent again: 5.")
    wait_until(lambda: committed_values(cluster, topic) == [1, 2, 3, 4, 5])


def test_a_reload_or_a_second_tab_does_not_send_a_letter_that_failed_again(page, expect, cluster):
    topic = dead_letters(cluster, "gateway")
    with page.context.new_page() as second_tab:
        for tab in (page, second_tab):
            tab.goto(f"/console/dead-letters/{topic}.dlt/retry")
        confirm(page)
        expect(page.get_by_role("main")).to_contain_text("Records sent again: 1.")
        add_letters(cluster, topic, "gateway", first_offset=1)
        page.reload()
        expect(page.get_by_role("main")).to_contain_text("Records sent again: 1.")
        confirm(second_tab)
        expect(second_tab.get_by_role("alert")).to_contain_text("Nothing was sent this time")
        expect(second_tab.get_by_role("link", name="0:1")).to_be_visible()
    assert committed_values(cluster, topic) == [0]


def test_a_failed_retry_shows_no_success(page, expect, cluster):
    topic = dead_letters(cluster, "gateway")
    page.goto(f"/console/dead-letters/{topic}.dlt/retry")
    with web.client(cluster) as http:
        web.ok(http.patch(f"/v1/topics/{topic}", json={"settings": {"max.message.bytes": "10"}}))
    confirm(page)
    expect(page.get_by_role("alert")).to_be_visible()
    expect(page.get_by_role("main")).to_contain_text("No record was sent")
    expect(page.locator(".notice.good")).to_have_count(0)
    page.get_by_role("link", name="Plan the retry again").click()
    expect(page.get_by_role("main")).to_contain_text("Records to send: 1.")
