"""All nodes lose their power at each step of a rolling upgrade from 0.8.0, under load.

0.8.0 keeps the records of topics with flush.messages=1, and their transactions. From the restart of
its last node on, all records are kept.
"""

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
from tests.upgrade.releases import released

RELEASE = "690308b"
SEED = 8
SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
FLUSHED = {"flush.messages": "1"}
TOPICS = {INPUT: FLUSHED, OUTPUT: FLUSHED, "early": {}, "late": {}}


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to mount file systems")
def test_power_cuts_before_and_after_the_end_of_an_upgrade_need_no_operator(tmp_path: Path) -> None:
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
    cluster = MixedCluster(released(RELEASE), tmp_path / "cluster", SETTINGS | machines.settings)
    *first_nodes, last_node = rng.sample(range(1, NODES + 1), NODES)
    with machines.mounted(), cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topics([NewTopic(name, PARTITIONS, 3, TOPICS[name]) for name in TOPICS])
        log = tmp_path / "applications.log"
        with ExactlyOnceLoad(cluster, "confluent", SEED, log, backlog_max=300).running() as load:
            load.wait_for_commits()
            # Nothing is promised about these records, but their partitions must recover.
            with SteadyProducer(cluster.bootstrap, "early", per_second=200) as early:
                for node_id in first_nodes:
                    cluster.upgrade(node_id)
                    wait_in_sync()
                    cut_power_and_start()
                early.abandon()
            with SteadyProducer(cluster.bootstrap, "late", per_second=200) as late:
                late.wait_every_key_after(time.monotonic())
                cluster.upgrade(last_node)
                cut_power_and_start()
                cluster.finalize()
                cut_power_and_start()
                ledger = late.finish()
            load.finish()
        assert not ledger.failed
        account(ledger, asyncio.run(read_all(cluster.bootstrap, "late")))
        wait_in_sync()
        assert cluster.stop_all()
        assert not compare(machines.log_directories, dict.fromkeys(TOPICS, PARTITIONS))
        assert not verify(machines.log_directories)
