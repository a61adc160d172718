"""Every page of the console in headless Chromium, on a secure cluster under load.

The tests share one cluster and run in this order. With OTTLA_SCREENSHOTS set to a folder, they
leave the pictures of docs/ in it.
"""

import json
import os
import re
import shutil
from pathlib import Path

import pytest

from broker.http.site.problems import PROBLEM_JSON_MEDIA_TYPE, Problem
from broker.web.console.app import PAGES
from ottla.client import Admin, Producer
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.quotas import QuotaEntity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.dead_letters.headers import dead_letter_headers
from ottla.protocol.calls.mirror import LinkRequest
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable
from tests.support.http.shop import shop
from tests.support.mirror.pair import Side
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")

DESK = {"width": 1440, "height": 900}
PHONE = {"width": 375, "height": 720}
PICTURES = {
    "overview": ("/", "Records per second"),
    "topics": ("/topics", "payments"),
    "deleted-topics": ("/deleted-topics", "an administrator sees all"),
    "topic": ("/topics/orders", "End offset"),
    "settings": ("/topics/_schemas/settings?edit=retention.ms", "compact"),
    "records": (
        "/topics/orders/records?filter=total > 50 and customer != bob&columns=id, customer, total",
        '"customer": "alice"',
    ),
    "record": ("/topics/payments/records/1/0", '"method": "cash"'),
    "consumers": ("/topics/orders/consumers", "warehouse"),
    "produce": ("/topics/orders/produce", "Headers"),
    "schemas": ("/schemas", "orders-value"),
    "schema": ("/schema?subject=orders-value&compare=1", '"currency"'),
    "register": ("/schemas/new?subject=orders-value", "It stores nothing"),
    "groups": ("/groups", "warehouse"),
    "group": ("/group?id=billing", "billing-1"),
    "share-group": ("/group?id=workers", "In flight"),
    "reset": ("/group/reset?id=reports&to=earliest", "Apply this plan"),
    "dead-letters": ("/dead-letters", "order 2 has no address"),
    "letters": ("/dead-letters/orders.dlt", "ValueError"),
    "retry": ("/dead-letters/orders.dlt/retry", "Send them again"),
    "brokers": ("/brokers", "leads the quorum"),
    "broker-settings": ("/brokers/1", "node.id"),
    "clients": ("/clients", "billing-1"),
    "reassignments": ("/reassignments", "archive"),
    "mirrors": ("/mirrors", "legacy.invoices"),
    "transactions": ("/transactions", "refunds-1"),
    "quotas": ("/quotas", "5.0 MB/s"),
    "users": ("/users?edit=billing", "SCRAM-SHA-512"),
    "password": ("/password", "Current password"),
    "rights": ("/rights", "User:billing"),
    "audit": ("/audit", "CREATE_ACLS"),
}
HOSTILE = (
    '"><img src=x onerror=alert(1)></pre></textarea><script>alert(2)</script>',
    "{{ 7*7 }} {% raw %} ${x} %s",
    "שלום مرحبا",
)


@pytest.fixture(scope="module")
def cluster():
    with shop() as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        yield admin


@pytest.fixture(scope="module")
def session(cluster):
    """One tab, and everything that must not happen in it."""
    from playwright.sync_api import sync_playwright

    origin, troubles = f"http://{cluster.http_address(1)}", []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )
        page = browser.new_page(base_url=origin, viewport=DESK)
        page.on("request", lambda one: one.url.startswith(origin) or troubles.append(one.url))
        page.on("dialog", lambda one: (troubles.append(one.message), one.dismiss()))
        page.on("pageerror", lambda error: troubles.append(str(error)))
        page.on("console", lambda one: "Security Policy" in one.text and troubles.append(one.text))
        page.goto("/")
        picture(page, "login")
        page.get_by_label("User").fill(cluster.security.user)
        page.get_by_label("Password").fill(cluster.security.password)
        page.get_by_role("button", name="Log in").click()
        page.wait_for_url("**/console/")
        yield page, troubles
        browser.close()


