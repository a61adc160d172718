"""Three nodes lose their power again and again under exactly-once load (SAFETY.md, rule 64).

`make power-cuts` runs more cuts: POWER_CUTS is their number in each test, and POWER_SEED chooses
their moments. The Java application runs only if OTTLA_KAFKA_JARS names the folder of Kafka's jars.
"""

from __future__ import annotations

import os
import random
import time
from pathlib import Path

import pytest

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.chaos.exactly_once.application import INPUT, OUTPUT
from tests.chaos.exactly_once.campaign import PARTITIONS
from tests.chaos.exactly_once.load import OFFSETS_TOPIC, ExactlyOnceLoad
from tests.chaos.replicas import compare, verify
from tests.support.kafka.apache_kafka import JARS_VARIABLE
from tests.support.machine.mounts import Ext4, LoopDisk, Xfs
from tests.support.machine.power import Machines
from tests.support.waiting import wait_until

CUTS = int(os.environ.get("POWER_CUTS") or 3)
SEED = int(os.environ.get("POWER_SEED") or random.SystemRandom().randrange(10_000))
MOMENTS = ("under load", "during the start", "with the applications", "during the start")
SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
SHORT_SEGMENTS = {"segment.ms": "2000"}
JAVA = pytest.param(
    "java", marks=pytest.mark.skipif(JARS_VARIABLE not in os.environ, reason="needs Kafka's jars")
)


class InterruptedCluster(Cluster):
    def begin_start(self) -> None:
        """Start all nodes without waiting for them."""
        self._control.start_all()


@pytest.mark.parametrize("kind", [Ext4, Xfs], ids=["ext4", "xfs"])
@pytest.mark.parametrize("client", [JAVA, "confluent"])
def test_power_cuts_of_all_nodes_lose_nothing_and_need_no_operator(
    tmp_path: Path, client: str, kind: type[LoopDisk]
) -> None:
    name = f"{client}, {kind.KIND}, seed {SEED}"
    rng = random.Random(name)
    machines = Machines(tmp_path, 3, rng, kind)
    cluster = InterruptedCluster(
        3, directory=tmp_path / "cluster", settings={**SETTINGS, **machines.settings}
    )
    with machines.mounted(), cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topics(
                [NewTopic(topic, PARTITIONS, 3, SHORT_SEGMENTS) for topic in (INPUT, OUTPUT)]
            )
        with ExactlyOnceLoad(
            cluster, client, SEED, tmp_path / "applications.log"
        ).running() as load:
            for number in range(CUTS):
                moment = MOMENTS[number % len(MOMENTS)]
                if moment == "during the start":
                    start_partly(cluster, machines, rng)
                else:
                    cluster.start_all()
                    load.wait_for_commits()
                    time.sleep(rng.uniform(0.0, 1.5))
                machines.cut_power(cluster)
                if moment == "with the applications":
                    load.kill_applications()
                print(f"{name}: cut {number + 1} {moment}: {load}")
            cluster.start_all()
            load.wait_for_commits()
            load.finish()
            print(f"{name}: nothing is lost: {load}")
        for topic in (INPUT, OUTPUT, OFFSETS_TOPIC, "__transaction_state"):
            cluster.wait_in_sync(topic)
        assert cluster.stop_all()
        assert not compare(machines.log_directories, dict.fromkeys((INPUT, OUTPUT), PARTITIONS))
        assert not verify(machines.log_directories)


def start_partly(cluster: InterruptedCluster, machines: Machines, rng: random.Random) -> None:
    """Start the nodes, and return at a random step of their start.

    A step is a change of a voter's files or of a mark, so the speed of the machine does not matter.
    """

    def changes() -> set[tuple[Path, int]]:
        return {(file, file.stat().st_mtime_ns) for file in files}

    names = ("log/stop.mark", "metadata/journal")
    files = [disk.path / name for disk in machines.disks.values() for name in names]
    before, count = changes(), rng.randint(1, len(files))
    cluster.begin_start()
    wait_until(lambda: len(changes() - before) >= count, "the start", pause_seconds=0.005)
    time.sleep(rng.uniform(0.0, 0.1))
