"""Follows the manual's page on erasure, and searches all files of the nodes and of the archive."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
from pathlib import Path

import confluent_kafka

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.shell import BIN, User
from tests.support.paths import ROOT
from tests.support.waiting import SECONDS_MAX, wait_until

PAGE = ROOT / "docs/operate/erasure.md"
CUSTOMER = "alice"
SECRET = "IBAN-0123456789"
SETTINGS = {
    "ottla.backup.retention.ms": "1000",
    "ottla.archive.lag.max.ms": "2000",
    "ottla.topic.undelete.ms": str(30 * 86_400_000),
    "log.segment.delete.delay.ms": "0",
}
TOPICS = {
    "customers": "-c cleanup.policy=compact",
    "orders": "-c retention.ms=-1",
    "orders.dlt": "",
    "old-orders": "",
}


def files_with_customer(folder: Path) -> list[str]:
    found = []
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            with contextlib.suppress(FileNotFoundError):
                if path.is_file() and re.search(f"{CUSTOMER}|{SECRET}".encode(), path.read_bytes()):
                    found.append(str(path.relative_to(folder)))
    return found


def write_dead_letters(cluster: Cluster) -> None:
    """Write a letter of the customer between two letters of other customers."""
    producer = confluent_kafka.Producer(cluster.client_config)
    for key, value in (("carol", "retried"), (CUSTOMER, SECRET), ("dave", "kept")):
        headers = {"kafka_dlt-original-topic": b"orders", "kafka_dlt-original-partition": bytes(4)}
        producer.produce("orders.dlt", value, key, headers=headers)
    assert not producer.flush(SECONDS_MAX)


def test_the_page_on_erasure_leaves_no_byte_of_the_customer(tmp_path: Path) -> None:
    archive = tmp_path / "archive"
    archive.mkdir()
    *deletions, search, find_set_aside, first_prune, second_prune = blocks(PAGE, "sh")
    with Cluster(brokers=3, archive=str(archive), settings=SETTINGS) as cluster:

        def execute(script: str, folder: Path) -> subprocess.CompletedProcess[str]:
            variables = {
                **User(tmp_path).environment,
                "PATH": os.pathsep.join([str(BIN), os.environ["PATH"]]),
                "OTTLA_BOOTSTRAP": cluster.bootstrap,
            }
            return subprocess.run(
                ["bash", "-e", "-c", script],
                cwd=folder,
                env=variables,
                capture_output=True,
                text=True,
                timeout=SECONDS_MAX,
                check=False,
            )

        def run(script: str, folder: Path = tmp_path) -> str:
            done = execute(script, folder)
            assert done.returncode == 0, (script, done.stdout, done.stderr)
            return done.stdout

        def search_disks() -> str:
            """Repeat the search if a broker renames a file meanwhile, as the page says."""
            for _ in range(10):
                done = execute(search, cluster.directory)
                if "No such file or directory" not in done.stderr:
                    break
            assert done.returncode == 0, (done.stdout, done.stderr)
            return done.stdout

        for topic, options in TOPICS.items():
            run(f"ottla topic create {topic} --partitions 1 {options}")
            if topic == "orders.dlt":
                write_dead_letters(cluster)
                continue
            # One command sends one batch, so deleted and kept records share it.
            lines = f"{CUSTOMER}:{SECRET}\\n" * (2 if topic == "orders" else 1) + "bob:kept\\n"
            run(f"printf '{lines}' | ottla produce {topic} --key-separator :")
        run("ottla backup create before && ottla topic delete old-orders")
        (deleted,) = json.loads(run("ottla topic list --deleted --json"))
        assert len(files_with_customer(cluster.directory)) >= 3 * len(TOPICS)

        assert search_disks()

        for script in deletions:
            run(script.replace("=ID", f"={deleted['topic_id']}"))
        run("ottla backup create tombstone && ottla backup forget tombstone")
        for _ in range(3):
            cluster.advance(days=1)
        wait_until(lambda: not files_with_customer(cluster.directory))
        assert not search_disks()
        assert not run(find_set_aside, cluster.directory)

        pruned = " ".join(run(first_prune).split())
        assert re.search(r"keeps \d+ older restore point.*forget NAME': 'before'\.", pruned)
        run("ottla restore --topic orders --as orders-before --point before --download")
        assert SECRET in run("ottla consume orders-before --to-end")  # a named point stays
        run("ottla topic delete orders-before --purge && ottla backup forget before")
        wait_until(lambda: run(second_prune) and not files_with_customer(archive))
        wait_until(lambda: not files_with_customer(cluster.directory))

        run("ottla backup verify")
        orders = "kept\nretried\nkept\n"
        assert run("ottla consume orders-kept --to-end") == orders
        for topic, kept in {
            "customers": "kept\n",
            "orders": orders,
            "orders.dlt": "kept\n",
        }.items():
            run(f"ottla restore --topic {topic} --as {topic}-after --download")
            for name in (topic, f"{topic}-after"):
                assert run(f"ottla consume {name} --to-end") == kept
        assert cluster.stop_all()
        run("ottla log verify --deep --compare node-*/log", cluster.directory)


def test_a_purge_erases_the_copy_of_a_broker_that_was_down_during_a_move() -> None:
    with Cluster(brokers=3) as cluster, Admin(cluster.address(1)) as admin:

        def move(*replicas: int) -> None:
            admin.alter_reassignments({("people", 0): [*replicas]})
            wait_until(
                lambda: (*admin.describe_topic("people").partitions[0].replicas,) == replicas
            )

        admin.create_topic("people", partitions=1, replication_factor=2)
        move(1, 3)
        cluster.send("people", SECRET)
        cluster.stop(3)
        move(1, 2)
        cluster.start(3)
        wait_until(lambda: any("-stray/" in p for p in files_with_customer(cluster.directory)))
        admin.delete_topic("people")

        def is_erased() -> bool:
            cluster.advance(days=1)
            return not files_with_customer(cluster.directory)

        wait_until(is_erased)
