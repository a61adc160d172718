"""`ottla dlt` on a real broker."""

from __future__ import annotations

import itertools
import json
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import pytest

from ottla.cli.options import common
from ottla.cli.records import dlt_view
from ottla.client import Admin, ClientOptions, Producer, TransactionalProducer
from ottla.dead_letters import headers as names
from ottla.dead_letters import retry
from ottla.dead_letters.reader import Reader
from ottla.testing import Cluster
from tests.support.shares.queue_commands import Queue, ottla
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "offsets.retention.minutes": 24 * 60,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
}
OWN = (("trace", b"\xff1"), ("trace", b"2"), ("empty", None))
NUMBERS = itertools.count()


def headers_of(topic, partition=0, offset=None, *, own=(), message="no stock", timestamp_ms=5):
    return names.dead_letter_headers(
        own,
        ValueError(message),
        topic=topic,
        partition=partition,
        offset=next(NUMBERS) if offset is None else offset,
        timestamp_ms=timestamp_ms,
        group="billing",
    )


class Topics:
    """A topic and its dead letter topic, with two partitions each."""

    def __init__(self, bootstrap: str, pattern: str = "{}.dlt") -> None:
        self.bootstrap = bootstrap
        self.name = f"orders{next(NUMBERS)}"
        self.dead = pattern.format(self.name)
        self.ottla = partial(ottla, bootstrap)
        with Admin(bootstrap) as admin:
            admin.create_topic(self.name, 2)
            admin.create_topic(self.dead, 2)

    def letter(self, value, headers=None, *, key=None, partition=0, **more) -> None:
        headers = headers_of(self.name, partition) if headers is None else headers
        with Producer(self.bootstrap) as producer:
            producer.send(self.dead, value, key, partition=partition, headers=headers, **more)

    def retry(self, options="", code=0):
        return self.ottla(f"dlt retry {self.dead} {options}", code)

    def shown(self, options=""):
        self.settle()
        lines = self.ottla(f"dlt show {self.dead} --json {options}").lines
        return [json.loads(line) for line in lines]

    def settle(self) -> None:
        """Markers are written after a commit has returned."""
        with Admin(self.bootstrap) as admin:
            wait_until(lambda: not admin.list_transactions(["PrepareCommit", "PrepareAbort"]))

    def records(self):
        self.settle()
        with Reader(self.bootstrap, ClientOptions()) as reader:
            ranges = reader.ranges(self.name).items()
            return [record for key, one in ranges for record in reader.read(key, one)]

    def values(self):
        return [record.value for record in self.records()]


@pytest.fixture(scope="module")
def bootstrap() -> Iterator[str]:
    with Cluster(brokers=1, settings=SETTINGS) as cluster:
        yield cluster.bootstrap


@pytest.fixture
def topics(bootstrap) -> Topics:
    return Topics(bootstrap)


def after_first_commit(monkeypatch, action) -> None:
    """Run `action` between the first two transactions of a retry, which have one letter each."""
    commit = TransactionalProducer.commit

    def commit_and_act(producer):
        commit(producer)
        monkeypatch.setattr(TransactionalProducer, "commit", commit)
        action()

    monkeypatch.setattr(retry, "TRANSACTION_LETTERS_MAX", 1)
    monkeypatch.setattr(TransactionalProducer, "commit", commit_and_act)


@pytest.mark.parametrize("pattern", ["{}.dlt", "{}.DLT", "{}-dlt"])
def test_a_retry_sends_the_original_record_once(bootstrap, pattern):
    topics = Topics(bootstrap, pattern)
    topics.letter(b"\x00\xff", headers_of(topics.name, 1, 7, own=OWN), key=b"alice")
    topics.letter(None, key=b"bob")
    listed = {one["topic"]: one for one in topics.ottla("dlt list --json").json}
    assert topics.name not in listed
    assert listed[topics.dead]["waiting"] == 2
    assert listed[topics.dead]["latest_error"] == "ValueError: no stock"
    text = topics.ottla(f"dlt show {topics.dead}").text
    assert f"{topics.name}, partition 1, offset 7, group billing" in text

    planned = topics.retry("--dry-run --json").json
    assert planned["sent"] == [{"topic": topics.name, "partition": p, "records": 1} for p in (0, 1)]
    assert topics.values() == []
    assert topics.retry("--json").json == planned | {"executed": True}
    assert topics.retry().lines == ["Sent 0 records."]
    assert [(one.partition, one.key, one.value, one.headers) for one in topics.records()] == [
        (0, b"bob", None, ()),
        (1, b"alice", b"\x00\xff", OWN),
    ]
    assert topics.shown() == []
    assert [one["done"] for one in topics.shown("--all")] == [True, True]


