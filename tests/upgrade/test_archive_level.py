"""The data of a release that had no archive is archived after the upgrade."""

import asyncio

from ottla.client import Admin
from storage.archive.manifests import latest_manifest
from storage.archive.stores import open_store
from tests.support.waiting import wait_until
from tests.upgrade.stored_data import SAMPLES, running_sample

LAG_SECONDS = 1


def test_all_old_records_are_archived(tmp_path):
    archive = tmp_path / "archive"
    with_archive = ("--archive", archive, "--archive-lag", f"{LAG_SECONDS}s")
    with (
        running_sample(SAMPLES["1106f75"], tmp_path, *with_archive) as (bootstrap, what),
        Admin(bootstrap) as admin,
    ):
        wait_until(lambda: admin.backup_status().latest_point is not None)
        cluster_id = admin.backup_status().cluster_id
    _, manifest = asyncio.run(latest_manifest(open_store(str(archive)), cluster_id))
    archived = {topic.name: topic.partitions for topic in manifest.topics}
    assert "__consumer_offsets" in archived
    topics = {name: one for name, one in what.items() if isinstance(one, dict) and "bounds" in one}
    assert len(topics) >= 3
    for name, stored in topics.items():
        for index, (start, end) in stored["bounds"].items():
            assert archived[name][int(index)].start_offset == start
            assert archived[name][int(index)].end_offset >= end
