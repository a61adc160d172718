"""With http.read.only, pages offer no change, and the node refuses every one."""

import pytest

from broker.http.site.read_only import is_read_only_request
from ottla.client import Admin, Producer
from ottla.core.identifiers import uuid_text
from ottla.dead_letters.headers import dead_letter_headers
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import ok, problem, text_of


@pytest.mark.parametrize("create", [False, True])
def test_a_lookup_that_may_create_its_topic_is_a_change(create):
    request = MetadataRequest([MetadataRequestTopic(name="t")], allow_auto_topic_creation=create)
    frame = b"\0\3\0\x0c\0\0\0\1\0\2id\0" + request.encode(12)
    assert is_read_only_request(frame) is not create


def test_only_the_reports_of_mirrors_count_as_reading():
    def reads(*actions, validate_only=True):
        resources = [AlterConfigsResource(4, f"/mirror/{one}", []) for one in actions]
        request = IncrementalAlterConfigsRequest(resources, validate_only)
        return is_read_only_request(b"\0\x2c\0\1\0\0\0\1\0\2id\0" + request.encode(1))

    assert reads("status")
    assert not reads("status", validate_only=False)
    assert not reads("status", "create")


def test_no_api_that_alters_counts_as_reading():
    reading = {
        key.name
        for key in ApiKey
        if key not in (ApiKey.METADATA, ApiKey.OTTLA_CALL)
        and is_read_only_request(key.to_bytes(2) + bytes(8))
    }
    words = {word for name in reading for word in name.split("_")}
    assert not words & {"ALTER", "CREATE", "DELETE", "COMMIT", "HEARTBEAT", "PRODUCE", "UPDATE"}
    assert "SHARE_FETCH" not in reading


def test_a_read_only_broker_shows_everything_and_changes_nothing(tmp_path):
    settings = {"http.read.only": True, "audit.log.file": str(tmp_path / "audit.log")}
    settings["ottla.topic.undelete.ms"] = 86_400_000
    with (
        Cluster(1, settings=settings) as cluster,
        Admin(cluster.bootstrap) as admin,
        web.client(cluster) as http,
    ):
        admin.create_topic("kept", 1)
        admin.create_topic("kept.dlt", 1)
        origin = {"topic": "kept", "partition": 0, "offset": 0, "timestamp_ms": None}
        headers = dead_letter_headers([], ValueError("no address"), group="readers", **origin)
        with Producer(cluster.bootstrap) as producer:
            producer.send("kept.dlt", b"one", headers=headers)
            producer.send("kept", b"one")
        admin.set_offsets("readers", {("kept", 0): 0})
        admin.set_password("alice", "a password")
        admin.create_topic("gone", 1)
        admin.delete_topic("gone")
        for path in (
            *("topics", "topics/kept", "topics/kept/records", "topics/kept/records/0/0"),
            *("topics/kept/settings", "groups", "group?id=readers", "users", "rights", "audit"),
            *("dead-letters", "dead-letters/kept.dlt", "topics/kept/consumers", "deleted-topics"),
        ):
            page = http.get(f"/console/{path}")
            assert page.status_code == 200, text_of(page)
            assert "Read-only" in page.text
            for offer in ('method="post"', "/produce", "/reset", "/retry", "Undelete"):
                assert offer not in page.text, path
        assert http.get("/console/topics/kept/export").is_success
        page = http.get("/console/schemas/new")
        assert "Register" not in page.text
        form = {"token": web.token_of(page), "subject": "s", "schema": '"int"'}
        assert "is valid," in text_of(http.post(page.url, data={**form, "action": "check"}))
        assert "http.read.only" in text_of(http.post(page.url, data={**form, "action": "register"}))
        topic_id = uuid_text(admin.list_deleted_topics()[0].topic_id)
        form |= {"action": "undelete", "topic_id": topic_id, "name": "gone"}
        refusal = text_of(http.post("/console/deleted-topics", data=form))
        assert "http.read.only" in refusal
        assert topic_id in refusal
        offsets = [{"topic": "kept", "partition": 0, "offset": 1}]
        for refused in (
            http.post("/v1/topics", json={"name": "new"}),
            http.post("/v1/topics/new/records", content=b"x"),
            http.post("/v1/topics/kept/records", content=b"x"),
            http.patch("/v1/topics/kept", json={"partitions": 2}),
            http.patch("/v1/topics/kept", json={"settings": {"retention.ms": "1"}}),
            http.delete("/v1/topics/kept"),
            http.post("/v1/groups/readers/poll", json={"topic": "kept"}),
            http.post("/v1/groups/readers/commit", json={"offsets": offsets}),
            http.delete("/v1/groups/readers"),
        ):
            assert "http.read.only" in problem(refused, 403)
        assert [one.name for one in admin.list_topics()] == ["kept", "kept.dlt"]
        assert [one["value"] for one in web.read_all(http, "kept")] == ["one"]
        assert ok(http.get("/v1/topics/kept"))["settings"] == {}
        assert admin.committed_offsets("readers") == {("kept", 0): 0}
        web.check_no_errors(cluster)
