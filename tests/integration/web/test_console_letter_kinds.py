"""The console shows and retries letters of every writer, and explains those that it cannot send."""

import html
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from ottla.client import Admin, ClientOptions, Producer, ShareConsumer
from ottla.dead_letters.reader import Reader
from ottla.dead_letters.redelivery import read_redelivery
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.console_records import confirmation_of, places
from tests.support.http.web import text_of
from tests.support.shares.queue_commands import ottla
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
}
OWN_HEADERS = (("__TypeId__", b"com.example.Order"), ("trace", b"\xff\x00"), ("empty", None))
LISTENER_FAILED = b"org.springframework.kafka.listener.ListenerExecutionFailedException"
NOT_DESERIALIZED = b"org.springframework.kafka.support.serializer.DeserializationException"
FRAMES = b"\tat org.springframework.kafka.listener.Container.run(Container.java:1)\n" * 150
TRACE = (
    LISTENER_FAILED + b": Listener failed\n" + FRAMES
    + b"Caused by: java.lang.IllegalStateException: no stock\n" + FRAMES
)  # fmt: skip


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, settings=SETTINGS) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap) as admin:
        yield admin


def spring_origin(prefix, topic, partition, offset):
    """Return the headers that DeadLetterPublishingRecoverer adds after those of the exception."""
    return [
        (f"{prefix}original-topic", topic.encode()),
        (f"{prefix}original-partition", partition.to_bytes(4)),
        (f"{prefix}original-offset", offset.to_bytes(8)),
        (f"{prefix}original-timestamp", (5).to_bytes(8)),
        (f"{prefix}original-timestamp-type", b"CreateTime"),
    ]


def spring_listener_failure(topic, partition, offset, *, prefix="kafka_dlt-", trace=TRACE):
    return [
        (f"{prefix}exception-fqcn", LISTENER_FAILED),
        (f"{prefix}exception-cause-fqcn", b"java.lang.IllegalStateException"),
        (f"{prefix}exception-message", b"Listener failed; no stock"),
        (f"{prefix}exception-stacktrace", trace),
        *spring_origin(prefix, topic, partition, offset),
        ("kafka_dlt-original-consumer-group", b"billing"),
    ]


def spring_retry_topic_failure(topic, partition, offset):
    return [
        *spring_listener_failure(topic, partition, offset, prefix="kafka_"),
        ("retry_topic-original-timestamp", b"\x05"),
        ("retry_topic-attempts", (2).to_bytes(4)),
        ("retry_topic-backoff-timestamp", b"\x06"),
        *spring_origin("kafka_", f"{topic}-retry", 0, 77),
        ("retry_topic-attempts", (3).to_bytes(4)),
    ]


def spring_key_failure(topic, partition, offset):
    """A key that cannot be deserialized has its own header names, and here no group."""
    return [
        ("kafka_dlt-key-exception-fqcn", NOT_DESERIALIZED),
        ("kafka_dlt-exception-cause-fqcn", b"java.io.IOException"),
        ("kafka_dlt-key-exception-message", b"failed to deserialize"),
        ("kafka_dlt-key-exception-stacktrace", TRACE),
        *spring_origin("kafka_dlt-", topic, partition, offset),
    ]


def records_of(cluster, admin, topic):
    wait_until(lambda: not admin.list_transactions(["PrepareCommit", "PrepareAbort"]))
    with Reader(cluster.bootstrap, ClientOptions()) as reader:
        return [*reader.waiting(reader.ranges(topic), {})]


def follow(http, page, label):
    return http.get(html.unescape(re.search(rf'href="([^"]*)"[^>]*>{label}', page.text)[1]))


def confirm(http, plan):
    return text_of(http.post(plan.url, data=confirmation_of(plan), follow_redirects=True))


