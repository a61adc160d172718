"""What all forms share, and the forms of topics, in headless Chromium."""

import shutil

import pytest

from ottla.client import Admin, Producer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.inspection.plan_basis import parse_basis
from ottla.client.model import OffsetSpec
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")

with_and_without_script = pytest.mark.parametrize(
    "page", [True, False], ids=["script", "no script"], indirect=True
)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3, secure=True, settings={"audit.log.topic": "audit"}) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        yield admin


@pytest.fixture(scope="module")
def browser():
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )
        yield browser
        browser.close()


@pytest.fixture
def page(browser, cluster, request):
    page, errors = (
        browser.new_page(
            base_url=f"http://{cluster.http_address(1)}",
            java_script_enabled=getattr(request, "param", True),
        ),
        [],
    )
    page.on("pageerror", lambda error: errors.append(error))
    page.goto("/console/login")
    log_in(page, cluster.security.user, cluster.security.password)
    yield page
    page.close()
    assert errors == []


@pytest.fixture
def name(request):
    return "".join(filter(str.isalnum, request.node.name))


def log_in(page, user, password):
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    press(page, "Log in")


def press(page, button):
    with page.expect_navigation():
        page.get_by_role("button", name=button, exact=True).click()


def visit(page, path):
    wait_until(lambda: page.goto(f"/console/{path}").ok)


def begin_creation(page, name):
    visit(page, "topics")
    page.get_by_text("Create a topic").click()
    page.get_by_label("Name", exact=True).fill(name)


def produce(cluster, topic, count):
    with Producer(cluster.bootstrap, security=cluster.security) as producer:
        for number in range(count):
            producer.send(topic, b"x", partition=number % 3)


def retention(admin, topic):
    entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic))
    return next(entry.value for entry in entries if entry.name == "retention.ms")


@with_and_without_script
def test_a_double_click_on_create_or_delete_succeeds(page, expect, name):
    def click_twice(button):
        """The first request has its effect, but the browser sees only the second response."""

        def send_twice(route):
            route.fetch(max_redirects=0)
            route.continue_()

        page.route("**/console/topics**", send_twice, times=1)
        page.get_by_role("button", name=button, exact=True).dblclick(delay=10)

    begin_creation(page, name)
    click_twice("Create")
    expect(page.get_by_role("main")).to_contain_text("The topic is created")
    page.goto(f"/console/topics/{name}")
    if (pause := page.get_by_role("button", name="Pause updates")).is_visible():
        pause.click()
    page.get_by_label("Type its name to delete it").fill(name)
    click_twice("Delete")
    expect(page.get_by_role("main")).to_contain_text("The topic is deleted")


@with_and_without_script
def test_a_reload_does_not_try_a_refused_action_again(page, admin, cluster, name):
    admin.create_topic(name, 1)
    visit(page, f"topics/{name}")
    begin_creation(page, name)
    press(page, "Create")
    admin.delete_topic(name)
    wait_until(lambda: page.request.get(f"/console/topics/{name}").status == 404)
    page.reload()
    assert page.request.get(f"/console/topics/{name}").status == 404


def test_a_confirmed_restore_restores_the_default_on_a_phone(page, expect, admin, name):
    admin.create_topic(name, 1, configs={"retention.ms": "2592000000"})
    page.set_viewport_size({"width": 375, "height": 720})
    visit(page, f"topics/{name}/settings?edit=retention.ms")
    check_usable(page)
    press(page, "Restore the default")
    expect(page.get_by_role("alert")).to_contain_text("from 30 d to 7 d")
    expect(page.get_by_role("rowheader", name="retention.ms", exact=True)).to_be_visible()
    check_usable(page)
    page.get_by_label("Remove these records").check()
    press(page, "Save")
    expect(page.get_by_role("main")).to_contain_text("The change is saved")
    wait_until(lambda: retention(admin, name) == "604800000")


def test_a_retention_without_a_unit_is_confirmed_at_creation(page, expect, admin, name):
    begin_creation(page, name)
    for text, meaning in (("1m", "1 min"), ("86400", "86.4 s")):
        page.get_by_label("Retention time").fill(text)
        press(page, "Create")
        expect(page.get_by_role("alert")).to_contain_text(f"means {meaning}")
        page.get_by_label("Use this retention").check()
    press(page, "Create")
    expect(page.get_by_role("main")).to_contain_text("The topic is created")