def test_a_retry_waits_for_an_open_letter_and_omits_an_aborted_one(topics, monkeypatch):
    with TransactionalProducer(topics.bootstrap, transactional_id=topics.name) as producer:
        producer.init_transactions()
        for value, end in (b"no", producer.abort), (b"yes", producer.commit), (b"late", None):
            producer.begin()
            producer.send(topics.dead, value, partition=0, headers=headers_of(topics.name))
            producer.flush()
            if end:
                end()
        topics.settle()
        assert "no committed letter" in topics.ottla(f"dlt show {topics.dead} -p 0 -o 0", 1).errors
        # The transaction ends only once the command reports that it waits.
        monkeypatch.setattr("ottla.cli.records.dlt.note", lambda _: producer.commit())
        topics.retry()
    assert topics.values() == [b"yes", b"late"]
    assert [one["value"] for one in topics.shown("--all")] == ["yes", "late"]


def test_a_record_that_fails_again_at_once_waits_for_the_next_call(topics, monkeypatch):
    topics.letter(b"a")
    topics.letter(b"b", partition=1)
    after_first_commit(monkeypatch, lambda: [topics.letter(b"again", partition=p) for p in (0, 1)])
    topics.retry()
    assert topics.values() == [b"a", b"b"]
    assert [one["value"] for one in topics.shown()] == ["again", "again"]


def test_two_calls_at_the_same_time_send_each_record_once(topics, monkeypatch):
    for value in b"a", b"b", b"c":
        topics.letter(value)
    after_first_commit(monkeypatch, topics.retry)
    fenced = topics.retry(code=1)
    assert "Sent 1 record." in fenced.lines
    assert "has taken over" in fenced.errors
    assert topics.values() == [b"a", b"b", b"c"]


def test_a_call_that_dies_in_a_transaction_is_completed_by_the_next(topics, monkeypatch):
    def die(producer):
        producer.flush()
        raise SystemExit(9)

    topics.letter(b"a")
    with monkeypatch.context() as patch:
        patch.setattr(TransactionalProducer, "commit", die)
        patch.setattr(TransactionalProducer, "abort", lambda _: None)
        topics.retry(code=9)
    assert "Would send 1 record." in topics.retry("--dry-run").lines
    topics.retry()
    assert topics.values() == [b"a"]


def test_another_topic_needs_permission_and_stops_only_its_partition(topics):
    other = Topics(topics.bootstrap)
    topics.letter(b"before")
    topics.letter(b"foreign", headers_of(other.name))
    topics.letter(b"behind")
    topics.letter(b"beside", partition=1)
    assert f"--allow-topic {other.name}" in topics.retry(code=1).text
    assert (topics.values(), other.values()) == ([b"before", b"beside"], [])
    topics.retry(f"--allow-topic {other.name}")
    assert (topics.values(), other.values()) == ([b"before", b"behind", b"beside"], [b"foreign"])


def test_unsendable_letters_are_skipped_with_their_reasons(topics):
    damaged = [*headers_of(topics.name), (names.ORIGINAL_PARTITION, b"1")]
    cases = [
        ([], "original topic is missing"),
        (headers_of("a\x1b[2J"), "original topic is missing or damaged"),
        (damaged, "original partition is missing or damaged"),
        (headers_of(topics.name, 2), "has no partition 2"),
        (headers_of(topics.dead), "itself"),
        (headers_of("__consumer_offsets"), "internal"),
        (headers_of("absent"), "does not exist"),
    ]
    for headers, _ in cases:
        topics.letter(b"bad", headers)
    topics.letter(b"good")
    allowed = f"--allow-topic {topics.dead} --allow-topic __consumer_offsets --allow-topic absent"
    report = topics.retry(f"--skip-unsendable --json {allowed}").json
    for problem, (_, reason) in zip(report["problems"], cases, strict=True):
        assert reason in problem["reason"]
    assert (topics.values(), topics.shown()) == ([b"good"], [])
    assert "does not exist" in topics.ottla("dlt retry absent", 1).errors


def test_a_skipped_letter_is_finished_and_does_not_look_like_a_retried_one(topics):
    topics.letter(b"damaged", [])
    topics.letter(b"good")
    assert "the later ones of partition 0 keep waiting" in topics.retry("--dry-run", 1).text
    assert "A skipped letter is finished" in topics.retry("--skip-unsendable --dry-run").text
    topics.retry("--skip-unsendable")
    topics.letter(b"later")
    topics.retry()
    states = [(letter["done"], letter["known_skipped"]) for letter in topics.shown("--all")]
    assert states == [(True, True), (True, False), (True, False)]
    lines = topics.ottla(f"dlt show {topics.dead} --all").lines
    headings = [line for line in lines if line.startswith("Partition")]
    assert [heading.split()[-1] for heading in headings] == ["skipped", "done", "done"]