@pytest.fixture
def page(session):
    page, troubles = session
    yield page
    page.set_viewport_size(DESK)
    page.emulate_media(color_scheme="light")
    assert troubles == []


def picture(page, name):
    folder = os.environ.get("OTTLA_SCREENSHOTS")
    assert page.screenshot(path=folder and Path(folder) / f"{name}.png").startswith(b"\x89PNG")


def test_the_pictures_cover_every_page():
    paths = [url.partition("?")[0] for url, _ in PICTURES.values()]
    unseen = [
        one.path
        for one in PAGES
        if not any(re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", one.path), path) for path in paths)
    ]
    names = [path.rpartition("/")[2] for path in unseen]
    assert names == ["new-records", "value", "export", "consoles"]


def test_the_plots_move_until_they_are_paused(page, expect):
    plots = page.locator("figure")
    expect(plots.nth(0)).to_contain_text(re.compile(r"in [1-9]\d\d+\s+out [1-9]\d+"))
    expect(plots.nth(2)).to_contain_text(re.compile(r"p99 \d"))
    expect(page.locator("#lagging")).to_contain_text("warehouse")
    expect(plots.nth(3).locator("path.line-1")).to_have_attribute("d", re.compile("L.*L"))
    page.get_by_role("button", name="Pause updates").click()
    paused = plots.nth(3).inner_html()
    page.wait_for_timeout(4_500)
    assert plots.nth(3).inner_html() == paused
    page.get_by_role("button", name="Resume updates").click()
    wait_until(lambda: plots.nth(3).inner_html() != paused)


def test_a_reassignment_shows_its_progress(page, expect, cluster, admin):
    def set_to(kind, name, key, value):
        change = ConfigChange(key, ConfigOperation.SET, value)
        admin.alter_configs(ConfigResource(kind, name), [change])

    source = cluster.leader("archive", 0)
    target = source % 3 + 1
    set_to(ResourceKind.TOPIC, "archive", "follower.replication.throttled.replicas", "*")
    set_to(ResourceKind.BROKER, str(target), "follower.replication.throttled.rate", "50000")
    admin.alter_reassignments({("archive", 0): [source, target]})
    page.goto("/console/reassignments")
    expect(page.get_by_role("row", name="archive")).to_contain_text(
        re.compile(r"15\.0 MB\s+[1-9]\d? %")
    )


@pytest.fixture
def mirror(admin):
    """A link in the middle of its first copy."""
    names = ("legacy.invoices", "legacy.visits")
    with Side(1) as source:
        with Producer(source.bootstrap) as producer:
            for number in range(4_000):
                producer.send(names[number % 8 > 0], os.urandom(1_000))
                if number % 50 == 0:
                    producer.flush()
        link = LinkRequest(name="old", bootstrap=source.bootstrap, bytes_per_second=200_000)
        admin.create_mirror(link)
        wait_until(lambda: (admin.mirror_status("old").percent or 0) > 20, "a part is copied")
        yield
        admin.pause_mirror("old")
        for name in names:
            admin.delete_topic(name)
        admin.delete_mirror("old")


@pytest.mark.parametrize("name", PICTURES)
def test_a_page_is_usable_at_a_desk_and_on_a_phone_in_the_dark(page, expect, name, request):
    if name == "mirrors":
        request.getfixturevalue("mirror")
    url, text = PICTURES[name]
    assert page.goto("/console" + url).status == 200
    expect(page.get_by_role("main")).to_contain_text(text)
    check_usable(page)
    if name == "group":  # its trend begins with the visit
        expect(page.locator("path.line-1")).to_have_attribute("d", re.compile("L.*L"))
    picture(page, name)
    page.set_viewport_size(PHONE)
    page.emulate_media(color_scheme="dark")
    check_usable(page)
    if name in ("overview", "records"):
        picture(page, f"phone-{name}")


def test_the_keyboard_alone_creates_a_topic_and_produces_to_it(page, expect):
    def tab_to(name):
        for _ in range(80):
            page.keyboard.press("Tab")
            focused = page.evaluate(
                "(document.activeElement.labels?.[0] ?? document.activeElement).innerText"
            )
            if focused.strip() == name:
                return
        pytest.fail(f"the keyboard does not reach {name}")

    def follow(name):
        tab_to(name)
        with page.expect_navigation():
            page.keyboard.press("Enter")

    page.goto("/console/")
    follow("Topics")
    tab_to("Create a topic")
    page.keyboard.press("Enter")
    tab_to("Name")
    page.keyboard.type("typed")
    tab_to("Partitions")
    page.keyboard.type("2")
    check_usable(page)
    picture(page, "new-topic")
    follow("Create")
    expect(page.locator(".tabs [aria-current]")).to_have_text("Records")
    follow("Partitions")
    expect(page.get_by_role("row")).to_have_count(3)
    follow("Produce")
    tab_to("Value")
    page.keyboard.type("line 1\nline 2")
    tab_to("Headers, one on a line")
    page.keyboard.type("trace: 7")
    follow("Produce")
    expect(page.locator(".value")).to_have_text("line 1\nline 2")
    expect(page.locator(".header")).to_have_text("trace: 7")


def test_a_setting_is_edited_in_its_row_and_a_list_is_sorted(page, expect):
    page.goto("/console/topics/jobs/settings")
    page.get_by_role("link", name="Edit segment.bytes").click()
    expect(page.get_by_label("Value of segment.bytes")).to_be_focused()
    page.get_by_label("Value of segment.bytes").fill("0.25 GiB")
    page.keyboard.press("Enter")
    expect(page.get_by_role("row").nth(1)).to_contain_text(re.compile(r"segment.bytes\s*256 MiB"))
    page.goto("/console/topics")
    page.get_by_role("link", name="Size").click()
    expect(page.get_by_role("row").nth(1)).to_contain_text("archive")


def test_a_right_is_added_and_removed(page, expect):
    page.goto("/console/rights")
    page.get_by_text("Allow or deny something").click()
    page.get_by_label("Principal", exact=True).fill("carol")
    page.get_by_label("Operation").select_option("write")
    page.get_by_label("Name", exact=True).fill("payments")
    check_usable(page)
    picture(page, "rights")
    page.get_by_role("button", name="Add").click()
    page.get_by_role("link", name="Remove… ALLOW WRITE").click()
    page.get_by_role("button", name="Remove this entry").click()
    expect(page.get_by_role("main")).to_contain_text("There is no such entry")


def test_a_schema_is_checked_corrected_and_registered(page, expect):
    page.goto("/console/schema?subject=payments-value")
    page.get_by_role("link", name="New version").click()
    field = page.get_by_role("textbox", name="Schema")
    schema = json.loads(field.input_value())
    schema["fields"].append({"name": "currency", "type": "string"})
    field.fill(json.dumps(schema, indent=2))
    page.get_by_role("button", name="Check").click()
    expect(page.get_by_role("alert")).to_contain_text("currency")
    check_usable(page)
    expect(page.get_by_role("alert")).to_be_visible()
    picture(page, "register")
    schema["fields"][-1]["default"] = "EUR"
    field.fill(json.dumps(schema))
    expect(page.get_by_role("alert")).to_be_hidden()
    page.get_by_role("button", name="Register").click()
    expect(page.get_by_role("main")).to_contain_text("The schema is registered")


def test_an_update_leaves_the_focus_where_it_is(page, expect):
    page.goto("/console/topics/orders")
    row = page.get_by_role("row").nth(3)
    row.get_by_role("link").focus()
    expect(row).not_to_have_text(row.text_content())
    expect(row.get_by_role("link")).to_be_focused()


def test_live_records_arrive_at_the_top(page, expect, cluster):
    page.goto("/console/topics/jobs/records")
    page.get_by_label("Contains text").fill("URGENT")
    page.get_by_label("Live").check()
    page.get_by_role("button", name="Show").click()
    with Producer(cluster.bootstrap, security=cluster.security) as producer:
        for count in (1, 2):
            producer.send("jobs", b"later")
            producer.send("jobs", b"urgent %d" % count)
            producer.flush()
            expect(page.locator(".value").first).to_have_text(f"urgent {count}")
    expect(page.locator(".value")).to_have_text(["urgent 2", "urgent 1"])


def test_a_reset_changes_nothing_before_its_plan_is_applied(page, expect, admin):
    page.goto("/console/group?id=reports")
    page.get_by_role("link", name="Reset offsets").click()
    page.get_by_label("To", exact=True).fill("+3")
    page.get_by_role("button", name="Show the plan").click()
    expect(page.get_by_role("cell", name="+3")).to_have_count(3)
    assert set(admin.committed_offsets("reports").values()) == {2}
    page.get_by_label("To", exact=True).fill("earliest")
    expect(page.get_by_role("button", name="Apply this plan")).to_be_hidden()
    page.get_by_label("To", exact=True).fill("+3")
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.get_by_role("main")).to_contain_text("The offsets are reset")
    assert set(admin.committed_offsets("reports").values()) == {5}


