"""A frozen file system under real brokers."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

from ottla.testing import Cluster
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.partition_probes import Sender
from tests.support.machine.mounts import Ext4, frozen
from tests.support.waiting import wait_until


@pytest.mark.parametrize("brokers", [1, 2])
def test_a_frozen_disk_holds_up_only_its_own_partitions(tmp_path: Path, brokers: int) -> None:
    """The first directory, which also has the checkpoints, is on a file system that is frozen."""
    with Ext4(tmp_path / "a-1", 256).mounted() as disk:
        settings = {"log.dirs": ",".join(str(tmp_path / f"{n}-{{node.id}}" / "log") for n in "ab")}
        with Cluster(brokers=brokers, settings=settings, directory=tmp_path / "c") as cluster:
            topic = cluster.fresh_topic(partitions=8, settings={"min.insync.replicas": 1})
            other = cluster.fresh_topic(partitions=4)
            wait_until(lambda: len([*tmp_path.glob(f"?-1/*/{other}-*")]) == 4, "the logs are open")
            healthy = [int(one.name.rsplit("-")[-1]) for one in tmp_path.glob(f"b-1/*/{other}-*")]
            assert len(healthy) == 2
            sender = Sender(cluster, other)
            with SteadyProducer(cluster.bootstrap, topic) as steady:
                steady.wait_acknowledged_after(time.monotonic())
                with frozen(disk.path):
                    ends = time.monotonic() + 6  # twice the lease, and a checkpoint is due
                    while time.monotonic() < ends:
                        for partition in healthy:
                            sender.seconds(partition)  # acknowledged before the disk thaws
                    if brokers == 2:  # the stuck replicas give way although only one other remains
                        steady.wait_every_key_after(ends)
                steady.wait_every_key_after(time.monotonic())
                ledger = steady.finish()
            cluster.wait_in_sync(topic)
            account(ledger, asyncio.run(read_all(cluster.bootstrap, topic)))