def test_a_stopped_partition_is_reported_however_many_problems_precede_it(topics, monkeypatch):
    monkeypatch.setattr(retry, "PROBLEMS_MAX", 1)
    for partition in (0, 1):
        topics.letter(b"damaged", [], partition=partition)
    assert topics.retry(code=1).text.count("keep waiting") == 2


def test_a_record_that_the_broker_rejects_keeps_waiting(topics):
    topics.ottla(f"config set cleanup.policy=compact --topic {topics.name}")
    topics.letter(b"no key")
    topics.letter(b"b", key=b"k")
    errors = topics.retry(code=1).errors
    assert topics.name in errors
    assert "still wait" in errors
    assert "abort()" not in errors
    assert len(topics.shown()) == 2
    group = f"ottla-dlt.{topics.dead}"
    topics.ottla(f"group reset-offsets {group} --topic {topics.dead}:0 --to-offset 1 --execute")
    topics.retry()
    assert topics.values() == [b"b"]


def test_two_letters_about_one_record_send_it_once(topics):
    for offset in 3, 3, 4:
        topics.letter(b"a", headers_of(topics.name, 0, offset))
    assert topics.retry("--json").json["duplicates"] == 1
    assert topics.values() == [b"a", b"a"]


def test_limits_leave_the_other_letters_waiting(topics, monkeypatch):
    for partition, value in (0, b"a"), (1, b"b"), (1, b"c"):
        topics.letter(value, partition=partition)
    monkeypatch.setattr(dlt_view, "COUNTED_LETTERS_MAX", 2)
    assert " 2+ " in topics.ottla(f"dlt list {topics.dead}").text
    assert "more letters" in topics.ottla(f"dlt show {topics.dead} -n 2").errors
    assert "has partitions 0–1" in topics.retry("-p 2", 1).errors
    topics.retry("-p 1 -n 1")
    assert [one["value"] for one in topics.shown()] == ["a", "c"]


def test_a_letter_whose_retry_may_be_forgotten_needs_permission(topics, monkeypatch):
    monkeypatch.setattr(retry, "finalized_level", lambda _: 31)
    two_days_ago_ms = round(time.time() - 2 * 86_400) * 1000
    topics.letter(b"a", timestamp_ms=two_days_ago_ms)
    assert "--include-old" in topics.retry(code=1).errors
    topics.retry("--include-old")
    topics.letter(b"b", timestamp_ms=two_days_ago_ms)
    topics.retry()
    assert topics.values() == [b"a", b"b"]


def test_control_characters_and_damaged_headers_are_shown_as_text(topics):
    text = "\x1b[2J\x9b\u202e\r\x07[/red]"
    headers = headers_of(text, own=[(text, text.encode())], message=text)
    headers += [(names.ORIGINAL_OFFSET, b"\xffx"), (names.ORIGINAL_GROUP, text.encode())]
    topics.letter(text.encode(), headers, key=text.encode())
    for command in "list", "show", "show -p 0 -o 0":
        shown = topics.ottla(f"dlt {command} {topics.dead}").text
        assert r"\x1b[2J\x9b\u202e\r\x07[/red]" in shown
        both = shown + topics.ottla(f"dlt {command} {topics.dead} --json").text
        assert both.replace("\n", "").isprintable()
    assert r"kafka_dlt-original-offset: \xffx" in shown
    assert topics.shown()[0]["message"] == text


def test_a_letter_without_its_value_is_restored_only_from_the_same_record(topics):
    with Producer(topics.bootstrap) as producer:
        producer.send(topics.name, b"large", partition=0)
    stamp = topics.records()[0].timestamp
    for offset, timestamp_ms in (0, stamp), (0, stamp - 1), (99, stamp):
        headers = headers_of(topics.name, 0, offset, timestamp_ms=timestamp_ms)
        topics.letter(None, [*headers, (names.OMITTED, b"value")])
    text = topics.retry("--skip-unsendable").text
    assert "has another record at offset 0" in text
    assert "has no committed record at offset 99" in text
    assert topics.values() == [b"large", b"large"]