def test_a_plan_without_records_names_its_reason_and_leads_to_a_plan_that_skips(
    cluster, admin, http
):
    topic = cluster.fresh_topic(partitions=1)
    web.ok(http.patch(f"/v1/topics/{topic}", json={"settings": {"cleanup.policy": "compact"}}))
    admin.create_topic(f"{topic}-dlt", 1)
    with Producer(cluster.bootstrap) as producer:
        for key, value in ((b"a", b"old"), (b"a", b"new"), (b"b", b"good")):
            producer.send(topic, value, key, timestamp_ms=5)
        producer.send(f"{topic}-dlt", b"old", b"a", headers=spring_listener_failure(topic, 0, 0))
        producer.send(f"{topic}-dlt", b"damaged", b"c")
        producer.send(f"{topic}-dlt", b"good", b"b", headers=spring_listener_failure(topic, 0, 2))
    url = f"/console/dead-letters/{topic}-dlt"
    plan = follow(http, http.get(url), "Retry all")
    assert "No record would be sent, because a letter that cannot be sent holds up" in text_of(plan)
    plan = follow(http, plan, "Plan to skip unsendable letters")
    assert "Records to send: 1." in text_of(plan)
    overwriting = follow(http, plan, "Plan to overwrite newer values")
    assert "Records to send: 2." in text_of(overwriting)
    assert "Records that could replace newer values: 1." in text_of(overwriting)
    ticked = follow(http, http.get(f"{url}/retry?letters=&0:1=on"), "Plan to skip unsendable")
    assert confirmation_of(ticked)["letters"] == "0:1"
    plan = follow(http, plan, "Plan to skip superseded letters")
    assert "Letters to skip: 2" in text_of(plan)
    assert "A skipped letter is finished" in text_of(plan)
    assert "Records sent again: 1. Letters skipped: 2." in confirm(http, plan)
    values = [record.value for record in records_of(cluster, admin, topic)]
    assert values == [b"old", b"new", b"good", b"good"]
    badges = re.findall(r'class="badge[^"]*">(done|skipped)<', http.get(f"{url}?all=on").text)
    assert badges == ["done", "skipped", "skipped"]


def test_a_retry_names_newer_values_when_it_is_refused_and_when_letters_keep_waiting(
    cluster, admin, http
):
    topic = cluster.fresh_topic(partitions=1)
    web.ok(http.patch(f"/v1/topics/{topic}", json={"settings": {"cleanup.policy": "compact"}}))
    admin.create_topic(f"{topic}-dlt", 1)
    url = f"/console/dead-letters/{topic}-dlt/retry"
    with Producer(cluster.bootstrap) as producer:
        for offset, key in enumerate((b"a", b"b")):
            producer.send(topic, b"old", key, timestamp_ms=5)
            headers = spring_listener_failure(topic, 0, offset)
            producer.send(f"{topic}-dlt", b"old", key, headers=headers)
        producer.flush()
        plan = http.get(url)
        producer.send(topic, b"new", b"a")
    assert "could now replace a newer value of its key" in confirm(http, plan)
    result = confirm(http, http.get(url))
    assert "Records sent again: 1." in result
    assert "keep waiting, because their records could replace newer values: 1." in result


@pytest.mark.parametrize(
    ("failure", "error", "groups"),
    [
        (spring_listener_failure, "IllegalStateException Listener failed; no stock", ["billing"]),
        (spring_retry_topic_failure, "IllegalStateException Listener failed", ["billing"]),
        (spring_key_failure, "DeserializationException failed to deserialize", None),
    ],
)
def test_a_letter_of_spring_shows_its_cause_and_returns_as_the_original_record(
    cluster, admin, http, failure, error, groups
):
    topic = cluster.fresh_topic(partitions=2)
    admin.create_topic(f"{topic}-dlt", 1)
    key, value = b"\xff\xfe", b'{"order": 7}'
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, value, key, partition=1, headers=OWN_HEADERS, timestamp_ms=5)
        producer.send(f"{topic}-dlt", value, key, headers=[*OWN_HEADERS, *failure(topic, 1, 0)])
    letters = http.get(f"/console/dead-letters/{topic}-dlt")
    assert error in text_of(letters)
    assert re.search(rf"{topic} ?, partition 1, offset 0", text_of(letters))
    assert "Caused by: java.lang.IllegalStateException: no stock" in text_of(letters)
    assert "Records sent again: 1." in confirm(http, follow(http, letters, "Retry all"))
    _, retried = records_of(cluster, admin, topic)
    assert (retried.partition, retried.key, retried.value) == (1, key, value)
    redelivery = read_redelivery(retried.headers)
    assert (redelivery and redelivery.groups) == groups
    assert retried.headers[1 if groups else 0 :] == OWN_HEADERS


