"""kafka-share-groups and kafka-groups do their main jobs, and Kafka decodes the group's records."""

from __future__ import annotations

import re

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.kafka.apache_kafka import dump_log_segments, run_tool
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import SECONDS_MAX

SHARE_GROUPS = "org.apache.kafka.tools.consumer.group.ShareGroupCommand"
GROUPS = "org.apache.kafka.tools.GroupsCommand"
SETTINGS = {"offsets.topic.num.partitions": "1", "group.share.session.timeout.ms": "300000"}


def test_a_share_group_from_its_listing_to_its_deletion() -> None:
    with Cluster(brokers=1, settings=SETTINGS) as cluster, Admin(cluster.bootstrap) as admin:

        def rows(arguments: str, tool: str = SHARE_GROUPS) -> list[list[str]]:
            text = run_tool(tool, cluster.bootstrap, *arguments.split())
            return [line.split() for line in text.splitlines() if line.strip()][1:]

        queue = Queue(cluster.bootstrap, "jobs", partitions=2)
        admin.set_offsets("readers", {("jobs", 0): 0})
        queue.produce(5)
        with queue.worker() as worker:
            first, _, third = worker.poll(SECONDS_MAX, 3)
            worker.accept(first)
            worker.accept(third)
            assert worker.commit() == []
            assert sorted(rows("--list", GROUPS)) == [
                ["jobs", "Share", "share"],
                ["readers", "Classic"],
            ]
            assert rows("--list --state") == [["jobs", "Stable"]]
            assert rows("--describe --group jobs") == [
                ["jobs", "jobs", "0", "1", "3"],
                ["jobs", "jobs", "1", "0", "0"],
            ]
            (member,) = rows("--describe --group jobs --members")
            assert member[-2:] == ["2", "jobs:0,1"]
            (state,) = rows("--describe --group jobs --state")
            assert state[-2:] == ["Stable", "1"]

        rows("--reset-offsets --group jobs --topic jobs --to-latest --execute")
        assert (queue.column("start_offset"), queue.column("lag")) == ([5, 0], [0, 0])
        assert rows("--delete-offsets --group jobs --topic jobs") == [["jobs", "Successful"]]
        assert admin.share_offsets("jobs") == {}
        rows("--delete --group jobs")
        assert [group.group_id for group in admin.list_groups()] == ["readers"]

        files = sorted(cluster.directory.rglob("__consumer_offsets-0/*.log"))
        text = dump_log_segments(files, "--offsets-decoder").text
    decoded = re.findall(r'key: \{"type":"(1\d)".* payload: \{"version":"0"', text)
    assert set(map(int, decoded)) == set(range(10, 16))
    assert '"topicName":"jobs","partitions":[0,1]' in text
    assert "Error" not in text
