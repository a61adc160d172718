"""A cluster is lost, and others are restored from its archive."""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka as ck
import pytest
from ottla_server import archive as offline

from ottla.client import Admin, Consumer, Producer
from ottla.client.model import OffsetSpec
from ottla.core.errors import ProtocolError
from ottla.protocol.calls.backup import RestoreRequest
from ottla.testing import Cluster
from tests.support.archive.restores import committed_records, restore
from tests.support.cluster.operating import write
from tests.support.cluster.readiness import wait_reported
from tests.support.waiting import wait_until

HOUR_MS = 3_600_000
POINT = "last"
ORDERS = [*enumerate(b"%d" % number for number in range(10)), (12, b"committed")]
ORDERS_END = 16
"""Three transactions follow the ten records: aborted, committed and open. Each has a marker."""
EAGER_RETENTION = {"log.retention.check.interval.ms": 100, "ottla.archive.lag.max.ms": 1_000}


def records(cluster: Cluster, topic: str) -> list[tuple[int, bytes]]:
    return [(one.offset(), one.value()) for one in committed_records(cluster, [(topic, 0)])]


def offset(admin: Admin, topic: str, which: OffsetSpec) -> int:
    return admin.list_offsets({(topic, 0): which})[topic, 0].offset


@pytest.fixture(scope="module")
def lost_archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("archive")
    with (
        Cluster(2, archive=folder, settings={"ottla.archive.lag.max.ms": 1_000}) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        admin.create_topic("orders", 2, 2, {"min.insync.replicas": "2"})
        admin.create_topic("prices", 1, 1, {"cleanup.policy": "compact"})
        by_timestamp = {"retention.ms": str(HOUR_MS), "ottla.retention.basis": "timestamp"}
        admin.create_topic("expired", 1, 1, by_timestamp)
        admin.create_topic("scratch", 1, 1, {"ottla.backup.enable": "false"})
        write(cluster, "orders", range(10))
        with Producer(cluster.bootstrap) as producer:
            producer.send("prices", b"7", b"tea")
            producer.send("expired", b"old", timestamp_ms=int(time.time() * 1000) - 2 * HOUR_MS)
        teller = ck.Producer({**cluster.client_config, "transactional.id": "teller"})
        teller.init_transactions(60)
        for value in (b"aborted", b"committed", b"open"):
            teller.begin_transaction()
            teller.produce("orders", value, partition=0)
            teller.flush(60)
            if value != b"open":
                (teller.commit_transaction if value == b"committed" else teller.abort_transaction)(
                    60
                )
        admin.set_offsets("billing", {("orders", 0): 4, ("scratch", 0): 99})
        admin.set_share_offsets("workers", {("orders", 0): 7})
        admin.set_password("alice", "a-password")
        admin.alter_user_groups("alice", add=["payments"])
        admin.cut_off_user("mallory")
        member = Consumer(
            cluster.bootstrap, group="billing", auto_commit=False, session_timeout_seconds=600
        )
        with member:
            member.subscribe(["orders"])
            wait_until(lambda: member.poll(0.05) is None or member.assignment())
            admin.create_restore_point(POINT)
    return folder


@pytest.fixture
def archive(lost_archive: Path, tmp_path: Path) -> Path:
    return shutil.copytree(lost_archive, tmp_path / "archive")


@pytest.fixture
def cluster(archive: Path) -> Iterator[Cluster]:
    with Cluster(1, archive=archive, settings=EAGER_RETENTION) as cluster:
        yield cluster


def files(archive: Path) -> set[Path]:
    return {path for path in archive.rglob("*") if path.is_file()}


def test_both_kinds_of_plan_name_the_topics_without_a_backup_and_the_users_that_return(
    cluster: Cluster, archive: Path
) -> None:
    request = RestoreRequest(point_name=POINT, is_dry_run=True)
    with Admin(cluster.bootstrap) as admin:
        for plan in (admin.restore(request), offline.plan(str(archive), request, 1)):
            assert "Left out, since their backup was turned off: scratch." in plan.notes
            assert "These users return with the passwords that they had then: alice." in plan.notes
            assert "also if they were revoked since" in " ".join(plan.notes)


@pytest.mark.parametrize("is_download", [True, False])
def test_a_whole_cluster_returns_and_its_clients_continue(
    cluster: Cluster, archive: Path, is_download: bool
) -> None:
    """trap 10: retention deletes no restored record before the release.
    trap 11: a producer with the id of an old one loses no record."""
    before = files(archive)
    with Admin(cluster.bootstrap) as admin:
        early = ck.Producer({**cluster.client_config, "transactional.id": "early"})
        early.init_transactions(60)
        plan = restore(cluster, point_name=POINT, is_download=is_download)
        assert "The replication factor is lowered to 1: orders" in " ".join(plan.notes)
        assert "scratch" not in [topic.name for topic in admin.list_topics()]
        assert records(cluster, "orders") == ORDERS
        assert records(cluster, "prices") == [(0, b"7")]
        assert offset(admin, "orders", OffsetSpec.LATEST) == ORDERS_END
        assert [user.name for user in admin.describe_users()] == ["alice"]
        accounts = [(one.name, one.groups, one.is_cut_off) for one in admin.describe_accounts()]
        assert accounts == [("alice", ("payments",), False), ("mallory", (), True)]
        assert admin.committed_offsets("billing") == {("orders", 0): 4}
        assert admin.share_offsets("workers")["orders", 0].start_offset == 7
        assert not admin.describe_group("billing").members

        early.begin_transaction()
        early.produce("orders", b"new", partition=0)
        early.commit_transaction(60)
        wait_until(lambda: records(cluster, "orders") == [*ORDERS, (ORDERS_END, b"new")])

        again = admin.restore(RestoreRequest(is_download=is_download))
        assert (again.topics, again.generation) == (plan.topics, plan.generation)
        assert "begun before" in again.notes[0]

        if is_download:  # a drill
            assert files(archive) == before
            admin.restore(RestoreRequest(is_download=True, is_joining=True))
        admin.create_restore_point("applies-retention")
        assert records(cluster, "expired") == [(0, b"old")]
        admin.release_restores()
        wait_until(lambda: offset(admin, "expired", OffsetSpec.EARLIEST) == 1)


def test_a_restore_names_what_is_in_its_way_and_waits_for_a_damaged_object(
    cluster: Cluster, archive: Path
) -> None:
    def refusal(**fields: object) -> str:
        with pytest.raises(ProtocolError) as caught:
            restore(cluster, **fields)
        return str(caught.value)

    with Admin(cluster.bootstrap) as admin:
        assert "no restore point of another cluster with the name 'x'" in refusal(point_name="x")
        assert "at or before that time" in refusal(timestamp_ms=1)
        assert "has no topic 'x'" in refusal(topic="x")
        admin.create_topic("orders")
        write(cluster, "orders", [0])
        assert "this cluster has topics: orders;" in refusal()
        assert "the topic 'orders' exists: restore it under another name" in refusal(topic="orders")
        with Consumer(cluster.bootstrap, group="early", auto_commit=False) as member:
            member.subscribe(["orders"])
            wait_until(lambda: member.poll(0.05) is None or member.assignment())
            admin.delete_topic("orders")
            admin.create_topic("own")
            admin.set_offsets("reader", {("own", 0): 1})
            assert "this cluster has groups: reader;" in refusal()
        admin.delete_groups(["reader"])

        (path,) = [one for one in files(archive) if b"committed" in one.read_bytes()]
        whole = path.read_bytes()
        path.write_bytes(whole.replace(b"committed", b"c0mmitted"))
        admin.restore(RestoreRequest(is_download=True))
        assert "orders-0" in wait_reported(cluster, 1, path.name)
        assert records(cluster, "prices") == [(0, b"7")]
        cluster.kill(1)
        path.write_bytes(whole)
        cluster.start(1)
        restore(cluster, is_download=True)
        assert records(cluster, "orders") == ORDERS
        assert admin.committed_offsets("billing") == {("orders", 0): 4}


def test_a_deleted_topic_returns_into_its_cluster_beside_a_live_producer(tmp_path: Path) -> None:
    """trap 11: the producer's first batch has the id and the sequence of a restored one."""
    with Cluster(2, archive=tmp_path) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", 1, 2)
        admin.create_topic("other", 1, 1)
        with Producer(cluster.bootstrap) as producer:
            producer.send("orders", b"old")
            producer.flush()
            admin.create_restore_point("with")
            admin.delete_topic("orders")
            admin.create_restore_point("without")
            for name, is_download in (("copy", True), ("tiered", False)):
                restore(cluster, topic="orders", new_name=name, is_download=is_download)
                producer.send(name, b"new")
                producer.flush()
                assert records(cluster, name) == [(0, b"old"), (1, b"new")]
        wait_until(lambda: not [*tmp_path.glob("*/pins/*")])


def test_the_repeat_of_a_finished_restore_says_that_the_topic_is_restored(cluster: Cluster) -> None:
    restore(cluster, topic="orders")
    with pytest.raises(ProtocolError, match="an earlier restore created it") as refused:
        restore(cluster, topic="orders")
    assert "delete" not in str(refused.value)
    assert records(cluster, "orders") == ORDERS


def test_a_retired_cluster_leaves_only_what_the_restored_one_needs(archive: Path) -> None:
    (old_id,) = (path.name for path in (archive / "clusters").iterdir())
    settings = {"ottla.archive.lag.max.ms": 200, "ottla.backup.retention.ms": 0}
    with (
        Cluster(1, archive=archive, settings=settings) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        restore(cluster, point_name=POINT)
        own_id = admin.backup_status().cluster_id
        (stranger := archive / old_id / "pins" / "stranger").write_bytes(b"")

        def refusal(cluster_id: str) -> str:
            with pytest.raises(ProtocolError) as refused:
                admin.retire_cluster(cluster_id)
            return str(refused.value)

        assert "is this" in refusal(own_id)
        assert "no cluster" in refusal("x")
        wait_until(lambda: "reads from" in refusal(old_id))
        stranger.unlink()
        admin.prune_archive()  # a sweep before the retirement must not forget the old objects
        before = files(archive / old_id)
        admin.retire_cluster(old_id)
        admin.prune_archive()  # the delay is that of the old cluster
        assert f"cluster {old_id} are deleted in" in " ".join(admin.backup_status().notes)
        admin.undelete_backup(old_id)
        admin.prune_archive(now=True)
        assert files(archive / old_id) == before
        admin.retire_cluster(old_id)
        assert admin.prune_archive(now=True) > 0
        assert {point.cluster_id for point in admin.list_restore_points()} == {own_id}
        assert {path.parent.name for path in files(archive / old_id)} <= {"data"}
        assert records(cluster, "orders") == ORDERS
        admin.release_restores()
        admin.delete_records({("orders", 0): ORDERS_END})
        admin.delete_records({("expired", 0): 1})
        admin.prune_archive()
        admin.prune_archive()
        assert not files(archive / old_id)


def test_a_cluster_that_stops_cleanly_leaves_its_last_records_in_the_archive(
    tmp_path: Path,
) -> None:
    with Cluster(2, archive=tmp_path, settings={"ottla.archive.lag.max.ms": HOUR_MS}) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", 1, 2)
            admin.create_restore_point("empty")
        write(cluster, "orders", range(10))
        cluster.stop_all()
    with Cluster(1, archive=tmp_path) as cluster:
        restore(cluster)
        assert records(cluster, "orders") == ORDERS[:10]


@pytest.mark.parametrize("is_all_lost", [False, True])
def test_a_repair_gives_up_only_what_is_lost(tmp_path: Path, is_all_lost: bool) -> None:
    settings = {**EAGER_RETENTION, "ottla.archive.lag.max.ms": HOUR_MS}
    tiered = {"remote.storage.enable": "true", "local.retention.ms": "1"}
    with (
        Cluster(1, archive=tmp_path, settings=settings) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        admin.create_topic("orders", 1, 1)
        admin.create_topic("events", 1, 1, tiered)
        objects = []
        for number in range(3):
            before = files(tmp_path)
            for topic in ("orders", "events"):
                write(cluster, topic, range(3 * number, 3 * number + 3))
            admin.create_restore_point(f"p{number}")
            objects.append({one for one in files(tmp_path) - before if one.parent.name == "data"})
        wait_until(lambda: offset(admin, "events", OffsetSpec.EARLIEST_LOCAL) == 9)
        assert admin.repair_archive() == []
        for path in files(tmp_path) if is_all_lost else objects[1]:
            path.unlink()
        changes = admin.repair_archive(validate_only=True)
        assert "events-0 loses the offsets 3 to 5." in changes
        assert f"orders-0 is uploaded anew from offset {0 if is_all_lost else 3}." in changes
        assert admin.repair_archive() == changes
        admin.create_restore_point("anew")
        admin.prune_archive()
        assert not admin.backup_status().problems
        assert not offline.verify(str(tmp_path), None, None, lambda *_: None).faults
        names = {point.name for point in admin.list_restore_points()} - {""}
        assert names == ({"anew"} if is_all_lost else {"anew", "p0"})
        kept = [] if is_all_lost else [*ORDERS[:3], *ORDERS[6:9]]
        assert records(cluster, "events") == kept
        for topic, expected in (("orders", ORDERS[:9]), ("events", kept)):
            restore(cluster, topic=topic, new_name=f"{topic}2", point_name="anew", is_download=True)
            assert records(cluster, f"{topic}2") == expected
