"""A real log directory that fails while the others of its broker serve on.

One of two directories of a broker is an ext4 of its own, which is shut down under load: from then
on it gives nothing but input/output errors.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from pathlib import Path

import pytest

from ottla.testing import Cluster
from ottla.tools.local.readiness import why_not_ready
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.partition_probes import partitions
from tests.support.cluster.topics import create_topic
from tests.support.machine.mounts import Ext4
from tests.support.waiting import wait_until

TOPIC = "spread"
PARTITIONS = 8
VICTIM = 1


def held_in(folder: Path, topic: str = TOPIC) -> set[int]:
    """The partitions whose logs are in a directory."""
    found = (path.name.rpartition("-") for path in folder.glob(f"{topic}-*"))
    return {int(number) for name, _, number in found if name == topic and number.isdecimal()}


def wait_for_logs(disk: Path) -> None:
    """The replicas of a new topic are in sync before their broker has created their logs."""

    def count() -> int:
        return len([*disk.glob(f"*/log/{TOPIC}-*/partition.metadata")])

    wait_until(lambda: count() == PARTITIONS, "the broker creates every log")


@pytest.mark.parametrize("failing", ["a", "b"])
def test_a_directory_fails_alone(tmp_path: Path, failing: str) -> None:
    """`a` is the first of the two, which holds the checkpoints."""
    disks = {node: tmp_path / f"disk-{node}" for node in (1, 2, 3)}
    for folder in disks.values():
        (folder / "a").mkdir(parents=True)
        (folder / "b").mkdir()
    broken = Ext4(disks[VICTIM] / failing, 64)
    settings: dict[str, str | int | bool] = {
        "log.dirs": ",".join(str(tmp_path / "disk-{node.id}" / name / "log") for name in "ab"),
        "ottla.log.min.free.bytes": 1 << 20,
    }
    with contextlib.ExitStack() as stack:
        mounted = stack.enter_context(contextlib.ExitStack())
        mounted.enter_context(broken.mounted())
        cluster = stack.enter_context(
            Cluster(brokers=3, settings=settings, directory=tmp_path / "cluster")
        )
        create_topic(cluster.bootstrap, TOPIC, partitions=PARTITIONS)
        cluster.wait_in_sync(TOPIC)
        wait_for_logs(broken.path.parent)
        lost = held_in(broken.path / "log")
        assert lost
        assert len(lost) < PARTITIONS

        def has_moved() -> bool:
            return all(
                (VICTIM in p.isr) == (p.index not in lost) and p.leader_id is not None
                for p in partitions(cluster, TOPIC)
            )

        with SteadyProducer(cluster.bootstrap, TOPIC) as producer:
            producer.wait_acknowledged_after(time.monotonic())
            broken.shut_down()
            failed_at = time.monotonic()
            wait_until(has_moved, "what was in the failed directory moves")
            moved = time.monotonic() - failed_at
            took = producer.wait_every_key_after(failed_at)
            time.sleep(6)  # housekeeping and checkpoints go on over the failed directory
            assert has_moved()
            assert set(cluster.running) == {1, 2, 3}
            producer.wait_every_key_after(time.monotonic())

            # The operator replaces the disk as docs/operate/recovery.md describes. Without a new
            # file system at the mount point, the directory would stay offline.
            cluster.stop(VICTIM)
            mounted.close()
            mounted.enter_context(Ext4(broken.path, 64).mounted())
            assert not held_in(broken.path / "log")
            cluster.start(VICTIM)
            cluster.wait_in_sync(TOPIC)
            wait_until(lambda: not why_not_ready(cluster.http_address(VICTIM)), "readiness")
            producer.wait_every_key_after(time.monotonic())
            ledger = producer.finish()
        print(  # noqa: T201
            f"directory {failing} of broker {VICTIM} failed: {sorted(lost)} moved after "
            f"{moved:.2f} s, all partitions written again after {took:.2f} s, longest gap "
            f"{ledger.longest_gap(failed_at):.2f} s, {len(ledger.acknowledged)} acknowledged"
        )
        assert not ledger.failed
        assert len(ledger.acknowledged) == producer.sent
        account(ledger, asyncio.run(read_all(cluster.bootstrap, TOPIC)))
        text = cluster.log(VICTIM)
        assert f"log directory {broken.path / 'log'} is offline" in text
        assert "Traceback" not in text


def test_a_directory_that_is_gone_at_start_leaves_the_others(tmp_path: Path) -> None:
    for node in (1, 2, 3):
        (tmp_path / f"disk-{node}" / "b").mkdir(parents=True)
    broken = Ext4(tmp_path / f"disk-{VICTIM}" / "a", 64)
    settings: dict[str, str | int | bool] = {
        "log.dirs": ",".join(str(tmp_path / "disk-{node.id}" / name / "log") for name in "ab"),
        "ottla.log.min.free.bytes": 1 << 20,
    }
    with (
        broken.mounted(),
        Cluster(brokers=3, settings=settings, directory=tmp_path / "cluster") as cluster,
    ):
        create_topic(cluster.bootstrap, TOPIC, partitions=PARTITIONS)
        cluster.wait_in_sync(TOPIC)
        wait_for_logs(broken.path.parent)
        lost = held_in(broken.path / "log")
        assert lost
        cluster.stop(VICTIM)
        broken.shut_down()
        cluster.start(VICTIM)

        def serves_the_rest() -> bool:
            return all(
                (VICTIM in p.isr) == (p.index not in lost) and p.leader_id is not None
                for p in partitions(cluster, TOPIC)
            )

        wait_until(serves_the_rest, "what is in the other directory is in sync again")
        # Nothing that may be in the failed directory was made anew in the other.
        assert held_in(tmp_path / f"disk-{VICTIM}" / "b" / "log") == {*range(PARTITIONS)} - lost
        assert f"log directory {broken.path / 'log'} is offline" in cluster.log(VICTIM)
