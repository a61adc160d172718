"""The backup of a compacted topic means the same as its replicas."""

from ottla.client import Admin, Producer
from ottla.testing import Cluster
from tests.support.archive.restores import committed_records, restore
from tests.support.waiting import attempts, wait_until

SETTINGS = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.ms": 3_600_000}


def test_a_deleted_key_stays_deleted_in_the_backup_after_its_partition_has_moved(tmp_path):
    """The new replica has compacted records in its active segment, when extents are merged."""
    with (
        Cluster(2, archive=tmp_path) as cluster,
        Admin(cluster.bootstrap) as admin,
        Producer(cluster.bootstrap) as producer,
    ):
        settings = {**SETTINGS, "min.insync.replicas": 1}
        topic = cluster.fresh_topic(partitions=1, replication_factor=1, settings=settings)

        def back_up(key, value, name):
            producer.send(topic, value, key)
            producer.flush()
            admin.create_restore_point(name)

        back_up(b"gone", bytes(10_000), "written")  # too large to be merged with the others
        back_up(b"gone", None, "deleted")
        for _ in attempts("the removal of the tombstone"):
            cluster.advance(days=2)
            if not committed_records(cluster, [(topic, 0)]):
                break
        other = 3 - cluster.leader(topic, 0)
        admin.alter_reassignments({(topic, 0): [other]})
        wait_until(lambda: cluster.leader(topic, 0) == other)
        for number in range(9):
            back_up(b"kept", b"v", f"later-{number}")
    with Cluster(1, archive=tmp_path) as new:
        restore(new)
        table = {one.key(): one.value() for one in committed_records(new, [(topic, 0)])}
    assert (table.get(b"gone"), table[b"kept"]) == (None, b"v")
