"""A bucket that requires checksums, and lets nobody overwrite or delete an object."""

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.archive.fake_s3 import fake_s3, needs_checksum, no_deletions, write_once
from tests.support.cluster.operating import ottla


def test_a_backup_into_a_locked_bucket_continues_after_a_restart(monkeypatch):
    with (
        fake_s3(monkeypatch, needs_checksum, write_once, no_deletions) as bucket,
        Cluster(1, archive=bucket.url) as cluster,
    ):
        cluster.fresh_topic(partitions=1)
        with Admin(cluster.bootstrap) as admin:
            admin.create_restore_point("before")
        cluster.restart(1)
        for command in ("create after", "verify"):
            done = ottla(cluster, f"ottla backup {command}")
            assert done.code == 0, done.error