def test_an_unreadable_original_can_be_skipped(topics):
    class Latin1(str):
        def encode(self, *_):
            return super().encode("latin-1")

    with Producer(topics.bootstrap) as producer:
        producer.send(topics.name, b"a", partition=0, headers=[(Latin1("größe"), b"1")])
    topics.letter(b"a", [*headers_of(topics.name, 0, 0), (names.OMITTED, b"headers")])
    topics.letter(b"b")
    text = topics.retry("--skip-unsendable").text
    assert f"cannot read partition 0 of topic '{topics.name}' at offset 0" in text
    assert "Sent 1 record." in text


@pytest.mark.parametrize("copies", [False, True])
def test_the_record_of_a_share_group_is_read_from_its_topic(bootstrap, copies):
    name = f"jobs{next(NUMBERS)}"
    queue = Queue(bootstrap, name)
    prefix = "errors.deadletterqueue"
    queue.ottla(f"topic create dlq.{name} -c {prefix}.group.enable=true")
    queue.ottla(f"config set --group {name} {prefix}.topic.name=dlq.{name}")
    queue.ottla(f"config set --group {name} {prefix}.copy.record.enable={str(copies).lower()}")
    with Producer(bootstrap) as producer:
        producer.send(name, b"deleted", b"k", headers=OWN)
        producer.send(name, b"kept", b"k", headers=OWN)
    with queue.worker() as worker:
        for record in worker.poll(SECONDS_MAX):
            worker.reject(record)
        worker.commit()
        wait_until(lambda: queue.ottla(f"dlt show dlq.{name}").text.count("rejected by") == 2)
        queue.ottla(f"topic delete-records {name} --partition 0 --before 1")
        report = queue.ottla(f"dlt retry dlq.{name} --skip-unsendable --json").json
        assert (report["without_headers"], report["unsendable"]) == (0, 0 if copies else 1)
        received = [(one.key, one.value, one.headers[1:]) for one in worker.poll(SECONDS_MAX)]
    assert received == [(b"k", b"deleted", OWN)] * copies + [(b"k", b"kept", OWN)]


def test_the_rights_in_the_manual_suffice(monkeypatch):
    with Cluster(brokers=1, secure=True, settings=SETTINGS) as cluster:
        user = cluster.security
        monkeypatch.setattr(
            common, "client_options", lambda *_, **__: ClientOptions.make(30, security=user)
        )
        run = partial(ottla, cluster.bootstrap)
        with Admin(cluster.bootstrap, security=user) as admin:
            admin.set_password("alice", "wonderland")
            admin.create_topic("orders")
        with Producer(cluster.bootstrap, security=user) as producer:
            producer.send("hidden.dlt", b"secret")
            producer.send("orders.dlt", b"a", headers=headers_of("orders"))
        run("acl allow User:alice describe topic:hidden.dlt")
        run("acl allow User:alice read topic:orders.dlt")
        user = alice = replace(user, user="alice", password="wonderland")
        listed = run("dlt list --json")
        assert [(one["topic"], one["waiting"]) for one in listed.json] == [("orders.dlt", 1)]
        assert "hidden.dlt is left out" in listed.errors
        assert "describe on group:ottla-dlt.orders.dlt" in listed.errors
        assert "ottla-dlt.orders.dlt" in run("dlt retry orders.dlt", 1).errors
        user = cluster.security
        run("acl allow User:alice read group:ottla-dlt.orders.dlt")
        run("acl allow User:alice write topic:orders transactional-id:ottla-dlt.orders.dlt")
        user = alice
        assert "Sent 1 record." in run("dlt retry orders.dlt").lines

        with Producer(cluster.bootstrap, security=cluster.security) as producer:
            producer.send("orders", b"old", b"k", partition=0)
            producer.send("orders", b"new", b"k", partition=0)
            producer.send("orders.dlt", b"old", b"k", headers=headers_of("orders", 0, 2))
        unchecked = run("dlt retry orders.dlt --skip-superseded --skip-unsendable", 1)
        assert "describe-configs on topic:orders" in unchecked.text
        user = cluster.security
        run("acl allow User:alice describe-configs topic:orders")
        user = alice
        assert "Would send 1 record." in run("dlt retry orders.dlt --dry-run").lines
        user = cluster.security
        run("config set cleanup.policy=compact --topic orders")
        user = alice
        assert "read on topic:orders" in run("dlt retry orders.dlt --skip-superseded", 1).text
        assert "Sent 1 record." in run("dlt retry orders.dlt --include-superseded").lines
        assert "orders.dlt" in run("dlt purge orders.dlt", 1).errors
        user = cluster.security
        run("acl allow User:alice delete topic:orders.dlt")
        user = alice
        assert "Deleted offsets" in run("dlt purge orders.dlt").text
