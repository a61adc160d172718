"""A crash soon after the deletion of a topic is no loss (SAFETY.md, rule 77)."""

from __future__ import annotations

from pathlib import Path

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.waiting import wait_until

TOPICS = ["recreated", "undeleted"]


def test_a_new_topic_of_that_name_begins_at_0_and_an_undeleted_one_continues(
    tmp_path: Path,
) -> None:
    settings = {"ottla.topic.undelete.ms": 86_400_000}  # a node's default, but not a test cluster's
    with Cluster(1, directory=tmp_path / "cluster", settings=settings) as cluster:
        logs, offsets = cluster.directory / "node-1/log", {}

        def send() -> None:
            for topic in TOPICS:
                offsets[topic] = cluster.send(topic, "x").offset

        def are_both_journaled() -> bool:
            send()
            journal = logs / "appends.journal"
            content = journal.read_bytes() if journal.exists() else b""
            return all(f"{topic}-0".encode() in content for topic in TOPICS)

        with Admin(cluster.bootstrap) as admin:
            for topic in TOPICS:
                admin.create_topic(topic, 1, 1)
            wait_until(are_both_journaled, "entries in the journal")
            admin.delete_topics(TOPICS)
        wait_until(lambda: len([*logs.glob("*-kept")]) == len(TOPICS), "the kept folders")
        cluster.kill(1)
        cluster.start(1)
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("recreated", 1, 1)
            (deleted,) = (each for each in admin.list_deleted_topics() if each.name == "undeleted")
            admin.undelete_topic(deleted)
        next_offset = offsets["undeleted"] + 1
        send()
        assert offsets == {"recreated": 0, "undeleted": next_offset}
        assert "may have lost" not in cluster.log(1)
