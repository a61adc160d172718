"""Share groups as users and operators see them: commands, the Python client and metrics."""

from __future__ import annotations

import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import pytest
from prometheus_client.parser import text_string_to_metric_families

from ottla.cli.options import common
from ottla.client import Admin, ClientOptions, Producer
from ottla.testing import Cluster
from tests.support.client import command_line
from tests.support.shares import queue_commands
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {
    "group.streams.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 3,
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        yield cluster


def total(cluster: Cluster, name: str, **labels: str) -> float:
    """The sum of a metric over all running brokers."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    found = 0.0
    for node_id in cluster.running:
        address = f"http://{cluster.http_address(node_id)}/metrics"
        with opener.open(address, timeout=SECONDS_MAX) as page:
            lines = [line for line in page.read().decode().splitlines() if line.startswith(name)]
        for family in text_string_to_metric_families("\n".join(lines)):
            found += sum(s.value for s in family.samples if labels.items() <= s.labels.items())
    return found


def test_a_count_limit_leaves_all_other_records_untouched(cluster: Cluster) -> None:
    queue_commands.check_a_count_limit(cluster.bootstrap)


def test_acknowledgements_show_in_the_description_and_the_metrics(cluster: Cluster) -> None:
    queue_commands.check_acknowledgements(cluster.bootstrap, reports_in_flight=True)
    expected = {"acquired": 10, "acknowledged": 5, "released": 4, "rejected": 1}
    assert expected == {
        name: total(cluster, f"ottla_share_{name}_records_total", group="decided")
        for name in expected
    }


def test_a_share_group_is_reset_and_deleted(cluster: Cluster) -> None:
    queue_commands.check_reset_and_deletion(cluster.bootstrap)


def test_a_streams_group_shows_its_tasks_and_its_lag(cluster: Cluster) -> None:
    queue_commands.check_a_streams_group(cluster.bootstrap)


def test_the_rights_of_a_consumer_suffice_but_hide_the_records_in_flight(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with Cluster(brokers=1, secure=True, settings=SETTINGS) as secured:
        assert secured.security is not None
        users = [secured.security]
        monkeypatch.setattr(
            common, "client_options", lambda *_, **__: ClientOptions.make(30, security=users[-1])
        )
        ottla = partial(command_line.ottla, secured.bootstrap)
        with Admin(secured.bootstrap, security=secured.security) as admin:
            admin.set_password("alice", "wonderland")
        with Producer(secured.bootstrap, security=secured.security) as producer:
            producer.send("jobs", b"one")
        ottla("config set share.auto.offset.reset=earliest --group workers")
        ottla("acl allow User:alice consume topic:jobs group:workers")
        users.append(replace(secured.security, user="alice", password="wonderland"))
        assert ottla("consume jobs --share workers -n 1 --timeout 60").lines == ["one"]
        described = ottla("group describe workers --json")
        assert [(row["lag"], row["in_flight"]) for row in described.json["offsets"]] == [(0, None)]
        assert "describe-configs on group:workers" in described.errors
        assert "GROUP_AUTHORIZATION_FAILED" in ottla("consume jobs --share others", 1).errors


def test_a_wide_topic_is_described_and_the_state_topic_is_internal(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "wide.1", partitions=51, replicas=1)
    queue.produce(2, partition=50)
    with queue.worker() as worker:
        assert len(worker.poll(SECONDS_MAX)) == 2
        assert queue.column("in_flight") == [0] * 50 + [2]
        assert total(cluster, "ottla_share_in_flight_records", group="wide.1") == 2
        assert total(cluster, "ottla_groups", type="share", state="Stable") == 1
    assert "ottla." not in queue.ottla("config describe --group wide.1 --all").text
    assert "__share_group_state" not in queue.ottla("status").text
    assert "__share_group_state" in queue.ottla("status --internal").text
    queue.ottla("doctor")
    assert total(cluster, "ottla_coordinator_partitions", topic="__share_group_state") == 3


def test_a_worker_outlives_its_leader_and_lag_outlives_a_restart(cluster: Cluster) -> None:
    # Most of these logs are on another broker than their share coordinator.
    abandoned = Queue(cluster.bootstrap, "abandoned", partitions=6, replicas=1)
    for partition in range(6):
        abandoned.produce(2, partition)
    abandoned.consume(5)
    queue = Queue(cluster.bootstrap, "moved")
    queue.produce(3)
    with queue.worker() as worker:
        first, second = worker.poll(SECONDS_MAX, 2)
        worker.accept(second)
        assert worker.commit() == []
        cluster.kill(cluster.leader("moved", 0))
        worker.accept(first)
        assert worker.commit() == [first]
        assert [record.offset for record in worker.poll(SECONDS_MAX)] == [0, 2]
    cluster.kill_all()
    cluster.start_all()
    wait_until(lambda: total(cluster, "ottla_share_lag_records", group="abandoned") == 7)
    wait_until(lambda: total(cluster, "ottla_share_lag_records", group="moved") == 2)
    assert (queue.column("in_flight"), queue.column("delivery_counts")) == ([0], [None])
