"""`ottla doctor` and `ottla group describe` name a member that does not fetch, and no other."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import confluent_kafka
import pytest

from ottla.client.inspection import stalled_members
from ottla.testing import Cluster
from tests.support.client.command_line import run_in_process
from tests.support.waiting import SECONDS_MAX, attempts, wait_until


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=2) as cluster:
        yield cluster


def ottla(cluster: Cluster, *arguments: str) -> str:
    """Run the command in this process, which has a shorter `SILENT_MS`."""
    done = run_in_process(*arguments, "--bootstrap", cluster.bootstrap)
    return done.text + done.errors


def describe(cluster: Cluster, group_id: str) -> Any:
    return json.loads(ottla(cluster, "group", "describe", group_id, "--json"))


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_only_the_member_that_does_not_fetch_is_named(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, protocol: str
) -> None:
    monkeypatch.setattr(stalled_members, "SILENT_MS", 4_000)
    monkeypatch.setattr(stalled_members, "SECOND_LOOK_MS", 0)
    topic = cluster.fresh_topic(partitions=2)
    client = {**cluster.client_config, "log_level": 0}
    producer = confluent_kafka.Producer(client)
    for index in (0, 1):
        producer.produce(topic, b"waiting", partition=index)
    assert producer.flush(SECONDS_MAX) == 0
    reading, stalled = f"reading-{protocol}", f"stalled-{protocol}"
    consumers = {}
    for name in (reading, stalled):  # neither commits, so both have lag
        own = {"group.id": name, "client.id": name, "group.protocol": protocol}
        own |= {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = consumers[name] = confluent_kafka.Consumer(client | own)
        consumer.subscribe([topic])
        assert len(consumer.consume(2, SECONDS_MAX)) == 2
    second = [confluent_kafka.TopicPartition(topic, 1)]
    consumers[stalled].pause(second)

    (named,) = wait_until(lambda: describe(cluster, stalled)["stalled_members"])
    assert named["member"] == consumers[stalled].memberid()
    causes = [row["cause"] for row in describe(cluster, stalled)["offsets"]]
    assert causes == ["no commit", "not fetching"]
    assert describe(cluster, reading)["stalled_members"] == []
    assert "has not fetched" in " ".join(ottla(cluster, "group", "describe", stalled).split())
    (hint,) = [line for line in ottla(cluster, "doctor").splitlines() if "not fetched" in line]
    assert f"of group '{stalled}'" in hint
    assert f"1 partition ({topic}-1)" in hint

    for _ in attempts("a commit to clear the member"):
        offsets = [confluent_kafka.TopicPartition(topic, 1, 0)]
        consumers[stalled].commit(offsets=offsets, asynchronous=False)
        if not describe(cluster, stalled)["stalled_members"]:
            break
    wait_until(lambda: describe(cluster, stalled)["stalled_members"])
    consumers[stalled].resume(second)
    wait_until(lambda: not describe(cluster, stalled)["stalled_members"])
    for consumer in consumers.values():
        consumer.close()
