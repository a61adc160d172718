"""`Cluster.advance`: each effect is absent before its time, and visible when the call returns."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException

from ottla.client import Admin
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.cluster.one_partition import (
    SECONDS_MAX,
    consumer_of,
    first_record,
    log_start,
    open_transaction,
    producer_of,
    send,
    write,
)
from tests.support.coordinators.members import KINDS, Member
from tests.support.shares.confluent_share_worker import work, worker
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import wait_until

WEEKLY_OFFSETS = {"offsets.retention.minutes": 7 * 24 * 60}

pytestmark = pytest.mark.default_leases

DAY_MS = 86_400_000


@pytest.mark.parametrize("stamped_by", ["client", "moved client", "broker"])
def test_records_age_from_the_moment_of_their_writing(
    cluster: Cluster, admin: Admin, stamped_by: str
) -> None:
    kind = "LogAppendTime" if stamped_by == "broker" else "CreateTime"
    topic = cluster.fresh_topic(settings={"message.timestamp.type": kind})
    for offset in range(2):
        timestamp = int(cluster.now().timestamp() * 1000) if stamped_by == "moved client" else 0
        write(cluster, topic, b"value", timestamp=timestamp)
        cluster.advance(days=6, hours=23)
        assert log_start(admin, topic) == offset
        cluster.advance(timedelta(hours=2))
        assert log_start(admin, topic) == offset + 1


def test_old_segments_roll_and_expire_one_by_one(cluster: Cluster, admin: Admin) -> None:
    topic = cluster.fresh_topic(settings={"segment.ms": DAY_MS})
    for _ in range(2):
        write(cluster, topic, b"value")
        cluster.advance(days=4)
    assert log_start(admin, topic) == 1


def test_tiered_records_expire_with_the_next_upload(tmp_path: Path) -> None:
    with Cluster(1, archive=tmp_path) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(settings={"remote.storage.enable": True})
        for name in ("old", "new"):
            write(cluster, topic, b"value")
            admin.create_restore_point(name)
            cluster.advance(days=4)
        admin.create_restore_point("later")
        assert wait_until(lambda: log_start(admin, topic)) == 1


def test_compaction_waits_for_its_lag(cluster: Cluster) -> None:
    settings = {
        "cleanup.policy": "compact",
        "segment.ms": DAY_MS,
        "min.compaction.lag.ms": 3 * DAY_MS,
    }
    topic = cluster.fresh_topic(replication_factor=1, settings=settings)
    cluster.advance(days=30)
    write(cluster, topic, b"old", b"new")
    cluster.advance(days=2)
    assert first_record(cluster, topic).value() == b"old"
    cluster.advance(days=2)
    assert first_record(cluster, topic).value() == b"new"


def test_offsets_do_not_expire_by_default(cluster: Cluster, admin: Admin) -> None:
    offsets = {(cluster.fresh_topic(), 0): 0}
    admin.set_offsets("readers", offsets)
    cluster.advance(days=8)
    assert admin.committed_offsets("readers") == offsets


def test_a_transaction_times_out_and_then_its_producer_and_id_expire(
    cluster: Cluster, admin: Admin
) -> None:
    topic = cluster.fresh_topic()
    producer = open_transaction(cluster, topic)
    write(cluster, topic, b"plain")
    cluster.advance(minutes=8)
    assert admin.describe_transaction("open").state == "Ongoing"
    cluster.advance(minutes=2)
    assert admin.describe_transaction("open").state == "CompleteAbort"
    assert first_record(cluster, topic).value() == b"plain"
    with pytest.raises(KafkaException, match="(?i)fenced"):
        producer.commit_transaction(SECONDS_MAX)
    cluster.advance(hours=23)
    assert admin.describe_producers([(topic, 0)])
    cluster.advance(hours=1)
    assert not admin.describe_producers([(topic, 0)])
    assert admin.list_transactions()
    cluster.advance(days=6)
    assert not admin.list_transactions()


def groups_with_members(admin: Admin) -> set[str]:
    return {group.group_id for group in admin.list_groups() if group.state != "Empty"}


@pytest.mark.parametrize("is_connected", [False, True])
def test_sessions_of_all_kinds_expire_without_heartbeats(
    cluster: Cluster, admin: Admin, is_connected: bool
) -> None:
    topic = cluster.fresh_topic()
    members = [Member(cluster.bootstrap, kind, topic) for kind in KINDS]
    cluster.advance(days=1)
    for member in () if is_connected else members:
        member.close()
    cluster.advance(seconds=20, heartbeats=not is_connected)
    assert groups_with_members(admin) == set(KINDS)
    cluster.advance(seconds=25, heartbeats=not is_connected)
    assert groups_with_members(admin) == set()
    for member in members:
        member.close()


@pytest.mark.parametrize("settings", [WEEKLY_OFFSETS, {"ottla.offsets.idle.max.entries": 1}])
def test_one_call_expires_a_session_and_then_its_offsets(settings: dict[str, int]) -> None:
    with Cluster(settings=settings) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic()
        admin.set_offsets("classic", {(topic, 0): 0, (cluster.fresh_topic(), 0): 0})
        Member(cluster.bootstrap, "classic", topic).close()
        cluster.advance(days=8)
        assert admin.list_groups() == []


@pytest.mark.parametrize("kind", ["classic", "consumer", "streams"])
def test_offsets_outlive_a_stop_by_their_retention_also_after_a_restart(kind: str) -> None:
    with Cluster(settings=WEEKLY_OFFSETS) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic()
        offsets = {(topic, 0): 0}
        admin.set_offsets(kind, offsets)
        member = Member(cluster.bootstrap, kind, topic)
        cluster.advance(days=8)
        member.close()
        cluster.advance(days=3)
        cluster.restart(cluster.node_ids[0])
        assert admin.committed_offsets(kind) == offsets
        cluster.advance(days=3)
        assert admin.committed_offsets(kind) == offsets
        cluster.advance(days=2)
        assert admin.committed_offsets(kind) == {}


def test_a_share_lock_expires(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "jobs")
    queue.produce(1)
    with worker(queue) as stuck:
        wait_until(lambda: len(stuck.poll(0.1)) == 1)
        with worker(queue) as other:
            cluster.advance(minutes=8)
            assert len(other.poll(0.3)) == 0
            cluster.advance(minutes=2)
            assert work(other, 1) == [(0, 2)]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_jumps_under_load_cause_no_election_and_no_failed_commit(
    cluster: Cluster, admin: Admin, protocol: str
) -> None:
    topic = cluster.fresh_topic(settings={"retention.ms": -1})
    producer = producer_of(cluster, topic, {"retries": 0})
    with consumer_of(cluster, {"group.protocol": protocol}) as consumer:
        consumer.subscribe([topic])

        def exchange() -> None:
            send(producer, topic, b"value")
            (committed,) = consumer.commit(consumer.poll(SECONDS_MAX), asynchronous=False)
            assert committed.error is None

        def roles() -> object:
            return (
                admin.list_topics(internal=True),
                admin.describe_quorum().leader_epoch,
                consumer.memberid(),
            )

        exchange()
        before = roles()
        with ThreadPoolExecutor(1) as pool:
            jumps = pool.submit(lambda: [cluster.advance(days=8) for _ in range(10)])
            while not jumps.done():
                exchange()
            jumps.result()
        exchange()
        assert roles() == before


def test_a_node_that_missed_the_jump_starts_with_the_time(cluster: Cluster, admin: Admin) -> None:
    topic = cluster.fresh_topic(
        replication_factor=1, settings={"message.timestamp.type": "LogAppendTime"}
    )
    write(cluster, topic, b"old")
    leader = cluster.leader(topic, 0)
    cluster.stop(leader)
    cluster.advance(days=8)
    cluster.start(leader)
    assert log_start(admin, topic) == 1
    write(cluster, topic, b"new")
    ahead_ms = first_record(cluster, topic).timestamp()[1] - time.time() * 1000
    assert ahead_ms == pytest.approx(8 * DAY_MS, abs=120_000)


def test_it_waits_until_a_coordinator_that_is_cut_off_has_failed_over(
    cluster: Cluster, admin: Admin
) -> None:
    open_transaction(cluster, cluster.fresh_topic())
    coordinator = admin.describe_transaction("open").coordinator_id
    cluster.partition(coordinator)
    cluster.advance(minutes=10)
    with Admin(cluster.address(coordinator % 3 + 1)) as majority:
        assert majority.describe_transaction("open").state == "CompleteAbort"


def test_wrong_durations_move_nothing(cluster: Cluster) -> None:
    wrong: dict[str, Any] = {"back": timedelta(-1), "100 years": timedelta(40_000), "unit": 5}
    for reason, duration in wrong.items():
        with pytest.raises(OttlaError, match=reason):
            cluster.advance(duration)
    assert abs(cluster.now() - datetime.now(UTC)) < timedelta(minutes=1)
