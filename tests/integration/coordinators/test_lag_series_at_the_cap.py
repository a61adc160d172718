"""Abandoned groups do not take the lag series of running ones. The doctor reports a real lack."""

from __future__ import annotations

import contextlib
import re
import urllib.request

import confluent_kafka

from broker.http.metrics.families import GROUP_TOPICS_MAX
from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla
from tests.support.waiting import SECONDS_MAX, wait_until

HINT = "the metrics of broker 1 have reached a limit"


def groups_with_series(cluster: Cluster) -> set[str]:
    url = f"http://{cluster.http_address(1)}/metrics"
    with urllib.request.urlopen(url, timeout=SECONDS_MAX) as response:
        page = response.read().decode()
    return {*re.findall(r'^ottla_group_lag_records\{group="([^"]+)"', page, re.MULTILINE)}


def doctor_text(cluster: Cluster) -> str:
    return " ".join(ottla(cluster, "ottla doctor", code=0).output.split())


def test_a_running_group_keeps_its_series_and_the_doctor_reports_only_active_groups() -> None:
    with (
        Cluster(1, settings={"offsets.topic.num.partitions": 2}) as cluster,
        Admin(cluster.bootstrap) as admin,
        contextlib.closing(
            confluent_kafka.Consumer({**cluster.client_config, "group.id": "running"})
        ) as consumer,
    ):
        topic = cluster.fresh_topic(partitions=1)

        def commit_in_many_groups() -> None:
            for number in range(GROUP_TOPICS_MAX):
                admin.set_offsets(f"ci-{number}", {(topic, 0): 0})

        commit_in_many_groups()
        consumer.subscribe([topic])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment())
        assert "running" in groups_with_series(cluster)
        assert HINT not in doctor_text(cluster)

        commit_in_many_groups()  # groups that commit repeatedly are active
        assert "running" in groups_with_series(cluster)
        assert HINT in doctor_text(cluster)

        admin.delete_groups(["ci-0"])
        assert len(groups_with_series(cluster)) == GROUP_TOPICS_MAX
        assert HINT not in doctor_text(cluster)
