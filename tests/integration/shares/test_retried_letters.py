"""A retry of a share group's letter sends the letter's own record, or nothing."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ottla.client import Admin, ClientOptions, Producer, ShareConsumer
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core import share_letters
from ottla.dead_letters.expiry import Expiries
from ottla.dead_letters.headers import dead_letter_headers
from ottla.dead_letters.reader import Reader
from ottla.dead_letters.redelivery import read_redelivery
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.shares.queue_commands import ottla
from tests.support.waiting import SECONDS_MAX, wait_until

WEEK_MS = 7 * 86_400_000
SETTINGS = {
    "ottla.topic.undelete.ms": 86_400_000,  # the default outside tests
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, settings=SETTINGS) as cluster:
        yield cluster


class Jobs:
    """A topic, and a share group of the same name."""

    def __init__(self, cluster: Cluster, admin: Admin) -> None:
        self.cluster, self.admin = cluster, admin
        self.name = cluster.fresh_topic(partitions=1)
        self.dead = f"dlq.{self.name}"

    def run(self, command: str, code: int = 0):
        return ottla(self.cluster.bootstrap, command, code)

    def send(self, value: bytes | None, topic: str | None = None, **fields) -> None:
        with Producer(self.cluster.bootstrap) as producer:
            producer.send(topic or self.name, value, **fields)

    def reject(self, *, copies: bool = True) -> None:
        if not copies:
            self.run(
                f"config set --group {self.name} errors.deadletterqueue.copy.record.enable=false"
            )
        self.admin.set_share_offsets(self.name, {(self.name, 0): 0})
        with ShareConsumer(self.cluster.bootstrap, group=self.name) as worker:
            worker.subscribe([self.name])
            for record in worker.records(max_records=1, idle_seconds=SECONDS_MAX):
                worker.reject(record)
        self.cluster.wait_for_record(self.dead, timeout=SECONDS_MAX)

    def write_letter_without_topic_id(self, timestamp_ms: int) -> None:
        headers = [
            (share_letters.TOPIC, self.name.encode()),
            (share_letters.PARTITION, b"0"),
            (share_letters.OFFSET, b"0"),
            (share_letters.GROUP, self.name.encode()),
        ]
        self.send(None, self.dead, headers=headers, timestamp_ms=timestamp_ms)

    def create_again(self) -> None:
        self.admin.delete_topic(self.name)
        self.admin.create_topic(self.name, 1)

    def records(self, topic: str | None = None) -> list[ConsumerRecord]:
        wait_until(lambda: not self.admin.list_transactions(["PrepareCommit"]))
        with Reader(self.cluster.bootstrap, ClientOptions()) as reader:
            ((key, offsets),) = reader.ranges(topic or self.name).items()
            return [*reader.read(key, offsets)]


@pytest.fixture
def jobs(cluster: Cluster) -> Iterator[Jobs]:
    with Admin(cluster.bootstrap) as admin:
        yield Jobs(cluster, admin)


def test_a_retried_record_names_its_share_group(jobs: Jobs) -> None:
    jobs.send(b"alice")
    jobs.reject()
    jobs.run(f"dlt retry {jobs.dead}")
    redelivery = read_redelivery(jobs.records()[1].headers)
    assert redelivery is not None
    assert (redelivery.offset, redelivery.groups) == (0, [jobs.name])


def test_a_letter_without_a_copy_keeps_waiting_if_its_topic_was_created_again(jobs: Jobs) -> None:
    jobs.send(b"alice", timestamp_ms=5)
    jobs.reject(copies=False)
    jobs.create_again()
    jobs.send(b"bob", timestamp_ms=5)
    assert "was created again" in jobs.run(f"dlt retry {jobs.dead}", 1).text
    assert [record.value for record in jobs.records()] == [b"bob"]
    (letter,) = jobs.records(jobs.dead)
    assert "topic is deleted" in Expiries(jobs.admin).of(letter).text
    assert jobs.run(f"dlt list {jobs.dead} --json").json[0]["waiting"] == 1


def test_a_copy_returns_with_its_headers_to_its_own_topic_that_was_created_again(
    jobs: Jobs,
) -> None:
    other = jobs.cluster.fresh_topic(partitions=1)
    origin = {"topic": other, "partition": 0, "offset": 0, "timestamp_ms": 5, "group": "g"}
    headers = tuple(dead_letter_headers([], ValueError(), **origin))
    jobs.send(b"alice", headers=headers)
    jobs.reject()
    jobs.create_again()
    jobs.send(b"bob")
    jobs.run(f"dlt retry {jobs.dead} --allow-topic {other}")
    assert [(one.value, one.headers) for one in jobs.records()] == [
        (b"bob", ()),
        (b"alice", headers),
    ]
    assert jobs.records(other) == []


@pytest.mark.parametrize(
    ("timestamp_ms", "is_created_again", "expected"),
    [(5, False, "Sent 1 record"), (7, False, "newer than the letter"), (5, True, "created again")],
)
def test_a_letter_without_a_topic_id_is_sent_unless_its_record_seems_replaced(
    jobs: Jobs, timestamp_ms: int, is_created_again: bool, expected: str
) -> None:
    jobs.write_letter_without_topic_id(timestamp_ms=6)
    if is_created_again:
        jobs.create_again()
    jobs.send(b"job", timestamp_ms=timestamp_ms)
    is_sent = expected.startswith("Sent")
    assert expected in jobs.run(f"dlt retry {jobs.dead}", 0 if is_sent else 1).text
    assert len(jobs.records()) == 1 + is_sent


def test_a_letter_without_a_copy_shows_when_its_record_expires(jobs: Jobs) -> None:
    jobs.send(b"job")
    jobs.reject(copies=False)
    jobs.write_letter_without_topic_id(timestamp_ms=6)
    (record,), (letter, old_letter) = jobs.records(), jobs.records(jobs.dead)
    expiry = Expiries().of(letter)
    assert record.timestamp + WEEK_MS <= expiry.timestamp_ms
    assert expiry.text in jobs.run(f"dlt show {jobs.dead}").text
    with web.client(jobs.cluster) as http:
        assert expiry.text in web.text_of(http.get(f"/console/dead-letters/{jobs.dead}"))
    jobs.run(f"config set --topic {jobs.name} retention.ms={2 * WEEK_MS}")
    assert Expiries(jobs.admin).of(letter).timestamp_ms == expiry.timestamp_ms + WEEK_MS
    assert Expiries(jobs.admin).of(old_letter).timestamp_ms == 6 + 2 * WEEK_MS
    assert Expiries(jobs.admin).of(old_letter).text in jobs.run(f"dlt show {jobs.dead}").text


@pytest.mark.xfail(
    strict=True,
    reason="A retry of a letter from 0.9.0 without a copy sends another record, if its topic was "
    "purged, created again and filled with older timestamps.",
)
def test_a_letter_without_a_topic_id_is_not_sent_after_a_purge_and_a_backfill(jobs: Jobs) -> None:
    jobs.write_letter_without_topic_id(timestamp_ms=6)
    jobs.create_again()
    jobs.admin.purge_topic(jobs.admin.list_deleted_topics()[-1])
    jobs.send(b"another job", timestamp_ms=5)
    jobs.run(f"dlt retry {jobs.dead} --skip-unsendable")
    assert len(jobs.records()) == 1
