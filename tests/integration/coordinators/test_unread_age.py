"""The metrics and the doctor show a group that has stopped with few records waiting."""

from __future__ import annotations

import re
import time
import urllib.request

import confluent_kafka

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla
from tests.support.waiting import SECONDS_MAX, wait_until

DAY_MS = 86_400_000


def ages(cluster: Cluster) -> dict[str, float]:
    url = f"http://{cluster.http_address(1)}/metrics"
    with urllib.request.urlopen(url, timeout=SECONDS_MAX) as response:
        page = response.read().decode()
    found = re.findall(r'(?m)^ottla_group_oldest_unread_seconds\{group="(\w+)".* (\S+)$', page)
    return {group: float(age) for group, age in found}


def test_the_metric_counts_from_the_arrival_and_the_doctor_names_only_the_stopped_group() -> None:
    with Cluster(1) as cluster, Admin(cluster.bootstrap) as admin:
        topic, began = cluster.fresh_topic(partitions=2), time.time()
        producer = confluent_kafka.Producer({**cluster.client_config, "transactional.id": "t"})
        producer.init_transactions(SECONDS_MAX)
        producer.begin_transaction()
        for partition, age_ms in ((0, 3 * DAY_MS), (0, 3 * DAY_MS), (1, 0)):
            producer.produce(topic, b"x", partition=partition, timestamp=int(began * 1000) - age_ms)
        producer.commit_transaction(SECONDS_MAX)
        admin.set_offsets("stopped", {(topic, 0): 1})
        admin.set_offsets("done", {(topic, 0): 2})  # only the marker is left
        admin.set_offsets("recent", {(topic, 1): 0})
        admin.set_offsets(f"ottla-dlt.{topic}", {(topic, 0): 1})  # it only marks retried letters

        wait_until(lambda: ages(cluster)["stopped"] > 0)
        assert ages(cluster)["stopped"] <= time.time() - began
        assert ages(cluster)["done"] == 0
        text = " ".join(ottla(cluster, "ottla doctor", code=0).output.split())
        assert re.findall(r"oldest unread record of group (\w+)", text) == ["stopped"]
        assert f"in {topic}-0, is 3 d old (no consumer)" in text

        stopped_at = time.time()
        cluster.restart(1)
        restarted_at = time.time()
        wait_until(lambda: "stopped" in ages(cluster))
        assert ages(cluster)["stopped"] >= restarted_at - stopped_at


def test_the_doctor_finds_an_old_unread_record_that_follows_a_recent_one() -> None:
    with Cluster(1) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(partitions=1)
        producer = confluent_kafka.Producer(cluster.client_config)
        for age_ms in (0, 3 * DAY_MS):
            producer.produce(topic, b"x", timestamp=int(time.time() * 1000) - age_ms)
            assert not producer.flush(SECONDS_MAX)
        admin.set_offsets("stopped", {(topic, 0): 1})

        text = " ".join(ottla(cluster, "ottla doctor", code=0).output.split())
        assert f"group stopped, in {topic}-0, is 3 d old" in text
