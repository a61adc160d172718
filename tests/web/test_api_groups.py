"""Consuming as a group, and managing topics and groups, over HTTP."""

from urllib.parse import quote

import pytest

from ottla.client import Admin
from tests.support import web
from tests.support.web import eventually, ok, problem


def fill(http, topic, count):
    records = [{"value": str(number), "partition": number % 3} for number in range(count)]
    ok(http.post(f"/v1/topics/{topic}/batches", json={"records": records}))


def test_a_topic_is_created_changed_and_deleted(cluster, http):
    new = {"name": "managed", "partitions": 2, "settings": {"retention.ms": "60000"}}
    created = http.post("/v1/topics", json=new)
    assert (created.status_code, created.json()["replication_factor"]) == (201, 3)
    assert "exists" in problem(http.post("/v1/topics", json=new), 409)
    change = {"partitions": 4, "settings": {"retention.ms": None, "cleanup.policy": "compact"}}
    changed = ok(http.patch("/v1/topics/managed", json=change))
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
    (row,) = ok(http.get(url))["offsets"]
    assert (row["offset"], row["end_offset"], row["lag"]) == (2, 3, 1)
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

    everything = eventually(lambda: (found := poll("a")) and len(found["records"]) == 3 and found)
    assert partitions("b") == set()  # a is still working on its records
    kept, taken = partitions("a"), eventually(lambda: partitions("b"))
    assert (kept | taken, kept & taken) == ({0, 1, 2}, set())
    assert "does not own" in problem(http.post(f"{url}/commit", json=everything["commit"]), 409)
    outsider = {**everything["commit"], "member": None}
    assert "has members" in problem(http.post(f"{url}/commit", json=outsider), 409)
    ok(http.post(f"{url}/commit", json=poll("a")["commit"]))
    ok(http.delete(f"{url}/members/b"))
    assert eventually(lambda: partitions("a")) == taken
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
    refused = http.post(f"/v1/groups/{topic}/poll", json={"topic": topic, "member": "a"})
    assert refused.status_code in (404, 409), refused.text
