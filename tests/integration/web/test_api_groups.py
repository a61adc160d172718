"""Consuming as a group, and managing topics and groups, over HTTP."""

import html
import re
from functools import partial
from urllib.parse import quote

import pytest

from ottla.client import Admin, Consumer, TransactionalProducer
from ottla.client.model import OffsetSpec
from tests.support.client.command_line import ottla
from tests.support.http import web
from tests.support.http.web import ok, problem
from tests.support.waiting import wait_until


def fill(http, topic, count):
    records = [{"value": str(number), "partition": number % 3} for number in range(count)]
    ok(http.post(f"/v1/topics/{topic}/batches", json={"records": records}))


def test_a_topic_is_created_changed_and_deleted(cluster, http):
    new = {"name": "managed", "partitions": 2, "settings": {"retention.ms": "60000"}}
    created = http.post("/v1/topics", json=new)
    assert (created.status_code, created.json()["replication_factor"]) == (201, 3)
    assert "exists" in problem(http.post("/v1/topics", json=new), 409)
    change = {"partitions": 4, "settings": {"retention.ms": None, "cleanup.policy": "compact"}}
    assert "allow_repartition" in problem(http.patch("/v1/topics/managed", json=change), 422)
    assert ok(http.get("/v1/topics/managed"))["settings"] == new["settings"]
    changed = ok(http.patch("/v1/topics/managed", json={**change, "allow_repartition": True}))
    assert "is compacted" in problem(http.patch("/v1/topics/managed", json={"partitions": 5}), 422)
    assert (len(changed["partitions"]), changed["settings"]) == (4, {"cleanup.policy": "compact"})
    wrong = http.patch("/v1/topics/managed", json={"settings": {"retention.ms": "soon"}})
    assert "retention.ms" in problem(wrong, 422)
    assert http.delete("/v1/topics/managed").status_code == 204
    problem(http.get("/v1/topics/managed"), 404)
    problem(http.post("/v1/topics", json={"name": "<b>"}), 422)


def test_lists_continue_after_a_name(http):
    for name in ("page-c", "page-a", "page-b"):
        ok(http.post("/v1/topics", json={"name": name}))
    first = ok(http.get("/v1/topics?after=page-&limit=2"))
    assert [one["name"] for one in first["topics"]] == ["page-a", "page-b"]
    assert ok(http.get(f"/v1/topics?after={first['next']}"))["topics"][0]["name"] == "page-c"


@pytest.mark.parametrize("group", ["plain", "a/b c?%2F<é>"])
def test_only_a_commit_makes_progress(cluster, http, topic, group):
    url = f"/v1/groups/{quote(group, safe='')}"
    fill(http, topic, 9)
    one = {"topic": topic, "partition": "1", "limit": 2}
    first, again = (ok(http.post(f"{url}/poll", json=one)) for _ in range(2))
    assert [r["value"] for r in first["records"]] == ["1", "4"]
    assert again == first
    ok(http.post(f"{url}/commit", json=first["commit"]))
    assert [r["value"] for r in ok(http.post(f"{url}/poll", json=one))["records"]] == ["7"]
    with Admin(cluster.bootstrap) as admin:
        assert admin.committed_offsets(group) == {(topic, 1): 2}
    rows = [(row["offset"], row["end_offset"], row["lag"]) for row in ok(http.get(url))["offsets"]]
    assert rows == [(None, 3, 3), (2, 3, 1), (None, 3, 3)]
    assert group in [one["group"] for one in ok(http.get("/v1/groups"))["groups"]]
    ok(http.delete(url))
    problem(http.get(url), 404)


@pytest.mark.parametrize("member", [None, "a"])
def test_a_group_that_begins_at_the_end_skips_nothing_after_its_first_poll(http, topic, member):
    fill(http, topic, 3)
    wanted = {"topic": topic, "from": "latest", "member": member}
    assert ok(http.post(f"/v1/groups/{topic}/poll", json=wanted))["records"] == []
    ok(http.post(f"/v1/topics/{topic}/records", content=b"new"))
    for _ in range(2):
        found = ok(http.post(f"/v1/groups/{topic}/poll", json=wanted))
        assert [one["value"] for one in found["records"]] == ["new"]


