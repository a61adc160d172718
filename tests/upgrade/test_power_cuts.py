"""All nodes lose their power at each step of a rolling upgrade, under load. No record is lost."""

from __future__ import annotations

import asyncio
import os
import random
import time
from pathlib import Path

import pytest

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from tests.chaos.exactly_once.application import INPUT, OUTPUT
from tests.chaos.exactly_once.campaign import PARTITIONS
from tests.chaos.exactly_once.load import OFFSETS_TOPIC, ExactlyOnceLoad
from tests.chaos.replicas import compare, verify
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.machine.power import Machines
from tests.upgrade.mixed_cluster import NODES, MixedCluster
from tests.upgrade.releases import LEVELS, PREVIOUS, released
from tests.upgrade.stored_data import finalized_levels

LEVEL_31_RELEASE = "690308b"
SEED = 8
SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
TOPIC = "steady"
TOPICS = (INPUT, OUTPUT, TOPIC)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to mount file systems")
@pytest.mark.parametrize("creator", [PREVIOUS, LEVEL_31_RELEASE], ids=["finalized", "level 31"])
def test_power_cuts_before_and_after_the_end_of_an_upgrade_need_no_operator(
    tmp_path: Path, creator: str
) -> None:
    def wait_in_sync() -> None:
        for topic in (*TOPICS, OFFSETS_TOPIC, "__transaction_state"):
            cluster.wait_in_sync(topic)

    def cut_power_and_start() -> None:
        load.wait_for_commits()
        machines.cut_power(cluster)
        cluster.start_all()
        load.wait_for_commits()
        wait_in_sync()

    rng = random.Random(SEED)
    machines = Machines(tmp_path, NODES, rng)
    cluster = MixedCluster(released(creator), tmp_path / "cluster", SETTINGS | machines.settings)
    previous = released(PREVIOUS)
    node_ids = rng.sample(range(1, NODES + 1), NODES)
    with machines.mounted(), cluster:
        if creator != PREVIOUS:
            for node_id in node_ids:
                cluster.upgrade(node_id, previous)
        assert finalized_levels(cluster.bootstrap) == {LEVELS[creator]}
        with Admin(cluster.bootstrap) as admin:
            admin.create_topics([NewTopic(name, PARTITIONS, 3) for name in TOPICS])
        log = tmp_path / "applications.log"
        with ExactlyOnceLoad(cluster, "confluent", SEED, log, backlog_max=300).running() as load:
            load.wait_for_commits()
            with SteadyProducer(cluster.bootstrap, TOPIC, per_second=200) as producer:
                producer.wait_every_key_after(time.monotonic())
                for node_id in node_ids:
                    cluster.upgrade(node_id)
                    wait_in_sync()
                    cut_power_and_start()
                # This node goes back, and opens what the power cut leaves of the present release.
                cluster.programs[node_ids[0]] = previous
                cut_power_and_start()
                cluster.upgrade(node_ids[0])
                cluster.finalize()
                cut_power_and_start()
                ledger = producer.finish()
            load.finish()
        assert not ledger.failed
        account(ledger, asyncio.run(read_all(cluster.bootstrap, TOPIC)))
        wait_in_sync()
        assert cluster.stop_all()
        assert not compare(machines.log_directories, dict.fromkeys(TOPICS, PARTITIONS))
        assert not verify(machines.log_directories)
