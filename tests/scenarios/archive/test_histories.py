"""Copies of a cluster or of its archive, and clusters that share an archive."""

import shutil

import pytest
from ottla_server import archive as offline

from ottla.client import Admin
from ottla.core.errors import ProtocolError
from ottla.testing import Cluster
from tests.support.archive.restores import committed_records, restore
from tests.support.archive.tiered_topics import EARLIEST_LOCAL, offset_of
from tests.support.archive.twins import CLUSTER_ID, Twin, objects
from tests.support.cluster.operating import ottla, reported, write
from tests.support.waiting import wait_until

LAG = "ottla.archive.lag.max.ms"
EAGER = {LAG: 600, "log.retention.check.interval.ms": 200, "ottla.backup.retention.ms": 0}
BY_HAND = {**EAGER, LAG: 3_600_000}
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "1"}


def values(cluster, topic="events"):
    return [int(one.value()) for one in committed_records(cluster, [(topic, 0)])]


def offload(cluster, admin, numbers):
    """Write records, and wait until only the archive has them."""
    write(cluster, "events", numbers)
    admin.prune_archive()
    wait_until(lambda: offset_of(admin, "events", EARLIEST_LOCAL) == offset_of(admin, "events", -1))


def copy_disks(source, target):
    for name in ("log", "metadata"):
        shutil.rmtree(target / "node-1" / name, ignore_errors=True)
        shutil.copytree(source / "node-1" / name, target / "node-1" / name)


def faults(archive):
    return offline.verify(str(archive), None, None, lambda *_: None).faults


def test_a_cluster_that_was_rolled_back_only_reads_and_then_both_histories_stay(tmp_path):
    archive = tmp_path / "archive"
    with Cluster(1, archive=archive, settings=EAGER) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("events", 1, 1, TIERED)
        offload(cluster, admin, [0, 1])
        cluster.stop(1)
        copy_disks(cluster.directory, tmp_path)
        cluster.start(1)
        offload(cluster, admin, [10, 11])  # this deletes the snapshot's manifest
        admin.create_restore_point("undone")
        admin.delete_records({("events", 0): 4})  # the mistake that the rollback undoes
        admin.prune_archive()
        cluster.stop(1)
        copy_disks(tmp_path, cluster.directory)
        before = objects(archive)
        cluster.start(1)
        write(cluster, "events", [20, 21, 22])
        assert "backup take-over" in reported(cluster, 1, "archive_foreign")
        for command in ("create new", "prune", "repair --execute --yes"):
            assert "rolled back" in ottla(cluster, f"ottla backup {command}").error
        assert "Nothing is changed" in ottla(cluster, "ottla backup take-over").output
        assert "its newer records" in " ".join(admin.take_over_archive(validate_only=True))
        assert "rolled back" in admin.backup_status().refusal
        assert objects(archive) == before
        assert ottla(cluster, "ottla backup take-over --execute --yes").code == 0
        offload(cluster, admin, [23])
        assert values(cluster) == [0, 1, 20, 21, 22, 23]
        restore(cluster, topic="events", new_name="undone", point_name="undone")
        assert values(cluster, "undone") == [0, 1, 10, 11]
        assert not admin.backup_status().problems
    assert before.items() <= objects(archive).items()
    assert not faults(archive)


def test_a_clone_that_writes_first_cannot_take_the_records_of_its_running_original(tmp_path):
    with (
        Twin(1, archive=tmp_path, settings=BY_HAND) as original,
        Admin(original.bootstrap) as admin,
    ):
        admin.create_topic("events", 1, 1, TIERED)
        offload(original, admin, [0, 1])
        # The clone's controller must fence the original's broker before its own can register.
        settings = {**BY_HAND, "broker.session.timeout.ms": 3_000}
        with Twin(1, archive=tmp_path, settings=settings) as clone, Admin(clone.bootstrap) as other:
            clone.kill(1)
            original.pause(1)
            copy_disks(original.directory, clone.directory)
            original.resume(1)
            clone.start(1)
            write(clone, "events", [10])
            assert other.create_restore_point("of the clone").cluster_id == CLUSTER_ID
            with pytest.raises(ProtocolError, match="a copy of its disks"):
                admin.create_restore_point("refused")
            wait_until(lambda: admin.backup_status().cluster_id != CLUSTER_ID)
            other.forget_restore_point("of the clone")
            other.delete_records({("events", 0): 3})
            other.prune_archive(now=True)
            assert "pins records of this one" in " ".join(other.backup_status().notes)
        offload(original, admin, [20])
        assert values(original) == [0, 1, 20]
    assert not faults(tmp_path)


