"""The console's forms for topics, users and rights, and its sortable lists."""

import html
import re

import pytest

from ottla.client import Admin, TransactionalProducer
from ottla.client.inspection.plan_basis import basis_of
from ottla.core.text.units import setting_text, setting_value
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import log_in, ok, text_of, token_of
from tests.support.waiting import wait_until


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
def http(cluster):
    login = (cluster.security.user, cluster.security.password)
    with web.client(cluster, auth=login) as http:
        log_in(http, *login)
        yield http


def send(http, path, **form):
    return http.post(f"/console/{path}", data={**form, "token": token_of(http.get("/console/"))})


def refusal(response):
    assert 400 <= response.status_code < 500
    return html.unescape(re.search(r'role="alert"><bdi>(.*?)</bdi>', response.text, re.S)[1])


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("retention.ms", "604800000", "7 d"),
        ("retention.ms", "90000", "90 s"),
        ("retention.ms", "-1", "unlimited"),
        ("flush.ms", str(2**63 - 1), "unlimited"),
        ("segment.ms", str(2**63 - 1), f"{2**63 - 1} ms"),
        ("local.retention.ms", "-2", "-2"),
        ("segment.bytes", "1073741824", "1 GiB"),
        ("retention.bytes", "5000000000", "5 GB"),
        ("max.message.bytes", "1048588", "1048588 B"),
        ("min.insync.replicas", "2", "2"),
    ],
)
def test_a_setting_is_shown_in_an_exact_unit_that_is_read_back(name, value, text):
    assert (setting_text(name, value), setting_value(name, text)) == (text, value)


def test_settings_have_units_at_creation_and_in_their_row(http):
    def settings():
        return ok(http.get("/v1/topics/units"))["settings"]

    form = {"action": "create", "name": "units", "retention.ms": "2 h", "retention.bytes": ""}
    assert "twice" in refusal(send(http, "topics", **form, settings="retention.ms=1h"))
    wrong = send(http, "topics", **form, settings="segment.bytes 5")
    assert "name=value" in refusal(wrong)
    assert 'value="2 h"' in wrong.text
    send(http, "topics", **form, settings="\r\nsegment.bytes = 64 MiB\r\n \r\n")
    assert settings() == {"retention.ms": "7200000", "segment.bytes": "67108864"}
    row = "topics/units/settings?edit=retention.ms"
    assert 'value="2 h"' in http.get(f"/console/{row}").text
    change = {"action": "change", "name": "retention.ms"}
    assert "'14 d'" in refusal(send(http, row, **change, value="14"))
    send(http, row, **change, value="unlimited")
    assert settings() == {"retention.ms": "-1", "segment.bytes": "67108864"}
    ok(http.patch("/v1/topics/units", json={"settings": {"retention.ms": "1d"}}))
    assert settings()["retention.ms"] == "86400000"


def test_a_topic_is_emptied_after_its_name_is_typed(http, admin):
    admin.create_topic("full", 2, configs={"cleanup.policy": "compact"})
    for index in range(2):
        ok(http.post(f"/v1/topics/full/records?partition={index}&key=k", content=b"x"))
    assert 'value="empty"' not in http.get("/console/topics/full").text
    empty = {"action": "empty", "confirm": "full", "ends": "1 1"}
    assert "cleanup.policy" in refusal(send(http, "topics/full", **empty))
    assert "every partition" in refusal(send(http, "topics/full", **{**empty, "ends": "1"}))
    ok(http.patch("/v1/topics/full", json={"settings": {"cleanup.policy": "compact,delete"}}))
    assert "type its name" in refusal(send(http, "topics/full", action="empty", confirm="ful"))
    assert len(web.read_all(http, "full")) == 2
    wait_until(lambda: send(http, "topics/full", **empty).status_code == 303)
    assert web.read_all(http, "full") == []
    wait_until(lambda: http.get("/v1/topics/audit").is_success)
    assert "audit log" in refusal(send(http, "topics/audit", action="empty", confirm="audit"))


def test_a_list_is_sorted_by_any_column(http, admin):
    for name, partitions in {"sorted-a": 2, "sorted-b": 10, "sorted-c": 1}.items():
        admin.create_topic(name, partitions)
    ok(http.post("/v1/topics/sorted-c/records", content=b"x"))

    def order(query):
        return "".join(
            re.findall(r">sorted-(\w)<", http.get(f"/console/topics?q=sorted&{query}").text)
        )

    assert [order(""), order("reverse"), order("sort=unknown")] == ["abc", "cba", "abc"]
    assert [order("sort=partitions"), order("sort=partitions&reverse=on")] == ["bac", "cab"]
    assert order("sort=size") == order("sort=offsets") == "cab"