def test_members_share_the_partitions_on_any_broker(cluster, http, topic):
    url = f"/v1/groups/{topic}"
    fill(http, topic, 3)
    nodes = [web.client(cluster, node_id) for node_id in cluster.node_ids]

    def poll(member):
        nodes.append(nodes.pop(0))
        return ok(nodes[0].post(f"{url}/poll", json={"topic": topic, "member": member}))

    def partitions(member):
        return {one["partition"] for one in poll(member)["records"]}

    everything = wait_until(lambda: (found := poll("a")) and len(found["records"]) == 3 and found)
    assert partitions("b") == set()  # a is still working on its records
    kept, taken = partitions("a"), wait_until(lambda: partitions("b"))
    assert (kept | taken, kept & taken) == ({0, 1, 2}, set())
    assert "does not own" in problem(http.post(f"{url}/commit", json=everything["commit"]), 409)
    outsider = {**everything["commit"], "member": None}
    assert "has members" in problem(http.post(f"{url}/commit", json=outsider), 409)
    ok(http.post(f"{url}/commit", json=poll("a")["commit"]))
    ok(http.delete(f"{url}/members/b"))
    assert wait_until(lambda: partitions("a")) == taken
    problem(http.delete(f"{url}/members/b"), 404)
    for node in nodes:
        node.close()


def test_a_reset_is_a_plan_until_it_is_executed(http, topic):
    url = f"/v1/groups/{topic}"
    fill(http, topic, 30)
    offsets = [{"topic": topic, "partition": index, "offset": 4 * index} for index in range(3)]
    ok(http.post(f"{url}/commit", json={"offsets": offsets}))

    def committed():
        return [one["offset"] for one in ok(http.get(url))["offsets"]]

    plan = ok(http.post(f"{url}/reset", json={"to": "-5"}))
    assert [one["new_offset"] for one in plan["offsets"]] == [0, 0, 3]
    assert committed() == [0, 4, 8]
    ok(http.post(f"{url}/reset", json={"to": "latest", "execute": True}))
    assert committed() == [10, 10, 10]
    ok(http.post(f"{url}/poll", json={"topic": topic, "member": "a"}))
    refused = http.post(f"{url}/reset", json={"to": "0", "execute": True})
    assert "stop its consumers" in problem(refused, 409)


def test_a_share_group_is_described_and_reset(cluster, http, topic):
    fill(http, topic, 6)
    with Admin(cluster.bootstrap) as admin:
        admin.set_share_offsets(topic, {(topic, index): 2 for index in range(3)})
    ok(http.post(f"/v1/groups/{topic}/reset", json={"to": "earliest", "execute": True}))
    group = ok(http.get(f"/v1/groups/{topic}"))
    assert (group["type"], [one["lag"] for one in group["offsets"]]) == ("share", [2, 2, 2])
    offsets = [{"topic": topic, "partition": 0, "offset": 1}]
    for member in (None, "a"):
        for path, body in (("poll", {"topic": topic}), ("commit", {"offsets": offsets})):
            refused = http.post(f"/v1/groups/{topic}/{path}", json={**body, "member": member})
            assert "is a share group" in problem(refused, 409)


# The lag, which all faces report alike


def lags(cluster, http, group, topic):
    """In `group describe`, `group list`, the API, the group's page, two lists, and the metrics."""
    run = partial(ottla, cluster.bootstrap)
    page = web.text_of(http.get("/console/group", params={"id": group}))
    lists = [
        re.search(rf"{group} \w+ \w+ (\d+)", web.text_of(http.get(f"/console/{path}")))
        for path in (f"groups?q={group}", f"topics/{topic}/consumers")
    ]
    series = rf'(?m)^ottla_group_lag_records{{group="{group}",topic="{topic}"}} (\d+)'
    metrics = "".join(
        http.get(f"http://{cluster.http_address(node_id)}/metrics").text
        for node_id in cluster.node_ids
    )
    listed = {one["group"]: one["lag"] for one in run(f"group list --topic {topic} --json").json}
    return [
        run(f"group describe {group} --json").json["lag"],
        listed.get(group),
        ok(http.get(f"/v1/groups/{group}"))["lag"],
        *(
            found and int(found[1])
            for found in (re.search(r"Total lag ?(\d+)", page), *lists, re.search(series, metrics))
        ),
    ]


