"""`ottla reassign` and `broker`: a loaded topic moves to other brokers and back, one of them is
killed meanwhile, and nothing that was acknowledged is lost."""

from __future__ import annotations

import asyncio
import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import confluent_kafka as ck
import pytest

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.chaos.moves.counted import RECEIVED, Counted
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.operating import ottla
from tests.support.cluster.shell import OTTLA, run_in_child

SECONDS_MAX = 120.0
PARTITIONS = 6
VALUE = b"x" * 10_000


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=4) as cluster:
        yield cluster


def said(cluster: Cluster, *arguments: str) -> str:
    return run_in_child(*arguments, "--bootstrap", cluster.bootstrap, code=0).output


def seen(cluster: Cluster, *arguments: str) -> Any:
    return json.loads(said(cluster, *arguments, "--json"))


def placed(cluster: Cluster, topic: str) -> set[int]:
    with Admin(cluster.bootstrap) as admin:
        return {b for p in admin.describe_topic(topic).partitions for b in p.replicas}


def test_a_loaded_topic_moves_and_comes_back(cluster: Cluster, tmp_path: Path) -> None:
    start = json.dumps({"version": 1, "partitions": []})
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("loaded", partitions=PARTITIONS, replication_factor=3)
    (tmp_path / "empty.json").write_text(start)
    assert "0 partitions" in said(cluster, "reassign", "apply", str(tmp_path / "empty.json"))
    load = SteadyProducer(
        cluster.bootstrap, "loaded", keys=64, per_second=100, value_bytes=len(VALUE)
    )
    load.start()
    for brokers in ({1, 2, 3}, {2, 3, 4}, {1, 2, 3}):
        plan = tmp_path / "plan.json"
        names = ",".join(map(str, sorted(brokers)))
        shown = said(
            cluster,
            *("reassign", "plan", "--topic", "loaded", "--brokers", names, "--out", str(plan)),
        )
        assert "loaded" in shown
        written = json.loads(plan.read_text())
        assert written["version"] == 1
        with subprocess.Popen(
            [OTTLA, "reassign", "apply", str(plan), "--bootstrap", cluster.bootstrap],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as applying:
            try:
                if 4 in brokers:
                    cluster.kill(3)
                    cluster.start(3)
                output, errors = applying.communicate(timeout=SECONDS_MAX)
            finally:
                applying.kill()
        assert applying.returncode == 0, errors
        assert "Done" in output
        assert placed(cluster, "loaded") == brokers
        again = seen(cluster, "reassign", "plan", "--topic", "loaded", "--brokers", names)
        assert again == [] or again.get("partitions") == [], again
    ledger = load.finish()
    assert not ledger.failed
    assert "No partition is being reassigned" in said(cluster, "reassign", "status")
    account(ledger, asyncio.run(read_all(cluster.bootstrap, "loaded")))


def test_a_broker_is_emptied_and_filled_with_a_command_each(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("spread", partitions=8, replication_factor=3)
    assert "Done" in said(cluster, "broker", "drain", "4", "--throttle", "50MB/s")
    rows = {row["broker"]: row for row in seen(cluster, "broker", "list")}
    assert rows[4]["replicas"] == 0
    assert "Done" in said(cluster, "broker", "fill", "4")
    rows = {row["broker"]: row for row in seen(cluster, "broker", "list")}
    assert rows[4]["replicas"] > 0
    described = seen(cluster, "broker", "describe", "4")
    assert len(described["partitions"]) == rows[4]["replicas"]
    for broker in range(1, 5):
        settings = said(cluster, "config", "describe", "--broker", str(broker))
        assert "50000000" not in settings  # the throttle is taken away


def test_the_throttle_and_the_bytes_said_are_true_by_the_bytes_counted(
    cluster: Cluster, tmp_path: Path
) -> None:
    rate, values = 2_000_000, 150
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("weighed", partitions=4, replication_factor=3)
    plan = str(tmp_path / "plan.json")
    choose = ("reassign", "plan", "--topic", "weighed", "--out", plan, "--brokers")
    said(cluster, *choose, "1,2,3")
    said(cluster, "reassign", "apply", plan)
    producer = ck.Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all"})
    for number in range(4 * values):
        producer.produce("weighed", VALUE, partition=number % 4)
    assert producer.flush(SECONDS_MAX) == 0
    planned = seen(cluster, *choose, "2,3,4")
    expected = sum(change["bytes_to_move"] for change in planned)
    assert expected > 4 * values * len(VALUE)
    counted = Counted(cluster, (1, 2, 3, 4), "weighed")
    began = time.monotonic()
    done = seen(cluster, "reassign", "apply", plan, "--throttle", "2MB/s")
    elapsed = time.monotonic() - began
    counted.look()
    with Admin(cluster.bootstrap) as admin:
        (directory,) = admin.describe_log_directories([4])[4]
    on_disk = sum(size for (topic, _), size in directory.sizes.items() if topic == "weighed")
    assert on_disk == expected
    assert done["bytes_moved"] == expected
    assert counted.of(4, "follower") == counted.of(4, RECEIVED) == expected
    assert sum(counted.of(broker, "leader") for broker in (1, 2, 3)) == expected
    # A burst of a second, and what is on its way from three leaders.
    assert expected <= rate * (elapsed + 2)


def test_bad_input_gets_a_sentence(cluster: Cluster, tmp_path: Path) -> None:
    missing = ottla(cluster, "ottla reassign apply", str(tmp_path / "nowhere.json"))
    assert (missing.code, "cannot read " in missing.error) == (1, True)
    unknown = ottla(cluster, "ottla reassign plan --brokers 1,2,9")
    assert unknown.code != 0
    assert "9" in unknown.error
    assert "Traceback" not in unknown.error + missing.error