def test_an_older_copy_of_the_archive_is_continued_only_by_a_command_that_names_the_loss(tmp_path):
    archive, copy = tmp_path / "archive", tmp_path / "copy"
    with (
        Cluster(1, archive=archive, settings=BY_HAND) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        admin.create_topic("events", 1, 1, TIERED)
        offload(cluster, admin, [0, 1])
        shutil.copytree(archive, copy)
        offload(cluster, admin, [2, 3])
        archive.rename(tmp_path / "lost")
        copy.rename(archive)
        before = objects(archive)
        write(cluster, "events", [4])
        assert "older copy" in ottla(cluster, "ottla backup create new").error
        assert "take-over" in reported(cluster, 1, "archive_damaged")
        assert objects(archive) == before
        assert "events-0 loses the offsets 2 to 3." in admin.repair_archive()
        offload(cluster, admin, [5])
        assert values(cluster) == [0, 1, 4, 5]
    assert not faults(archive)


def test_staging_cannot_retire_production_and_its_pin_ends_with_its_own_retirement(tmp_path):
    with (
        Cluster(1, archive=tmp_path, settings=BY_HAND) as production,
        Admin(production.bootstrap) as admin,
    ):
        admin.create_topic("events", 1, 1, TIERED)
        offload(production, admin, [123_456_789])
        with (
            Cluster(1, archive=tmp_path, settings=EAGER) as staging,
            Admin(staging.bootstrap) as other,
        ):
            production_id = restore(staging).cluster_id
            admin.delete_records({("events", 0): 1})
            admin.prune_archive(now=True)
            found = other.backup_status()
            wait_until(lambda: other.backup_status().generation > found.generation + 6)
            with pytest.raises(ProtocolError, match="has just written"):
                other.retire_cluster(production_id)
            assert values(staging) == [123_456_789]
            assert production_id in " ".join(found.notes)
        assert found.cluster_id in ottla(production, "ottla backup status").output
        retire = f"ottla backup retire --execute --yes -- {found.cluster_id}"
        wait_until(lambda: ottla(production, retire).code == 0)
        admin.prune_archive()
    assert not any(b"123456789" in data for data in objects(tmp_path).values())
    assert not [*tmp_path.glob("*/pins/*")]


def test_retire_names_what_only_the_other_history_has(tmp_path):
    with Cluster(1, archive=tmp_path, settings=EAGER) as old, Admin(old.bootstrap) as admin:
        for topic in ("events", "same"):
            admin.create_topic(topic, 1, 1)
            write(old, topic, [0, 1])
        old_id = admin.create_restore_point("early").cluster_id
        write(old, "events", [2])
        admin.create_topic("deleted", 1, 1)
        admin.create_restore_point("late")
        admin.delete_topic("deleted")
        admin.prune_archive()
    with Cluster(1, archive=tmp_path, settings=EAGER) as new, Admin(new.bootstrap) as admin:
        restore(new, point_name="early", is_download=True)
        admin.release_restores()
        assert "ottla restore" not in reported(new, 1, "archive_foreign")
        admin.take_over_archive()
        write(new, "events", [20, 21])
        admin.create_restore_point("own")
        wait_until(lambda: ottla(new, f"ottla backup retire -- {old_id}").code == 0)
        written, *lost = admin.preview_retirement(old_id)
    assert "last wrote to the archive at 20" in written
    assert lost == [
        "Its points with names: 'early', 'late'.",
        "This cluster's backup lacks its topics deleted.",
        "This cluster's backup lacks its records of events-0 (the last ones, up to offset 2).",
    ]