def test_dead_letters_are_sent_again_once(page, expect):
    page.goto("/console/dead-letters/orders.dlt")
    page.get_by_role("link", name="Retry all").click()
    page.get_by_role("button", name="Send them again").click()
    expect(page.get_by_role("main")).to_contain_text("Records sent again: 3")
    page.reload()
    expect(page.get_by_role("main")).to_contain_text("Records sent again: 3")
    page.goto("/console/topics/orders/records?key=failed&partition=0")
    expect(page.locator(".record")).to_have_count(3)
    page.goto("/console/dead-letters/orders.dlt")
    expect(page.get_by_role("main")).to_contain_text("No such letter waits")


@pytest.mark.parametrize("text", HOSTILE)
def test_names_and_values_of_users_stay_text(page, expect, cluster, admin, text):
    topic = cluster.fresh_topic(partitions=1) + ".dlt"
    admin.create_topic(topic, 1)
    origin = {"topic": text, "partition": 0, "offset": 0, "timestamp_ms": None, "group": text}
    headers = dead_letter_headers([(text, text.encode())], ValueError(text), **origin)
    with Producer(cluster.bootstrap, security=cluster.security) as producer:
        producer.send(topic, text.encode(), text.encode(), headers=headers)
    admin.set_offsets(text, {(topic, 0): 0})
    admin.set_password(text, "a password")
    admin.alter_quotas(QuotaEntity({"client-id": text}), {"producer_byte_rate": 1e6})
    entry = (PatternType.LITERAL, text, f"User:{text}", "*", Operation.READ, AclPermission.ALLOW)
    admin.create_acls([Acl(ResourceType.TOPIC, *entry)])

    def shown(times):
        expect(page.get_by_role("main")).to_contain_text(text)
        page.locator(".record > details").evaluate_all("all => all.forEach(one => one.open = true)")
        assert page.get_by_role("main").inner_text().count(text) >= times
        assert page.locator("main img, main script").count() == 0

    for path, times in {
        f"topics/{topic}/records": 4,
        f"topics/{topic}/records/0/0": 4,
        f"dead-letters/{topic}": 5,
        "dead-letters": 1,
        "quotas": 1,
        "users": 1,
        "rights": 2,
        "": 1,
        "groups": 1,
    }.items():
        page.goto(f"/console/{path}")
        shown(times)
    page.get_by_role("link", name=text).click()
    expect(page.get_by_role("heading", level=1)).to_have_text(text)
    page.goto("/console/users")
    page.get_by_role("link", name=f"Edit {text}").click()
    page.get_by_role("link", name="Remove the user").click()
    page.get_by_label("This cannot be undone").check()
    page.get_by_role("button", name="Remove the user").click()
    expect(page.get_by_role("main")).not_to_contain_text(text)
    page.goto("/console/topics")
    page.get_by_text("Create a topic").click()
    page.get_by_label("Name", exact=True).fill(text)  # Kafka allows no such topic
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("alert")).to_be_visible()
    expect(page.get_by_label("Name", exact=True)).to_have_value(text)
    page.goto(f"/console/topics/{topic}/records")
    page.get_by_label("Key", exact=True).fill(text)
    page.get_by_role("button", name="Show").click()
    shown(4)
    wait_until(lambda: page.goto("/console/audit") and text in page.inner_text("main"))
    shown(1)


