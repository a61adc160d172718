"""The Python shop and the Spring Boot shop read each other's records and dead letters.

They run in turn on one cluster, with the same topics and groups: Python, Spring, Python.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from collections.abc import Iterator
from importlib import import_module

import pytest

from ottla.client import Admin, ClientOptions
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.dead_letters.failure import read_failure
from ottla.dead_letters.reader import Reader
from ottla.testing import Cluster
from tests.support.client.command_line import ottla
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.needs("mvn", "javac"), pytest.mark.xdist_group("spring")]

CLIENTS = ROOT / "clients"
TOPICS = ("shop-orders", "reservations", "stock-movements", "shop-orders-dlt", "reservations-dlt")
SETTINGS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
SECONDS_MAX = 180


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1, settings=SETTINGS) as cluster:
        with Admin(cluster.bootstrap) as admin:
            for topic in TOPICS:
                admin.create_topic(topic, 3)
        yield cluster


def run_spring(cluster: Cluster) -> str:
    """Spring orders a pen for alice and a unicorn for dave. It ends when it has seen both results,
    and so all earlier records with these keys. Return its log."""
    target = CLIENTS / "spring-boot" / "target"
    libraries = (target / "classpath").read_text("utf-8").strip()
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
    inherited = {name: text for name, text in os.environ.items() if not name.startswith("SPRING_")}
    done = subprocess.run(
        [*java, "com.example.shop.ShopApplication", "--shop.orders=1"],
        env={
            **inherited,
            "CLASSPATH": f"{target / 'classes'}{os.pathsep}{libraries}",
            "SPRING_KAFKA_BOOTSTRAP_SERVERS": cluster.bootstrap,
        },
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def records(cluster: Cluster, topic: str) -> list[ConsumerRecord]:
    with Reader(cluster.bootstrap, ClientOptions()) as reader:
        return [one for key, span in reader.ranges(topic).items() for one in reader.read(key, span)]


def start_over(cluster: Cluster, *groups: str) -> None:
    """Let these groups read their topics from the beginning."""
    with Admin(cluster.bootstrap) as admin:
        wait_until(lambda: not any(admin.describe_group(group).members for group in groups))
        admin.delete_groups(groups)


def comparable(letter: ConsumerRecord) -> object:
    """All but the texts of the exception. Only Spring's exception has a cause."""
    headers = [
        (name, None if "exception" in name else value)
        for name, value in letter.headers
        if name != "kafka_dlt-exception-cause-fqcn"
    ]
    return letter.partition, letter.key, letter.value, headers


def test_the_shops_exchange_records_and_dead_letters(cluster, monkeypatch) -> None:
    monkeypatch.syspath_prepend(CLIENTS / "python-shop")
    shop = import_module("shop.services")
    mails_to = shop.mailbox.mails_to

    def wait_for_mails(**counts: int) -> None:
        wait_until(lambda: {name: len(mails_to(name)) for name in counts} == counts)

    shop.mailbox.delivered.clear()
    with shop.app.on(cluster):
        asyncio.run(shop.place(shop.Order("py-1", "alice", "ink", 2)))
        dragon = shop.Order("py-2", "dave", "dragon", 1)
        shop.app.send_sync("shop-orders", dragon, key="dave", headers={"trace": b"\xff"})
        wait_for_mails(alice=1, operator=1)

    # Spring processes Python's orders again, and reads the results of both shops.
    start_over(cluster, "inventory", "notification", "dead-letters")
    log = run_spring(cluster)
    assert log.count("to alice: order py-1: 2 x ink reserved, shelf A2") == 2
    of_python, of_spring, unicorn = records(cluster, "shop-orders-dlt")
    assert f"from shop-orders: {of_python.value.decode()}: there is no dragon\n" in log
    assert read_failure(of_spring.headers).exception == "java.lang.IllegalArgumentException"
    assert comparable(of_python) == comparable(of_spring)
    for topic in "reservations", "stock-movements":
        both = [(r.partition, r.key, r.value) for r in records(cluster, topic) if b"py" in r.value]
        assert both == [both[0]] * 2

    # Python reads Spring's reservations and letters, and continues at its offsets in `shop-orders`.
    start_over(cluster, "notification", "dead-letters")
    shop.mailbox.delivered.clear()
    monkeypatch.setattr(shop.warehouse, "SHELVES", {"dragon": "Z1", "unicorn": "Z2"})
    with shop.app.on(cluster):
        wait_for_mails(alice=3, operator=3)
        assert mails_to("alice")[2].endswith("1 x pen reserved, shelf A1")
        assert mails_to("operator")[2].startswith(f"from shop-orders: {unicorn.value.decode()}: ")
        assert mails_to("operator")[2].endswith("there is no unicorn")

        # The retry hands an order that Spring wrote to Python's inventory.
        assert ottla(cluster.bootstrap, "dlt retry shop-orders-dlt --json").json["duplicates"] == 1
        wait_for_mails(dave=2)
    assert mails_to("dave") == [
        "order py-2: 1 x dragon reserved, shelf Z1",
        f"order {json.loads(unicorn.value)['id']}: 1 x unicorn reserved, shelf Z2",
    ]
    assert len(records(cluster, "shop-orders-dlt")) == 3
