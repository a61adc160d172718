"""The pages of the audit log, users, rights and quotas in headless Chromium."""

import json
import shutil

import confluent_kafka
import pytest

from ottla.client import Admin
from ottla.client.quotas import QuotaEntity
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.chromium import FLAGS, check_usable
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("chromium")

LONG_LOG_ENTRIES = 300_000


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, secure=True, settings={"audit.log.topic": "audit"}) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        yield admin


@pytest.fixture(scope="module")
def page(cluster):
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright, web.client(cluster) as http:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )
        page = browser.new_page(base_url=str(http.base_url), ignore_https_errors=True)
        page.goto("/console/login")
        page.locator("[name=user]").fill(cluster.security.user)
        page.locator("[name=password]").fill(cluster.security.password)
        page.keyboard.press("Enter")
        page.wait_for_url("**/console/")
        yield page
        browser.close()


def right(principal, topic, permission=AclPermission.ALLOW):
    resource = (ResourceType.TOPIC, PatternType.LITERAL, topic)
    return Acl(*resource, principal, "*", Operation.READ, permission)


def search(page, text):
    page.goto("/console/audit")
    page.get_by_label("Contains the words").fill(text)
    with page.expect_navigation():
        page.get_by_role("button", name="Filter").click()
    return page.locator("main td summary").all_inner_texts()


def test_the_words_on_the_screen_find_an_entry(page, expect, admin):
    admin.create_topic("orders", 1)
    for group in ("billing", "shipping"):
        admin.set_offsets(group, {("orders", 0): 0})
    wait_until(lambda: search(page, "shipping"))
    (sentence,) = search(page, "group billing")
    assert sentence.endswith("the offsets of group billing: orders partition 0 from none to 0.")
    assert search(page, sentence) == [sentence]
    expect(page.locator("td pre")).to_be_hidden()
    page.get_by_text(sentence).click()
    assert json.loads(page.locator("td pre").inner_text())["api"] == "OFFSET_COMMIT"
    check_usable(page)


def test_a_new_user_reads_differently_from_a_new_password(cluster, page, admin):
    for password in ("first", "second"):
        admin.set_password("nina", password)
    wait_until(lambda: len(search(page, "nina")) == 2)
    assert search(page, "nina") == [
        f"User:{cluster.security.user} changed the password of user nina.",
        f"User:{cluster.security.user} created user nina.",
    ]


def test_a_name_leads_to_all_rights_that_apply_to_the_user(cluster, page, expect, admin):
    admin.set_password("ann", "secret")
    admin.alter_user_groups("ann", add=["ops"])
    applicable = {"User:ann": "own", "Group:ops": "shared", "User:*": "public"}
    others = {"User:anna": "private", "Group:ops2": "foreign"}
    admin.create_acls([right(*entry) for entry in (applicable | others).items()])
    page.goto("/console/users")
    page.get_by_role("link", name="ann", exact=True).click()
    expect(page.locator("tbody th")).to_have_text(sorted(applicable))
    expect(page.get_by_role("main")).not_to_contain_text("A super user")
    check_usable(page)
    page.get_by_label("Principal or resource contains").fill("r")
    page.get_by_role("button", name="Filter").click()
    expect(page.locator("tbody th")).to_have_text(sorted(applicable))
    admin.cut_off_user("ann")
    page.reload()
    expect(page.get_by_role("main")).to_contain_text("This user is cut off")
    page.goto("/console/users")
    page.get_by_role("link", name=cluster.security.user, exact=True).last.click()
    expect(page.get_by_role("main")).to_contain_text("A super user may do everything")


def test_a_removal_whose_plan_has_changed_shows_the_new_plan(page, expect, admin):
    admin.set_password("rolf", "secret")
    page.goto("/console/users?edit=rolf")
    page.get_by_role("link", name="Remove the user").click()
    confirmation = page.get_by_label("This cannot be undone")
    confirmation.check()
    admin.create_acls([right("User:rolf", "latecomer")])
    page.get_by_role("button", name="Remove the user").click()
    expect(page.get_by_role("alert")).to_contain_text("The plan has changed")
    expect(page.get_by_role("main")).to_contain_text("topic:latecomer")
    assert admin.describe_users(["rolf"])
    confirmation.check()
    with page.expect_navigation():
        page.get_by_role("button", name="Remove the user").click()
    assert not admin.describe_users(["rolf"])
    assert right("User:rolf", "latecomer") not in admin.describe_acls()


def test_leaving_a_group_lifts_only_the_denials_that_were_shown(page, expect, admin):
    admin.alter_user_groups("gus", add=["guests"])
    admin.create_acls([right("Group:guests", "wages", AclPermission.DENY)])
    page.goto("/console/users?edit=gus")
    page.get_by_role("button", name="Leave guests").click()
    page.get_by_label("Lift the denials").check()
    admin.create_acls([right("Group:guests", "secrets", AclPermission.DENY)])
    page.get_by_role("button", name="Leave guests").click()
    expect(page.get_by_role("alert")).to_contain_text("The plan has changed")
    expect(page.get_by_role("main")).to_contain_text("topic:secrets")
    assert admin.describe_accounts(["gus"])[0].groups == ("guests",)
    page.get_by_label("Lift the denials").check()
    with page.expect_navigation():
        page.get_by_role("button", name="Leave guests").click()
    assert admin.describe_accounts(["gus"])[0].groups == ()


@pytest.mark.parametrize("name", ["*", "Group:ops"])
def test_a_wildcard_or_a_group_is_no_member(page, expect, name):
    page.goto("/console/users")
    page.get_by_text("Assign a group").click()
    page.get_by_label("Member").fill(name)
    page.get_by_label("Group", exact=True).fill("ops")
    page.get_by_role("button", name="Assign the group").click()
    expect(page.get_by_role("alert")).to_be_visible()


def test_quotas_are_not_rounded(page, expect, admin):
    admin.alter_quotas(QuotaEntity({"user": "a"}), {"producer_byte_rate": 1_048_576})
    limits = {"producer_byte_rate": 999_999, "request_percentage": 1234.5678}
    admin.alter_quotas(QuotaEntity({"user": "b"}), limits)
    page.goto("/console/quotas")
    expect(page.locator("td.number")).to_have_text(["1 MiB/s", "999,999 B/s", "1,234.5678"])


def test_an_unfinished_search_says_so_and_can_be_continued(page, expect, cluster, admin):
    admin.create_topic("ancient", 1)
    admin.delete_topic("ancient")
    wait_until(lambda: search(page, "deleted topic ancient"))
    expected = search(page, "deleted")
    assert expected[0] == f"User:{cluster.security.user} deleted topic ancient."
    line = json.dumps({"api": "HTTP", "result": "allowed", "mechanism": "OIDC"})
    settings = {"queue.buffering.max.messages": LONG_LOG_ENTRIES}
    producer = confluent_kafka.Producer({**cluster.client_config, **settings})
    partitions = len(admin.describe_topic("audit").partitions)
    for number in range(LONG_LOG_ENTRIES):
        producer.produce("audit", line, partition=number % partitions)
    assert producer.flush(120) == 0
    # This word comes from the wording, so each entry has to be parsed.
    found = search(page, "deleted")
    assert found == []
    expect(page.get_by_role("main")).to_contain_text("The search is not finished")
    expect(page.get_by_role("main")).not_to_contain_text("no such entry")
    while (onward := page.get_by_role("link", name="Continue the search")).count():
        with page.expect_navigation():
            onward.click()
        found += page.locator("main td summary").all_inner_texts()
    assert found == expected
    expect(page.get_by_role("main")).not_to_contain_text("not finished")