def test_figures_say_what_they_count(cluster, http, admin):
    admin.create_topic("transfers", 1)
    with TransactionalProducer(
        cluster.bootstrap, security=cluster.security, transactional_id="t"
    ) as producer:
        producer.init_transactions()
        producer.begin()
        producer.send("transfers", b"one record and its marker")
        producer.commit()
    listed = text_of(http.get("/console/topics"))
    assert ("Offsets" in listed, "Records" in listed) == (True, False)

    def counts_all_partitions():
        total = sum(len(one.partitions) for one in admin.list_topics(internal=True))
        return re.search(rf"Partitions{total} \d+ of them internal", text_of(http.get("/console/")))

    wait_until(counts_all_partitions)


def test_a_user_is_added_given_rights_and_removed(cluster, http, admin):
    def status(password):
        with web.client(cluster, auth=("erin", password)) as erin:
            return erin.get("/v1/topics/shop-1").status_code

    admin.create_topic("shop-1", 1)
    user = {"action": "add", "name": "erin", "password": " pässword "}
    differing = send(http, "users", **user, again="other")
    assert "differ" in refusal(differing)
    assert "pässword" not in differing.text
    send(http, "users", **user, again=" pässword ")
    assert "exists already" in refusal(send(http, "users", **user, again=" pässword "))
    wait_until(lambda: status(" pässword ") == 403)
    right = {"action": "add", "principal": "erin", "permission": "allow", "resource": "topic"}
    right |= {"operation": "consume", "prefix": "on"}
    assert "wildcard" in refusal(send(http, "rights", **right, name="shop-*"))
    assert "name of the resource" in refusal(send(http, "rights", **right, name=""))
    for wrong in ({"principal": "user:erin"}, {"host": "localhost"}, {"name": "a, b"}):
        assert f"'{next(iter(wrong.values()))}'" in refusal(
            send(http, "rights", **{**right, "name": "a", **wrong})
        )
    send(http, "rights", **right, name="shop-")
    wait_until(lambda: status(" pässword ") == 200)
    describe, _ = re.findall(
        r'href="/console/(rights[^"]*edit=\w+)"',
        http.get("/console/rights?q=erin&sort=operation").text,
    )
    send(http, html.unescape(describe), action="remove")
    left = [str(one) for one in admin.describe_acls() if one.principal == "User:erin"]
    assert left == ["ALLOW READ on TOPIC PREFIXED 'shop-' for User:erin from *"]
    assert "any more" in refusal(send(http, html.unescape(describe), action="remove"))
    assert "Confirm" in refusal(send(http, "users?edit=erin", action="remove"))
    preview = html.unescape(http.get("/console/users?edit=erin&remove=all").text)
    assert "<li><bdi>the entry allow User:erin read topic:shop- --prefix" in preview
    assert "as requested" in http.get("/console/users?edit=erin&remove=keep-rights").text
    plan = re.search(r'name="plan" value="(\w+)"', preview)[1]
    send(http, "users?edit=erin&remove=all", action="remove", confirm="on", plan=plan)
    assert [one for one in admin.describe_acls() if one.principal == "User:erin"] == []
    for name in ("*", "Group:ops", "ANONYMOUS"):
        assert send(http, "users", **{**user, "name": name}, again=" pässword ").status_code == 422
    wait_until(lambda: status(" pässword ") == 401)


def test_a_user_gets_and_loses_the_rights_of_a_group(cluster, http, admin):
    group = 'CN=<b>Help "Desk",O=Firm'
    admin.create_topic("tickets", 1)
    admin.set_password("gina", "secret")
    right = {"action": "add", "permission": "allow", "resource": "topic", "name": "tickets"}
    right |= {"operation": "read"}
    assert "write Group:ops" in refusal(send(http, "rights", **right, principal="group:ops"))
    send(http, "rights", **right, principal=f"Group:{group}")
    with web.client(cluster, auth=("gina", "secret")) as gina:
        wait_until(lambda: gina.get("/v1/topics/tickets").status_code == 403)
        for member in ("gina", "CN=without password"):
            assert send(http, "users", action="join", member=member, group=group).status_code == 303
        ok(gina.get("/v1/topics/tickets"))
        page = http.get("/console/users?q=help&edit=gina").text
        assert "CN=without password" in page
        assert "<b>" not in page
        value = html.unescape(re.search(r'<button name="group" value="(.*?)"', page)[1])
        assert send(http, "users?edit=gina", action="leave", group=value).status_code == 303
        assert gina.get("/v1/topics/tickets").status_code == 403
    assert "cannot name a group" in refusal(
        send(http, "users", action="join", member="a", group="*")
    )