def test_all_faces_agree_on_the_lag_of_transactions_and_before_the_first_commit(cluster, http):
    topic = cluster.fresh_topic(partitions=3, replication_factor=1)
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as producer:
        producer.init_transactions()
        for finish in (producer.commit, producer.abort):
            producer.begin()
            for number in range(6):
                producer.send(topic, b"order", partition=number % 3)
            producer.flush()
            finish()
    with Admin(cluster.bootstrap) as admin:
        ends = {(topic, index): OffsetSpec.LATEST for index in range(3)}
        wait_until(lambda: {one.offset for one in admin.list_offsets(ends).values()} == {6})
        admin.set_offsets("finished", dict.fromkeys(ends, 2))
    with Consumer(cluster.bootstrap, group="classic", auto_commit=False) as consumer:
        consumer.subscribe([topic])
        wait_until(lambda: consumer.poll(0.1) is not None and len(consumer.positions()) == 3)
        wait_until(
            lambda: (
                http.post("/v1/groups/modern/poll", json={"topic": topic, "member": "a"})
                .json()
                .get("records")
            )
        )
        for group, lag in (("classic", 6), ("modern", 6), ("finished", 0)):
            wait_until(lambda: lags(cluster, http, group, topic) == [lag] * 7)  # noqa: B023
    row = ok(http.get("/v1/groups/modern"))["offsets"][0]
    assert (row["lag"], row["oldest_offset"], row["cause"]) == (2, 0, "no commit")
    assert "No commit in 3 partitions" in web.text_of(http.get("/console/group?id=modern"))
    assert "modern" in web.text_of(http.get("/console/"))


def test_one_record_is_skipped_in_one_partition(cluster, http, topic):
    fill(http, topic, 9)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets(topic, {(topic, index): 1 for index in range(3)})
        page = http.get("/console/group", params={"id": topic}).text
        record = re.search(rf'href="([^"]*/{topic}/records/2/1)"', page)[1]
        assert http.get(record).is_success
        skip = html.unescape(
            re.search(rf'href="([^"]*)" aria-label="Skip one record in {topic}-2"', page)[1]
        )
        plan = http.get(skip)
        basis = html.unescape(re.search(r'name="basis" value="([^"]*)"', plan.text)[1])
        http.post(skip, data={"action": "reset", "token": web.token_of(plan), "basis": basis})
        assert admin.committed_offsets(topic) == {(topic, 0): 1, (topic, 1): 1, (topic, 2): 2}


def test_a_reset_takes_no_time_for_an_offset(cluster, http, topic):
    fill(http, topic, 9)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets(topic, {(topic, index): 1 for index in range(3)})
    moment = min(one["timestamp"] for one in web.read_all(http, topic))

    def reset(to, **more):
        return http.post(f"/v1/groups/{topic}/reset", json={"to": to, **more})

    def planned(to, **more):
        return {one["partition"]: one["new_offset"] for one in ok(reset(to, **more))["offsets"]}

    assert planned(str(moment)) == planned("-2h") == {0: 0, 1: 0, 2: 0}
    assert "looks like a time" in problem(reset(str(moment // 1000)), 422)
    assert "2026-01-31 12:00:00 UTC" in ok(reset("2026-01-31 12:00"))["note"]
    assert planned("+1", topic=topic, partition=0) == {0: 2}
    assert planned("latest", topic=topic, partition="1-2") == {1: 3, 2: 3}
    assert planned("0:2,2:0", topic=topic) == {0: 2, 2: 0}
    assert "name the topic" in problem(reset("latest", partition=0), 422)
    assert "0 to 2, not 3" in problem(reset("latest", topic=topic, partition=3), 404)