@pytest.mark.parametrize("has_copy", [True, False])
def test_a_letter_of_a_share_group_is_retried_once_its_topic_is_allowed(
    cluster, admin, http, has_copy
):
    topic = cluster.fresh_topic(partitions=1)
    group = f"workers-of-{topic}"
    if not has_copy:
        setting = "errors.deadletterqueue.copy.record.enable=false"
        ottla(cluster.bootstrap, f"config set --group {group} {setting}")
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, b"the job", b"alice", headers=OWN_HEADERS)
    admin.set_share_offsets(group, {(topic, 0): 0})
    with ShareConsumer(cluster.bootstrap, group=group) as worker:
        worker.subscribe([topic])
        for record in worker.records(max_records=1, idle_seconds=SECONDS_MAX):
            worker.reject(record)
    cluster.wait_for_record(f"dlq.{group}", timeout=SECONDS_MAX)
    assert f"dlq.{group} 1 " in text_of(http.get("/console/dead-letters"))
    url = f"/console/dead-letters/dlq.{group}"
    letters = http.get(url)
    assert re.search(rf"{topic} ?, partition 0, offset 0, group {group}", text_of(letters))
    assert ("the job" in letters.text) == has_copy
    refused = follow(http, letters, "Retry all")
    assert "No record would be sent" in text_of(refused)
    assert "--allow-topic" not in refused.text
    plan = follow(http, refused, f"Plan to allow {topic}")
    assert "the job" in plan.text
    assert "Records sent again: 1." in confirm(http, plan)
    _, retried = records_of(cluster, admin, topic)
    assert (retried.key, retried.value, retried.headers[1:]) == (b"alice", b"the job", OWN_HEADERS)
    assert read_redelivery(retried.headers).groups == [group]
    assert places(http.get(url)) == []


@pytest.mark.parametrize("is_same_page", [True, False], ids=["double click", "two tabs"])
def test_a_thousand_letters_return_once_and_in_order_although_the_form_is_sent_twice(
    cluster, admin, http, is_same_page
):
    topic = cluster.fresh_topic(partitions=3)
    admin.create_topic(f"{topic}-dlt", 3)
    expected = {}
    with Producer(cluster.bootstrap) as producer:
        for number in range(1_001):  # One letter is beyond the limit of a plan.
            key, partition, value = b"%d" % (number % 30), number % 3, b"%d" % number
            headers = spring_listener_failure(topic, partition, number // 3, trace=b"")
            producer.send(f"{topic}-dlt", value, key, partition=partition, headers=headers)
            expected.setdefault((partition, key), []).append(value)
    url = f"/console/dead-letters/{topic}-dlt/retry"
    plan = http.get(url)
    assert "Records to send: 1,000." in text_of(plan)
    form = confirmation_of(plan)
    if is_same_page:
        form["submission"] = re.search(r'name="submission" value="([^"]*)"', plan.text)[1]
    with ThreadPoolExecutor(2) as pool:
        pages = [*pool.map(lambda _: http.post(url, data=form, follow_redirects=True), range(2))]
    if is_same_page:
        assert all("Records sent again: 1,000." in text_of(page) for page in pages)
        assert len(records_of(cluster, admin, topic)) == 1_000
    # One tab can take over from the other, and then both stop. A new plan has the rest.
    while len(records_of(cluster, admin, topic)) < 1_001:
        assert "Records sent again" in confirm(http, http.get(url))
    assert http.post(url, data=confirmation_of(plan)).status_code == 409
    found = {}
    for record in records_of(cluster, admin, topic):
        found.setdefault((record.partition, record.key), []).append(record.value)
    assert found == expected