def test_users_change_their_own_password_for_all_mechanisms(cluster, http, admin):
    admin.set_password("frank", "old", iterations=5_000)
    right = {"action": "add", "principal": "frank", "permission": "allow", "resource": "cluster"}
    send(http, "rights", **right, operation="describe")
    with web.client(cluster) as frank:
        wait_until(lambda: log_in(frank, "frank", "old").status_code == 303)
        wait_until(lambda: frank.get("/console/users").is_success)
        for path in ("users", "users?edit=frank", "rights"):
            assert 'name="action"' not in frank.get(f"/console/{path}").text
        change = {"action": "password", "password": "new", "again": "new"}
        assert send(frank, "users?edit=frank", **change).status_code == 403
        assert send(frank, "rights", **right, operation="alter").status_code == 403
        send(http, "rights", **right, operation="alter")
        assert "logged in as" in refusal(send(frank, "users?edit=frank", action="remove"))
        assert send(frank, "users?edit=frank", **change).status_code == 303
        assert frank.get("/console/users").status_code == 303
    assert [*admin.describe_users(["frank"])[0].iterations.values()] == [4_096, 4_096]


@pytest.mark.parametrize("text", ["\0é<\r\n²", "9" * 40_000], ids=["odd", "long"])
def test_no_field_makes_a_form_fail(http, text):
    ok(http.post("/v1/topics/odd/records", content=b"x"))
    right = {"principal": "g", "permission": "deny", "operation": "read", "resource": "topic"}
    for path, form in {
        "topics": {"action": "create", "name": "odd", "retention.ms": "1 d", "settings": "a=b"},
        "topics/odd/settings": {"action": "change", "name": "retention.ms", "value": "1 d"},
        "users": {"action": "add", "name": "odd", "password": "p", "again": "p"},
        "users?q=odd": {"action": "join", "member": "odd", "group": "odd"},
        "users?edit=odd": {"action": "leave", "group": "odd"},
        "rights": {"action": "add", "name": "odd", "host": "", **right},
    }.items():
        for name in form:
            response = send(http, path, **{**form, name: text})
            assert response.status_code < 500, (path, name, text_of(response))
        assert http.get(f"/console/{path}").status_code < 500


def test_a_setting_that_removes_records_needs_a_confirmation(http, admin):
    def change(name="retention.ms", **form):
        return send(http, f"topics/pay/settings?edit={name}", action="change", name=name, **form)

    admin.create_topic("pay", 1)
    asked = change(value="1m")
    assert "from 7 d to 1 min" in refusal(asked)
    question = re.search(r'name="confirm" value="(.*?)"', asked.text)[1]
    assert "for good" in refusal(change(value="1s", confirm=question))
    assert "for good" in refusal(change("retention.bytes", value="1 GB"))
    assert "for good" in refusal(change("cleanup.policy", value="compact"))
    assert change(value="soon").status_code == 422
    assert ok(http.get("/v1/topics/pay"))["settings"] == {}
    assert change(value="1m", confirm=question).status_code == 303
    assert change(value="30 d").status_code == 303
    assert "from 30 d to 1 min" in refusal(change(value="1m", confirm=question))
    assert "from 30 d to 7 d" in refusal(change(value="30 d", restore=""))
    question = question.replace("7 d to 1 min", "30 d to 7 d")
    assert change(restore="", confirm=question).status_code == 303


def test_a_typed_value_is_never_dropped(http, admin):
    def produce(query="", **form):
        form["basis"] = basis_of(admin.describe_topics(["typed"])).text()
        return send(http, f"topics/typed/produce{query}", action="produce", key="k", **form)

    admin.create_topic("typed", 1)
    assert produce(kind="text", value="old").status_code == 303
    assert "tombstone" in refusal(produce(kind="null", value="new"))
    assert "original value" in refusal(produce("?copy=0:0", kind="same", value="new"))
    assert produce("?copy=0:0", kind="null", value="old").status_code == 303
    assert "tombstone" in refusal(produce("?copy=0:1", kind="null", value="restored"))
    assert len(web.read_all(http, "typed")) == 2


def test_places_in_the_wrong_order_or_outside_the_log_are_named(http, admin):
    ok(http.post("/v1/topics/places/records", content=b"x"))
    for query in ("from=-1h&until=-2h", "from=1&until=0", "from=-1&until=-2"):
        assert "earlier than From" in refusal(http.get(f"/console/topics/places/records?{query}"))
    assert http.get("/console/topics/places/records?from=-2h&until=-1h").is_success
    admin.set_offsets("late", {("places", 0): 0})
    url = "/console/group/reset?id=late&to="
    assert "999 is beyond the end of places:0" in text_of(http.get(f"{url}999"))
    assert "-5 is before the start" in text_of(http.get(f"{url}-5"))
    assert "wanted offset" not in text_of(http.get(f"{url}1"))
