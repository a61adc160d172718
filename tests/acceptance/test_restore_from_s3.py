"""A bank loses all its disks, and continues from S3. tests/object_stores tries many points."""

from functools import partial

from ottla.client import Admin
from ottla.testing import Cluster
from tests.chaos import bank
from tests.support.archive.object_stores import object_store
from tests.support.archive.restores import restore
from tests.support.waiting import wait_until

TRANSFERS_MIN = 200


def test_a_new_cluster_has_the_whole_books_and_continues(tmp_path, monkeypatch):
    with object_store("s3", tmp_path) as server:
        server.use(monkeypatch)
        with (
            Cluster(3, directory=tmp_path / "old", archive=server.url) as old,
            Admin(old.bootstrap) as admin,
        ):
            bank.create_topics(admin)
            with bank.running(partial(bank.order, old, 10**9), partial(bank.teller, old)):
                wait_until(lambda: bank.done(admin) >= TRANSFERS_MIN)
                admin.create_restore_point("busy")

        with (
            Cluster(3, directory=tmp_path / "new", archive=server.url) as new,
            Admin(new.bootstrap) as admin,
        ):
            restore(new, point_name="busy")
            assert bank.audit(new) >= TRANSFERS_MIN
            total = bank.order(new, 20)
            with bank.running(partial(bank.teller, new)):
                wait_until(lambda: bank.done(admin) >= total)
            assert bank.audit(new) == total
