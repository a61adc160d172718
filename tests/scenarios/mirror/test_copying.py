"""The leader's copy between real clusters."""

from __future__ import annotations

import shutil

from tests.support.mirror.pair import two_clusters
from tests.support.waiting import wait_until


def test_each_replica_continues_a_copy_that_starts_inside_a_batch():
    with two_clusters(1, 3) as pair, pair.source.admin() as admin:
        source, target = pair.source, pair.target
        admin.create_topic("orders", 2)
        for index in (0, 1):
            for _ in range(2):
                source.observer.write("orders", ["old"] * 50, index)
        starts = admin.delete_records({("orders", 0): 73, ("orders", 1): 100})
        pair.create("link")
        wait_until(lambda: target.observer.starts("orders") == starts)
        for node_id in target.node_ids:
            target.kill(node_id)
            source.observer.write("orders", [bytes(100_000)] * 30)
            pair.assert_equal("orders")
            target.start(node_id)
            target.wait_in_sync("orders")
        source.kill_all()
        source.start_all()
        source.observer.write("orders", ["new"], 1)
        pair.assert_equal("orders")
        assert target.observer.starts("orders") == starts


def test_a_source_that_returns_with_older_files_stops_only_the_topics_that_differ(tmp_path):
    with two_clusters() as pair:
        source, target = pair.source, pair.target
        shorter, rewritten, intact = topics = [source.fresh_topic() for _ in range(3)]
        for topic in topics:
            source.observer.write(topic, ["kept"])
        pair.create("link")
        source.stop_all()
        shutil.copytree(source.directory, tmp_path / "older")
        source.start_all()
        for topic in (shorter, rewritten):
            source.observer.write(topic, ["lost"])
        pair.wait_copied(*topics)
        target.stop_all()
        source.stop_all()
        for folder in filter(lambda path: path.is_dir(), (tmp_path / "older").iterdir()):
            shutil.rmtree(source.directory / folder.name)
            shutil.copytree(folder, source.directory / folder.name)
        source.start_all()
        for topic in (rewritten, intact):
            assert source.observer.write(topic, ["other"] * 2) == [1, 2]
        target.start_all()
        pair.assert_equal(intact)
        for topic in (shorter, rewritten):
            line = f"the mirror of topic '{topic}' stops"
            wait_until(lambda line=line: line in target.log(target.node_ids[0]))
            assert [one.value for one in target.observer.records(topic)[0]] == [b"kept", b"lost"]
