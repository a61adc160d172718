"""An operator removes files of a stopped broker: old segments to free space, or all indexes."""

from __future__ import annotations

import time
from collections.abc import Iterator

import confluent_kafka
import pytest

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.testing import Cluster
from storage.names import DERIVED_SUFFIXES
from tests.support.cluster.partition_reading import committed_values, elect, log_folder, segments
from tests.support.waiting import wait_until

SETTINGS: dict[str, str | int | bool] = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "log.cleaner.backoff.ms": 200,
}
SECONDS_MAX = 30


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        yield cluster


@pytest.mark.parametrize("crashed", ["one broker", "all brokers"])
def test_segments_that_are_removed_on_one_broker_stay_on_the_others(
    cluster: Cluster, crashed: str
) -> None:
    """The checkpoints know nothing of a new topic, and know the first segments of an older one."""
    topic = cluster.fresh_topic(partitions=1, settings={"segment.bytes": 4096})
    victim = cluster.leader(topic, 0)
    written = [str(number).encode().ljust(500) for number in range(30)]
    producer = confluent_kafka.Producer({**cluster.client_config, "acks": "all"})
    for number, value in enumerate(written):
        if number == 10 and crashed == "all brokers":
            time.sleep(6.5)  # a background sync and a commit of the checkpoints
        producer.produce(topic, value)
        assert producer.flush(SECONDS_MAX) == 0
    del producer
    if crashed == "all brokers":
        cluster.kill_all()
    else:
        cluster.kill(victim)
    for segment in segments(log_folder(cluster, victim, topic))[:-1]:
        segment.unlink()
    cluster.start_all()
    elect(cluster, topic, victim)

    assert committed_values(cluster, topic) == written
    cluster.stop(victim)
    assert committed_values(cluster, topic) == written
    cluster.start(victim)


def test_aborted_records_stay_hidden_after_all_indexes_are_removed(cluster: Cluster) -> None:
    """No replica keeps its indexes. Compaction must not let the aborted value replace the other."""
    own = {"segment.bytes": 1024, "min.compaction.lag.ms": 3_600_000}
    own |= {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
    plain = cluster.fresh_topic(partitions=1)
    compacted = cluster.fresh_topic(partitions=1, settings=own)
    producer = confluent_kafka.Producer({**cluster.client_config, "transactional.id": "bank"})
    producer.init_transactions(SECONDS_MAX)
    records = [("balance", "committed"), ("balance", "aborted"), *[("other", "x" * 600)] * 4]
    for key, value in records:
        producer.begin_transaction()
        for topic in (plain, compacted):
            producer.produce(topic, value, key)
        assert producer.flush(SECONDS_MAX) == 0
        end = producer.abort_transaction if value == "aborted" else producer.commit_transaction
        end(SECONDS_MAX)
    del producer
    cluster.stop_all()
    for node_id in cluster.node_ids:
        for topic in (plain, compacted):
            for path in log_folder(cluster, node_id, topic).iterdir():
                if path.suffix in DERIVED_SUFFIXES:
                    path.unlink()
    cluster.start_all()
    assert committed_values(cluster, plain, b"balance") == [b"committed"]

    with Admin(cluster.bootstrap) as admin:
        change = ConfigChange("min.compaction.lag.ms", ConfigOperation.SET, "0")
        admin.alter_configs(ConfigResource(ResourceKind.TOPIC, compacted), [change])
    wait_until(lambda: len(committed_values(cluster, compacted, b"other")) < 4, "a compaction")
    assert committed_values(cluster, compacted, b"balance") == [b"committed"]