def test_odd_and_large_values_are_shown_as_text(page, expect, cluster):
    topic = cluster.fresh_topic(partitions=1)
    megabyte = "<b>é" * 200_000
    with Producer(cluster.bootstrap, security=cluster.security, compression="gzip") as producer:
        for value in (megabyte.encode(), b"a\xff\xc3(\x1b[31m", "pay\u202egnp.exe".encode()):
            producer.send(topic, value)
    page.goto(f"/console/topics/{topic}/records")
    values = page.locator(".value").all_text_contents()
    assert values == [r"pay\u202egnp.exe", r"a\xff\xc3(\x1b[31m", megabyte[:1000]]
    page.locator("summary.line").last.click()
    page.get_by_role("link", name="Show the whole record").click()
    page.wait_for_load_state()
    assert page.locator(".value").text_content() == megabyte
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    assert download.value.path().read_bytes() == megabyte.encode()


def test_the_overview_reports_a_killed_broker_without_a_reload(page, expect, cluster, admin):
    try:
        admin.alter_reassignments({("archive", 0): None})
    except ProtocolError as error:  # the throttled move ends by itself after five minutes
        if error.code != ErrorCode.NO_REASSIGNMENT_IN_PROGRESS:
            raise
    page.goto("/console/")
    health = page.locator("#health")
    expect(health).to_contain_text("Every broker responds")
    cluster.kill(2)
    expect(health).to_contain_text(re.compile("Broker 2 .* does not answer.*not in sync", re.S))
    expect(page.locator("#figures")).to_contain_text("2 of 3")
    picture(page, "overview-broker-down")
    for name, (url, _) in PICTURES.items():
        assert page.request.get("/console" + url).status == 200, name
    page.goto("/console/brokers")
    expect(page.get_by_role("main")).to_contain_text("Voters that respond: 2 of 3")
    check_usable(page)
    picture(page, "brokers-voter-down")
    page.goto("/console/")
    cluster.start(2)
    expect(health).to_contain_text("Every broker responds")


def test_a_page_says_why_a_cut_off_broker_refuses_its_update(page, expect):
    refusal = Problem(503, "broker 1 may be cut off from its cluster").json()
    page.goto("/console/brokers")
    with page.route(
        "**/console/brokers",
        lambda route: route.fulfill(status=503, content_type=PROBLEM_JSON_MEDIA_TYPE, body=refusal),
    ):
        expect(page.locator("#connection")).to_contain_text("Broker 1 may be cut off")
    expect(page.locator("#connection")).to_be_empty()


def test_a_page_says_when_its_own_broker_is_gone(page, expect, cluster):
    page.goto("/console/")
    cluster.kill(1)
    expect(page.locator("#connection")).to_contain_text("The broker does not respond")
    cluster.start(1)
    expect(page.locator("#connection")).to_be_empty()  # the other brokers have kept the session
    page.context.clear_cookies()
    expect(page.locator("#connection")).to_contain_text("Your login has ended")