@pytest.mark.parametrize("page", [False], indirect=True)
def test_the_forms_of_a_topic_apply_only_what_the_page_showed(page, expect, admin, cluster, name):
    def send(label, text, button):
        page.get_by_label(label).fill(text)
        press(page, button)
        return page.get_by_role("main").inner_text()

    def shows(text):
        return text in page.request.get(f"/console/topics/{name}").text()

    admin.create_topic(name, 3)
    visit(page, f"topics/{name}")
    admin.delete_topic(name)
    admin.create_topic(name, 3)
    basis = parse_basis(page.locator("[name=basis]").first.input_value())
    old_id = basis.topics[name].topic_id
    wait_until(lambda: shows('value="0 0 0"') and not shows(old_id))
    assert "created again" in send("to delete it", name, "Delete")
    produce(cluster, name, 3)
    assert "has received records" in send("to delete it", name, "Delete")
    produce(cluster, name, 6)
    assert "The records are deleted" in send("to empty it", name, "Empty")
    keys = [(name, index) for index in range(3)]
    starts = admin.list_offsets(dict.fromkeys(keys, OffsetSpec.EARLIEST))
    assert [start.offset for start in starts.values()] == [1, 1, 1]
    admin.create_partitions(name, 4)
    wait_until(lambda: shows("<dt>Partitions</dt><dd>4</dd>"))
    assert "partitions of topic" in send("New total", "5", "Add partitions")
    assert "above the current 4" in send("New total", "4", "Add partitions")
    assert "The change is saved" in send("New total", "5", "Add partitions")


@with_and_without_script
def test_a_form_that_is_too_large_is_told_the_limit(page, expect, name):
    begin_creation(page, name)
    page.get_by_label("Other settings").fill("x" * 70_000)
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("alert")).to_contain_text("this page accepts 65")


def test_a_restricted_user_is_offered_only_permitted_pages(page, expect, admin, name):
    admin.create_topic(name, 1)
    admin.set_password("guest", "a password")
    right = (PatternType.LITERAL, name, "User:guest", "*", Operation.READ, AclPermission.ALLOW)
    admin.create_acls([Acl(ResourceType.TOPIC, *right)])
    links = page.get_by_role("navigation", name="Sections").get_by_role("link")
    expect(links).to_have_count(14)
    press(page, "Log out")
    log_in(page, "guest", "a password")
    assert page.goto("/console/users").status == 403
    expect(links).to_have_count(7)
    for link in links.all():
        assert page.request.get(link.get_attribute("href")).ok, link.inner_text()


def test_a_size_without_a_dead_brokers_partition_is_marked(page, expect, admin, cluster, name):
    admin.create_topic(name, 3, 1)
    produce(cluster, name, 3)
    visit(page, f"topics?q={name}")
    cells = page.locator("td.number")
    expect(cells.nth(2)).to_have_text("3")
    cluster.kill(2)
    try:
        expect(cells.nth(2)).to_have_text("at least 2")
        expect(cells.nth(3)).to_contain_text("at least")
        visit(page, f"topics/{name}")
        expect(page.get_by_role("main")).to_contain_text("leave out 1 of 3 partitions")
        expect(page.locator(".figures")).to_contain_text("Sizeat least")
    finally:
        cluster.start(2)


def test_records_that_arrive_after_the_confirmation_is_typed_stay(page, expect, admin, cluster):
    admin.create_topic("confirmed", 3)
    visit(page, "topics/confirmed")
    page.get_by_label("Type its name to delete it").fill("confirmed")
    produce(cluster, "confirmed", 3)
    expect(page.locator("#shown-ends")).to_contain_text("Offsets to delete: 3.")
    expect(page.locator("[name=shown_empty]")).to_have_count(1)
    page.get_by_label("Type its name to empty it").fill("confirmed")
    produce(cluster, "confirmed", 6)
    offsets = page.locator("#partitions dd").nth(1)
    expect(offsets).to_have_text("9")
    expect(page.locator("#shown-ends")).to_contain_text("Offsets to delete: 3.")
    press(page, "Empty")
    expect(offsets).to_have_text("6")
